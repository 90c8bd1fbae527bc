//! A history indexed for the checkers: the sends, observations and polls of each partition.
//!
//! An *observation* is a record that was read or an offset that was acknowledged. Observations are grouped
//! into *cells*, one for each pair of offset and value. Each observation also has an *era*: the period
//! between two loss windows that contains its whole operation. Two observations of one era are of the same
//! log; for any others that is not certain.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use model::{LeaderEpoch, Millis, Offset, TopicName, TopicPartition};

use super::{Anomaly, AnomalyClass, Exemption};
use crate::guarantees::{Guarantees, TimeSpan};
use crate::history::{
    AssignMode, History, ListTarget, Moment, Op, OpId, OpKind, PartitionPoll, SendOutcome, SentBatch,
};

/// The number of the period between two loss windows, or `None` for an operation that overlaps a window.
pub(super) type Era = Option<u32>;

/// The index of a whole history.
pub(super) struct HistoryIndex<'a> {
    pub(super) history: &'a History,
    pub(super) partitions: Vec<PartitionHistory<'a>>,
    /// When the final phase began, if it was reached.
    pub(super) final_phase: Option<Moment>,
}

/// The index of one partition.
pub(super) struct PartitionHistory<'a> {
    pub(super) name: &'a TopicPartition,
    /// The windows in which data loss is permitted, in order.
    pub(super) losses: Vec<TimeSpan>,
    /// The periods in which one of its replicas was damaged.
    pub(super) corruptions: Vec<TimeSpan>,
    /// Whether its topic may have been deleted.
    pub(super) is_deleted: bool,
    /// `retention.bytes`, or `None` if all records are retained.
    pub(super) retention_bytes: Option<u64>,
    /// The sends, in order of invocation.
    pub(super) sends: Vec<IndexedSend<'a>>,
    /// Each sent value with the index of its send and its position in the batch, sorted by value.
    values: Vec<(u64, u32, u32)>,
    /// Sorted by offset, then value.
    observations: Vec<Observation>,
    /// Sorted by offset, then value.
    pub(super) cells: Vec<Cell>,
    /// Indexes into `cells`, sorted by value, then offset.
    by_value: Vec<u32>,
    /// The results of polls, in order of invocation.
    pub(super) steps: Vec<PollStep<'a>>,
    /// Responses other than records, in order of invocation: [`OpKind::List`], [`OpKind::Reset`],
    /// [`OpKind::Truncated`] and [`OpKind::Corrupt`].
    pub(super) responses: Vec<&'a Op>,
}

/// A send with its era.
#[derive(Clone, Copy)]
pub(super) struct IndexedSend<'a> {
    pub(super) op: &'a Op,
    pub(super) batch: &'a SentBatch,
    pub(super) era: Era,
}

/// One observation of a value at an offset.
#[derive(Clone, Copy)]
pub(super) struct Observation {
    offset: Offset,
    value: u64,
    pub(super) op: OpId,
    pub(super) era: Era,
    /// The leader epoch of its batch, if it was read and the client recorded the epoch.
    pub(super) epoch: Option<LeaderEpoch>,
    /// Whether it was read rather than acknowledged.
    pub(super) is_read: bool,
}

/// All observations of one value at one offset.
#[derive(Clone)]
pub(super) struct Cell {
    pub(super) offset: Offset,
    pub(super) value: u64,
    observations: Range<u32>,
}

/// The result of one poll for the partition, and the offset at which it should have started.
pub(super) struct PollStep<'a> {
    pub(super) op: &'a Op,
    pub(super) run: &'a PartitionPoll,
    pub(super) era: Era,
    /// The consumer's position, or `None` if it is unknown.
    pub(super) expected: Option<Offset>,
    /// Whether a group coordinator can move this consumer.
    pub(super) is_subscribed: bool,
}

impl<'a> HistoryIndex<'a> {
    pub(super) fn new(history: &'a History, guarantees: &Guarantees) -> Self {
        let mut by_name = BTreeMap::new();
        let mut consumers = vec![ConsumerState::default(); history.processes()];
        let mut deleted = BTreeSet::new();
        for op in history.ops() {
            IndexBuilder { by_name: &mut by_name, guarantees }.add(op, &mut consumers[op.process.index()]);
            if let OpKind::Delete { topic } = &op.kind {
                deleted.insert(topic);
            }
        }
        let mut partitions: Vec<PartitionHistory<'a>> = by_name.into_values().collect();
        for partition in &mut partitions {
            partition.is_deleted = deleted.contains::<TopicName>(&partition.name.topic);
            partition.sort();
        }
        Self { history, partitions, final_phase: history.final_phase() }
    }

    /// Whether the operation belongs to the final phase.
    pub(super) fn is_final(&self, op: OpId) -> bool {
        let invoked = self.history.op(op).invoked.order;
        self.final_phase.is_some_and(|final_phase| invoked > final_phase.order)
    }
}

/// The positions of one consumer during indexing.
#[derive(Clone, Default)]
struct ConsumerState<'a> {
    positions: BTreeMap<&'a TopicPartition, Offset>,
    is_subscribed: bool,
}

/// Builds the partition indexes.
struct IndexBuilder<'m, 'a> {
    by_name: &'m mut BTreeMap<&'a TopicPartition, PartitionHistory<'a>>,
    guarantees: &'m Guarantees,
}

impl<'a> IndexBuilder<'_, 'a> {
    fn add(&mut self, op: &'a Op, consumer: &mut ConsumerState<'a>) {
        match &op.kind {
            OpKind::Assign(assign) => {
                let start = |(name, at): &'a (TopicPartition, Option<Offset>)| {
                    Some((name, at.or_else(|| self.log_start(name))?))
                };
                consumer.positions = assign.positions.iter().filter_map(start).collect();
                consumer.is_subscribed = assign.mode == AssignMode::Subscribe;
            }
            OpKind::Reset { partition, .. } => {
                match self.log_start(partition) {
                    Some(start) => drop(consumer.positions.insert(partition, start)),
                    None => drop(consumer.positions.remove(partition)),
                }
                self.partition_mut(partition).responses.push(op);
            }
            OpKind::Truncated { partition, end, .. } => {
                consumer.positions.insert(partition, *end);
                self.partition_mut(partition).responses.push(op);
            }
            OpKind::List { partition, .. } | OpKind::Corrupt { partition, .. } => {
                self.partition_mut(partition).responses.push(op);
            }
            OpKind::Send(_)
            | OpKind::Poll(_)
            | OpKind::Delete { .. }
            | OpKind::Admin { .. }
            | OpKind::FinalPhase
            | OpKind::Fault(_)
            | OpKind::Note(_) => {}
        }
        for batch in op.batches() {
            self.partition_mut(&batch.partition).add_send(op, batch);
        }
        for run in op.polls().flat_map(|poll| &poll.runs) {
            self.partition_mut(&run.partition).add_run(op, run, consumer);
        }
    }

    /// Returns the log start offset if it is known, which is 0 unless retention deletes records.
    fn log_start(&self, name: &TopicPartition) -> Option<Offset> {
        self.guarantees.retention_bytes(&name.topic).is_none().then_some(Offset::ZERO)
    }

    fn partition_mut(&mut self, name: &'a TopicPartition) -> &mut PartitionHistory<'a> {
        self.by_name.entry(name).or_insert_with(|| PartitionHistory {
            name,
            losses: self.guarantees.loss_windows(name),
            corruptions: self.guarantees.corruptions(name),
            is_deleted: false,
            retention_bytes: self.guarantees.retention_bytes(&name.topic),
            sends: Vec::new(),
            values: Vec::new(),
            observations: Vec::new(),
            cells: Vec::new(),
            by_value: Vec::new(),
            steps: Vec::new(),
            responses: Vec::new(),
        })
    }
}

impl<'a> PartitionHistory<'a> {
    fn add_send(&mut self, op: &'a Op, batch: &'a SentBatch) {
        let era = self.era(op);
        let send = u32::try_from(self.sends.len()).expect("there are fewer than 2^32 operations");
        self.values.extend(batch.values.iter().zip(0..).map(|(&value, position)| (value, send, position)));
        self.sends.push(IndexedSend { op, batch, era });
        // With acks=1 an acknowledged record is not yet committed, and its offset may be reused.
        if let Some(base) = batch.base().filter(|_| batch.acks_all) {
            let ack = |(&value, position): (&u64, i64)| {
                let offset = Offset::new(base.get().saturating_add(position));
                Observation { offset, value, op: op.id, era, epoch: None, is_read: false }
            };
            self.observations.extend(batch.values.iter().zip(0..).map(ack));
        }
    }

    fn add_run(&mut self, op: &'a Op, run: &'a PartitionPoll, consumer: &mut ConsumerState<'a>) {
        let era = self.era(op);
        self.observations.extend(run.records.iter().map(|read| Observation {
            offset: read.offset,
            value: read.value,
            op: op.id,
            era,
            epoch: read.epoch,
            is_read: true,
        }));
        let expected = consumer.positions.get(&run.partition).copied();
        self.steps.push(PollStep { op, run, era, expected, is_subscribed: consumer.is_subscribed });
        let next = run.records.last().map(|read| Offset::new(read.offset.get().saturating_add(1)));
        if let Some(next) = next {
            consumer.positions.insert(&run.partition, next);
        }
    }

    fn sort(&mut self) {
        self.values.sort();
        let duplicate = self.values.windows(2).find(|pair| pair[0].0 == pair[1].0);
        assert!(duplicate.is_none(), "values are unique within {}: {duplicate:?}", self.name);
        self.observations = sort_by_offset(std::mem::take(&mut self.observations));
        for group in self.observations.chunk_by_mut(|a, b| a.offset == b.offset) {
            if group.iter().any(|seen| seen.value != group[0].value) {
                group.sort_by_key(|seen| seen.value);
            }
        }
        let mut at = 0;
        for group in self.observations.chunk_by(|a, b| (a.offset, a.value) == (b.offset, b.value)) {
            let end = at + u32::try_from(group.len()).expect("a run reads fewer than 2^32 records");
            self.cells.push(Cell { offset: group[0].offset, value: group[0].value, observations: at..end });
            at = end;
        }
        self.by_value =
            (0..u32::try_from(self.cells.len()).expect("there are no more cells than records")).collect();
        let cells = &self.cells;
        self.by_value.sort_by_key(|&cell| (cells[cell as usize].value, cells[cell as usize].offset));
    }

    /// Returns the era of an operation.
    fn era(&self, op: &Op) -> Era {
        let until = op.completed.map(|completed| completed.at);
        self.era_of(op.invoked.at, until)
    }

    fn era_of(&self, from: Millis, until: Option<Millis>) -> Era {
        let mut era = 0;
        for loss in &self.losses {
            let is_over = loss.until.is_some_and(|end| end < from);
            let is_ahead = until.is_some_and(|until| until < loss.from);
            match (is_over, is_ahead) {
                (true, _) => era += 1,
                (false, true) => break,
                (false, false) => return None,
            }
        }
        Some(era)
    }

    /// Returns the exemption for a contradiction between observations made from `from` to `until`.
    pub(super) fn exemption_between(&self, from: Millis, until: Option<Millis>) -> Option<Exemption> {
        self.era_of(from, until).is_none().then_some(Exemption::PermittedLoss)
    }

    /// Returns the exemption for the absence of a record that existed at `from`.
    pub(super) fn exemption_since(&self, from: Millis) -> Option<Exemption> {
        let is_after = |loss: &TimeSpan| loss.until.is_none_or(|until| until >= from);
        self.losses.iter().any(is_after).then_some(Exemption::PermittedLoss)
    }

    /// Whether retention may have deleted the record at `offset`, because a leader reported a later log start
    /// offset. An unknown offset may always be deleted. The reported start is validated separately.
    pub(super) fn may_be_deleted(&self, offset: Option<Offset>) -> bool {
        let starts = self.responses.iter().filter_map(|op| match op.kind {
            OpKind::List { target: ListTarget::Earliest, offset, .. } => offset,
            _ => None,
        });
        self.retention_bytes.is_some() && offset.is_none_or(|offset| starts.max() > Some(offset))
    }

    /// Returns the send of a value, and the value's position in the batch.
    pub(super) fn send_of(&self, value: u64) -> Option<(&IndexedSend<'a>, usize)> {
        let at = self.values.binary_search_by_key(&value, |existing| existing.0).ok()?;
        let (_, send, position) = self.values[at];
        Some((&self.sends[send as usize], position as usize))
    }

    /// Returns all observations of a cell, in order of invocation.
    pub(super) fn observations(&self, cell: &Cell) -> &[Observation] {
        &self.observations[cell.observations.start as usize..cell.observations.end as usize]
    }

    /// Returns the observations of a cell that are reads.
    pub(super) fn reads(&self, cell: &Cell) -> impl DoubleEndedIterator<Item = &Observation> {
        self.observations(cell).iter().filter(|seen| seen.is_read)
    }

    /// Returns the cells of one value, by offset.
    pub(super) fn cells_of(&self, value: u64) -> impl Iterator<Item = &Cell> {
        let value_of = |cell: &u32| self.cells[*cell as usize].value;
        let start = self.by_value.partition_point(|cell| value_of(cell) < value);
        let rest = self.by_value[start..].iter().map(|&cell| &self.cells[cell as usize]);
        rest.take_while(move |cell| cell.value == value)
    }

    /// Returns the cells of each observed value, by offset.
    pub(super) fn values_seen(&self) -> impl Iterator<Item = Vec<&Cell>> {
        let cell = |at: &u32| &self.cells[*at as usize];
        let groups = self.by_value.chunk_by(move |a, b| cell(a).value == cell(b).value);
        groups.map(move |group| group.iter().map(cell).collect())
    }

    /// Returns the cells of the offsets `from..until`.
    pub(super) fn cells_between(&self, from: Offset, until: Offset) -> &[Cell] {
        let start = self.cells.partition_point(|cell| cell.offset < from);
        let rest = &self.cells[start..];
        &rest[..rest.partition_point(|cell| cell.offset < until)]
    }

    /// Returns an observation of each cell from the same era, which cannot both be true. If there is no such
    /// pair, returns any two and an exemption.
    pub(super) fn contradiction(&self, one: &Cell, other: &Cell) -> (OpId, OpId, Option<Exemption>) {
        let (left, right) = (self.observations(one), self.observations(other));
        for a in left.iter().filter(|seen| seen.era.is_some()) {
            if let Some(b) = right.iter().find(|seen| seen.era == a.era) {
                return (a.op, b.op, None);
            }
        }
        (left[0].op, right[0].op, Some(Exemption::PermittedLoss))
    }

    /// Returns the distinct eras of a cell, each with one observation.
    pub(super) fn eras(&self, cell: &Cell) -> Vec<(Era, OpId)> {
        let mut eras: Vec<(Era, OpId)> = Vec::new();
        for seen in self.observations(cell) {
            if eras.iter().all(|(era, _)| *era != seen.era) {
                eras.push((seen.era, seen.op));
            }
        }
        eras
    }

    /// Creates an anomaly of this partition.
    pub(super) fn anomaly(&self, class: AnomalyClass, ops: Vec<OpId>, description: String) -> Anomaly {
        let partition = self.name.clone();
        Anomaly { class, partition, offset: None, values: Vec::new(), ops, exemption: None, description }
    }
}

impl IndexedSend<'_> {
    /// Whether no attempt appended anything.
    pub(super) fn is_rejected(&self) -> bool {
        matches!(self.batch.outcome, SendOutcome::Rejected(_))
    }
}

/// A stable sort by offset. A log's offsets are dense, so this is a counting sort, with a comparison sort as
/// the fallback for outliers.
fn sort_by_offset(mut seen: Vec<Observation>) -> Vec<Observation> {
    let slot = |seen: &Observation| usize::try_from(seen.offset.get()).unwrap_or(usize::MAX);
    let highest = seen.iter().map(slot).max().unwrap_or(0);
    if highest > seen.len() {
        seen.sort_by_key(|seen| seen.offset);
        return seen;
    }
    let mut positions = vec![0; highest + 2];
    seen.iter().for_each(|seen| positions[slot(seen) + 1] += 1);
    for at in 1..positions.len() {
        positions[at] += positions[at - 1];
    }
    let mut sorted = seen.clone();
    for seen in seen {
        let position = &mut positions[slot(&seen)];
        sorted[*position] = seen;
        *position += 1;
    }
    sorted
}
