//! `kastle configs set` and `kastle configs unset`.
//!
//! The changes of all resources are validated before the first one is applied. A broker's configs and log
//! levels are sent to that broker, which validates them against its own files.

use std::path::PathBuf;

use clap::Args;
use model::ErrorCode;
use serde_json::{Value, json};
use wire::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListGroupsRequest, text};

use crate::change::ChangeArguments;
use crate::configs::edits::{Edit, find_key};
use crate::configs::entity::{Entities, EntityArguments, EntityType};
use crate::configs::requests::{APPEND, DELETE, SET, SUBTRACT, describe_each};
use crate::configs::show;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::legacy::{check, expect_response};
use crate::output;
use crate::trash::{self, ConfigTarget, Estimate, Removal};
use client::nodes::ClusterNodes;
use client::{ClusterClient, Destination, PropagationWait};

const ACTION: &str = "change configs";

#[derive(Args)]
pub struct SetArguments {
    /// Configs to set, or LOGGER=LEVEL. Durations and sizes can have units: retention.ms=7d.
    #[arg(value_name = "KEY=VALUE")]
    configs: Vec<String>,
    #[arg(long, hide = true)]
    set: Vec<String>,
    /// Set configs in Kafka's notation: a=1,b=[x,y].
    #[allow(rustdoc::broken_intra_doc_links, reason = "this is a help text")]
    #[arg(long, value_name = "LIST")]
    add_config: Vec<String>,
    /// Set the configs in a properties file, which keeps passwords off the command line.
    #[arg(long, alias = "add-config-file", value_name = "FILE")]
    from_file: Option<PathBuf>,
    /// Add items to a list. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    append: Vec<String>,
    /// Remove items from a list. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    subtract: Vec<String>,
    /// Remove a config in the same change. Can be repeated.
    #[arg(long, alias = "delete-config", value_name = "KEY", value_delimiter = ',')]
    unset: Vec<String>,
    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Args)]
pub struct UnsetArguments {
    /// Keys or loggers.
    #[arg(value_name = "KEY", value_delimiter = ',', required_unless_present = "all")]
    keys: Vec<String>,
    /// Remove all configs of the resource. This deletes a client metrics subscription.
    #[arg(long, conflicts_with = "keys")]
    all: bool,
    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Args)]
struct ChangeOptions {
    #[command(flatten)]
    entity: EntityArguments,
    /// Accept an unknown key, such as that of a plugin, or a broker that is not registered.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

/// The changes of one resource.
struct ResourceChange {
    kind: EntityType,
    name: String,
    /// The client for the resource's own node, if it has one that is running.
    node: Option<ClusterClient>,
    before: Vec<DescribeConfigsResourceResult>,
    edits: Vec<Edit>,
    /// The records that the edits remove, in a dry run or before a prompt.
    estimate: Option<Estimate>,
}

pub fn run_set(arguments: &SetArguments) -> CommandResult {
    let entities = named_entities(&arguments.options)?;
    let (kind, mut edits) = (entities.kind, Vec::new());
    if let Some(file) = &arguments.from_file {
        let unreadable = |cause: String| Failure::usage(format!("cannot read {}: {cause}", file.display()));
        let bytes = std::fs::read(file).map_err(|error| unreadable(error.to_string()))?;
        let properties = config::Properties::parse(&file.display().to_string(), &bytes);
        for entry in properties.map_err(|error| unreadable(error.to_string()))?.iter() {
            edits.push(Edit::new(kind, SET, &entry.key, &entry.value)?);
        }
    }
    for list in &arguments.add_config {
        edits.extend(Edit::parse_list(kind, list)?);
    }
    let given = [
        (SET, &arguments.configs),
        (SET, &arguments.set),
        (APPEND, &arguments.append),
        (SUBTRACT, &arguments.subtract),
    ];
    for (operation, texts) in given {
        for text in texts {
            edits.push(Edit::parse(kind, operation, text)?);
        }
    }
    edits.extend(deletions(kind, &arguments.unset)?);
    if edits.is_empty() {
        return Err(Failure::usage(format!("cannot {ACTION}: no change is given; write KEY=VALUE")));
    }
    run(entities, edits, &arguments.options)
}

pub fn run_unset(arguments: &UnsetArguments) -> CommandResult {
    let entities = named_entities(&arguments.options)?;
    let edits = deletions(entities.kind, &arguments.keys)?;
    run(entities, edits, &arguments.options)
}

fn named_entities(options: &ChangeOptions) -> CommandResult<Entities> {
    let entities = options.entity.resolve(ACTION)?;
    match entities.names.is_empty() {
        true => Err(Failure::usage(format!(
            "cannot {ACTION}: no name is given; add --entity-name, or --entity-default for all brokers"
        ))),
        false => Ok(entities),
    }
}

fn deletions(kind: EntityType, keys: &[String]) -> CommandResult<Vec<Edit>> {
    if keys.iter().any(|key| key.contains('=')) {
        return Err(Failure::usage(format!("cannot {ACTION}: a key to remove has a value; write only KEY")));
    }
    keys.iter().map(|key| Edit::new(kind, DELETE, key, "")).collect()
}

/// Applies the `edits`. Without any, removes all configs.
fn run(entities: Entities, mut edits: Vec<Edit>, options: &ChangeOptions) -> CommandResult {
    edits.sort_by(|one, other| one.key.cmp(&other.key));
    edits.dedup();
    if let Some(pair) = edits.windows(2).find(|pair| pair[0].key == pair[1].key) {
        let key = &pair[0].key;
        return Err(Failure::usage(format!("cannot {ACTION}: {key} is changed twice; give it once")));
    }
    run_with_client(&options.target, async |mut cluster| {
        let mut changes = Vec::new();
        for name in &entities.names {
            let mut change = ResourceChange::read(&mut cluster, entities.kind, name, options.force).await?;
            change.edits = if edits.is_empty() { change.all_deletions() } else { edits.clone() };
            change.check_keys(options.force)?;
            change.send(&mut cluster, true).await?;
            if options.change.dry_run || options.change.will_prompt() {
                change.preview(&mut cluster).await;
            }
            changes.push(change);
        }
        if let Some(question) = changes.iter().find_map(|it| it.question(edits.is_empty())) {
            options.change.confirm(&question)?;
        }
        let mut results = Vec::new();
        for change in &mut changes {
            if !options.change.dry_run {
                change.send(&mut cluster, false).await?;
                change.await_applied(&mut cluster).await;
            }
            results.push(change.report(options)?);
        }
        if options.target.json {
            output::json(&options.change.mark(json!({ "altered": results })))?;
        }
        // The notes are advice, and the change is made, so a failure to compute them is not an error.
        let _ = note_ineffective(&mut cluster, &entities, &edits).await;
        options.change.note_dry_run();
        Ok(())
    })
}

impl ResourceChange {
    /// Reads the current configs of a resource.
    async fn read(
        cluster: &mut ClusterClient,
        kind: EntityType,
        name: &str,
        force: bool,
    ) -> CommandResult<Self> {
        let mut change = Self {
            kind,
            name: name.to_owned(),
            node: None,
            before: Vec::new(),
            edits: Vec::new(),
            estimate: None,
        };
        if let Some(id) = name.parse().ok().filter(|_| kind.is_per_node()) {
            let nodes = ClusterNodes::fetch(cluster).await?;
            if kind == EntityType::Broker && nodes.get(id).map_or(force, |node| node.is_fenced) {
                print_note(format_args!("broker {id} is not running, so it cannot validate the change"));
                return Ok(change);
            }
            change.node = Some(nodes.client(cluster, id)?);
        }
        change.before = change.describe(cluster).await?;
        Ok(change)
    }

    async fn describe(
        &mut self,
        cluster: &mut ClusterClient,
    ) -> CommandResult<Vec<DescribeConfigsResourceResult>> {
        let (action, mut configs) = (self.action(), Vec::new());
        let mut collect = |result: DescribeConfigsResult| {
            configs = result.configs;
            check(&action, result.error_code, result.error_message.as_deref())
        };
        let resources = (self.kind.resource_type(), std::slice::from_ref(&self.name));
        let client = self.node.as_mut().unwrap_or(cluster);
        describe_each(client, resources, &[], DescribeConfigsRequest::default(), &mut collect).await?;
        Ok(configs)
    }

    fn action(&self) -> String {
        format!("change {}", self.kind.label(&self.name))
    }

    fn before(&self, key: &str) -> Option<&DescribeConfigsResourceResult> {
        self.before.iter().find(|it| it.name.as_str() == key)
    }

    fn value_before(&self, key: &str) -> Option<&str> {
        self.before(key)?.value.as_deref()
    }

    fn all_deletions(&self) -> Vec<Edit> {
        // The root logger always has a level, and brokers store the binding to their remote storage.
        let kept = ["root", config::alter::LOCATION_ID];
        let own = self
            .before
            .iter()
            .filter(|it| it.config_source == self.kind.own_source() && !kept.contains(&it.name.as_str()));
        own.map(|it| Edit { key: it.name.to_string(), operation: DELETE, value: String::new() }).collect()
    }

    /// Rejects unknown keys. Clusters accept any key for a broker, and any deletion, without effect.
    fn check_keys(&self, force: bool) -> CommandResult {
        for Edit { key, operation, .. } in &self.edits {
            match find_key(self.kind, key) {
                Some(known) if !known.is_honored && *operation != DELETE => {
                    print_note(format_args!("{key} has no effect on Kastle's brokers"));
                }
                None if !force && self.before(key).is_none() => {
                    let (action, advice) = (self.action(), self.kind.advice_for(key));
                    return Err(Failure::rejected(format!(
                        "cannot {action}: there is no key {key}; {advice}"
                    )));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Prints the records that a shorter retention or another cleanup policy removes.
    async fn preview(&mut self, cluster: &mut ClusterClient) {
        let target = match (self.kind, self.name.parse()) {
            (EntityType::Topic, _) => ConfigTarget::Topic(&self.name),
            (EntityType::Broker, Ok(id)) => ConfigTarget::Broker(id),
            (EntityType::BrokerDefaults, _) => ConfigTarget::Cluster,
            _ => return,
        };
        let edits = self.edits.iter().filter(|it| trash::is_estimated(&it.key));
        if edits.clone().any(|it| it.can_delete_records(self.value_before(&it.key))) {
            let changes: Vec<_> =
                edits.map(|it| (it.key.clone(), it.result(self.value_before(&it.key)))).collect();
            let estimate = Box::pin(trash::estimate(cluster, Removal::Configs(target, &changes))).await;
            print_note(format_args!("{}: {}", self.kind.label(&self.name), estimate.describe()));
            self.estimate = Some(estimate);
        }
    }

    fn question(&self, removes_all: bool) -> Option<String> {
        let label = self.kind.label(&self.name);
        match self.edits.iter().find(|edit| edit.can_delete_records(self.value_before(&edit.key))) {
            Some(edit) => {
                Some(format!("This change of {} on {label} can delete records. Continue?", edit.key))
            }
            None => {
                (removes_all && !self.edits.is_empty()).then(|| format!("Remove all configs of {label}?"))
            }
        }
    }

    async fn send(&mut self, cluster: &mut ClusterClient, validate_only: bool) -> CommandResult {
        let config = |edit: &Edit| {
            AlterableConfig::default()
                .with_name(text(&edit.key))
                .with_config_operation(edit.operation)
                .with_value((edit.operation != DELETE).then(|| text(&edit.value)))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(self.kind.resource_type())
            .with_resource_name(text(&self.name))
            .with_configs(self.edits.iter().map(config).collect());
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![resource])
            .with_validate_only(validate_only);
        let response = self.node.as_mut().unwrap_or(cluster).send(Destination::Any, request).await?;
        for result in expect_response!(IncrementalAlterConfigs, response).responses {
            let message = result.error_message.as_deref();
            if matches!(
                ErrorCode::from_code(result.error_code),
                ErrorCode::InvalidConfig | ErrorCode::InvalidRequest
            ) {
                let cause = message.unwrap_or("the change is invalid").trim_end_matches('.');
                let advice = match cause.starts_with("Cannot update these configs dynamically") {
                    true => "set it in the node's properties file, and restart the node",
                    false => "see `kastle configs describe --all --docs`",
                };
                return Err(Failure::rejected(format!("cannot {}: {cause}; {advice}", self.action())));
            }
            check(&self.action(), result.error_code, message)?;
        }
        Ok(())
    }

    /// Waits briefly until the node shows the change, so that the next command sees it.
    async fn await_applied(&mut self, cluster: &mut ClusterClient) {
        if self.kind == EntityType::BrokerLogger || (self.kind == EntityType::Broker && self.node.is_none()) {
            return;
        }
        let propagation = PropagationWait::start();
        while let Ok(after) = self.describe(cluster).await {
            let is_applied = |edit: &Edit| {
                let before = self.value_before(&edit.key);
                let config = after.iter().find(|it| it.name.as_str() == edit.key);
                let own = config.filter(|it| it.config_source == self.kind.own_source());
                match (edit.result(before), own.map(|it| it.value.as_deref())) {
                    (None, own) => own.is_none(),
                    // A node does not list every key, and it normalizes values.
                    (Some(_), None) => find_key(self.kind, &edit.key).is_none_or(|key| key.internal),
                    (Some(expected), Some(value)) => {
                        value.is_none_or(|it| it == expected || Some(it) != before)
                    }
                }
            };
            if self.edits.iter().all(is_applied) || !propagation.next_poll().await {
                return;
            }
        }
    }

    /// Prints a line for each edit, unless JSON is requested, and returns the JSON.
    fn report(&self, options: &ChangeOptions) -> CommandResult<Value> {
        let (label, mut changes) = (self.kind.label(&self.name), Vec::new());
        if self.edits.is_empty() {
            print_note(format_args!("no configs are set on {label}"));
        }
        for edit in &self.edits {
            let (key, before) = (&edit.key, self.before(&edit.key));
            let is_secret = match find_key(self.kind, key) {
                Some(known) => known.is_sensitive(),
                None => before.is_none_or(|it| it.is_sensitive),
            };
            let after = edit
                .result(self.value_before(key))
                .map(|it| if is_secret { "[hidden]".to_owned() } else { it });
            changes.push(json!({ "name": key, "old": self.value_before(key), "new": after }));
            let was = before.map_or_else(String::new, |it| format!(" (was {})", show::value(it)));
            let line = match after {
                Some(after) => {
                    format!("{} {key}={after} on {label}{was}", options.change.verb("set", "would set"))
                }
                None if before.is_some_and(|it| it.config_source != self.kind.own_source()) => {
                    format!("{key} was not set on {label}")
                }
                None => format!("{} {key} on {label}{was}", options.change.verb("unset", "would unset")),
            };
            if !options.target.json {
                print_line(line)?;
            }
        }
        let result = json!({ "type": self.kind.name(), "name": self.name, "configs": changes });
        Ok(trash::notes::with_estimate(result, self.estimate.as_ref()))
    }
}

/// Reports a group that does not exist, and the brokers that override a new default.
async fn note_ineffective(cluster: &mut ClusterClient, entities: &Entities, edits: &[Edit]) -> CommandResult {
    let keys: Vec<&str> =
        edits.iter().filter(|it| it.operation != DELETE).map(|it| it.key.as_str()).collect();
    if keys.is_empty() || !matches!(entities.kind, EntityType::Group | EntityType::BrokerDefaults) {
        return Ok(());
    }
    let (nodes, mut missing) = (ClusterNodes::fetch(cluster).await?, entities.names.clone());
    for id in nodes.running() {
        if entities.kind == EntityType::Group {
            let response =
                nodes.client(cluster, id)?.send(Destination::Any, ListGroupsRequest::default()).await?;
            let response = expect_response!(ListGroups, response);
            check("list groups", response.error_code, None)?;
            missing.retain(|name| !response.groups.iter().any(|it| it.group_id.as_str() == name));
            continue;
        }
        let mut note = |result: DescribeConfigsResult| {
            for it in result.configs.iter().filter(|it| it.config_source == EntityType::Broker.own_source()) {
                print_note(format_args!(
                    "broker {id} overrides {} with {}",
                    it.name.as_str(),
                    show::value(it)
                ));
            }
            Ok(())
        };
        let (mut client, names) = (nodes.client(cluster, id)?, [id.to_string()]);
        let resources = (EntityType::Broker.resource_type(), &names[..]);
        describe_each(&mut client, resources, &keys, DescribeConfigsRequest::default(), &mut note).await?;
    }
    for name in missing.iter().filter(|_| entities.kind == EntityType::Group) {
        print_note(format_args!("group {name} does not exist yet; its configs apply once it does"));
    }
    Ok(())
}
