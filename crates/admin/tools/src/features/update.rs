//! `kastle features upgrade`, `downgrade` and `disable`.
//!
//! The controller validates the update before the user is asked to confirm it. A level only ever moves in the
//! direction that the command names.

use std::collections::BTreeMap;

use clap::{ArgGroup, Args};
use client::Error;
use client::features::{self, FeatureLevels, UpdateType, level_name};
use model::ErrorCode;
use node_setup::features::KRAFT_VERSION;
use record_schemas::metadata::MetadataVersion;
use serde_json::{Value, json};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_note};
use crate::features::levels::{parse_feature, parse_release, release_levels};
use crate::output;

#[derive(Args)]
#[command(group = ArgGroup::new("levels").required(true).multiple(true))]
pub struct Arguments {
    /// Change all features to the levels of a Kafka release, such as 4.4.
    #[arg(long, value_name = "RELEASE", value_parser = parse_release, group = "levels")]
    #[arg(conflicts_with_all = ["feature", "metadata"])]
    release_version: Option<MetadataVersion>,
    /// Change one feature. Can be repeated.
    #[arg(long, value_name = "FEATURE=LEVEL", value_parser = parse_feature, group = "levels")]
    feature: Vec<(String, i16)>,
    /// Change only metadata.version, to that of a release.
    #[arg(long, value_name = "RELEASE", value_parser = parse_release, group = "levels")]
    metadata: Option<MetadataVersion>,
    #[command(flatten)]
    options: UpdateOptions,
}

#[derive(Args)]
pub struct DisableArguments {
    /// Feature to disable. Can be repeated.
    #[arg(long, required = true)]
    feature: Vec<String>,
    #[command(flatten)]
    options: UpdateOptions,
}

#[derive(Args)]
struct UpdateOptions {
    /// Permit a downgrade that loses metadata, if the controller supports it.
    #[arg(long = "unsafe")]
    is_unsafe: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Upgrade,
    Downgrade,
}

/// The requested levels.
enum Goal {
    /// Features that are already past the release's level stay as they are.
    Release(MetadataVersion),
    Features(BTreeMap<String, i16>),
}

struct Step {
    feature: String,
    from: i16,
    to: i16,
}

pub fn run(direction: Direction, arguments: &Arguments) -> CommandResult {
    let metadata = arguments.metadata.map(|it| (MetadataVersion::FEATURE.to_owned(), it.level()));
    let mut levels = BTreeMap::new();
    for (name, level) in arguments.feature.iter().cloned().chain(metadata) {
        if levels.insert(name.clone(), level).is_some_and(|other| other != level) {
            return Err(Failure::usage(format!("cannot change {name}: two levels are given; give one")));
        }
    }
    update(
        direction,
        &arguments.release_version.map_or(Goal::Features(levels), Goal::Release),
        &arguments.options,
    )
}

pub fn run_disable(arguments: &DisableArguments) -> CommandResult {
    let levels = arguments.feature.iter().map(|name| (name.trim().to_owned(), 0)).collect();
    update(Direction::Downgrade, &Goal::Features(levels), &arguments.options)
}

fn update(direction: Direction, goal: &Goal, options: &UpdateOptions) -> CommandResult {
    run_with_client(&options.target, async |mut cluster| {
        let steps = plan(direction, goal, &FeatureLevels::fetch(&mut cluster).await?)?;
        if !steps.is_empty() {
            let kind = match direction {
                Direction::Upgrade => UpdateType::Upgrade,
                Direction::Downgrade if options.is_unsafe => UpdateType::UnsafeDowngrade,
                Direction::Downgrade => UpdateType::SafeDowngrade,
            };
            let levels: Vec<_> = steps.iter().map(|it| (it.feature.as_str(), it.to)).collect();
            features::update(&mut cluster, kind, &levels, true).await.map_err(update_failure)?;
            let warnings: Vec<String> = steps.iter().filter_map(Step::warning).collect();
            warnings.iter().for_each(print_note);
            if direction == Direction::Downgrade || !warnings.is_empty() {
                let features = output::list(steps.iter().map(|it| &it.feature));
                options.change.confirm(&format!("Really {} {features}?", direction.verb()))?;
            }
            if !options.change.dry_run {
                features::update(&mut cluster, kind, &levels, false).await.map_err(update_failure)?;
                if let Some(feature) = features::await_finalized(&mut cluster, &levels).await {
                    print_note(format_args!(
                        "warning: the change of {feature} was accepted, but is not visible yet; check `kastle features describe`"
                    ));
                }
            }
        }
        report(direction, &steps, options)
    })
}

fn plan(direction: Direction, goal: &Goal, current: &FeatureLevels) -> CommandResult<Vec<Step>> {
    let requested = match goal {
        Goal::Release(release) => release_levels(*release),
        Goal::Features(levels) => levels.clone(),
    };
    let mut steps = Vec::new();
    for (feature, to) in requested {
        let from = current.finalized(&feature);
        let reject =
            |cause: String| Failure::rejected(format!("cannot {} {feature}: {cause}", direction.verb()));
        let is_named = matches!(goal, Goal::Features(_)) || feature == MetadataVersion::FEATURE;
        if current.supported.is_empty() {
            return Err(reject("the cluster runs on ZooKeeper, and has no features".to_owned()));
        }
        if is_named && to == 0 && !current.supported.contains_key(&feature) {
            return Err(reject("there is no such feature; see `kastle features describe`".to_owned()));
        }
        let actual = if to > from { Direction::Upgrade } else { Direction::Downgrade };
        if to != from && actual == direction {
            steps.push(Step { feature, from, to });
        } else if to != from && is_named {
            let (from, to, verb) = (level_name(&feature, from), level_name(&feature, to), actual.verb());
            return Err(reject(format!("it is at {from}, so {to} needs `kastle features {verb}`")));
        }
    }
    Ok(steps)
}

fn update_failure(error: Error) -> Failure {
    match error.response().filter(|it| it.code == ErrorCode::InvalidUpdateVersion) {
        Some(it) => Failure::rejected(format!(
            "cannot {}: {}; see `kastle features describe --node-id NODE` for a node's levels",
            it.action,
            it.message.as_deref().unwrap_or("the level is invalid")
        )),
        None => error.into(),
    }
}

fn report(direction: Direction, steps: &[Step], options: &UpdateOptions) -> CommandResult {
    let step = |it: &Step| json!({ "name": it.feature, "from": it.from, "to": it.to, "reversible": it.warning().is_none() });
    let json = options.target.json.then(|| json!({ "features": steps.iter().map(step).collect::<Value>() }));
    if steps.is_empty() {
        return options.change.print_result("the features are already at these levels", json);
    }
    let (done, planned) = (format!("{}d", direction.verb()), format!("would {}", direction.verb()));
    let lines = steps.iter().map(|Step { feature, from, to }| {
        let (from, to) = (level_name(feature, *from), level_name(feature, *to));
        format!("{} {feature} from {from} to {to}", options.change.verb(&done, &planned))
    });
    options.change.print_results(lines, json)
}

impl Direction {
    fn verb(self) -> &'static str {
        match self {
            Self::Upgrade => "upgrade",
            Self::Downgrade => "downgrade",
        }
    }
}

impl Step {
    /// Returns the warning for a step that cannot be undone.
    fn warning(&self) -> Option<String> {
        let consequence = match self.feature.as_str() {
            _ if self.to < self.from => return None,
            MetadataVersion::FEATURE => "nodes of releases without this version can no longer start",
            KRAFT_VERSION => "the quorum becomes dynamic, and controller.quorum.voters no longer defines it",
            _ => return None,
        };
        let (feature, level) = (&self.feature, level_name(&self.feature, self.to));
        Some(format!("warning: the upgrade of {feature} to {level} cannot be undone: {consequence}"))
    }
}
