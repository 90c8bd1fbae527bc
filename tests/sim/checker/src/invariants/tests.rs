//! Tests of each invariant, on valid and invalid views.

use std::cell::RefCell;
use std::collections::BTreeMap;

use model::{BrokerEpoch, LeaderEpoch, Millis, NodeId, Offset, PartitionEpoch, PartitionIndex, Uuid};
use records::batch::{BatchBuilder, BatchRef, NewRecord};

use super::{Invariants, RestartCause, Rule};
use crate::view::{
    AssignmentView, BrokerView, LogAccess, LogView, NodeView, PartitionId, PartitionView, RaftLogView,
    RoleView, VoteView,
};

fn key() -> PartitionId {
    (Uuid::from_u128(7), PartitionIndex::new(0))
}

fn ids(nodes: &[i32]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId::new).collect()
}

/// A fake log. Each batch is its base offset, record count, epoch, and one byte that stands for the records.
#[derive(Default)]
struct FakeLog(RefCell<Vec<(i64, i32, i32, u8)>>);

impl FakeLog {
    fn new(batches: &[(i64, i32, i32, u8)]) -> Self {
        Self(RefCell::new(batches.to_vec()))
    }

    fn read(&self, from: Offset, upto: Offset) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        for &(base, records, epoch, body) in self.0.borrow().iter() {
            let next = base + i64::from(records);
            if next > from.get() && next <= upto.get() {
                bytes.extend(base.to_be_bytes());
                bytes.extend(16_i32.to_be_bytes());
                bytes.extend(epoch.to_be_bytes());
                bytes.extend([0; 7]);
                bytes.extend((records - 1).to_be_bytes());
                bytes.push(body);
            }
        }
        Some(bytes)
    }
}

impl LogAccess for FakeLog {
    fn records(&self, _: PartitionId, from: Offset, upto: Offset) -> Option<Vec<u8>> {
        self.read(from, upto)
    }

    fn metadata(&self, from: Offset, upto: Offset) -> Option<Vec<u8>> {
        self.read(from, upto)
    }
}

/// One input to the checkers.
enum CheckerInput {
    See(NodeView),
    SeeWith(NodeView, FakeLog),
    Restart(i32),
    Ack(i64),
    Lossy,
    Damaged(i32, bool),
}
use CheckerInput::{Ack, Damaged, Lossy, See, SeeWith};

fn run(steps: Vec<CheckerInput>) -> Invariants {
    let mut invariants = Invariants::new();
    for (at, step) in (0..).map(Millis::new).zip(steps) {
        match step {
            See(view) => invariants.observe(at, &view, &FakeLog::default()),
            SeeWith(view, disk) => invariants.observe(at, &view, &disk),
            CheckerInput::Restart(node) => invariants.restarted(at, NodeId::new(node), RestartCause::Power),
            Ack(offset) => invariants.acked(at, key(), Offset::new(offset)),
            Lossy => invariants.set_lossy(key(), true),
            Damaged(node, is_damaged) => invariants.set_damaged(NodeId::new(node), key(), is_damaged),
        }
    }
    invariants
}

fn check(steps: Vec<CheckerInput>, expected: &[Rule]) {
    let invariants = run(steps);
    let violated: Vec<Rule> = invariants.violations().iter().map(|violation| violation.rule).collect();
    assert_eq!(violated, expected, "{:#?}", invariants.violations());
}

/// Returns a view in which `node` leads the partition in `epoch`.
fn leads(node: i32, epoch: i32, end: i64, high_watermark: i64) -> NodeView {
    replica_view(node, RoleView::Leader, epoch, end, high_watermark)
}

fn follows(node: i32, epoch: i32, end: i64, high_watermark: i64) -> NodeView {
    replica_view(node, RoleView::Follower(NodeId::new(9)), epoch, end, high_watermark)
}

fn replica_view(node: i32, part: RoleView, epoch: i32, end: i64, high_watermark: i64) -> NodeView {
    let mut view = NodeView::new(NodeId::new(node));
    let partition = PartitionView {
        name: "t-0".to_owned(),
        role: part,
        leader_epoch: Some(LeaderEpoch::new(epoch)),
        partition_epoch: Some(PartitionEpoch::new(0)),
        isr: ids(&[1, 2]),
        min_isr: 2,
        high_watermark: Offset::new(high_watermark),
        log: Some(LogView { end: Offset::new(end), ..LogView::default() }),
    };
    view.partitions.insert(key(), partition);
    view.changes.partitions.push(key());
    view
}

fn isr(mut view: NodeView, isr: &[i32]) -> NodeView {
    view.partitions.get_mut(&key()).expect("there").isr = ids(isr);
    view
}

fn assigned(leader: i32, epoch: i32, isr: &[i32]) -> NodeView {
    let mut view = NodeView::new(NodeId::new(3));
    let assignment = AssignmentView {
        name: "t-0".to_owned(),
        replicas: ids(&[1, 2, 3]),
        isr: ids(isr),
        elr: Vec::new(),
        leader: NodeId::from_wire(leader),
        leader_epoch: LeaderEpoch::new(epoch),
        partition_epoch: PartitionEpoch::new(0),
    };
    view.metadata.assignments = BTreeMap::from([(key(), assignment)]);
    view.changes.assignments.push(key());
    view
}

fn image(node: i32, end: i64, digest: u128) -> NodeView {
    let mut view = NodeView::new(NodeId::new(node));
    view.changes.metadata = true;
    (view.metadata.end, view.metadata.digest) = (Offset::new(end), Some(digest));
    view
}

/// Returns a voter's view. `vote` is the term, the candidate, and whether it was elected.
fn voter(node: i32, vote: (i32, i32, bool), end: i64, committed: i64) -> NodeView {
    let mut view = NodeView::new(NodeId::new(node));
    let vote = VoteView { term: LeaderEpoch::new(vote.0), node: NodeId::new(vote.1), elected: vote.2 };
    view.quorum.committed = Offset::new(committed);
    view.quorum.log = Some(RaftLogView { vote: Some(vote), end: Offset::new(end), ..RaftLogView::default() });
    view.changes.quorum = true;
    view
}

fn registered(node: i32, epoch: i64) -> NodeView {
    let mut view = NodeView::new(NodeId::new(node));
    (view.broker_epoch, view.changes.broker) = (Some(BrokerEpoch::new(epoch)), true);
    view
}

#[test]
fn different_epochs_may_have_different_leaders() {
    check(vec![See(leads(1, 0, 5, 5)), See(leads(2, 1, 5, 5)), See(leads(1, 2, 5, 5))], &[]);
}

#[test]
fn two_nodes_must_never_lead_the_same_epoch_not_even_after_a_restart() {
    let steps = vec![See(leads(1, 4, 5, 5)), CheckerInput::Restart(1), See(leads(2, 4, 5, 5))];
    check(steps, &[Rule::OneLeaderPerEpoch]);
}

#[test]
fn a_node_leads_only_epochs_that_the_metadata_assigns_to_it() {
    check(vec![See(assigned(1, 4, &[1, 2])), See(leads(1, 4, 5, 5))], &[]);
    check(vec![See(assigned(1, 4, &[1, 2])), See(leads(2, 4, 5, 5))], &[Rule::OneLeaderPerEpoch]);
    check(vec![See(assigned(1, 4, &[1, 2])), See(assigned(2, 4, &[1, 2]))], &[Rule::OneLeaderPerEpoch]);
}

#[test]
fn a_leader_epoch_may_decrease_only_after_a_restart() {
    check(vec![See(follows(1, 4, 5, 5)), CheckerInput::Restart(1), See(follows(1, 3, 5, 5))], &[]);
    check(vec![See(follows(1, 4, 5, 5)), See(follows(1, 3, 5, 5))], &[Rule::LeaderEpochGrows]);
}

#[test]
fn the_high_watermark_may_decrease_only_with_a_new_process_or_epoch() {
    check(vec![See(leads(1, 4, 9, 7)), CheckerInput::Restart(1), See(follows(1, 4, 9, 3))], &[]);
    check(vec![See(leads(1, 4, 9, 7)), See(follows(1, 5, 6, 6))], &[]);
    check(vec![See(leads(1, 4, 9, 7)), See(leads(1, 4, 9, 6))], &[Rule::HighWatermarkGrows]);
}

#[test]
fn in_a_lossy_partition_only_a_followers_high_watermark_may_decrease() {
    check(vec![Lossy, See(follows(1, 4, 9, 7)), See(follows(1, 4, 6, 6))], &[]);
    check(vec![Lossy, See(leads(1, 4, 9, 7)), See(leads(1, 4, 9, 6))], &[Rule::HighWatermarkGrows]);
}

#[test]
fn only_a_follower_outside_the_isr_may_copy_a_compacted_log_again() {
    for (node, name, end, is_valid) in
        [(3, "__t-0", 0, true), (2, "__t-0", 0, false), (3, "t-0", 0, false), (3, "__t-0", 5, false)]
    {
        let mut view = follows(node, 4, end, end);
        view.metadata = assigned(1, 4, &[1, 2]).metadata;
        name.clone_into(&mut view.partitions.get_mut(&key()).expect("there").name);
        let expected: &[Rule] = if is_valid { &[] } else { &[Rule::HighWatermarkGrows] };
        check(vec![See(follows(node, 4, 9, 7)), See(view)], expected);
    }
}

#[test]
fn the_high_watermark_is_within_the_log() {
    check(vec![See(leads(1, 4, 9, 9))], &[]);
    check(vec![See(leads(1, 4, 9, 10))], &[Rule::WatermarkWithinLog]);
}

#[test]
fn a_leader_uses_only_the_committed_isr() {
    check(vec![See(assigned(1, 4, &[2, 1])), See(leads(1, 4, 5, 5))], &[]);
    check(vec![See(assigned(1, 4, &[1, 2, 3])), See(leads(1, 4, 5, 5))], &[Rule::IsrIsCommitted]);
    check(vec![See(assigned(1, 4, &[1, 8]))], &[Rule::IsrIsCommitted]);
}

#[test]
fn the_high_watermark_advances_only_with_min_isr() {
    let alone = |high_watermark| isr(leads(1, 4, 9, high_watermark), &[1]);
    check(vec![See(leads(1, 4, 9, 5)), See(alone(6))], &[]);
    check(vec![See(alone(5)), See(alone(6))], &[Rule::MinIsrRespected]);
    let later = |mut view: NodeView, epoch| {
        let replica = view.partitions.values_mut().next().expect("one");
        replica.partition_epoch = Some(PartitionEpoch::new(epoch));
        view
    };
    // Two changes in one step: the first may have expanded the ISR, and the second shrunk it again.
    check(vec![See(later(alone(5), 3)), See(later(alone(6), 5))], &[]);
    check(vec![See(later(alone(5), 3)), See(later(alone(6), 4))], &[Rule::MinIsrRespected]);
}

#[test]
fn acknowledged_records_are_in_the_log_of_each_new_leader() {
    check(vec![See(leads(1, 0, 9, 9)), Ack(8), See(leads(2, 1, 9, 3))], &[]);
    check(vec![See(leads(1, 0, 9, 9)), Ack(8), See(leads(2, 1, 8, 3))], &[Rule::AckedIsDurable]);
    check(vec![See(leads(1, 0, 9, 9)), Lossy, Ack(8), See(leads(2, 1, 8, 3))], &[]);
}

#[test]
fn appends_in_a_leaders_last_step_count() {
    check(vec![See(leads(1, 0, 5, 5)), See(follows(1, 1, 9, 5)), Ack(8)], &[]);
    check(vec![See(leads(1, 0, 5, 5)), See(follows(2, 0, 9, 5)), Ack(8)], &[Rule::AckedIsDurable]);
}

#[test]
fn an_acknowledgement_by_a_fenced_leader_counts_for_the_new_one() {
    check(vec![See(leads(2, 1, 8, 3)), See(leads(1, 0, 9, 9)), Ack(7)], &[]);
    check(vec![See(leads(2, 1, 8, 3)), See(leads(1, 0, 9, 9)), Ack(8)], &[Rule::AckedIsDurable]);
}

#[test]
fn logs_may_differ_above_the_high_watermark() {
    let one = FakeLog::new(&[(0, 2, 0, b'a'), (2, 1, 0, b'b'), (3, 1, 0, b'c')]);
    let two = FakeLog::new(&[(0, 2, 0, b'a'), (2, 1, 0, b'b'), (3, 1, 1, b'x')]);
    let steps = vec![SeeWith(leads(1, 0, 4, 3), one), SeeWith(follows(2, 1, 4, 3), two)];
    let invariants = run(steps);
    assert_eq!((invariants.violations(), invariants.compared()), (&[][..], 2));
}

#[test]
fn a_difference_below_the_high_watermark_is_detected_across_nodes_and_restarts() {
    let one = || FakeLog::new(&[(0, 2, 0, b'a'), (2, 1, 0, b'b')]);
    let two = || FakeLog::new(&[(0, 2, 0, b'a'), (2, 1, 1, b'x')]);
    let others = vec![SeeWith(leads(1, 0, 3, 3), one()), SeeWith(follows(2, 1, 3, 3), two())];
    check(others, &[Rule::LogsAgree]);
    let own = vec![
        SeeWith(leads(1, 0, 3, 3), one()),
        CheckerInput::Restart(1),
        SeeWith(follows(1, 1, 3, 3), two()),
    ];
    check(own, &[Rule::LogsAgree]);
}

/// A log of real batches.
struct RealLog(Vec<u8>);

impl LogAccess for RealLog {
    fn records(&self, _: PartitionId, from: Offset, _: Offset) -> Option<Vec<u8>> {
        Some(if from.get() == 0 { self.0.clone() } else { Vec::new() })
    }

    fn metadata(&self, _: Offset, _: Offset) -> Option<Vec<u8>> {
        None
    }
}

#[test]
fn a_compacted_log_may_lack_records_but_not_change_them() {
    let batch = |values: [&[u8]; 3]| {
        let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0));
        for value in values {
            builder.push(&NewRecord { key: Some(b"key"), value: Some(value), ..NewRecord::default() });
        }
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("not compressed");
        bytes
    };
    let without = |bytes: &[u8], kept: &[bool]| {
        let batch = BatchRef::parse(bytes).expect("a batch");
        let (records, mut out) = (batch.records(1 << 20).expect("not compressed"), Vec::new());
        records.retain(kept, None, &mut out).expect("some records remain");
        out
    };
    let (full, other) = (batch([b"a", b"b", b"c"]), batch([b"a", b"b", b"x"]));
    let less = without(&full, &[false, false, true]);
    let wrong = without(&other, &[false, false, true]);
    let compare = |name: &str, logs: [Vec<u8>; 2]| {
        let mut invariants = Invariants::new();
        for (at, log) in (0..).zip(logs) {
            let mut view = leads(1 + at, at, 3, 3);
            view.partitions.get_mut(&key()).expect("there").name = name.to_owned();
            invariants.observe(Millis::new(0), &view, &RealLog(log));
        }
        let violated: Vec<Rule> = invariants.violations().iter().map(|violation| violation.rule).collect();
        (violated, invariants.compared(), invariants.compacted())
    };
    const COMPACTED: &str = "__consumer_offsets-0";
    assert_eq!(compare(COMPACTED, [full.clone(), full.clone()]), (vec![], 3, 0));
    assert_eq!(compare(COMPACTED, [full.clone(), less.clone()]), (vec![], 1, 2));
    assert_eq!(compare(COMPACTED, [less.clone(), full.clone()]), (vec![], 1, 0));
    assert_eq!(compare(COMPACTED, [full.clone(), wrong]).0, [Rule::LogsAgree]);
    assert_eq!(compare(COMPACTED, [full.clone(), other]).0, [Rule::LogsAgree]);
    // A topic that is not compacted must not lack any record.
    assert_eq!(compare("t-0", [full, less]).0, [Rule::LogsAgree]);
}

#[test]
fn a_truncated_log_is_compared_again() {
    let whole = FakeLog::new(&[(0, 2, 0, b'a'), (2, 1, 0, b'b')]);
    let truncated = FakeLog::new(&[(0, 2, 0, b'a')]);
    let wrong = FakeLog::new(&[(0, 2, 0, b'a'), (2, 1, 1, b'x')]);
    let steps = vec![
        SeeWith(follows(1, 0, 3, 3), whole),
        SeeWith(follows(1, 1, 2, 2), truncated),
        SeeWith(follows(1, 1, 3, 3), wrong),
    ];
    check(steps, &[Rule::LogsAgree]);
}

#[test]
fn in_a_lossy_partition_only_a_later_epoch_may_replace_records() {
    let one = || SeeWith(leads(1, 0, 3, 3), FakeLog::new(&[(0, 2, 0, b'a'), (2, 1, 0, b'b')]));
    let later = || SeeWith(leads(2, 1, 3, 3), FakeLog::new(&[(0, 2, 0, b'a'), (2, 1, 1, b'x')]));
    let same = SeeWith(follows(3, 1, 3, 3), FakeLog::new(&[(0, 2, 0, b'a'), (2, 1, 1, b'y')]));
    check(vec![Lossy, one(), later()], &[]);
    check(vec![Lossy, one(), later(), same], &[Rule::LogsAgree]);
}

#[test]
fn a_damaged_replica_is_compared_after_its_repair() {
    let one = || SeeWith(leads(1, 0, 2, 2), FakeLog::new(&[(0, 2, 0, b'a')]));
    let flipped = || SeeWith(follows(2, 0, 2, 2), FakeLog::new(&[(0, 2, 0, b'b')]));
    check(vec![one(), Damaged(2, true), flipped()], &[]);
    check(vec![one(), Damaged(2, true), flipped(), Damaged(2, false), flipped()], &[Rule::LogsAgree]);
}

#[test]
fn images_at_the_same_offset_are_the_same() {
    check(vec![See(image(1, 4, 11)), See(image(2, 8, 12)), See(image(2, 8, 12))], &[]);
    check(vec![See(image(1, 4, 11)), See(image(2, 4, 12))], &[Rule::ImagesAgree]);
}

#[test]
fn the_applied_offset_may_decrease_only_after_a_restart() {
    check(vec![See(image(1, 8, 1)), CheckerInput::Restart(1), See(image(1, 4, 2))], &[]);
    check(vec![See(image(1, 8, 1)), See(image(1, 4, 2))], &[Rule::AppliedGrows]);
}

#[test]
fn a_term_has_one_leader_regardless_of_losing_votes() {
    check(vec![See(voter(1, (3, 1, false), 0, 0)), See(voter(1, (3, 2, true), 0, 0))], &[]);
    let steps = vec![See(voter(1, (3, 1, true), 0, 0)), See(voter(2, (3, 2, true), 0, 0))];
    check(steps, &[Rule::OneLeaderPerTerm]);
}

#[test]
fn a_vote_survives_a_restart_and_is_cast_once() {
    let twice = vec![
        See(voter(1, (3, 1, false), 0, 0)),
        CheckerInput::Restart(1),
        See(voter(1, (3, 2, false), 0, 0)),
    ];
    check(twice, &[Rule::OneVotePerTerm]);
    let forgot = vec![
        See(voter(1, (3, 1, false), 0, 0)),
        CheckerInput::Restart(1),
        See(voter(1, (2, 1, false), 0, 0)),
    ];
    check(forgot, &[Rule::TermGrows]);
}

#[test]
fn the_quorum_leader_has_all_committed_records() {
    let committed = || See(voter(1, (3, 1, true), 9, 7));
    check(vec![committed(), See(voter(2, (4, 2, true), 7, 3))], &[]);
    check(vec![committed(), See(voter(2, (4, 2, true), 6, 3))], &[Rule::LeaderIsComplete]);
    // A power loss dropped its unsynced entries. The others have them, and one of them leads.
    check(vec![committed(), CheckerInput::Restart(1), See(voter(1, (3, 1, true), 6, 6))], &[]);
}

#[test]
fn committed_metadata_never_changes_even_during_a_loss_window() {
    let one = SeeWith(voter(1, (3, 1, true), 2, 2), FakeLog::new(&[(0, 2, 3, b'a')]));
    let two = SeeWith(voter(2, (4, 1, false), 2, 2), FakeLog::new(&[(0, 2, 4, b'b')]));
    check(vec![Lossy, one, two], &[Rule::MetadataAgrees]);
    let one = SeeWith(voter(1, (3, 1, true), 2, 2), FakeLog::new(&[(0, 2, 3, b'a')]));
    let mut installed = voter(2, (4, 1, false), 2, 9);
    installed.quorum.log.as_mut().expect("a voter").snapshot = Some(Offset::new(9));
    check(vec![one, SeeWith(installed, FakeLog::new(&[(0, 2, 2, b'b')]))], &[]);
}

#[test]
fn each_registration_has_a_higher_broker_epoch() {
    check(
        vec![See(registered(1, 5)), See(registered(1, 5)), CheckerInput::Restart(1), See(registered(1, 6))],
        &[],
    );
    check(
        vec![See(registered(1, 5)), CheckerInput::Restart(1), See(registered(1, 5))],
        &[Rule::BrokerEpochGrows],
    );
    let with = |end, epoch| {
        let mut view = image(1, end, 0);
        let broker = BrokerView { epoch: BrokerEpoch::new(epoch), fenced: false, shutting_down: false };
        view.metadata.digest = None;
        view.metadata.brokers = BTreeMap::from([(NodeId::new(2), broker)]);
        view
    };
    check(vec![See(with(8, 5)), See(with(9, 4))], &[Rule::BrokerEpochGrows]);
}

#[test]
fn a_fenced_broker_leads_nothing() {
    let with_fenced = |fenced| {
        let mut view = assigned(1, 0, &[1]);
        let broker = BrokerView { epoch: BrokerEpoch::new(5), fenced: true, shutting_down: false };
        view.metadata.brokers = BTreeMap::from([(NodeId::new(fenced), broker)]);
        view.changes.metadata = true;
        view
    };
    check(vec![See(with_fenced(2))], &[]);
    check(vec![See(with_fenced(1))], &[Rule::FencedLeadsNothing]);
}

#[test]
fn a_violation_is_reported_once_as_a_sentence() {
    let steps = vec![See(leads(1, 4, 9, 10)), See(leads(1, 4, 9, 10))];
    let messages: Vec<String> = run(steps).violations().iter().map(ToString::to_string).collect();
    assert_eq!(
        messages,
        ["       0 ms  node 1  WatermarkWithinLog: t-0: the high watermark 10 is not within 0 to 9"]
    );
}
