//! Checks for records that consumers cannot read, or that brokers retain without serving them.
//!
//! Invariant: no fix deletes a log, a segment or a committed record, or moves a damaged log, which a repair may need.

use std::collections::{BTreeMap, BTreeSet};

use model::TrashCause;
use private_rpc::diagnosis::{OpenTransaction, ReplicaFault, RetainedLog, TrashEntry, fault_kind};

use crate::health::log_starts::is_served;
use crate::health::observation::{ClusterObservation, CommitBeyondEnd, NodeObservation};
use crate::health::report::{Check, HealthReport};
use crate::text;

/// The number of problems with one code and node that get their own fix. The others are only named.
const DETAILED_MAX: usize = 10;
const REST_FIX: &str = "fix the problems above, and check again";
/// The time by which a new trash entry may be later than the observation.
const OBSERVATION_MAX_MS: i64 = 60_000;

/// The code and the description of each kind of fault.
const FAULTS: [(i8, &str, &str); 10] = [
    (fault_kind::CORRUPT, "log-corrupt", "is corrupt"),
    (fault_kind::REPLICAS_DIFFER, "replicas-differ", "differs from another intact replica"),
    (fault_kind::SEGMENT_MISSING, "segment-missing", "lacks a segment or its end"),
    (fault_kind::GAP_UNDECIDED, "gap-undecided", "has a gap that must be compared with another replica"),
    (
        fault_kind::SUPERSEDED,
        "log-superseded",
        "is served from an older or empty log, because its last one is missing",
    ),
    (
        fault_kind::SHARD_NOT_LOADED,
        "coordinator-not-loaded",
        "cannot be loaded, so its groups or transactions are unavailable",
    ),
    (fault_kind::REMOTE_UNREADABLE, "remote-segment-unreadable", "has a remote segment that cannot be read"),
    (fault_kind::UNCLEANABLE, "compaction-failed", "cannot be compacted, and keeps growing"),
    (
        fault_kind::REMOTE_DIVERGED,
        "remote-segments-diverged",
        "has remote segments that are not served, because they diverge from its log, or because one was missing or damaged",
    ),
    (
        fault_kind::TIERING_UNSET,
        "tiering-config-lost",
        "hides its remote records, because its topic is no longer tiered",
    ),
];

pub(super) fn check(cluster: &ClusterObservation, report: &mut HealthReport) {
    for node in cluster.brokers() {
        let Some(facts) = report.input(Check::Records, Some(node.id), &node.facts) else { continue };
        let Some(records) = &facts.records else {
            report.skip(Check::Records, Some(node.id), "earlier releases of Kastle do not report this");
            continue;
        };
        check_offline(node, report);
        check_faults(cluster, node, report);
        check_held(node, report);
        check_unconfirmed(node, report);
        check_postponed(node, report);
        check_moves(node, report);
        check_evicted(node, report);
        // A node that has a trash repeats its entries in `retained`.
        match records.trash.is_empty() {
            true => check_retained(node.id, &records.retained, report),
            false => check_trash(cluster, node, &records.trash, report),
        }
    }
    check_stricter_files(cluster, report);
    if let Some(hanging) = report.input(Check::Records, None, &cluster.hanging_transactions) {
        check_hanging(hanging, report);
    }
    if let Some(commits) = report.input(Check::Records, None, &cluster.commits_beyond_end) {
        check_commits(commits, report);
    }
}

/// Returns the name of a fault's partition.
pub(super) fn name(fault: &ReplicaFault) -> String {
    format!("{}-{}", fault.topic, fault.partition)
}

/// Reports the offline replicas that no offline log directory explains.
fn check_offline(node: &NodeObservation, report: &mut HealthReport) {
    let names: Vec<String> = node.faults(fault_kind::OFFLINE).map(name).collect();
    if !names.is_empty() && !node.log_dirs.iter().flatten().any(|dir| dir.is_offline) {
        report.error(
            (Check::Records, "replicas-offline"),
            &[node.id],
            format!(
                "broker {} cannot open {}: {}",
                node.id,
                text::count(names.len(), "log"),
                text::some_of(&names)
            ),
            "if a log directory is missing, mount its disk or put it back in log.dirs; otherwise repair the \
             cause in the broker's log. Then restart the broker. Only if the disk is lost for good, set \
             unclean.leader.election.enable=true on each topic that stays offline, until it has leaders",
        );
    }
}

fn check_held(node: &NodeObservation, report: &mut HealthReport) {
    let mut held: Vec<String> =
        node.faults(fault_kind::DELETION_HELD).map(|it| format!("{} ({})", it.topic, it.error)).collect();
    held.sort();
    held.dedup();
    if !held.is_empty() {
        report.warn(
            (Check::Records, "deletions-held"),
            &[node.id],
            format!("broker {} holds deletions since its migration, so topics keep growing: {}", node.id, text::some_of(&held)),
            "compare these settings with those that Kafka ran with, and correct them. Then run `kastle migrate \
             confirm-deletions --config FILE` on the broker's machine; with --dry-run it only shows what will be deleted",
        );
    }
}

/// Reports the offline partitions whose election waits for the logs of other brokers.
fn check_unconfirmed(node: &NodeObservation, report: &mut HealthReport) {
    let names: Vec<String> = node.faults(fault_kind::UNCONFIRMED).map(name).collect();
    let mut peers: Vec<i32> = node.faults(fault_kind::UNCONFIRMED).flat_map(|it| &it.isr).copied().collect();
    peers.sort_unstable();
    peers.dedup();
    if !peers.is_empty() {
        let (id, names, peers) = (node.id, text::some_of(&names), text::list(&peers));
        report.error(
            (Check::Records, "election-awaits-replicas"),
            &[id],
            format!(
                "broker {id} cannot prove that its logs are current, as after an unclean stop, so it leads only after a \
                 comparison with other replicas: {names}"
            ),
            &format!(
                "start these brokers, with their disks: {peers}. If one cannot return, start all others and use `kastle \
                 leaders elect --unclean TOPIC:PARTITION`, which loses the records that no running replica has"
            ),
        );
    }
}

/// Reports the logs for which moves wait.
fn check_moves(node: &NodeObservation, report: &mut HealthReport) {
    let waits: Vec<String> =
        node.faults(fault_kind::MOVE_WAITING).map(|it| format!("{} ({})", name(it), it.error)).collect();
    if !waits.is_empty() {
        report.warn(
            (Check::Records, "move-waiting"),
            &[node.id],
            format!("moves wait for logs on broker {}: {}", node.id, text::some_of(&waits)),
            "leave the old replicas running; each move continues once its log is verified or repaired",
        );
    }
}

/// Reports the recent changes of the config files that remove more, each with its topics.
fn check_stricter_files(cluster: &ClusterObservation, report: &mut HealthReport) {
    let mut brokers = BTreeSet::new();
    // The defaults themselves have no topic, and come last.
    let mut changes: BTreeMap<(bool, &str), BTreeSet<String>> = BTreeMap::new();
    for node in cluster.brokers() {
        for fault in node.faults(fault_kind::STRICTER_FILES) {
            brokers.insert(node.id);
            changes.entry((fault.topic.is_empty(), &fault.error)).or_default().insert(fault.topic.clone());
        }
    }
    if changes.is_empty() {
        return;
    }
    let describe = |((is_of_defaults, change), topics)| match is_of_defaults {
        true => format!(
            "({change}) from: any topic that uses these defaults later, until a cluster-wide default sets them"
        ),
        false => format!("({change}) from: {}", text::some_of(&Vec::from_iter(topics))),
    };
    let changes: Vec<String> = changes.into_iter().map(describe).collect();
    report.warn(
        (Check::Records, "config-file-became-stricter"),
        &Vec::from_iter(brokers),
        format!("a recent change of the config files removes more records {}", changes.join("; and ")),
        "if it was a mistake, correct the file on every broker that has it, and restart them. Another compression or \
         timestamp type counts as a new limit. If the metadata is from a backup, set the lost configs again. Otherwise \
         this report ends after log.trash.retention.ms, or when you set the changed key to the same value, as a config \
         of the topic or as a cluster-wide default",
    );
}

/// Reports the retention and the compactions that wait after a config change.
fn check_postponed(node: &NodeObservation, report: &mut HealthReport) {
    let mut warn = |kind, code, problem: &str, advice| {
        let (id, names): (_, Vec<String>) = (node.id, node.faults(kind).map(name).collect());
        if !names.is_empty() {
            let message = format!("broker {id} {problem}: {}", text::some_of(&names));
            report.warn((Check::Records, code), &[id], message, advice);
        }
    };
    warn(
        fault_kind::RETENTION_POSTPONED,
        "retention-postponed",
        "still has records that a change of its config file will remove",
        "if the new retention or cleanup policy was a mistake, correct the file on every broker that has it, and restart \
         them. Otherwise it applies after log.trash.retention.ms at the latest, or as soon as you set the same value as a \
         config of the topic or as a cluster-wide default",
    );
    warn(
        fault_kind::COMPACTION_POSTPONED,
        "compaction-postponed",
        "postpones compaction after a config change, for lack of disk space",
        "if the change of cleanup.policy or another compaction setting was a mistake, revert it now. Otherwise add \
         disk space. Compaction runs after log.trash.retention.ms, or once free space is below \
         log.trash.min.free.bytes, and the trash may then be unable to retain the removed records",
    );
}

/// Reports evictions from the trash. A requested deletion gets only a note, because it is the way to free disk space.
fn check_evicted(node: &NodeObservation, report: &mut HealthReport) {
    let describe = |kind: i8, records: &str| {
        let names: Vec<String> = node.faults(kind).map(name).collect();
        (!names.is_empty()).then(|| {
            let (id, names) = (node.id, text::some_of(&names));
            format!("broker {id} was low on disk space, and erased {records} from its trash early: {names}")
        })
    };
    report.notes.extend(describe(fault_kind::TRASH_EVICTED, "deleted records"));
    if let Some(message) = describe(fault_kind::REPORTED_TRASH_EVICTED, "records that no command deleted") {
        report.warn(
            (Check::Records, "trash-evicted"),
            &[node.id],
            message,
            "add disk space. If the topic lacks records, restore another broker's copy, which `kastle trash list` \
             shows, or produce them again. This report ends after log.trash.retention.ms, or when the broker restarts",
        );
    }
}

fn check_faults(cluster: &ClusterObservation, node: &NodeObservation, report: &mut HealthReport) {
    let id = node.id;
    for (kind, code, state) in FAULTS {
        let mut add = |message, fix: &str| match kind {
            fault_kind::UNCLEANABLE | fault_kind::REMOTE_DIVERGED | fault_kind::GAP_UNDECIDED => {
                report.warn((Check::Records, code), &[id], message, fix);
            }
            _ => report.error((Check::Records, code), &[id], message, fix),
        };
        for fault in node.faults(kind).take(DETAILED_MAX) {
            add(
                format!("{} on broker {id} {state}: {}", name(fault), fault.error),
                &fault_fix(cluster, node, fault),
            );
        }
        let mut rest: Vec<String> = node.faults(kind).skip(DETAILED_MAX).map(name).collect();
        rest.dedup();
        if !rest.is_empty() {
            add(format!("broker {id} has the same problem in {}", text::some_of(&rest)), REST_FIX);
        }
    }
}

fn fault_fix(cluster: &ClusterObservation, node: &NodeObservation, fault: &ReplicaFault) -> String {
    let id = node.id;
    // A log that cannot be opened has no damaged range.
    let is_repairing = fault.resume_offset >= 0 && node.integrity().is_some_and(|it| it.damaged_replicas > 0);
    let ReplicaFault { topic, partition, resume_offset, .. } = fault;
    // Groups do not consume the coordinators' topics.
    let skip = match *resume_offset >= 0 && !topic.starts_with("__") {
        true if fault.kind == fault_kind::SEGMENT_MISSING => format!(
            ". No replica can be copied from it until then. Only if no broker and no backup has those records, delete \
             records up to offset {resume_offset}"
        ),
        true => format!(
            ". To let a group that is stuck there skip those records, stop it and run `kastle groups reset-offsets GROUP \
             --topic {topic}:{partition} --to-offset {resume_offset} --execute`"
        ),
        false => String::new(),
    };
    let path = text::quoted(&fault.path);
    let mut superseded = cluster.brokers().flat_map(|it| it.faults(fault_kind::SUPERSEDED));
    let is_superseded = superseded.any(|it| it.topic == *topic && it.partition == *partition);
    match (fault.kind, intact_replica(cluster, id, fault)) {
        (fault_kind::SEGMENT_MISSING, _) if is_superseded => {
            "first follow the advice for `log-superseded`, which is reported for the same partition"
                .to_owned()
        }
        (fault_kind::REMOTE_UNREADABLE, _) => format!(
            "repair the access to the remote storage, or restore that object from a backup or an earlier version. \
             `kastle trash list` shows whether a broker still has a copy, which you can restore as a new topic{skip}"
        ),
        (fault_kind::REMOTE_DIVERGED, _) => format!(
            "the leader uploads the records of its local log again. If you need the diverged ones, find their entry with \
             `kastle trash list`, and run `kastle trash restore {topic}` before retention deletes them. `kastle log dump` \
             also reads the segments"
        ),
        (fault_kind::REPLICAS_DIFFER, _) => format!(
            "keep all replicas, and do not reassign the partition yet: each may have the only copy of some records. Copy \
             {path} and the same directory of each other replica to a place outside log.dirs. `kastle replicas verify \
             {topic}` locates the difference. Then see \"Replicas that differ\" in docs/operations/repair.md"
        ),
        (fault_kind::CORRUPT | fault_kind::SEGMENT_MISSING, _) if is_repairing => format!(
            "keep this log in place: broker {id} repairs it from any intact copy. Start the brokers that are down, add \
             disk space if the repair waits for it, and check the disk. If no intact copy exists, restore the segment \
             from a backup as in docs/operations/repair.md. Without a backup, `kastle replicas accept-loss \
             {topic}:{partition} --dry-run` shows the lost offsets"
        ),
        (fault_kind::GAP_UNDECIDED, _) => format!(
            "start the other brokers of {topic}-{partition}, with their disks: they may have these records. Consumers, \
             uploads and compaction can wait until then. If a broker cannot return, see \"Gaps\" in \
             docs/operations/repair.md"
        ),
        (fault_kind::TIERING_UNSET, _) => format!(
            "set the topic's retention.ms and retention.bytes again, and then run `kastle topics alter {topic} --set \
             remote.storage.enable=true`. If you disabled tiering on purpose, set it to false"
        ),
        (fault_kind::SUPERSEDED, _) => format!(
            "find that log: its directory was moved, or the disk of {path} is mounted over it. `kastle log dump` reads its \
             segments; produce again the records that the topic lacks. If the topic was just restored, this broker did not \
             get its records: restore another copy from `kastle trash list` before it expires. Restarting broker {id} ends this report"
        ),
        (_, Some(other)) => format!(
            "keep this log in place: broker {other} has another in-sync copy, but it may have unknown damage. Upgrade \
             brokers of earlier releases, and run `kastle replicas verify {topic}`, which starts the repair of any damage. \
             If the problem remains, see \"Replace a replica\" in docs/operations/repair.md"
        ),
        (_, None) => format!(
            "keep this log: no other in-sync replica is known to be intact. Stop broker {id}, copy {path} to a safe \
             place, restore the damaged segment from a backup, and start the broker{skip}"
        ),
    }
}

/// Returns another broker in the ISR that is healthy, and reports that its replica has no fault.
fn intact_replica(cluster: &ClusterObservation, id: i32, fault: &ReplicaFault) -> Option<i32> {
    let is_intact = |node: &&NodeObservation| {
        let kinds = [
            fault_kind::OFFLINE,
            fault_kind::CORRUPT,
            fault_kind::SEGMENT_MISSING,
            fault_kind::GAP_UNDECIDED,
            fault_kind::UNCLEANABLE,
        ];
        let mut faults = kinds.into_iter().flat_map(|kind| node.faults(kind));
        // A broker whose disk hangs does not list its faults.
        let lists_faults = node.facts.as_ref().is_ok_and(|facts| {
            facts.records.is_some() && facts.degraded_brokers.iter().all(|it| it.broker_id != node.id)
        });
        lists_faults && !faults.any(|it| it.topic == fault.topic && it.partition == fault.partition)
    };
    let others = cluster.brokers().filter(|it| it.id != id && it.is_running && !it.is_fenced);
    others.filter(|it| fault.isr.contains(&it.id)).find(is_intact).map(|it| it.id)
}

/// Returns a note if downtime or sleep may explain these `clock-in-doubt` entries. A single node cannot distinguish
/// either from a wrong clock, until the clock is set back and the entries are in the future.
fn downtime_note(
    cluster: &ClusterObservation,
    node: &NodeObservation,
    entries: &[&TrashEntry],
) -> Option<String> {
    let now = cluster.now.saturating_add(node.clock.as_ref().ok()?.middle());
    let is_set_back = entries.iter().any(|it| it.time.saturating_sub(now) > OBSERVATION_MAX_MS);
    (cluster.nodes.len() == 1 && !is_set_back).then(|| {
        format!(
            "the clock of node {} jumped forward, as it does after downtime or sleep, and shows {}. If that is wrong, \
             correct it and restore the records that expired early: `kastle trash list --cause clock-in-doubt` shows them",
            node.id,
            text::time(now)
        )
    })
}

/// Returns a note if the observer's clock confirms the time by which these `clock-in-doubt` entries expired.
fn timely_note(cluster: &ClusterObservation, id: i32, entries: &[&TrashEntry]) -> Option<String> {
    let is_timely = entries.iter().all(|it| it.time.saturating_sub(cluster.now) <= OBSERVATION_MAX_MS);
    (cluster.nodes.len() > 1 && is_timely).then(|| {
        format!(
            "broker {id} moved expired records to its trash while its clock was in doubt: {}. If a wrong clock \
             stamped or expired them, restore them: `kastle trash list --cause clock-in-doubt` shows them",
            partition_sizes(entries)
        )
    })
}

/// Lists each partition once, with the total size of its entries.
fn partition_sizes(entries: &[&TrashEntry]) -> String {
    let mut sizes: BTreeMap<(&str, i32), i64> = BTreeMap::new();
    for entry in entries {
        let bytes = sizes.entry((entry.topic.as_str(), entry.partition)).or_default();
        *bytes = bytes.saturating_add(entry.bytes);
    }
    let names: Vec<String> = sizes
        .into_iter()
        .map(|((topic, partition), bytes)| format!("{topic}-{partition} ({})", text::size(bytes)))
        .collect();
    text::some_of(&names)
}

fn check_trash(
    cluster: &ClusterObservation,
    node: &NodeObservation,
    entries: &[TrashEntry],
    report: &mut HealthReport,
) {
    let mut by_cause: BTreeMap<(&str, bool), Vec<&TrashEntry>> = BTreeMap::new();
    for entry in entries.iter().filter(|it| !is_served(cluster, node, it)) {
        by_cause.entry((&entry.cause, entry.is_expiry_on_arrival)).or_default().push(entry);
    }
    for ((cause, _), entries) in by_cause {
        if cause == TrashCause::ClockInDoubt.name()
            && let Some(note) =
                downtime_note(cluster, node, &entries).or_else(|| timely_note(cluster, node.id, &entries))
        {
            report.notes.push(note);
        } else {
            report_trash(node.id, cause, &entries, report);
        }
    }
}

/// Returns the code of the problem, and a description of the records.
fn trash_problem(cause: &str) -> (&'static str, &'static str) {
    match TrashCause::from_name(cause) {
        Some(TrashCause::Stray) => ("stray-logs", "stray logs"),
        Some(TrashCause::NodeConfigChanged) => {
            ("config-file-removed-records", "records that a change of its config file removed")
        }
        Some(TrashCause::ExpiredOnArrival) => {
            ("records-expired-on-arrival", "records that expired as soon as they were produced")
        }
        Some(TrashCause::ClockInDoubt) => {
            ("clock-removed-records", "records that expired while its clock was in doubt")
        }
        // A broker reports only such entries of the next five causes.
        Some(TrashCause::RetentionChanged) => (
            "mirrored-records-expired",
            "records that a mirror's source kept far beyond this topic's retention",
        ),
        Some(TrashCause::Unconfirmed) => (
            "unconfirmed-retention",
            "records that expired under an earlier limit that no controller confirmed",
        ),
        Some(TrashCause::CompactionChanged) => {
            ("config-file-removed-records", "records that were compacted after a change of its config file")
        }
        Some(TrashCause::Expired) => {
            ("config-file-removed-records", "records that expired by an earlier config file")
        }
        Some(TrashCause::FollowedLeader) => {
            ("remote-copy-incomplete", "records that its remote storage lacks")
        }
        Some(TrashCause::Recovery) => ("records-set-aside", "records that recovery removed"),
        Some(TrashCause::Truncated) => ("records-set-aside", "truncated records"),
        _ => ("records-set-aside", "records"),
    }
}

fn report_trash(id: i32, cause: &str, entries: &[&TrashEntry], report: &mut HealthReport) {
    let is_compaction = cause == TrashCause::CompactionChanged.name();
    let (code, origin) = match entries[0].is_expiry_on_arrival {
        true if is_compaction => {
            ("records-expired-on-arrival", "records that were compacted within min.compaction.lag.ms")
        }
        true => trash_problem(TrashCause::ExpiredOnArrival.name()),
        false => trash_problem(cause),
    };
    let message = format!("broker {id} has {origin} in its trash: {}", partition_sizes(entries));
    let is_one_topic = entries.iter().all(|it| it.topic == entries[0].topic);
    let (topic, cause) = (
        if is_one_topic { text::quoted(&entries[0].topic) } else { "TOPIC".to_owned() },
        text::quoted(cause),
    );
    let restore = match code {
        "records-expired-on-arrival" if is_compaction => format!(
            "Check that producers send current timestamps in milliseconds. To get the records back, run \
             `kastle trash restore {topic} --cause {cause} --as NEW_TOPIC`"
        ),
        "records-expired-on-arrival" => format!(
            "Check the units of retention.ms and retention.bytes, and that producers send current timestamps in \
             milliseconds. To get the records back, raise the retention (to -1 for wrong timestamps), and run \
             `kastle trash restore {topic}`"
        ),
        "remote-copy-incomplete" => format!(
            "Check that remote.log.storage.location names the same storage on all brokers, and keep every location \
             that one has used. If the topic lacks them, run `kastle trash restore {topic} --cause {cause} --as NEW_TOPIC`"
        ),
        "mirrored-records-expired" => format!(
            "Compare retention.ms and retention.bytes with those of each source broker. To get the records back, raise \
             the retention, and run `kastle trash restore {topic}`"
        ),
        "unconfirmed-retention" => {
            format!("If you need them, run `kastle trash restore {topic} --cause {cause}`")
        }
        "clock-removed-records" => format!(
            "Correct the machine's clock if it is still wrong. If they expired early, then run `kastle trash restore {topic}`"
        ),
        "config-file-removed-records" if is_compaction => format!(
            "If the change was a mistake, correct the file on every broker that has it, restart them, and run \
             `kastle trash restore {topic} --cause {cause} --as NEW_TOPIC`"
        ),
        "config-file-removed-records" => format!(
            "If the change was a mistake, correct the file on every broker that has it, restart them, and run \
             `kastle trash restore {topic}`. If they expired by their producers' timestamps, raise retention.ms first"
        ),
        _ => format!(
            "If the topic lacks them, `kastle trash restore {topic} --cause {cause}` restores them into a new topic"
        ),
    };
    let end = match entries.iter().map(|it| it.expires_at).filter(|time| *time >= 0).min() {
        Some(time) => format!("They expire from {} on", text::time(time)),
        None if code == "clock-removed-records" => "They stay while the topic's retention.ms is unlimited".to_owned(),
        None => "They do not expire: this report ends once their directories are archived outside the log directories".to_owned(),
    };
    let fix = format!(
        "they may be the only copy. `kastle trash list --cause {cause} --entries` shows them. {restore}. Without a \
         Kastle controller, a restore copies them into a new topic. {end}"
    );
    report.warn((Check::Records, code), &[id], message, &fix);
}

/// Reports the stray logs and set-aside files of an earlier release.
fn check_retained(id: i32, retained: &[RetainedLog], report: &mut HealthReport) {
    let mut by_dir: BTreeMap<(&str, bool), Vec<String>> = BTreeMap::new();
    for log in retained {
        let described = format!("{} ({})", log.name, text::size(log.bytes));
        by_dir.entry((&log.log_dir, log.is_stray)).or_default().push(described);
    }
    for ((dir, is_stray), names) in by_dir {
        let (code, noun, pattern, files) = match is_stray {
            true => ("stray-logs", "stray log", "*-stray", "the .log files in them"),
            false => ("records-set-aside", "set-aside file", "*.set-aside", "them"),
        };
        let message = format!(
            "broker {id} does not serve the records of {} in {dir}: {}",
            text::count(names.len(), noun),
            text::some_of(&names)
        );
        let fix = format!(
            "they may be the only copy. `kastle log dump` reads {files}; produce again the records that a topic lacks, \
             but not those that compaction has replaced. Then archive them outside the log directories: `mv {}/{pattern} ARCHIVE_DIR`",
            text::quoted(dir)
        );
        report.warn((Check::Records, code), &[id], message, &fix);
    }
}

fn check_commits(commits: &[CommitBeyondEnd], report: &mut HealthReport) {
    const KIND: (Check, &str) = (Check::Records, "commit-beyond-end");
    for CommitBeyondEnd { group, topic, partition, committed, end } in commits.iter().take(DETAILED_MAX) {
        let group = text::quoted(group);
        let message = format!(
            "group {group} can skip new records: it has committed offset {committed} of {topic}-{partition}, which ends at {end}"
        );
        let fix = format!(
            "stop the group, and run `kastle groups reset-offsets {group} --topic {topic}:{partition} --to-earliest --execute`. \
             To repeat fewer records, use --to-datetime with the time of the unclean election or the restore"
        );
        report.warn(KIND, &[], message, &fix);
    }
    if let Some(rest @ 1..) = commits.len().checked_sub(DETAILED_MAX) {
        report.warn(
            KIND,
            &[],
            format!("{rest} more committed offsets are beyond the end of their logs"),
            REST_FIX,
        );
    }
}

fn check_hanging(hanging: &[OpenTransaction], report: &mut HealthReport) {
    const KIND: (Check, &str) = (Check::Records, "transaction-hanging");
    for OpenTransaction { topic, partition, producer_id, start_offset, .. } in
        hanging.iter().take(DETAILED_MAX)
    {
        let message = format!(
            "read_committed consumers of {topic}-{partition} stop at offset {start_offset}, where producer {producer_id} \
             has a transaction that no coordinator will end"
        );
        let fix = format!(
            "read its records with read_uncommitted. To let these consumers skip them, \
             run `kastle transactions abort --topic {topic} --partition {partition} --start-offset {start_offset}`. \
             After a restore it may have been committed: then use commit instead of abort. \
             If it was committed before an unclean election, produce the records again"
        );
        report.error(KIND, &[], message, &fix);
    }
    let rest: Vec<String> =
        hanging.iter().skip(DETAILED_MAX).map(|it| format!("{}-{}", it.topic, it.partition)).collect();
    if !rest.is_empty() {
        report.error(KIND, &[], format!("more transactions hang in {}", text::some_of(&rest)), REST_FIX);
    }
}
