//! Prints what a quorum recovery found, what may be lost, and what to do next.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use config::NodeConfig;
use model::NodeId;
use model::recovery::is_recovered_start;
use quorum_recovery::{PartitionReport, RecoveryPlan, Survivor};
use record_formats::time;
use serde_json::{Value, json};

use crate::change::ChangeArguments;
use crate::failure::{CommandResult, print_line};
use crate::output;

/// The number of names that one line lists. JSON has all of them.
const LISTED_MAX: usize = 10;

/// A plan with its inputs.
pub(super) struct RecoveryReport<'a> {
    pub(super) survivors: &'a [Survivor],
    pub(super) plan: &'a RecoveryPlan,
    /// The new voter's configuration.
    pub(super) config: &'a NodeConfig,
}

/// A metadata log that the recovery replaces.
pub(super) struct ReplacedLog<'a> {
    pub(super) node: NodeId,
    pub(super) dir: &'a Path,
    pub(super) backup: Option<PathBuf>,
}

impl RecoveryReport<'_> {
    pub(super) fn print(&self) -> CommandResult {
        let row = |(index, survivor): (usize, &Survivor)| {
            let log = &survivor.copy.log;
            let position = [log.epoch.to_string(), log.end.to_string(), time::text(log.timestamp.get())];
            let [epoch, end, time] =
                position.map(|text| if survivor.has_metadata() { text } else { "-".to_owned() });
            let (node, logs) = (survivor.node.to_string(), survivor.replicas.len().to_string());
            vec![node, survivor.name.clone(), epoch, end, time, logs, self.state(index).to_owned()]
        };
        let header = ["NODE", "SOURCE", "EPOCH", "LOG-END", "LAST-CHANGE", "PARTITIONS", "METADATA"];
        output::table(&header, self.survivors.iter().enumerate().map(row).collect())?;
        self.lines().iter().try_for_each(print_line)
    }

    /// Returns the summary and the warnings.
    pub(super) fn lines(&self) -> Vec<String> {
        let (chosen, image) = (self.chosen(), &self.plan.surviving);
        let mut lines = vec![
            format!(
                "Controller {} becomes the only voter, with the metadata of node {} (topics: {}, partitions: {}).",
                self.config.node_id,
                chosen.node,
                image.topic_count(),
                image.partition_count()
            ),
            format!(
                "May be lost: changes to topics, configs, ACLs, users and quotas after {} (offset {}).",
                time::text(chosen.copy.log.timestamp.get()),
                chosen.copy.log.end
            ),
        ];
        lines.extend(self.warnings());
        lines
    }

    fn warnings(&self) -> Vec<String> {
        let PartitionReport {
            ahead_of_metadata,
            lost_leader,
            offline,
            only_in_copies,
            restored_topics,
            restored_partitions,
            ..
        } = &self.plan.partitions;
        let mut lines: Vec<String> = self.survivors.iter().flat_map(problems).collect();
        let log = &self.chosen().copy.log;
        let lacked = |it: &&Survivor| it.copy.committed_end > log.end;
        lines.extend(self.survivors.iter().filter(lacked).map(|it| {
            format!(
                "Lost for certain: node {} saw changes committed up to offset {}.",
                it.node, it.copy.committed_end
            )
        }));
        let is_read = |dir| self.survivors.iter().any(|it| it.directories.contains(dir));
        let brokers = self.plan.surviving.brokers().filter(|it| !self.plan.lost.contains(&it.id));
        let incomplete: Vec<_> =
            brokers.filter(|it| !it.log_dirs.iter().all(is_read)).map(|it| it.id).collect();
        let findings = [
            listed(
                "Brokers with a log directory that no source has. Unless its disk is lost, correct log.dirs first, or \
                 restored topics lack its partitions",
                &incomplete,
            ),
            listed("Voters whose metadata logs were not compared, and may be newer", &self.missing_voters()),
            listed("Lost brokers", &self.plan.lost.iter().collect::<Vec<_>>()),
            listed(
                "Partitions with leader changes that the metadata lacks, so changes were lost",
                ahead_of_metadata,
            ),
            listed(
                "Partitions that continue without the records that only their lost leader had",
                lost_leader,
            ),
            listed(
                "Partitions that stay offline until a lost broker starts, because no in-sync replica survived",
                offline,
            ),
            listed(
                "Partitions whose latest records are only in a log directory that was given as a source. They stay \
                 offline until that broker starts, and lose those records unless it starts with that directory",
                only_in_copies,
            ),
            listed(
                "Topics restored from disk, with unlimited retention and no other configs",
                restored_topics,
            ),
            listed("Partitions restored from disk", restored_partitions),
            listed(
                "Logs of no known topic, which their brokers rename to -stray and keep",
                &self.stray_logs(),
            ),
        ];
        lines.extend(findings.into_iter().flatten());
        lines.extend(self.quorum_warnings());
        lines
    }

    fn quorum_warnings(&self) -> Vec<String> {
        let (log, mut lines) = (&self.chosen().copy.log, Vec::new());
        let Some(voters) = &log.voters else { return lines };
        if voters.are_static() {
            lines.push("The static quorum becomes a dynamic one (kraft.version 1).".to_owned());
        }
        let is_intact =
            |it: &&Survivor| it.copy.damage.is_empty() && !self.missing_voters().contains(&it.node);
        let intact: BTreeSet<NodeId> = self.survivors.iter().filter(is_intact).map(|it| it.node).collect();
        let has_one_history = (0..self.survivors.len()).all(|index| self.state(index) != "different");
        if is_recovered_start(log.end, log.epoch) {
            lines.push(
                "This log is from an earlier recovery, and also lacks whatever that one reported.".to_owned(),
            );
        } else if has_one_history
            && voters.0.keys().filter(|id| intact.contains(id)).count() > voters.0.len() / 2
        {
            lines.push(
                "A majority of the voters has a metadata log, so starting them may be enough, unless those logs are from a backup.".to_owned(),
            );
        }
        lines
    }

    pub(super) fn print_result(
        &self,
        replaced: &[ReplacedLog<'_>],
        change: ChangeArguments,
    ) -> CommandResult {
        for ReplacedLog { node, dir, backup } in replaced {
            let backup =
                backup.as_ref().map(|path| format!("; backup: {}", path.display())).unwrap_or_default();
            let verb = change.verb("replaced", "would replace");
            print_line(format_args!("{verb} the metadata log of node {node} in {}{backup}", dir.display()))?;
        }
        change.note_dry_run();
        if change.dry_run {
            return Ok(());
        }
        print_line(format_args!(
            "Start node {} first, then the other nodes. Make each other controller a voter with `kastle quorum add`.",
            self.config.node_id
        ))
    }

    pub(super) fn to_json(&self, replaced: &[ReplacedLog<'_>]) -> Value {
        let source = |(index, survivor): (usize, &Survivor)| {
            let mut source = source_json(survivor);
            source["metadata"] = self.state(index).into();
            source
        };
        let replaced_log = |it: &ReplacedLog<'_>| {
            let backup = it.backup.as_ref().map(|path| path.display().to_string());
            json!({ "node": it.node.get(), "directory": it.dir.display().to_string(), "backup": backup })
        };
        let (plan, partitions) = (self.plan, &self.plan.partitions);
        json!({
            "cluster": self.chosen().cluster.as_str(),
            "voters": [self.config.node_id.get()],
            "epoch": plan.position.epoch.get(),
            "offset": plan.position.end_offset.get(),
            "chosen": source((plan.chosen, self.chosen())),
            "sources": self.survivors.iter().enumerate().map(source).collect::<Vec<_>>(),
            "votersNotCompared": self.missing_voters().iter().map(|id| id.get()).collect::<Vec<_>>(),
            "lostBrokers": plan.lost.iter().map(|id| id.get()).collect::<Vec<_>>(),
            "partitionsAheadOfMetadata": texts(&partitions.ahead_of_metadata),
            "partitionsWithLostLeader": texts(&partitions.lost_leader),
            "offlinePartitions": texts(&partitions.offline),
            "partitionsOnlyInCopies": texts(&partitions.only_in_copies),
            "restoredTopics": texts(&partitions.restored_topics),
            "restoredPartitions": texts(&partitions.restored_partitions),
            "strayLogs": self.stray_logs(),
            "warnings": self.warnings(),
            "replaced": replaced.iter().map(replaced_log).collect::<Vec<_>>(),
        })
    }

    fn chosen(&self) -> &Survivor {
        &self.survivors[self.plan.chosen]
    }

    /// Compares a survivor's copy of the metadata log with the chosen one.
    fn state(&self, index: usize) -> &'static str {
        let (survivor, chosen) = (&self.survivors[index], &self.chosen().copy);
        match survivor.copy.log.position().cmp(&chosen.log.position()) {
            _ if index == self.plan.chosen => "chosen",
            _ if !survivor.has_metadata() => "none",
            _ if !chosen.continues(&survivor.copy) && !survivor.copy.continues(chosen) => "different",
            std::cmp::Ordering::Less => "behind",
            std::cmp::Ordering::Equal => "same",
            std::cmp::Ordering::Greater => "ahead",
        }
    }

    fn missing_voters(&self) -> Vec<NodeId> {
        let voters = self.chosen().copy.log.voters.iter().flat_map(|voters| voters.0.keys().copied());
        voters.filter(|id| !self.survivors.iter().any(|it| it.node == *id && it.has_metadata())).collect()
    }

    fn stray_logs(&self) -> Vec<String> {
        self.plan.partitions.stray.iter().map(|(node, name)| format!("{name} on node {node}")).collect()
    }
}

pub(super) fn source_json(survivor: &Survivor) -> Value {
    let log = survivor.has_metadata().then_some(&survivor.copy.log);
    json!({
        "node": survivor.node.get(),
        "source": survivor.name,
        "epoch": log.map(|log| log.epoch.get()),
        "logEndOffset": log.map(|log| log.end.get()),
        "lastChangeTimestamp": log.map(|log| log.timestamp.get()),
        "partitions": survivor.replicas.len(),
        "problems": survivor.copy.damage.iter().chain(&survivor.problems).collect::<Vec<_>>(),
    })
}

/// Returns a line for each of a survivor's first unreadable files.
pub(super) fn problems(survivor: &Survivor) -> impl Iterator<Item = String> {
    let all = survivor.copy.damage.iter().chain(&survivor.problems);
    all.take(LISTED_MAX).map(|problem| format!("Node {}: {problem}", survivor.node))
}

fn texts(items: &[impl Display]) -> Vec<String> {
    items.iter().map(ToString::to_string).collect()
}

fn listed(title: &str, items: &[impl Display]) -> Option<String> {
    let names = texts(&items[..items.len().min(LISTED_MAX)]).join(", ");
    let more = items.len().checked_sub(LISTED_MAX + 1).map(|more| format!(" and {} more", more + 1));
    (!items.is_empty()).then(|| format!("{title}: {names}{}", more.unwrap_or_default()))
}
