//! Checks the copies of each acknowledged record in a run with an operator: rules 6 to 10 of [`crate::guarantees`].
//!
//! ```text
//! acknowledged ──> guaranteed ──[a sacrifice]──> displaced, if the remote storage has it
//!                                          └───> lost, otherwise
//! ```
//!
//! The operator lists all copies before each destructive action and after each repair, and then reads every partition.
//! Values are unique in a run, so an offset and a value identify a record.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use model::{Millis, Offset, TopicPartition};

use crate::history::{History, SendOutcome};

/// The offset and the value of a record.
pub type RecordId = (Offset, u64);

/// The contents of one replica's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogCopy {
    /// The local log start offset. Earlier records are in the remote storage.
    pub start: Offset,
    /// The local records.
    pub records: BTreeSet<RecordId>,
}

/// An operator's action that gives up records of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sacrifice {
    /// The time of the action. Records that are sent later are not affected.
    pub at: Millis,
    /// The partition.
    pub partition: TopicPartition,
    /// The logs of the remaining replicas. A record that one of them has is not affected.
    pub survivors: Vec<LogCopy>,
    /// The time of the backup, if all nodes were restored. A record that it has may not have been committed by then.
    pub backup: Option<Millis>,
    /// The records in the remote storage at that time.
    pub remote: BTreeSet<RecordId>,
    /// The records in the logs of all replicas at that time, also of those that are unavailable.
    pub local: BTreeSet<RecordId>,
}

/// The operator's observations and sacrifices, each in the order of time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopyHistory {
    /// The records that had an intact copy on a node's disks or in the remote storage.
    pub inventories: Vec<(Millis, BTreeSet<RecordId>)>,
    /// The start and the end of each complete read of all partitions.
    pub full_reads: Vec<(Millis, Millis)>,
    /// The sacrifices.
    pub sacrifices: Vec<Sacrifice>,
    /// The log lines in which nodes reported records that they retain but do not serve.
    pub reports: Vec<(Millis, String)>,
}

/// An acknowledged record.
struct AckedRecord<'a> {
    partition: &'a TopicPartition,
    id: RecordId,
    sent: Millis,
    acked: Millis,
}

/// One read of an offset.
struct Read {
    value: u64,
    invoked: Millis,
    completed: Millis,
}

impl Sacrifice {
    fn spares(&self, record: RecordId) -> bool {
        self.survivors.iter().any(|log| record.0 < log.start || log.records.contains(&record))
    }
}

impl CopyHistory {
    /// Returns the violations, one for each partition and kind.
    pub fn check(&self, history: &History) -> Vec<String> {
        let reads = reads(history);
        let mut found: BTreeMap<(&TopicPartition, &str), (String, usize)> = BTreeMap::new();
        for record in acked_records(history) {
            let reads = reads.get(&(record.partition, record.id.0)).map_or(&[][..], Vec::as_slice);
            if let Some((kind, at)) = self.violation(&record, reads) {
                let ((offset, value), acked) = (record.id, record.acked.get());
                let first =
                    || format!("at {} ms, {value} at offset {offset} (acknowledged at {acked} ms)", at.get());
                found.entry((record.partition, kind)).or_insert_with(|| (first(), 0)).1 += 1;
            }
        }
        let describe = |((partition, kind), (first, count)): ((&TopicPartition, &str), (String, usize))| {
            format!("copies: {partition}: {count} acknowledged records {kind}; the first {first}")
        };
        found.into_iter().map(describe).chain(self.check_without_offsets(history)).collect()
    }

    /// Checks that the records which were acknowledged without an offset are in the next inventory.
    fn check_without_offsets(&self, history: &History) -> Option<String> {
        let batches = history.ops().iter().flat_map(|op| op.batches().map(move |batch| (op, batch)));
        batches.filter(|(_, batch)| batch.outcome == SendOutcome::Acked(None)).find_map(|(op, batch)| {
            let (acked, value) = (op.completed?.at, *batch.values.first()?);
            let (at, copies) = self.inventories.iter().find(|(at, _)| *at > acked)?;
            let is_sacrificed = self
                .sacrifices
                .iter()
                .any(|it| it.partition == batch.partition && (op.invoked.at..*at).contains(&it.at));
            (!is_sacrificed && copies.iter().all(|copy| copy.1 != value)).then(|| {
                format!(
                    "copies: {}: {value} was acknowledged at {} ms, and is in no log",
                    batch.partition,
                    acked.get()
                )
            })
        })
    }

    /// Returns the numbers of acknowledged records that are lost and that are displaced.
    pub fn counts(&self, history: &History) -> (u64, u64) {
        let is_remote =
            |record: AckedRecord<'_>| Some(self.sacrifice_of(&record)?.remote.contains(&record.id));
        let (displaced, lost): (Vec<bool>, Vec<bool>) =
            acked_records(history).filter_map(is_remote).partition(|it| *it);
        (lost.len() as u64, displaced.len() as u64)
    }

    /// Returns the partitions with displaced records that no node has reported yet.
    pub fn unreported(&self) -> BTreeSet<TopicPartition> {
        let displaces = |it: &&Sacrifice| it.remote.iter().any(|record| !it.spares(*record));
        let unreported = self.sacrifices.iter().filter(displaces).filter(|it| !self.is_reported(it));
        unreported.map(|sacrifice| sacrifice.partition.clone()).collect()
    }

    fn sacrifice_of(&self, record: &AckedRecord<'_>) -> Option<&Sacrifice> {
        let mut later =
            self.sacrifices.iter().filter(|it| it.partition == *record.partition && it.at >= record.sent);
        later.find(|sacrifice| {
            !sacrifice.spares(record.id) || sacrifice.backup.is_some_and(|at| at < record.acked)
        })
    }

    /// Returns the rule that is violated for a record, and the time. `reads` are those of its offset.
    fn violation(&self, record: &AckedRecord<'_>, reads: &[Read]) -> Option<(&'static str, Millis)> {
        let sacrifice = self.sacrifice_of(record);
        let is_guaranteed = |at: Millis| sacrifice.is_none_or(|sacrifice| at < sacrifice.at);
        let displaced = sacrifice.filter(|sacrifice| sacrifice.remote.contains(&record.id));
        let mut inventories = self.inventories.iter().filter(|(at, _)| *at > record.acked);
        let destroyed = inventories.find(|(_, copies)| !copies.contains(&record.id));
        if let Some((at, _)) = destroyed.filter(|(at, _)| is_guaranteed(*at) || displaced.is_some()) {
            return Some(("were destroyed", *at));
        }
        // The operator's next action may destroy the disk that has it, so only the first inventory counts.
        let retained = sacrifice.filter(|it| it.backup.is_none() && it.local.contains(&record.id));
        let next = retained.and_then(|it| self.inventories.iter().find(|(at, _)| *at > it.at));
        if let Some((at, _)) = next.filter(|(_, copies)| !copies.contains(&record.id)) {
            return Some(("were destroyed instead of set aside", *at));
        }
        if let Some(read) = reads.iter().find(|read| read.value != record.id.1 && read.invoked > record.acked)
        {
            if is_guaranteed(read.completed) {
                return Some(("were replaced by other data", read.completed));
            }
            if displaced.is_some_and(|sacrifice| !self.is_reported(sacrifice)) {
                return Some(("were displaced by other data without a report", read.completed));
            }
        }
        let is_read =
            |from: Millis, until: Millis| reads.iter().any(|it| it.invoked >= from && it.completed <= until);
        let mut due =
            self.full_reads.iter().filter(|(from, until)| *from > record.acked && is_guaranteed(*until));
        due.find(|(from, until)| !is_read(*from, *until)).map(|(from, _)| ("were not served", *from))
    }

    fn is_reported(&self, sacrifice: &Sacrifice) -> bool {
        let name = sacrifice.partition.to_string();
        self.reports.iter().any(|(at, line)| *at >= sacrifice.at && line.contains(&name))
    }
}

fn acked_records(history: &History) -> impl Iterator<Item = AckedRecord<'_>> {
    let batches = history.ops().iter().flat_map(|op| op.batches().map(move |batch| (op, batch)));
    let acked =
        batches.filter_map(|(op, batch)| Some((op.invoked.at, op.completed?.at, batch, batch.base()?)));
    acked.flat_map(|(sent, acked, batch, base)| {
        let ids = (0..).zip(&batch.values).map(move |(index, value)| (base.plus(index), *value));
        ids.map(move |id| AckedRecord { partition: &batch.partition, id, sent, acked })
    })
}

fn reads(history: &History) -> BTreeMap<(&TopicPartition, Offset), Vec<Read>> {
    let mut reads: BTreeMap<_, Vec<Read>> = BTreeMap::new();
    for op in history.ops() {
        let Some(completed) = op.completed else { continue };
        for run in op.polls().flat_map(|poll| &poll.runs) {
            for record in &run.records {
                let read = Read { value: record.value, invoked: op.invoked.at, completed: completed.at };
                reads.entry((&run.partition, record.offset)).or_default().push(read);
            }
        }
    }
    reads
}
