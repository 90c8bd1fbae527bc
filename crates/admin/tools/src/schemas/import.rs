//! `kastle schemas import --from URL`: copies another registry with its IDs.
//!
//! While versions are copied, their contexts are in IMPORT mode, so that no producer takes an ID or a version that is
//! still to come. An interruption leaves that mode, and the next run continues. The command reads both registries
//! again after it has written, which verifies the copy and finds what the source has registered since.

mod plan;
mod recovery;
mod snapshot;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use clap::Args;
use model::escape_controls;
use registry::{RegistryMode, Subject, SubjectVersion};
use serde_json::json;

use self::plan::{Baseline, Plan};
use self::snapshot::{Config, ModeBody, Snapshot, describe, scope_path, top_level};
use crate::change::ChangeArguments;
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, FailureKind, print_note};
use crate::output;
use crate::progress::Progress;
use crate::registry_client::http::{HttpArguments, HttpRegistry};
use crate::registry_client::{RegistryClient, parse_subject, segments, subject_path};

/// The most passes that write. A source that changes during each of them is too busy to be copied completely.
const PASSES_MAX: usize = 4;
/// The most conflicts that an error lists.
const CONFLICTS_MAX: usize = 20;
/// The versions between two lines of progress, if there is no terminal.
const PROGRESS_INTERVAL: usize = 1_000;

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    source: HttpArguments,
    /// Also copy the config and mode of this subject, which no list has because it has no versions. Can be repeated.
    #[arg(long, value_name = "SUBJECT", value_parser = parse_subject)]
    settings_of: Vec<String>,
    /// Recover lost schemas: add the versions of subjects that have changed here as soft-deleted ones, so that their IDs resolve.
    #[arg(long)]
    renumber: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

struct Import<'a> {
    arguments: &'a Arguments,
    source: RegistryClient,
    target: RegistryClient,
    /// The last snapshot of the source, without the changes of `--renumber`.
    original: Arc<Snapshot>,
    /// The scopes that this command has put into IMPORT mode.
    importing: BTreeSet<Subject>,
    /// Whether new schemas could take IDs that records have, even rejected ones. Those of a recovery are reserved.
    needs_protection: bool,
    copied_versions: usize,
    copied_configs: usize,
}

pub async fn run(target: RegistryClient, arguments: &Arguments) -> CommandResult {
    let (change, directory) = (arguments.change, Path::new(&arguments.source.from));
    let source = match directory.is_dir() {
        true => RegistryClient::Segments(Box::new(segments::replay(directory)?)),
        false => RegistryClient::Http(HttpRegistry::new(&arguments.source)?),
    };
    let mut import = Import {
        arguments,
        source,
        target,
        original: Arc::default(),
        importing: BTreeSet::new(),
        needs_protection: false,
        copied_versions: 0,
        copied_configs: 0,
    };
    import.read_source().await?;
    let (mut source, target) = import.read_target().await?;
    let baseline = Baseline::new(&source, &target);
    let mut plan =
        checked_plan(&source, &target, &baseline).map_err(|it| it.with_hint("nothing was changed"))?;
    if change.dry_run {
        (import.copied_versions, import.copied_configs) = (plan.copies.len(), plan.configs.len());
    } else {
        if !plan.copies.is_empty() {
            let count = output::count(plan.copies.len(), "version");
            change.confirm(&format!(
                "Clients cannot register new schemas during the import. Import {count}?"
            ))?;
        }
        let copied = Box::pin(import.copy_all(&mut source, &mut plan, &baseline)).await;
        import.finish(copied, &plan, &baseline).await?;
    }
    plan.differences.iter().for_each(|it| print_note(format_args!("left unchanged: {it}")));
    let modes = Vec::from_iter(plan.modes.iter().filter_map(|(scope, mode)| Some((scope, (*mode)?))));
    for (scope, mode) in
        modes.iter().filter(|(scope, mode)| scope.is_context() && *mode != RegistryMode::Readwrite)
    {
        print_note(format_args!(
            "{} {} in mode {}, as in the source",
            describe(scope),
            change.verb("is", "would be"),
            mode.name()
        ));
    }
    let (versions, configs, total) = (import.copied_versions, import.copied_configs, source.versions.len());
    let line = format!(
        "{} {versions} of {}, {} and {}",
        change.verb("imported", "would import"),
        output::count(total, "version"),
        output::count(configs, "config"),
        output::count(modes.len(), "mode")
    );
    let json = json!({"source_versions": total, "versions": versions, "configs": configs, "modes": modes.len(), "differences": plan.differences});
    change.print_result(&line, arguments.target.json.then_some(json))
}

fn checked_plan(source: &Snapshot, target: &Snapshot, baseline: &Baseline) -> CommandResult<Plan> {
    let plan = Plan::new(source, target, baseline);
    if plan.conflicts.is_empty() {
        return Ok(plan);
    }
    let failure = Failure::rejected(format!(
        "cannot import the schemas: {}",
        output::count(plan.conflicts.len(), "conflict")
    ));
    Err(plan
        .conflicts
        .iter()
        .take(CONFLICTS_MAX)
        .fold(failure, |failure, it| failure.with_hint(&escape_controls(it))))
}

impl Import<'_> {
    async fn read_source(&mut self) -> CommandResult {
        let scopes = self.arguments.settings_of.iter().map(|name| Subject::parse(name)).collect();
        self.original = Arc::new(Box::pin(Snapshot::read(&self.source, "the source", scopes)).await?);
        Ok(())
    }

    /// Returns the source as it is to be copied, which can depend on the target, and the target.
    async fn read_target(&self) -> CommandResult<(Arc<Snapshot>, Snapshot)> {
        let mut source = self.original.clone();
        let target =
            Box::pin(Snapshot::read(&self.target, "this cluster's registry", source.scopes.clone())).await?;
        if self.arguments.renumber {
            recovery::adapt(Arc::make_mut(&mut source), &target);
        }
        Ok((source, target))
    }

    /// Reads the target again. Returns the source as it is to be copied, and the plan for that.
    async fn replan(&self, baseline: &Baseline) -> CommandResult<(Arc<Snapshot>, Plan)> {
        let (source, target) = self.read_target().await?;
        let plan = checked_plan(&source, &target, baseline)?;
        Ok((source, plan))
    }

    /// Writes until the target has all of the source. Leaves the last snapshot and plan in the arguments.
    async fn copy_all(
        &mut self,
        source: &mut Arc<Snapshot>,
        plan: &mut Plan,
        baseline: &Baseline,
    ) -> CommandResult {
        for _ in 0..PASSES_MAX {
            if plan.is_complete() {
                return Ok(());
            }
            if self.enter_import_mode(plan, baseline).await? {
                // A producer may have registered a schema since the target was read.
                (*source, *plan) = self.replan(baseline).await?;
            }
            self.write(source, plan).await?;
            self.read_source().await?;
            (*source, *plan) = self.replan(baseline).await?;
        }
        plan.is_complete().then_some(()).ok_or_else(|| {
            Failure::rejected("cannot complete the import: the source keeps changing; stop its clients' registrations, and run the command again")
        })
    }

    /// Returns whether a mode was changed.
    async fn enter_import_mode(&mut self, plan: &Plan, baseline: &Baseline) -> CommandResult<bool> {
        let before = self.importing.len();
        for SubjectVersion { subject, .. } in &plan.copies {
            // A subject's own mode overrides that of its context.
            for scope in
                [Some(subject.context.scope()), baseline.modes.contains_key(subject).then(|| subject.clone())]
                    .into_iter()
                    .flatten()
            {
                if self.importing.insert(scope.clone()) {
                    self.put_mode(&scope, RegistryMode::Import).await?;
                }
            }
        }
        Ok(self.importing.len() > before)
    }

    async fn write(&mut self, source: &Snapshot, plan: &Plan) -> CommandResult {
        // A delete follows an alias, so the configs of subjects come last.
        let (of_contexts, of_subjects): (Vec<_>, Vec<_>) =
            plan.configs.iter().partition(|(scope, _)| scope.is_context());
        self.put_configs(of_contexts).await?;
        for key in &plan.deletes {
            self.soft_delete(key).await?;
        }
        let progress = Progress::items("importing", plan.copies.len() as u64);
        let mut rejected = Vec::new();
        for (key, done) in plan.copies.iter().zip(1..) {
            let (entry, target) = (&source.versions[key], format!("{}/versions", subject_path(&key.subject)));
            let (request, action) = (entry.to_request(key.version), format!("import {key}"));
            self.needs_protection =
                !(self.arguments.renumber && matches!(self.source, RegistryClient::Segments(_)));
            match self.target.send("POST", &target, Some(&request), action).await?.success() {
                // The later versions are still copied, so that no new schema can take their IDs.
                Err(failure) if failure.kind == FailureKind::Rejected => {
                    rejected.push(failure);
                    continue;
                }
                response => response?,
            };
            self.copied_versions += 1;
            progress.advance(1);
            if done % PROGRESS_INTERVAL == 0 && !progress.is_visible() {
                print_note(format_args!("imported {done} of {} versions", plan.copies.len()));
            }
        }
        if !rejected.is_empty() {
            let failure =
                Failure::rejected(format!("cannot import {}", output::count(rejected.len(), "version")));
            let causes = rejected.iter().take(CONFLICTS_MAX).map(ToString::to_string);
            return Err(causes.fold(failure, |failure, it| failure.with_hint(&escape_controls(&it))));
        }
        self.put_configs(of_subjects).await
    }

    async fn soft_delete(&self, key: &SubjectVersion) -> CommandResult {
        let target = format!("{}/versions/{}", subject_path(&key.subject), key.version);
        self.target
            .send("DELETE", &target, None, format!("mark {key} as soft-deleted"))
            .await?
            .success()
            .map(drop)
    }

    async fn put_configs(&mut self, configs: Vec<&(Subject, Config)>) -> CommandResult {
        for (scope, config) in configs {
            let action = format!("import the config of {}", describe(scope));
            self.target
                .send("PUT", &scope_path("config", scope), Some(&json!(config)), action)
                .await?
                .success()?;
            self.copied_configs += 1;
        }
        Ok(())
    }

    /// Ends IMPORT mode, unless the copy is partial or failed for a reason that will pass. Copies the modes if it succeeded.
    async fn finish(&self, copied: CommandResult, plan: &Plan, baseline: &Baseline) -> CommandResult {
        let mut modes = BTreeMap::from_iter(
            self.importing.iter().map(|it| (it.clone(), baseline.modes.get(it).copied())),
        );
        let unfinished = |failure: Failure| {
            failure.with_hint(
                "the import is incomplete, and IMPORT mode blocks new schemas, which could take the source's IDs; run the command again, or see \"Abandon an import\" in the manual",
            )
        };
        match copied {
            Err(failure) if failure.kind == FailureKind::Unreachable || self.needs_protection => {
                return Err(unfinished(failure));
            }
            Err(_) => {}
            Ok(()) => modes.extend(plan.modes.clone()),
        }
        // The default context inherits from the global one.
        let [global, _] = top_level();
        for (scope, mode) in modes.remove_entry(&global).into_iter().chain(modes) {
            self.restore_mode(&scope, mode).await.map_err(unfinished)?;
        }
        copied
    }

    async fn restore_mode(&self, scope: &Subject, mode: Option<RegistryMode>) -> CommandResult {
        let (path, action) = (scope_path("mode", scope), format!("set the mode of {}", describe(scope)));
        // The top level reports READWRITE also if it has no mode, and should then have none again.
        if mode.is_none() || mode == Some(RegistryMode::Readwrite) && top_level().contains(scope) {
            self.target.send("DELETE", &path, None, &action).await?.success()?;
        }
        let current = self.target.get(&path, &action).await?.parse_if_found::<ModeBody>()?.map(|it| it.mode);
        match mode {
            Some(mode) if current != Some(mode) => self.put_mode(scope, mode).await,
            _ => Ok(()),
        }
    }

    async fn put_mode(&self, scope: &Subject, mode: RegistryMode) -> CommandResult {
        // Without `force`, IMPORT requires an empty scope and purges its soft-deleted versions.
        let (target, action) = (
            format!("{}?force=true", scope_path("mode", scope)),
            format!("set the mode of {}", describe(scope)),
        );
        self.target.send("PUT", &target, Some(&json!({"mode": mode})), action).await?.success().map(drop)
    }
}
