//! The conditions with which every case ends.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use client::groups::committed;

use crate::clients::Clients;
use crate::files::{Batch, KeyValue, decode};
use crate::table::{Event, TopicKind};
use crate::testbed::{REPLACED, SPARE, Testbed};
use crate::workload::{ABORTED, Workload};

/// Special timestamps of ListOffsets.
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

/// Checks that the event has had its effect, that all records are served, and that three replicas have them.
pub async fn repaired(bed: &impl Testbed, clients: &Clients, workload: &Workload) -> Result<()> {
    let (case, placement) = (workload.case, clients.placement(&workload.name).await?);
    let mut copies = Vec::new();
    for &node in &placement.replicas {
        let state = clients.integrity(node, placement.topic_id, workload.name.partition).await;
        let state = state.with_context(|| format!("node {node} of {placement:?}"))?;
        ensure!(state.is_verified && state.damage.is_empty(), "node {node} has {state:?}");
        copies.push((node, workload.batches(bed, node)?));
    }
    ensure!(placement.replicas.len() == 3 && placement.isr.len() == 3, "{placement:?}");
    let has_moved = !placement.replicas.contains(&REPLACED);
    ensure!(has_moved == matches!(case.event, Event::Drain | Event::BalancerMove), "{placement:?}");
    let records = served(clients, workload).await?;
    for (node, batches) in &copies {
        intact(workload, batches, &records).with_context(|| format!("the files of node {node}"))?;
        let is_equal = batches.iter().map(|it| it.header).eq(copies[0].1.iter().map(|it| it.header));
        ensure!(is_equal || case.ends_compacted(), "nodes {node} and {} have different batches", copies[0].0);
        if case.event == Event::Compaction {
            compacted(batches, workload.dirty_start).with_context(|| format!("node {node}"))?;
        }
    }
    Ok(())
}

/// Checks that compaction has removed a batch from `start` on.
pub fn compacted(batches: &[Batch], start: i64) -> Result<()> {
    let has_gap = |it: &[Batch]| it[0].offsets().end.max(start) < it[1].offsets().start;
    ensure!(batches.windows(2).any(has_gap), "the log is not compacted from offset {start} on");
    Ok(())
}

/// Checks that the remote storage has the leader's closed segments.
pub async fn uploaded(bed: &impl Testbed, clients: &Clients, workload: &Workload) -> Result<()> {
    let segments = workload.segments(bed, clients.placement(&workload.name).await?.leader)?;
    let closed_end = segments.last().map_or(0, |it| it.batches[0].offsets().start);
    let end = clients.list_offset(&workload.name, LATEST_TIERED).await? + 1;
    ensure!(end >= closed_end, "the uploads end at offset {end} instead of {closed_end}");
    Ok(())
}

/// Checks that all records are served after the leader has deleted its closed segments.
pub async fn served_remotely(bed: &impl Testbed, clients: &Clients, workload: &Workload) -> Result<()> {
    let segments = workload.segments(bed, clients.placement(&workload.name).await?.leader)?.len();
    let start = clients.list_offset(&workload.name, EARLIEST_LOCAL).await?;
    ensure!(segments <= 1 && start > 0, "{segments} segments from offset {start} on are still local");
    served(clients, workload).await.map(drop)
}

/// Compares a consumer's records with the acknowledged ones, and returns them.
async fn served(clients: &Clients, workload: &Workload) -> Result<Vec<(i64, KeyValue)>> {
    let records = Box::pin(consume(clients, workload)).await?;
    let mut actual = Vec::from_iter(records.iter().map(|it| it.1.clone()));
    // A retried write may be stored twice.
    actual.dedup();
    let expected = &workload.written;
    if workload.case.kind == TopicKind::Internal {
        let mut admin = clients.admin(SPARE)?;
        for (group, offset) in latest(expected) {
            let offsets = Box::pin(committed::fetch(&mut admin, group)).await?;
            ensure!(
                offsets.into_values().eq([offset.parse::<i64>()?]),
                "group {group} has lost offset {offset}"
            );
            // The coordinator responds from memory.
            ensure!(actual.iter().any(|it| it.0.contains(group)), "the log lacks group {group}");
        }
    } else if workload.case.ends_compacted() {
        let is_valid = latest(&actual) == latest(expected) && actual.iter().all(|it| expected.contains(it));
        ensure!(is_valid, "consumed {actual:?}, which is no compaction of {expected:?}");
    } else {
        ensure!(actual == *expected, "consumed {actual:?} instead of {expected:?}");
    }
    Ok(records)
}

async fn consume(clients: &Clients, workload: &Workload) -> Result<Vec<(i64, KeyValue)>> {
    let leader = clients.connect(clients.placement(&workload.name).await?.leader).await?;
    let (mut records, mut next) = (Vec::new(), 0);
    loop {
        let data = workload.fetch(&leader, next).await?;
        let batches = decode(data.records.as_deref().unwrap_or_default())?;
        let end = batches.last().map_or(next, |it| it.offsets().end);
        ensure!(end > next, "the consumer stops at offset {next} of {}", data.high_watermark);
        // Each transaction has one record.
        let aborted = data.aborted_transactions.unwrap_or_default();
        let all = batches.into_iter().flat_map(|it| it.records);
        records.extend(
            all.filter(|(offset, _)| *offset >= next && aborted.iter().all(|it| it.first_offset != *offset)),
        );
        next = end;
        if next >= data.high_watermark {
            return Ok(records);
        }
    }
}

/// Compares one replica's batches with those before the fault, and with the served records.
fn intact(workload: &Workload, batches: &[Batch], served: &[(i64, KeyValue)]) -> Result<()> {
    let (is_compacted, mut next) = (workload.case.ends_compacted(), 0);
    for batch in batches {
        let (offset, header) = (batch.offsets().start, batch.header);
        ensure!(
            offset == next || (is_compacted && offset > next),
            "offset {offset} is in the place of {next}"
        );
        next = batch.offsets().end;
        let Some(original) = workload.original.get(&offset) else { continue };
        // Compaction empties batches, and writes a delete horizon into tombstones and markers.
        let may_differ = is_compacted && batch.records.iter().all(|(_, (_, value))| value.is_none());
        let is_same =
            if may_differ { header.leader_epoch == original.leader_epoch } else { header == *original };
        ensure!(is_same, "{original:?} has become {header:?}");
    }
    let mut stored = Vec::from_iter(batches.iter().flat_map(|it| it.records.clone()));
    stored.retain(|(_, (_, value))| value.as_deref() != Some(ABORTED));
    let is_same = if is_compacted {
        latest(stored.iter().map(|it| &it.1)) == latest(served.iter().map(|it| &it.1))
    } else {
        stored == served
    };
    ensure!(is_same, "found {stored:?} instead of {served:?}");
    Ok(())
}

/// Returns the last value of each key that is not deleted.
fn latest<'a>(records: impl IntoIterator<Item = &'a KeyValue>) -> BTreeMap<&'a str, &'a str> {
    let mut values = BTreeMap::new();
    for (key, value) in records {
        match value {
            Some(value) => values.insert(key.as_str(), value.as_str()),
            None => values.remove(key.as_str()),
        };
    }
    values
}
