//! Plans the restore of records that were removed from a topic: in place where they extend the logs of most of the
//! ISR, and otherwise into a new topic.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{Image, PartitionRegistration};
use model::{NodeId, PartitionIndex, TRANSACTIONS_TOPIC, TrashCause};
use private_rpc::diagnosis::{
    RESTORE_REPLICATION_FACTOR, RestorePlan, RestoredPartition, TrashEntry, TrashListing, TrashQuery,
};

use crate::{
    RestoreError, advances_start, by_partition, check_upgraded, damage, first_offset, from_entry, some_of,
    tiered, unused_name,
};

/// The default name of the new topic ends with this.
const TARGET_SUFFIX: &str = "-restored";

/// Plans the restore of the entries that `query` selects. `listing` has all entries with its topic's name.
pub fn plan_records(
    image: &Image,
    listing: &TrashListing,
    query: &TrashQuery,
) -> Result<RestorePlan, RestoreError> {
    check_upgraded(&listing.outdated)?;
    let selected = select(image, listing, query)?;
    let (topic, topic_id) = (selected[0].topic.clone(), selected[0].topic_id);
    let local =
        by_partition(listing.entries.iter().filter(|it| it.topic_id == topic_id && advances_start(it)));
    let related = |index: &i32| local.get(index).map_or(&[][..], Vec::as_slice);
    let selected = by_partition(selected.into_iter());
    let mut plan = RestorePlan { topic, topic_id, ..RestorePlan::default() };
    plan.warnings.extend(unreachable_warning(listing));
    let remote =
        by_partition(listing.entries.iter().filter(|it| it.topic_id == topic_id && tiered::can_return(it)));
    let (mut left_out, mut skipped) = (Vec::new(), Vec::new());
    for (index, entries) in selected.iter().filter(|_| query.target.is_empty()) {
        let restored = image.partition(topic_id, PartitionIndex::new(*index)).and_then(|partition| {
            let extend = |reach: Option<i64>| {
                let needed =
                    related(index).iter().filter(|it| reach.is_some_and(|offset| it.end_offset > offset));
                let local: Vec<_> =
                    entries.iter().filter(|it| !it.is_remote).chain(needed).copied().collect();
                in_place(partition, &local, related(index), &listing.unreachable)
            };
            // Without a gap, the remote storage has the records of a damaged entry.
            let extend_tiered = |gap: Option<i64>| {
                extend(gap).filter(|it| gap.is_some() || damage::is_intact(it, related(index)))
            };
            let oldest = entries.iter().filter(|it| tiered::can_return(it)).min_by_key(|it| it.start_offset);
            let Some((plan, gaps)) =
                oldest.and_then(|it| tiered::in_place(partition, it, &remote[index], extend_tiered))
            else {
                return extend(None);
            };
            skipped.extend((!gaps.is_empty()).then(|| format!("{index} ({})", some_of(&gaps))));
            Some(plan)
        });
        let is_covered =
            |entry: &&TrashEntry| restored.as_ref().is_some_and(|it| first_offset(it) <= entry.start_offset);
        left_out.extend((!entries.iter().all(is_covered)).then_some(*index));
        plan.partitions.extend(restored);
    }
    if !plan.partitions.is_empty() {
        if let Some(active) = selected.values().flatten().find(|it| it.is_cause_active) {
            return Err(RestoreError::StillInEffect(plan.topic, active.broker_id, active.detail.clone()));
        }
        plan.warnings.extend(in_place_warnings(&left_out, &skipped));
        plan.warnings.extend(damage::check(&plan, listing, query)?);
        plan.warnings.extend(other_cause_warnings(&plan, listing, &selected));
        return Ok(RestorePlan { target: plan.topic.clone(), is_in_place: true, ..plan });
    }
    let mut plan = into_new_topic(image, plan, query, &selected, &local)?;
    plan.warnings.extend(damage::check(&plan, listing, query)?);
    let warning = missing_markers(image, &plan, &selected);
    plan.warnings.extend(warning);
    let incomplete = deleted_topic_warnings(image, &plan, listing);
    plan.warnings.extend(incomplete);
    plan.warnings.extend(other_cause_warnings(&plan, listing, &selected));
    tiered::complete_copies(&mut plan);
    Ok(plan)
}

/// Describes the partitions with selected records that do not return in place, and those with gaps.
fn in_place_warnings(left_out: &[i32], skipped: &[String]) -> Vec<String> {
    let mut warnings = Vec::new();
    if !left_out.is_empty() {
        warnings.push(format!(
            "These partitions have records in the trash that cannot return in place: {}. Repeat this to \
             restore those into a new topic.",
            some_of(left_out)
        ));
    }
    if !skipped.is_empty() {
        warnings.push(format!(
            "Consumers will skip records of these partitions that were deleted before their upload: {}. If a broker \
             still has them in its trash, restore them into a new topic (--as) before they expire.",
            some_of(skipped)
        ));
    }
    warnings
}

/// Returns warnings for the entries of unselected causes that may have records which the plan lacks.
fn other_cause_warnings(
    plan: &RestorePlan,
    listing: &TrashListing,
    selected: &BTreeMap<i32, Vec<&TrashEntry>>,
) -> Vec<String> {
    let is_other = |cause: TrashCause| selected.values().flatten().all(|it| it.cause != cause.name());
    let compacted = compaction_warning(plan, listing).filter(|_| is_other(TrashCause::CompactionChanged));
    let unconfirmed = unconfirmed_warning(plan, listing).filter(|_| is_other(TrashCause::Unconfirmed));
    compacted.into_iter().chain(unconfirmed).collect()
}

/// Returns a warning if a broker has later records than the plan, and does not know why its leader removed them.
fn unconfirmed_warning(plan: &RestorePlan, listing: &TrashListing) -> Option<String> {
    let cause = TrashCause::Unconfirmed.name();
    let ends = BTreeMap::from_iter(plan.partitions.iter().map(|it| (it.partition, it.end_offset)));
    let entries = listing.entries.iter().filter(|it| it.topic_id == plan.topic_id && it.cause == cause);
    let later = entries.filter(|it| ends.get(&it.partition).is_none_or(|end| *end < it.end_offset));
    let affected = Vec::from_iter(by_partition(later).into_keys());
    (!affected.is_empty()).then(|| {
        format!(
            "The trash has further records of these partitions: {}. If the topic lacks them, restore them too (--cause {cause}).",
            some_of(&affected)
        )
    })
}

/// Returns a warning if a changed compaction has removed records at the restored offsets.
fn compaction_warning(plan: &RestorePlan, listing: &TrashListing) -> Option<String> {
    let cause = TrashCause::CompactionChanged.name();
    let compacted =
        by_partition(listing.entries.iter().filter(|it| it.topic_id == plan.topic_id && it.cause == cause));
    let is_affected = |log: &&RestoredPartition| {
        let mut entries = compacted.get(&log.partition).into_iter().flatten();
        entries.any(|it| it.start_offset < log.end_offset && first_offset(log) < it.end_offset)
    };
    let affected = Vec::from_iter(plan.partitions.iter().filter(is_affected).map(|it| it.partition));
    (!affected.is_empty()).then(|| {
        format!(
            "Compaction may have removed some of these records, in these partitions: {}. Restore those into a new \
             topic (--cause {cause}).",
            some_of(&affected)
        )
    })
}

/// Plans a copy of local entries into an ordinary new topic, which any broker can replicate. The plan has each of its
/// partitions. Their `holders` are the replicas, of which the first has the entry, if there is one.
pub fn plan_copy(
    image: &Image,
    listing: &TrashListing,
    query: &TrashQuery,
) -> Result<RestorePlan, RestoreError> {
    let (original, listing) = (listing, &listing_for_copy(image, listing, query));
    let selected = select(image, listing, query)?;
    let (topic, topic_id) = (selected[0].topic.clone(), selected[0].topic_id);
    if selected.iter().any(|it| it.is_remote) {
        return Err(RestoreError::RemoteCopy(topic));
    }
    let all = || listing.entries.iter().filter(move |it| it.topic_id == topic_id);
    let (selected, local) =
        (by_partition(selected.into_iter()), by_partition(all().filter(|it| advances_start(it))));
    let plan = RestorePlan { topic, topic_id, ..RestorePlan::default() };
    let mut plan = into_new_topic(image, plan, query, &selected, &local)?;
    plan.warnings.extend(unreachable_warning(listing));
    plan.warnings.extend((!listing.outdated.is_empty()).then(|| {
        let brokers = some_of(&listing.outdated);
        format!("These brokers have no trash, so the copy lacks any partitions and records that only they had: {brokers}.")
    }));
    let incomplete = deleted_topic_warnings(image, &plan, original);
    plan.warnings.extend(incomplete);
    let live = image.topic_by_id(topic_id).and_then(|it| it.partitions().last());
    let last = all().map(|it| it.partition).chain(live.map(|it| it.0.get())).max().unwrap_or(0);
    // An entry without records shows that its partition was empty.
    let found = BTreeSet::from_iter(
        all().filter(|it| query.selects(it) && it.start_offset >= it.end_offset).map(|it| it.partition),
    );
    let missing = Vec::from_iter((0..=last).filter(|it| !selected.contains_key(it) && !found.contains(it)));
    if !missing.is_empty() {
        // The other causes need not affect each partition.
        let is_whole = selected.values().flatten().all(|it| it.cause == TrashCause::TopicDeleted.name());
        if is_whole && query.entry_id.is_empty() && !query.allows_missing {
            return Err(RestoreError::Missing(plan.topic, some_of(&missing)));
        }
        plan.warnings.push(format!(
            "These partitions have no matching entry, and are empty in the copy: {}.",
            some_of(&missing)
        ));
    }
    let known =
        BTreeSet::from_iter(image.brokers().map(|it| it.id.get()).chain(listing.unreachable.iter().copied()));
    let factor = live.map_or(RESTORE_REPLICATION_FACTOR, |it| it.1.replicas.len());
    let brokers = image.brokers().filter(|it| !it.fenced).map(|it| it.id.get());
    let brokers = Vec::from_iter(brokers.filter(|it| !listing.unreachable.contains(it)));
    let mut planned = BTreeMap::from_iter(plan.partitions.drain(..).map(|it| (it.partition, it)));
    for (position, partition) in (0..=last).enumerate() {
        let empty = RestoredPartition { partition, is_available: true, ..RestoredPartition::default() };
        let mut copy = planned.remove(&partition).unwrap_or(empty);
        let source = copy.holders.first().copied();
        let others = brokers.iter().copied().cycle().skip(position).take(brokers.len());
        copy.holders.extend(others.filter(|it| Some(*it) != source));
        copy.holders.truncate(factor);
        plan.partitions.push(copy);
    }
    let expected = if live.is_some() { factor } else { factor.min(known.len()) };
    let actual = plan.partitions.iter().map(|it| it.holders.len()).min().unwrap_or(expected);
    plan.warnings.extend((actual < expected).then(|| {
        format!("The copy's replication factor is {actual} instead of {expected}, because brokers are unavailable. Raise it when they return.")
    }));
    Ok(plan)
}

/// Adds the stopped brokers, which ZooKeeper mode knows only from assignments. Also counts the strays of a deleted topic
/// as its logs: they are those of brokers that were down during the deletion.
fn listing_for_copy(image: &Image, listing: &TrashListing, query: &TrashQuery) -> TrashListing {
    let (mut listing, stray) = (listing.clone(), TrashCause::Stray.name());
    let mut unreachable = BTreeSet::from_iter(listing.unreachable);
    for topic in image.topics() {
        let assigned = topic.partitions().flat_map(|(_, it)| it.replicas.iter().copied());
        unreachable.extend(assigned.filter(|it| image.broker(*it).is_none()).map(NodeId::get));
    }
    listing.unreachable = Vec::from_iter(unreachable);
    // Of equal candidates, the last one is chosen.
    listing.entries.sort_by_key(|it| it.cause != stray);
    for entry in listing.entries.iter_mut().filter(|it| it.cause == stray && query.cause != stray) {
        if !entry.topic_id.is_zero() && image.topic_by_id(entry.topic_id).is_none() {
            TrashCause::TopicDeleted.name().clone_into(&mut entry.cause);
        }
    }
    listing
}

/// Returns the warnings for a topic that the metadata no longer has, so that its partitions and their ISRs are unknown.
fn deleted_topic_warnings(image: &Image, plan: &RestorePlan, listing: &TrashListing) -> Vec<String> {
    if image.topic_by_id(plan.topic_id).is_some() || image.deleted_topic(plan.topic_id).is_some() {
        return Vec::new();
    }
    let entries = by_partition(listing.entries.iter().filter(|it| it.topic_id == plan.topic_id));
    let may_be_stale = |log: &&RestoredPartition| {
        entries[&log.partition].iter().any(|it| match it.id == log.entry_id {
            true => it.lacks_records || it.cause == TrashCause::Stray.name(),
            false => it.start_offset >= it.end_offset && it.end_offset > log.end_offset,
        })
    };
    let stale = Vec::from_iter(plan.partitions.iter().filter(may_be_stale).map(|it| it.partition));
    let mut warnings = vec![format!(
        "The partition count of the deleted topic is unknown, and the new topic gets records of {} of its partitions. It \
         lacks any partitions and records that were evicted, or that only a stopped or rebuilt broker had.",
        plan.partitions.len()
    )];
    warnings.extend(
        (!stale.is_empty()).then(|| {
            format!("The entries of these partitions may lack the last records: {}.", some_of(&stale))
        }),
    );
    warnings
}

fn unreachable_warning(listing: &TrashListing) -> Option<String> {
    let brokers = some_of(&listing.unreachable);
    (!brokers.is_empty())
        .then(|| format!("These brokers are unreachable, and may have more records: {brokers}."))
}

/// Completes a plan for a new topic. `related` are the local entries that advanced the log start offset.
fn into_new_topic(
    image: &Image,
    mut plan: RestorePlan,
    query: &TrashQuery,
    selected: &BTreeMap<i32, Vec<&TrashEntry>>,
    related: &BTreeMap<i32, Vec<&TrashEntry>>,
) -> Result<RestorePlan, RestoreError> {
    let is_outdated = |it: &&&TrashEntry| it.is_remote && it.segment_end_offset < it.end_offset;
    if let Some(entry) = selected.values().flatten().find(is_outdated) {
        return Err(RestoreError::Outdated(entry.broker_id.to_string()));
    }
    let default = format!("{}{TARGET_SUFFIX}", plan.topic);
    plan.target = unused_name(image, if query.target.is_empty() { &default } else { &query.target })?;
    let mut others = Vec::new();
    for (index, entries) in selected {
        let related = related.get(index).map_or(&[][..], Vec::as_slice);
        let mut local: Vec<&TrashEntry> = entries.iter().copied().filter(|it| !it.is_remote).collect();
        // Of equal candidates, the last one is chosen. A contiguous entry is known to have all its segments.
        local.sort_by_key(|it| it.is_contiguous);
        let mut candidates: Vec<RestoredPartition> =
            local.into_iter().map(|it| with_earlier(it, related)).collect();
        let all = [&entries[..], related].concat();
        let intact = Vec::from_iter(candidates.iter().filter(|it| damage::is_intact(it, &all)).cloned());
        candidates.extend(tiered::copies(entries, &intact));
        // Earlier passes may have removed records from the segments of a compaction's entry, which its offsets do not show.
        let is_compacted = entries.iter().any(|it| it.cause == TrashCause::CompactionChanged.name());
        let content =
            |it: &RestoredPartition| is_compacted.then_some((it.bytes, it.end_offset - it.start_offset));
        // A stale replica of a deleted topic may be the longest, by expired records or an uncommitted tail.
        let is_whole = entries.iter().all(|it| !it.is_remote && it.cause == TrashCause::TopicDeleted.name());
        let recency = |it: &RestoredPartition| is_whole.then_some((it.leader_epoch, it.end_offset));
        candidates
            .sort_by_key(|it| (recency(it), content(it), it.end_offset - first_offset(it), it.leader_epoch));
        let candidates = damage::prefer_intact(&candidates, &all);
        let may_diverge = !is_whole
            && !is_compacted
            && !entries.iter().all(|it| advances_start(it) || tiered::can_return(it));
        let mut distinct: Vec<RestoredPartition> = Vec::new();
        for candidate in candidates.into_iter().rev() {
            if !distinct
                .iter()
                .any(|it| content(it) == content(&candidate) && covers(it, &candidate, may_diverge))
            {
                distinct.push(candidate);
            }
        }
        let mut distinct = distinct.into_iter();
        let Some(best) = distinct.next() else { continue };
        if entries.iter().any(|it| it.id == best.entry_id && advances_start(it) && it.has_open_transactions) {
            return Err(RestoreError::OpenTransaction(plan.topic, *index));
        }
        others.extend(distinct.map(|it| {
            format!(
                "{} (partition {index}, offsets {} to {})",
                it.entry_id,
                first_offset(&it),
                it.end_offset - 1
            )
        }));
        plan.partitions.push(best);
    }
    plan.warnings.extend((!others.is_empty()).then(|| {
        format!(
            "These entries may have other records. Restore each entry under a new name (--entry, --as): {}.",
            some_of(&others)
        )
    }));
    Ok(plan)
}

/// Whether `log` has the offsets of `other`, and the same history. Only an equal leader epoch shows that for entries
/// that `may_diverge`, such as truncated records.
fn covers(log: &RestoredPartition, other: &RestoredPartition, may_diverge: bool) -> bool {
    let continues =
        !may_diverge && other.end_offset < log.end_offset && other.leader_epoch < log.leader_epoch;
    first_offset(log) <= first_offset(other)
        && other.end_offset <= log.end_offset
        && (other.leader_epoch == log.leader_epoch || continues)
}

/// Returns a warning if a new log may end within a transaction whose outcome is lost. The index of a remote segment has
/// all outcomes. An entry does not always know its open transactions, so any use of transactions counts.
fn missing_markers(
    image: &Image,
    plan: &RestorePlan,
    selected: &BTreeMap<i32, Vec<&TrashEntry>>,
) -> Option<String> {
    let uses_transactions = image.topic(TRANSACTIONS_TOPIC).is_some();
    let chosen = plan
        .partitions
        .iter()
        .filter_map(|log| selected[&log.partition].iter().find(|it| it.id == log.entry_id));
    let affected: Vec<String> = chosen
        .filter(|it| !it.is_remote && (it.has_open_transactions || uses_transactions))
        .map(|it| format!("{} (broker {})", it.partition, it.broker_id))
        .collect();
    (!affected.is_empty()).then(|| {
        format!(
            "If a transaction's outcome is unknown at the end of these partitions, read_committed consumers stop at it: {}. \
             The leader logs each one. End it with `kastle transactions commit` or `kastle transactions abort`.",
            some_of(&affected)
        )
    })
}

/// Returns the selected entries. They have records, one topic ID and one kind of cause.
fn select<'a>(
    image: &Image,
    listing: &'a TrashListing,
    query: &TrashQuery,
) -> Result<Vec<&'a TrashEntry>, RestoreError> {
    let is_selected = |it: &&TrashEntry| query.selects(it) && it.start_offset < it.end_offset;
    let (whole, mut entries): (Vec<_>, Vec<_>) =
        listing.entries.iter().filter(is_selected).partition(|entry| {
            entry.cause == TrashCause::TopicDeleted.name()
                && query.entry_id.is_empty()
                && image.deleted_topic(entry.topic_id).is_some_and(|it| it.is_restorable())
        });
    // Expired records, and then copies of records that a topic is believed to have, matter only if there is nothing else.
    let rank = |entry: &TrashEntry| match TrashCause::from_name(&entry.cause) {
        Some(TrashCause::Reassigned | TrashCause::Replaced | TrashCause::Obsolete) => 2,
        Some(TrashCause::Expired | TrashCause::Unconfirmed) => 1,
        _ => 0,
    };
    let first = entries.iter().chain(&whole).copied().map(rank).min();
    entries.retain(|it| Some(rank(it)) == first);
    let name = query.topic.clone();
    if entries.is_empty() {
        return Err(if whole.is_empty() {
            RestoreError::NoEntry(
                name,
                unreachable_warning(listing).map(|it| format!(" {it}")).unwrap_or_default(),
            )
        } else {
            RestoreError::WholeTopic(name)
        });
    }
    let ids: Vec<_> = entries.iter().map(|it| it.topic_id).collect::<BTreeSet<_>>().into_iter().collect();
    if ids.len() > 1 {
        return Err(RestoreError::SeveralTopics(name, some_of(&ids)));
    }
    let causes: Vec<_> = entries.iter().map(|it| &it.cause).collect::<BTreeSet<_>>().into_iter().collect();
    if causes.len() > 1 && !entries.iter().all(|it| advances_start(it) || tiered::can_return(it)) {
        return Err(RestoreError::SeveralCauses(name, some_of(&causes)));
    }
    Ok(entries)
}

/// Plans to extend the logs back to the oldest of the `selected` entries, as far as enough ISR members reach. `all` are
/// the entries of any selection. The controller rejects a plan that needs an `unreachable` member.
fn in_place(
    partition: &PartitionRegistration,
    selected: &[&TrashEntry],
    all: &[&TrashEntry],
    unreachable: &[i32],
) -> Option<RestoredPartition> {
    let is_usable =
        |it: &&&TrashEntry| it.is_contiguous && partition.isr.contains(&NodeId::new(it.broker_id));
    let holders_of = |start: i64| {
        BTreeSet::from_iter(
            all.iter().filter(is_usable).filter(|it| it.start_offset <= start).map(|it| it.broker_id),
        )
    };
    let unknown = partition.isr.iter().filter(|it| unreachable.contains(&it.get())).count();
    let starts = BTreeSet::from_iter(all.iter().filter(is_usable).map(|it| it.start_offset));
    let reach =
        starts.into_iter().find(|it| holders_of(*it).len() + unknown >= partition.restore_holders_min())?;
    let oldest = selected
        .iter()
        .filter(is_usable)
        .filter(|it| it.end_offset > reach)
        .min_by_key(|it| it.start_offset)?;
    let start = oldest.start_offset.max(reach);
    let mut holders = Vec::from_iter(holders_of(start));
    let is_corrupt = |node: &i32| {
        all.iter()
            .filter(is_usable)
            .any(|it| it.broker_id == *node && it.lacks_records && it.end_offset > start)
    };
    // An ISR member may lead at any time.
    if !holders.iter().all(is_corrupt) {
        holders.retain(|it| !is_corrupt(it));
        if holders.len() + unknown < partition.restore_holders_min() {
            return None;
        }
    }
    holders.sort_by_key(|node| partition.leader.is_none_or(|leader| leader.get() != *node));
    let leader = *holders.first()?;
    let own =
        || all.iter().filter(move |it| it.broker_id == leader && it.is_contiguous && it.end_offset > start);
    let (end_offset, bytes) = (own().map(|it| it.end_offset).max()?, own().map(|it| it.bytes).sum());
    Some(RestoredPartition {
        holders,
        start_offset: start,
        end_offset,
        bytes,
        entry_id: String::new(),
        ..from_entry(oldest)
    })
}

/// Returns the plan for a new log of `entry`, and of the entries of its broker that lead up to it.
fn with_earlier(entry: &TrashEntry, all: &[&TrashEntry]) -> RestoredPartition {
    let mut plan = from_entry(entry);
    let precedes = |it: &TrashEntry, start| {
        it.broker_id == entry.broker_id && !it.has_gap && it.start_offset < start && it.end_offset == start
    };
    while let Some(earlier) = all.iter().find(|it| advances_start(entry) && precedes(it, plan.start_offset)) {
        (plan.start_offset, plan.bytes) = (earlier.start_offset, plan.bytes + earlier.bytes);
    }
    plan
}
