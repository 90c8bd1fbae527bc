//! Reports the deletions that a broker will make or holds, and runs `kastle migrate confirm-deletions`.

use std::path::{Path, PathBuf};

use disk::RealDisk;
use log::deletion_hold::{DeletionHold, DeletionKind, DeletionRule};
use metadata::Image;
use migrate::startup::PlannedNode;
use migrate::{DeletionSurvey, DueDeletion, Finding, KafkaNode};
use model::NodeId;
use net::{Clock, SystemClock};
use serde_json::{Value, json};

use super::NodeArguments;
use crate::change::{ChangeArguments, describe_names};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::{output, size};

/// The migrated brokers among the nodes of a command.
pub struct MigratedBrokers {
    brokers: Vec<MigratedBroker>,
    /// The current metadata, if it is available.
    image: Option<Image>,
}

struct MigratedBroker {
    id: NodeId,
    /// The file that the command was given.
    given: PathBuf,
    /// The configuration under Kastle.
    node: KafkaNode,
    hold: Option<DeletionHold>,
}

/// Predicts the deletions at the first start of the brokers on this machine.
pub fn predict(nodes: &[PlannedNode<'_>], image: Option<&Image>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for &(id, old, changes) in nodes {
        let Some(image) = image.filter(|_| old.is_broker && migrate::stored_id(&RealDisk, old) == Some(id))
        else {
            continue;
        };
        let subject = format!("node {id}");
        match DeletionSurvey::read(&RealDisk, id, &old.with_changes(changes), image) {
            Ok(survey) => {
                let due = survey.predict(&survey.plan_hold(), SystemClock::new().wall());
                if due.iter().all(|it| it.records == 0) {
                    findings.push(Finding::info(
                        subject,
                        "no topic would lose records to retention or compaction at the first start",
                    ));
                }
                findings.extend(describe(id, &old.file, Some(&due)));
            }
            Err(error) => {
                findings.push(Finding::info(subject, format!("its deletions cannot be predicted: {error}")))
            }
        }
    }
    findings
}

/// Runs `kastle migrate confirm-deletions`.
pub fn confirm(nodes: &NodeArguments, change: ChangeArguments, migrated: &MigratedBrokers) -> CommandResult {
    let failure =
        |error: &dyn std::fmt::Display| Failure::rejected(format!("cannot confirm the deletions: {error}"));
    for file in &nodes.configs {
        let node = KafkaNode::read(&RealDisk, file).map_err(|error| failure(&error))?;
        if migrate::stored_id(&RealDisk, &node).is_none() {
            let cause = format!(
                "the directories of {} cannot be read; run this on its machine, as its user",
                file.display()
            );
            return Err(failure(&cause));
        }
    }
    let held: Vec<_> = migrated.held().collect();
    for (broker, due) in &held {
        let given = KafkaNode::read(&RealDisk, &broker.given).map_err(|error| failure(&error))?;
        migrate::check_settings_applied(
            &RealDisk,
            &broker.node,
            &given,
            migrate::is_running(&RealDisk, &broker.node),
        )
        .map_err(|error| failure(&error))?;
        let id = broker.id;
        print_note(format_args!("node {id} holds {}", summary(due.as_deref())));
        for it in due.iter().flatten().filter(|it| it.records > 0) {
            print_note(format_args!("topic {}: {}", it.topic, amount(id, it)));
        }
    }
    if !held.is_empty() {
        let question = "All replicas will delete these records, and later ones as they become due. Confirm?";
        change.require_confirmation("release the held deletions", question)?;
    }
    for (broker, _) in held.iter().filter(|_| !change.dry_run) {
        migrate::confirm_deletions(&RealDisk, &broker.node).map_err(|error| failure(&error))?;
    }
    if nodes.json {
        let confirmed: Value = held.iter().map(|(broker, due)| hold_json(broker, due.as_deref())).collect();
        return output::json(&json!({"dry_run": change.dry_run, "confirmed": confirmed}));
    }
    let ids = output::list(held.iter().map(|(broker, _)| broker.id));
    match (held.is_empty(), change.dry_run) {
        (true, _) => print_line("Nothing to do: none of the nodes holds deletions."),
        (_, true) => print_line(format_args!("Would confirm: nodes {ids}. Nothing was changed.")),
        (_, false) => print_line(format_args!(
            "Confirmed: nodes {ids}. They resume at their next check, without a restart."
        )),
    }
}

impl MigratedBrokers {
    /// Reads the holds. `from_zookeeper` returns the metadata while ZooKeeper stores it. The caller reports files that
    /// cannot be read.
    pub fn read(nodes: &NodeArguments, from_zookeeper: impl FnOnce() -> Option<Image>) -> Self {
        let (mut brokers, mut metadata_logs) = (Vec::new(), Vec::new());
        for given in &nodes.configs {
            let Ok(node) = KafkaNode::read(&RealDisk, given) else { continue };
            let journal = migrate::read_journal(&RealDisk, given).ok().flatten();
            let new_file =
                journal.as_ref().map_or_else(|| node.new_file(), |journal| journal.new_file.clone());
            let node = KafkaNode::read(&RealDisk, &new_file).unwrap_or(node);
            metadata_logs.push((
                node.metadata_dir.clone(),
                journal.as_ref().map(|it| it.start_offset).unwrap_or_default(),
            ));
            let hold = DeletionHold::read(&RealDisk, &node.log_dirs);
            let id = migrate::stored_id(&RealDisk, &node)
                .filter(|_| node.is_broker && (hold.is_some() || journal.is_some()));
            brokers.extend(id.map(|id| MigratedBroker { id, given: given.clone(), node, hold }));
        }
        let image = brokers
            .first()
            .and_then(|_| from_zookeeper().or_else(|| migrate::latest_image(&RealDisk, metadata_logs)));
        Self { brokers, image }
    }

    /// Describes the holds.
    pub fn findings(&self) -> Vec<Finding> {
        self.held().flat_map(|(broker, due)| describe(broker.id, &broker.given, due.as_deref())).collect()
    }

    /// Returns the hold of a node, or null.
    pub fn to_json(&self, id: Option<NodeId>, file: &Path) -> Value {
        let broker =
            self.brokers.iter().find(|it| it.hold.is_some() && (Some(it.id) == id || it.given == file));
        broker.map_or(Value::Null, |broker| hold_json(broker, self.held_deletions(broker).as_deref()))
    }

    /// Reports the records that a node has deleted since Kafka stopped.
    pub fn check_losses(&self, id: NodeId) -> Vec<Finding> {
        let Some(broker) = self.brokers.iter().find(|broker| broker.id == id) else { return Vec::new() };
        let checked =
            self.survey(broker).and_then(|survey| survey.check_losses(&RealDisk, &broker.node).ok());
        checked.unwrap_or_else(|| {
            let what =
                "deletions by retention were not checked, because its metadata or logs are unavailable";
            vec![Finding::info(format!("node {id}"), what)]
        })
    }

    fn held(&self) -> impl Iterator<Item = (&MigratedBroker, Option<Vec<DueDeletion>>)> {
        self.brokers
            .iter()
            .filter(|broker| broker.hold.is_some())
            .map(|broker| (broker, self.held_deletions(broker)))
    }

    /// Returns `None` if the metadata or the logs cannot be read.
    fn held_deletions(&self, broker: &MigratedBroker) -> Option<Vec<DueDeletion>> {
        let due = self.survey(broker)?.predict(broker.hold.as_ref()?, SystemClock::new().wall());
        Some(due.into_iter().filter(|it| it.is_held).collect())
    }

    fn survey(&self, broker: &MigratedBroker) -> Option<DeletionSurvey<'_>> {
        DeletionSurvey::read(&RealDisk, broker.id, &broker.node, self.image.as_ref()?).ok()
    }
}

/// Returns a finding for each topic with due records, and one for the whole hold.
fn describe(id: NodeId, file: &Path, due: Option<&[DueDeletion]>) -> Vec<Finding> {
    let command = command(file);
    let topic = |it: &DueDeletion| {
        let subject = format!("topic {}", it.topic);
        let remedy = format!(
            "this deletion is held. If Kafka ran with another value, set that on the topic, or in the file that Kastle \
             starts with. Then run `{command}`"
        );
        if it.is_held {
            Finding::warning(subject, amount(id, it), remedy)
        } else {
            Finding::info(subject, amount(id, it))
        }
    };
    let hold =
        Finding::info(format!("node {id}"), format!("until you run `{command}`, it holds {}", summary(due)));
    due.into_iter().flatten().filter(|it| it.records > 0).map(topic).chain([hold]).collect()
}

fn amount(id: NodeId, due: &DueDeletion) -> String {
    let bound = if due.rule.kind.is_retention() { "" } else { "up to " };
    let overdue = if due.is_overdue { ", although Kafka retained records beyond that" } else { "" };
    format!(
        "node {id} would lose {bound}{} records ({}) to {}{overdue}",
        due.records,
        size::text(due.bytes),
        setting(&due.rule)
    )
}

fn setting(rule: &DeletionRule) -> String {
    let prefix = if rule.kind == DeletionKind::Compaction { "compaction with " } else { "" };
    format!("{prefix}{}={}", rule.kind.topic_key(), rule.limit)
}

/// Lists the held settings, whether or not records are due.
fn summary(due: Option<&[DueDeletion]>) -> String {
    let Some(due) = due else {
        return "deletions that cannot be listed, because its metadata or logs are unavailable".to_owned();
    };
    let kinds = DeletionKind::ALL.into_iter().filter_map(|kind| {
        let topics: Vec<String> =
            due.iter().filter(|it| it.is_held && it.rule.kind == kind).map(|it| it.topic.clone()).collect();
        (!topics.is_empty()).then(|| format!("{} of {}, ", kind.name(), describe_names("topic", &topics)))
    });
    kinds.collect::<String>() + "the expiration of committed offsets"
}

fn hold_json(broker: &MigratedBroker, due: Option<&[DueDeletion]>) -> Value {
    let entry = |it: &DueDeletion| json!({"topic": it.topic, "kind": it.rule.kind.name(), "limit": it.rule.limit, "records": it.records, "bytes": it.bytes});
    let held = due.map(|due| due.iter().map(entry).collect::<Value>());
    json!({"node": broker.id.get(), "held": held, "command": command(&broker.given)})
}

fn command(file: &Path) -> String {
    format!("kastle migrate confirm-deletions --config {}", file.display())
}
