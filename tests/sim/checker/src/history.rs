//! The client history: the operations of Jepsen's Kafka workload, in order of invocation.
//!
//! A client invokes an operation before it sends the first byte, and completes it after the last response. An
//! operation that never completed may take effect at any time after its invocation. The workload guarantees
//! that values are unique within a partition, and that a deleted topic's name is not reused.
//!
//! A group member records each assignment as a [`ConsumerAssignment`] with [`AssignMode::Subscribe`]. The checkers access sent
//! and polled records only through [`Op::batches`] and [`Op::polls`], so a [`OpKind`] that holds several
//! [`SentBatch`]es and [`PollResult`]s, such as a transaction, needs no change to them.

use std::fmt;

use model::{ErrorCode, LeaderEpoch, Millis, Offset, TopicName, TopicPartition};

/// The reason of an [`OpKind::Corrupt`] for a batch that fails its CRC.
pub const WRONG_CHECKSUM: &str = "a wrong checksum";

/// Index of an operation in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpId(u32);

/// One client or fault injector. Its operations are sequential, except that a producer may have several sends
/// in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId(u32);

/// A point in the history. Many events share one simulated millisecond, so a sequence number orders them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The simulated time.
    pub at: Millis,
    /// The number of events recorded before this one.
    pub order: u32,
}

/// One operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Op {
    /// Its index in the history.
    pub id: OpId,
    /// The process that invoked it.
    pub process: ProcessId,
    /// When it began.
    pub invoked: Moment,
    /// When it ended; `None` while it may still take effect.
    pub completed: Option<Moment>,
    /// Its type, arguments and result.
    pub kind: OpKind,
}

/// The type of an operation, with its arguments and result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpKind {
    /// Produces a batch.
    Send(SentBatch),
    /// Fetches records.
    Poll(PollResult),
    /// Sets a consumer's partitions and positions.
    Assign(ConsumerAssignment),
    /// A ListOffsets request.
    List {
        /// The partition.
        partition: TopicPartition,
        /// The requested offset.
        target: ListTarget,
        /// The leader epoch in the request, as in [`PartitionPoll::epoch`].
        epoch: Option<LeaderEpoch>,
        /// The returned offset; `None` until there is a response.
        offset: Option<Offset>,
    },
    /// `OFFSET_OUT_OF_RANGE`: the consumer resets to the earliest offset.
    Reset {
        /// The partition.
        partition: TopicPartition,
        /// The fetch offset.
        position: Offset,
        /// The log start offset in the response.
        log_start: Option<Offset>,
        /// The leader's high watermark.
        high_watermark: Option<Offset>,
        /// The leader epoch in the request, as in [`PartitionPoll::epoch`].
        epoch: Option<LeaderEpoch>,
    },
    /// The consumer detected that the log was truncated before its position (KIP-320).
    Truncated {
        /// The partition.
        partition: TopicPartition,
        /// The consumer's position.
        position: Offset,
        /// The end offset of that epoch on the leader, where the consumer resumes.
        end: Offset,
        /// The leader epoch in the request, as in [`PartitionPoll::epoch`].
        epoch: Option<LeaderEpoch>,
    },
    /// The fetched data is invalid: a wrong checksum, a gap, or changed bytes.
    Corrupt {
        /// The partition.
        partition: TopicPartition,
        /// The consumer's position.
        position: Offset,
        /// A description of the corruption.
        reason: String,
    },
    /// A topic deletion. From here on, the topic and its records may be missing.
    Delete {
        /// The topic.
        topic: TopicName,
    },
    /// Any other administrative change.
    Admin {
        /// A description of the change.
        description: String,
        /// A description of the result; empty until it completes.
        outcome: String,
    },
    /// Starts the final phase: faults are healed, all other clients have stopped, and the logs are read from
    /// the beginning until every known record is seen.
    FinalPhase,
    /// An injected fault. It appears in explanations, but is not checked.
    Fault(String),
    /// A comment for explanations.
    Note(String),
}

/// One record batch to one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentBatch {
    /// The partition.
    pub partition: TopicPartition,
    /// The record values, in batch order.
    pub values: Vec<u64>,
    /// The producer's mode, which determines its guarantees.
    pub producer: ProducerMode,
    /// Whether it was sent with `acks=all`. Other batches may be lost.
    pub acks_all: bool,
    /// Number of times it was sent.
    pub attempts: u32,
    /// The result.
    pub outcome: SendOutcome,
}

/// The delivery mode of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProducerMode {
    /// `enable.idempotence=true`, under one producer ID and epoch.
    Idempotent(ProducerSession),
    /// Not idempotent, with one batch in flight per partition.
    OneInFlight,
    /// Not idempotent, with several batches in flight, so retries can reorder them.
    ManyInFlight,
}

/// One producer ID and epoch, as a number that is unique within a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProducerSession(pub u32);

/// The result of a send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendOutcome {
    /// Still in flight.
    Pending,
    /// Acknowledged. The base offset is missing if the broker only reported a duplicate.
    Acked(Option<Offset>),
    /// Definitely rejected: no attempt appended anything.
    Rejected(ErrorCode),
    /// It may have been appended, or may still be.
    Unknown(String),
}

/// The result of one poll.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PollResult {
    /// One entry for each partition in the response.
    pub runs: Vec<PartitionPoll>,
}

/// The result of one poll for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionPoll {
    /// The partition.
    pub partition: TopicPartition,
    /// The fetch offset.
    pub from: Offset,
    /// The high watermark in the response.
    pub high_watermark: Option<Offset>,
    /// The current leader epoch in the request, if the client knew one and the request version has the field.
    /// A deposed leader rejects such a request (KIP-320).
    pub epoch: Option<LeaderEpoch>,
    /// The records, in the order received.
    pub records: Vec<ReadRecord>,
}

/// One record that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRecord {
    /// Its offset.
    pub offset: Offset,
    /// Its value.
    pub value: u64,
    /// The leader epoch in its batch header, if the client recorded it.
    pub epoch: Option<LeaderEpoch>,
}

/// A consumer's new assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerAssignment {
    /// The partitions with their start positions. `None` means the beginning of the log.
    pub positions: Vec<(TopicPartition, Option<Offset>)>,
    /// The source of the assignment.
    pub mode: AssignMode,
}

/// The source of a consumer's assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AssignMode {
    /// Manual assignment: only the consumer changes its position.
    Assign,
    /// Group assignment: after a rebalance, polls may skip or go back.
    Subscribe,
}

/// The offset that a ListOffsets request looks up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListTarget {
    /// The first offset.
    Earliest,
    /// The offset after the last one that consumers may read.
    Latest,
    /// The first record at or after a timestamp.
    Time,
}

/// All client operations of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    ops: Vec<Op>,
    processes: Vec<String>,
    event_count: u32,
}

impl History {
    /// Returns the ID of the process with this name, registering it if it is new.
    pub fn process(&mut self, name: &str) -> ProcessId {
        let existing = self.processes.iter().position(|process| process == name);
        let index = existing.unwrap_or_else(|| {
            self.processes.push(name.to_owned());
            self.processes.len() - 1
        });
        ProcessId(u32::try_from(index).expect("a run has fewer than 2^32 clients"))
    }

    /// Records the start of an operation.
    pub fn invoke(&mut self, process: ProcessId, at: Millis, kind: OpKind) -> OpId {
        let id = OpId(u32::try_from(self.ops.len()).expect("a run has fewer than 2^32 operations"));
        let invoked = self.moment(at);
        self.ops.push(Op { id, process, invoked, completed: None, kind });
        id
    }

    /// Records an instantaneous operation.
    pub fn record(&mut self, process: ProcessId, at: Millis, kind: OpKind) -> OpId {
        let id = self.invoke(process, at, kind);
        self.ops[id.index()].completed = Some(self.ops[id.index()].invoked);
        id
    }

    /// Counts one more attempt of a send.
    pub fn attempted(&mut self, id: OpId) {
        match &mut self.ops[id.index()].kind {
            OpKind::Send(batch) => batch.attempts += 1,
            other => panic!("cannot count an attempt: {other:?} is not a send"),
        }
    }

    /// Records the result of a send. With an unknown outcome it stays open, because it may still take effect.
    pub fn end_send(&mut self, id: OpId, at: Millis, result: SendOutcome) {
        let is_open = matches!(result, SendOutcome::Pending | SendOutcome::Unknown(_));
        match &mut self.ops[id.index()].kind {
            OpKind::Send(batch) => batch.outcome = result,
            other => panic!("{other:?} is not a send"),
        }
        if !is_open {
            self.complete(id, at);
        }
    }

    /// Records the result of a poll, which is empty if it failed.
    pub fn end_poll(&mut self, id: OpId, at: Millis, runs: Vec<PartitionPoll>) {
        match &mut self.ops[id.index()].kind {
            OpKind::Poll(poll) => poll.runs = runs,
            other => panic!("{other:?} is not a poll"),
        }
        self.complete(id, at);
    }

    /// Records the offset that ListOffsets returned. Not called if the request failed.
    pub fn end_list(&mut self, id: OpId, at: Millis, returned: Offset) {
        match &mut self.ops[id.index()].kind {
            OpKind::List { offset, .. } => *offset = Some(returned),
            other => panic!("{other:?} is not an offset lookup"),
        }
        self.complete(id, at);
    }

    /// Records the result of an administrative change.
    pub fn end_admin(&mut self, id: OpId, at: Millis, result: &str) {
        match &mut self.ops[id.index()].kind {
            OpKind::Admin { outcome, .. } => result.clone_into(outcome),
            other => panic!("{other:?} is not an administrative change"),
        }
        self.complete(id, at);
    }

    /// Returns all operations, in order of invocation.
    pub fn ops(&self) -> &[Op] {
        &self.ops
    }

    /// Returns one operation.
    pub fn op(&self, id: OpId) -> &Op {
        &self.ops[id.index()]
    }

    /// Returns the name of a process.
    pub fn name(&self, process: ProcessId) -> &str {
        &self.processes[process.0 as usize]
    }

    /// Returns the number of processes. Their IDs start at 0.
    pub fn processes(&self) -> usize {
        self.processes.len()
    }

    /// Returns the start of the final phase, if it was reached.
    pub fn final_phase(&self) -> Option<Moment> {
        let markers = self.ops.iter().filter(|op| matches!(op.kind, OpKind::FinalPhase));
        markers.map(|op| op.invoked).next()
    }

    /// Gives tests access to corrupt a valid history.
    #[cfg(test)]
    pub(crate) fn op_mut(&mut self, id: OpId) -> &mut Op {
        &mut self.ops[id.index()]
    }

    fn complete(&mut self, id: OpId, at: Millis) {
        let completed = self.moment(at);
        let op = &mut self.ops[id.index()];
        assert!(op.completed.is_none(), "operation {id} ended twice");
        assert!(op.invoked.at <= at, "operation {id} ended before it began");
        op.completed = Some(completed);
    }

    fn moment(&mut self, at: Millis) -> Moment {
        let order = self.event_count;
        self.event_count = order.checked_add(1).expect("a run has fewer than 2^32 events");
        Moment { at, order }
    }
}

impl Op {
    /// Returns the batches that it sent, in order.
    pub fn batches(&self) -> impl Iterator<Item = &SentBatch> {
        let batch = if let OpKind::Send(batch) = &self.kind { Some(batch) } else { None };
        batch.into_iter()
    }

    /// Returns its polls, in order.
    pub fn polls(&self) -> impl Iterator<Item = &PollResult> {
        let poll = if let OpKind::Poll(poll) = &self.kind { Some(poll) } else { None };
        poll.into_iter()
    }

    /// Whether it ended before the other began.
    pub fn is_before(&self, other: &Self) -> bool {
        self.completed.is_some_and(|completed| completed.order < other.invoked.order)
    }
}

impl OpId {
    /// Returns the index into [`History::ops`].
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

impl ProcessId {
    /// Returns the index among the processes of a history.
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

impl SentBatch {
    /// Creates an unsent batch with `acks=all`.
    pub fn new(partition: TopicPartition, values: Vec<u64>, producer: ProducerMode) -> Self {
        Self { partition, values, producer, acks_all: true, attempts: 0, outcome: SendOutcome::Pending }
    }

    /// Whether it was acknowledged with `acks=all`, and so must be durable.
    pub fn is_durable(&self) -> bool {
        self.acks_all && matches!(self.outcome, SendOutcome::Acked(_))
    }

    /// Returns the base offset, if it was acknowledged with one.
    pub fn base(&self) -> Option<Offset> {
        match self.outcome {
            SendOutcome::Acked(base) => base,
            SendOutcome::Pending | SendOutcome::Rejected(_) | SendOutcome::Unknown(_) => None,
        }
    }
}

impl fmt::Display for OpId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use model::{Millis, Offset, PartitionIndex, TopicName, TopicPartition};

    use super::{History, OpKind, PollResult, ProducerMode, ProducerSession, SendOutcome, SentBatch};

    fn partition() -> TopicPartition {
        TopicPartition { topic: TopicName::new("t").unwrap(), partition: PartitionIndex::new(0) }
    }

    fn send(history: &mut History, at: u64) -> super::OpId {
        let process = history.process("c1");
        let batch = SentBatch::new(partition(), vec![1], ProducerMode::Idempotent(ProducerSession(0)));
        history.invoke(process, Millis::new(at), OpKind::Send(batch))
    }

    #[test]
    fn operations_in_the_same_millisecond_are_ordered() {
        let mut history = History::default();
        let first = send(&mut history, 5);
        history.end_send(first, Millis::new(5), SendOutcome::Acked(Some(Offset::ZERO)));
        let second = send(&mut history, 5);
        assert!(history.op(first).is_before(history.op(second)));
        assert!(!history.op(second).is_before(history.op(first)));
    }

    #[test]
    fn a_send_with_unknown_outcome_stays_open() {
        let mut history = History::default();
        let first = send(&mut history, 5);
        history.end_send(first, Millis::new(9), SendOutcome::Unknown("timed out".to_owned()));
        let second = send(&mut history, 20);
        assert!(!history.op(first).is_before(history.op(second)));
    }

    #[test]
    fn process_ids_are_stable_and_the_final_phase_is_found() {
        let mut history = History::default();
        let (one, two) = (history.process("c1"), history.process("c2"));
        assert_eq!((history.process("c1"), history.name(two)), (one, "c2"));
        assert_eq!(history.final_phase(), None);
        history.invoke(one, Millis::new(1), OpKind::Poll(PollResult::default()));
        let marker = history.record(two, Millis::new(7), OpKind::FinalPhase);
        assert_eq!(history.final_phase(), Some(history.op(marker).invoked));
    }
}
