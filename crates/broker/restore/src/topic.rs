//! Plans the restore of a deleted topic.
//!
//! Each partition starts from its most advanced copy. If no reachable broker has one that was in the ISR or the ELR,
//! the partition stays offline until such a broker returns, as it would without the deletion.

use std::collections::BTreeMap;

use metadata::Image;
use model::{TrashCause, is_planted};
use private_rpc::diagnosis::{RestorePlan, RestoredPartition, TrashEntry, TrashListing, TrashQuery};
use record_schemas::metadata::{DeletedPartition, DeletedTopic};

use crate::{RestoreError, check_upgraded, from_entry, is_copy_of, some_of, tiered, unused_name};

/// Plans the restore of the deleted topic that `query` names. `listing` has the entries with that name.
pub fn plan_topic(
    image: &Image,
    listing: &TrashListing,
    query: &TrashQuery,
) -> Result<RestorePlan, RestoreError> {
    check_upgraded(&listing.outdated)?;
    let deleted = choose_topic(image, listing, query)?;
    let target = unused_name(image, if query.target.is_empty() { &deleted.name } else { &query.target })?;
    let mut copies: BTreeMap<i32, Vec<&TrashEntry>> = BTreeMap::new();
    for entry in copies_of(image, deleted, listing) {
        copies.entry(entry.partition).or_default().push(entry);
    }
    let remote = listing.entries.iter().filter(|it| it.is_remote && it.topic_id == deleted.topic_id);
    let remote: BTreeMap<_, _> = remote.map(|it| (it.partition, it)).collect();
    let mut planner = TopicPlanner { deleted, listing, query, findings: Findings::default() };
    let mut partitions = Vec::new();
    for (index, partition) in (0..).zip(&deleted.partitions) {
        let copies = ranked(copies.remove(&index).unwrap_or_default(), partition);
        let local = planner.plan_local(index, partition, &copies);
        let is_damaged = copies.first().is_some_and(|it| it.lacks_records);
        partitions.push(planner.add_remote((local, is_damaged), partition, remote.get(&index).copied()));
    }
    planner.check()?;
    Ok(RestorePlan {
        topic: deleted.name.clone(),
        topic_id: deleted.topic_id,
        target,
        is_deleted_topic: true,
        is_in_place: false,
        partitions,
        warnings: planner.warnings(),
    })
}

struct TopicPlanner<'a> {
    deleted: &'a DeletedTopic,
    listing: &'a TrashListing,
    query: &'a TrashQuery,
    findings: Findings,
}

/// The partitions that an error or a warning names.
#[derive(Default)]
struct Findings {
    offline: Vec<String>,
    incomplete: Vec<i32>,
    /// Their best copy is damaged, and a shorter one, local or remote, may be intact. Each has the damaged copy's broker.
    damaged: BTreeMap<i32, i32>,
    open: Vec<i32>,
    unknown_outcome: Vec<i32>,
    missing: Vec<i32>,
    unreadable: Vec<i32>,
    remote_missing: Vec<String>,
}

impl TopicPlanner<'_> {
    /// Plans a partition's local log from its `copies`, the best first.
    fn plan_local(
        &mut self,
        index: i32,
        partition: &DeletedPartition,
        copies: &[&TrashEntry],
    ) -> RestoredPartition {
        let holders = || copies.iter().filter(|it| !it.lacks_records).map(|it| it.broker_id);
        let is_intact = holders().any(|node| partition.is_intact_on(node));
        let mut is_complete = holders().any(|node| partition.complete.contains(&node));
        let mut awaited = self.unreachable(&partition.complete);
        // A copy that a power loss may have shortened is used only if no broker has an intact one.
        if awaited.iter().any(|node| partition.is_intact_on(*node)) {
            awaited.retain(|node| partition.is_intact_on(*node));
            is_complete = is_intact;
        }
        if awaited.is_empty() && copies.is_empty() {
            awaited = self.unreachable(&partition.replicas);
        }
        let has_usable_copy = is_complete || self.query.allows_missing && !copies.is_empty();
        let empty = RestoredPartition {
            partition: index,
            remote_start_offset: -1,
            leader_epoch: -1,
            ..Default::default()
        };
        if !has_usable_copy && !awaited.is_empty() {
            let brokers: Vec<String> = awaited.iter().map(ToString::to_string).collect();
            self.findings.offline.push(format!("{index} (broker {})", brokers.join(" or ")));
            return RestoredPartition {
                holders: awaited,
                start_offset: -1,
                end_offset: -1,
                bytes: -1,
                ..empty
            };
        }
        let Some(best) = copies.first() else {
            self.findings.missing.push(index);
            return RestoredPartition { is_available: true, ..empty };
        };
        self.findings.incomplete.extend((!is_complete || best.lacks_records).then_some(index));
        let has_undamaged = copies.iter().any(|it| !it.lacks_records && it.start_offset < it.end_offset);
        if best.lacks_records && (has_undamaged || !self.unreachable(&partition.replicas).is_empty()) {
            self.findings.damaged.insert(index, best.broker_id);
        }
        self.findings.open.extend(best.has_open_transactions.then_some(index));
        self.findings.unknown_outcome.extend((best.has_open_transactions && !is_complete).then_some(index));
        RestoredPartition {
            holders: copies.iter().map(|it| it.broker_id).collect(),
            is_incomplete: !is_intact,
            ..from_entry(best)
        }
    }

    /// Adds the `remote` segments to a partition's plan. They are `None` if the folder cannot be read.
    fn add_remote(
        &mut self,
        (local, is_damaged): (RestoredPartition, bool),
        partition: &DeletedPartition,
        remote: Option<&TrashEntry>,
    ) -> RestoredPartition {
        if !self.deleted.is_tiered() {
            return local;
        }
        let is_complete = local.holders.iter().any(|node| partition.complete.contains(node));
        if remote.is_none() && local.is_available && !is_complete {
            self.findings.unreadable.push(local.partition);
        }
        if let Some(problem) = tiered::folder_problem(&local, remote) {
            self.findings.remote_missing.push(format!("{} ({problem})", local.partition));
        }
        let local = RestoredPartition { accepts_gap: self.query.allows_missing, ..local };
        let Some(remote) = remote else { return local };
        let is_reachable = |node| !self.listing.unreachable.contains(&node);
        let plan = tiered::continue_topic((local, is_damaged), remote, partition, is_reachable);
        let overlaps_remote =
            !plan.entry_id.is_empty() && plan.start_offset.max(remote.start_offset) < remote.end_offset;
        self.findings
            .damaged
            .extend((is_damaged && overlaps_remote).then(|| (plan.partition, plan.holders[0])));
        plan
    }

    fn unreachable(&self, brokers: &[i32]) -> Vec<i32> {
        brokers.iter().copied().filter(|node| self.listing.unreachable.contains(node)).collect()
    }

    fn check(&self) -> Result<(), RestoreError> {
        let (name, findings) = (self.deleted.name.clone(), &self.findings);
        if !findings.unreadable.is_empty() {
            return Err(RestoreError::RemoteUnreadable(name, some_of(&findings.unreadable)));
        }
        if !findings.remote_missing.is_empty() && !self.query.allows_missing {
            let folder = self.deleted.remote_folder.clone();
            return Err(RestoreError::RemoteMissing(name, some_of(&findings.remote_missing), folder));
        }
        if !findings.missing.is_empty() && !self.query.allows_missing {
            return Err(RestoreError::Missing(name, some_of(&findings.missing)));
        }
        if !findings.damaged.is_empty() && !self.query.allows_missing {
            let damaged = findings.damaged.iter().map(|(index, broker)| format!("{index} (broker {broker})"));
            return Err(RestoreError::Damaged(name, some_of(&Vec::from_iter(damaged))));
        }
        if !findings.unknown_outcome.is_empty() && !self.query.allows_missing {
            return Err(RestoreError::UnknownOutcome(name, some_of(&findings.unknown_outcome)));
        }
        Ok(())
    }

    fn warnings(&self) -> Vec<String> {
        let findings = &self.findings;
        let missing = match self.deleted.is_tiered() {
            true => "These partitions have only their remote records, because no broker has a copy",
            false => "These partitions start empty, because no broker has a copy",
        };
        let warnings = [
            (
                "These partitions are offline until the broker with their records returns",
                some_of(&findings.offline),
            ),
            (
                "These partitions may lack records, because no ISR member has an intact copy",
                some_of(&findings.incomplete),
            ),
            (
                "These partitions had open transactions, which end as their coordinators decide, or stay open for `kastle transactions commit` or `abort` if their outcome is unknown",
                some_of(&findings.open),
            ),
            (
                "These partitions start after their missing remote records, and earlier segments go to the trash",
                some_of(&findings.remote_missing),
            ),
            (missing, some_of(&findings.missing)),
        ];
        warnings.iter().filter(|it| !it.1.is_empty()).map(|(text, list)| format!("{text}: {list}.")).collect()
    }
}

/// Of several topics with the name, the only one with records is chosen. A client may have created the others.
fn choose_topic<'a>(
    image: &'a Image,
    listing: &TrashListing,
    query: &TrashQuery,
) -> Result<&'a DeletedTopic, RestoreError> {
    // With the trash off, the controller erases a topic only at its next check.
    let has_trash = image.trash_retention_ms(i64::MAX) > 0;
    let is_selected =
        |it: &&DeletedTopic| has_trash && it.is_restorable() && query.selects_topic(&it.name, it.topic_id);
    let mut topics: Vec<&DeletedTopic> = image.deleted_topics().filter(is_selected).collect();
    topics.sort_by_key(|it| it.time);
    let is_empty = |topic: &DeletedTopic| {
        let mut copies = copies_of(image, topic, listing).peekable();
        listing.unreachable.is_empty() && copies.peek().is_some() && copies.all(|it| it.end_offset == 0)
    };
    match &topics.iter().copied().filter(|it| !is_empty(it)).collect::<Vec<_>>()[..] {
        [] => topics.last().copied().ok_or_else(|| {
            let is_log = |it: &TrashEntry| {
                it.cause == TrashCause::TopicDeleted.name() && image.deleted_topic(it.topic_id).is_none()
            };
            let has_logs = listing.entries.iter().any(|it| query.selects(it) && is_log(it));
            if has_logs {
                RestoreError::OnlyLogs(query.topic.clone())
            } else {
                RestoreError::NoTopic(query.topic.clone())
            }
        }),
        [only] => Ok(only),
        several => {
            let ids: Vec<_> = several.iter().map(|it| it.topic_id).collect();
            Err(RestoreError::SeveralTopics(query.topic.clone(), some_of(&ids)))
        }
    }
}

fn copies_of<'a>(
    image: &'a Image,
    topic: &DeletedTopic,
    listing: &'a TrashListing,
) -> impl Iterator<Item = &'a TrashEntry> + use<'a> {
    let id = topic.topic_id;
    listing.entries.iter().filter(move |it| is_copy_of(image, id, it))
}

/// Sorts the copies as an unclean election does, the most advanced first. Of equal ones, the preferred leader's wins.
/// Those that lack records come last if another one has all committed records.
fn ranked<'a>(mut copies: Vec<&'a TrashEntry>, partition: &DeletedPartition) -> Vec<&'a TrashEntry> {
    let latest = copies.iter().map(|it| it.leader_epoch).max().unwrap_or(-1);
    let has_intact = copies.iter().any(|it| !it.lacks_records && partition.is_intact_on(it.broker_id));
    copies.sort_by_key(|it| {
        // A log whose records have all expired has no epoch.
        let epoch = if it.leader_epoch < 0 && it.end_offset > 0 { latest } else { it.leader_epoch };
        let preference =
            partition.replicas.iter().position(|node| *node == it.broker_id).unwrap_or(usize::MAX);
        let among_equals =
            (it.lacks_records, !partition.complete.contains(&it.broker_id), it.start_offset, preference);
        (has_intact && it.lacks_records, -epoch, -it.end_offset, among_equals)
    });
    if is_planted!(RestorePicksWorstCopy) {
        copies.reverse();
    }
    copies
}
