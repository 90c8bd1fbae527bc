//! Step-by-step transaction tests that check error codes and the first unstable offset.

use model::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use records::batch::{BatchBuilder, BatchHeader, BatchProducer, BatchRef, EndMarker, NewRecord};

use super::super::{
    AppendOrigin, PendingVerifications, ProducerStateManager, TransactionEnd, TxnVerification,
    VerificationGuard, VerificationParams,
};

/// The producer state of a simulated log.
#[derive(Default)]
struct TestLog {
    producers: ProducerStateManager,
    verifications: PendingVerifications,
    guards: Vec<VerificationGuard>,
    end: i64,
    verifies: bool,
}

/// Parses `PRODUCER.EPOCH.NUMBER`, where the number is a sequence or a coordinator epoch.
fn parse_ids(text: &str) -> (ProducerId, ProducerEpoch, i32) {
    let numbers: Vec<i64> = text.split('.').map(|number| number.parse().expect("a number")).collect();
    let [id, epoch, number] = numbers[..] else { panic!("{text}") };
    let epoch = i16::try_from(epoch).expect("an epoch");
    (ProducerId::new(id), ProducerEpoch::new(epoch), i32::try_from(number).expect("a number"))
}

impl TestLog {
    /// Runs one step:
    /// - `t P.E.S`: a transactional record. `d P.E.S`: a non-transactional one. `g P.E.-1`: a record from the
    ///   group coordinator. Each may name a guard.
    /// - `c`, `a`: commit and abort markers of version 1. `C`, `A`: version 2. Each may have an attempt
    ///   number.
    /// - `ask P.E.S`: starts a verification and returns the guard's number. `ASK`: the same in version 2.
    fn step(&mut self, step: &str) -> Result<String, ErrorCode> {
        let words: Vec<&str> = step.split(' ').collect();
        let (producer, epoch, number) = parse_ids(words[1]);
        match words[0] {
            "ask" | "ASK" => {
                let bumps_epoch = words[0] == "ASK";
                let params = VerificationParams { producer, epoch, sequence: number, bumps_epoch };
                if !self.producers.needs_verification(&params).map_err(|error| error.code())? {
                    return Ok("open".to_owned());
                }
                let guard = self.verifications.begin(&params, Timestamp::new(0));
                if !self.guards.contains(&guard) {
                    self.guards.push(guard);
                }
                Ok(format!("g{}", self.guards.iter().position(|it| *it == guard).expect("just inserted")))
            }
            "t" | "d" | "g" => {
                let guard =
                    words.get(2).map(|name| self.guards[name[1..].parse::<usize>().expect("a number")]);
                self.data(words[0], producer, epoch, number, guard)
            }
            kind => {
                let attempt = words.get(2).map(|number| number.parse().expect("a number"));
                let commit = kind.eq_ignore_ascii_case("c");
                let version = if kind == "C" || kind == "A" { 2 } else { 1 };
                self.end(&TransactionEnd {
                    producer,
                    epoch,
                    commit,
                    coordinator_epoch: number,
                    version,
                    attempt,
                })
            }
        }
    }

    fn data(
        &mut self,
        kind: &str,
        id: ProducerId,
        epoch: ProducerEpoch,
        base_sequence: i32,
        guard: Option<VerificationGuard>,
    ) -> Result<String, ErrorCode> {
        let mut builder = BatchBuilder::new(Offset::new(self.end), LeaderEpoch::new(0))
            .producer(BatchProducer { id, epoch, base_sequence }, kind != "d");
        builder.push(&NewRecord::default());
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("no codec");
        let header = BatchHeader::parse(&bytes).expect("a batch");
        let verification =
            if self.verifies { TxnVerification::Required(guard) } else { TxnVerification::Disabled };
        let origin = if kind == "g" {
            AppendOrigin::Coordinator(verification)
        } else {
            AppendOrigin::Client(verification)
        };
        let validated = self.producers.validate(&header, origin, &self.verifications);
        match validated.map_err(|error| error.code())? {
            Some(written) => return Ok(format!("at {}", written.first_offset)),
            None => self.apply(&header, None),
        }
        Ok("ok".to_owned())
    }

    fn end(&mut self, end: &TransactionEnd) -> Result<String, ErrorCode> {
        self.producers.validate_marker(end).map_err(|error| error.code())?;
        let marker = EndMarker { commit: end.commit, coordinator_epoch: end.coordinator_epoch };
        let offset_and_epoch = (Offset::new(self.end), LeaderEpoch::new(0));
        let bytes = marker.to_batch(end.producer, end.epoch, Timestamp::new(0), offset_and_epoch);
        let batch = BatchRef::parse(&bytes).expect("a batch");
        self.apply(&batch.header, EndMarker::read(&batch));
        self.producers.record_attempt(end);
        Ok("ok".to_owned())
    }

    fn apply(&mut self, header: &BatchHeader, marker: Option<EndMarker>) {
        self.verifications.on_append(header);
        self.producers.apply(header, marker);
        self.end = header.next_offset().get();
    }
}

/// Runs the steps and checks the result of each, followed by `<OFFSET` if there is an unstable offset.
fn check_with(verifies: bool, steps: &str, expected: &str) {
    let mut log = TestLog { verifies, ..TestLog::default() };
    let mut actual = Vec::new();
    for step in steps.split(", ") {
        let result = log.step(step).unwrap_or_else(|code| code.name().to_owned());
        let unstable = log.producers.first_unstable_offset(Offset::new(log.end));
        actual.push(unstable.map_or(result.clone(), |offset| format!("{result}<{offset}")));
        let decoded = ProducerStateManager::decode(&log.producers.encode()).expect("just encoded");
        assert_eq!(decoded.encode(), log.producers.encode());
        assert_eq!(decoded.first_open_transaction(), log.producers.first_open_transaction());
    }
    assert_eq!(actual.join(", "), expected, "for {steps}");
}

fn check(steps: &str, expected: &str) {
    check_with(false, steps, expected);
}

#[test]
fn transaction_is_unstable_from_its_first_record_to_its_marker() {
    check("d 9.0.0, t 7.0.0, t 7.0.1, c 7.0.1, d 9.0.1", "ok, ok<1, ok<1, ok, ok");
    check("t 1.0.0, t 2.0.0, a 1.0.0, a 2.0.0", "ok<0, ok<0, ok<1, ok");
    check("t 1.0.0, c 2.0.0, a 1.0.0", "ok<0, ok<0, ok");
}

#[test]
fn stale_epoch_is_rejected_for_records_and_markers() {
    check(
        "t 1.4.0, t 1.3.0, c 1.3.0, c 1.4.0",
        "ok<0, INVALID_PRODUCER_EPOCH<0, INVALID_PRODUCER_EPOCH<0, ok",
    );
    check("t 1.4.0, a 1.5.0, t 1.4.1, t 1.5.0", "ok<0, ok, INVALID_PRODUCER_EPOCH, ok<2");
}

#[test]
fn marker_from_a_deposed_coordinator_is_rejected() {
    check(
        "t 1.0.0, c 1.0.5, t 1.0.1, c 1.0.4, c 1.0.5",
        "ok<0, ok, ok<2, TRANSACTION_COORDINATOR_FENCED<2, ok",
    );
}

#[test]
fn sequence_continues_after_a_marker_and_resets_with_a_new_epoch() {
    check("t 1.0.0, c 1.0.0, t 1.0.2, t 1.0.1, c 1.0.0", "ok<0, ok, OUT_OF_ORDER_SEQUENCE_NUMBER, ok<2, ok");
    check("t 1.0.0, C 1.1.0, t 1.1.1, t 1.1.0", "ok<0, ok, OUT_OF_ORDER_SEQUENCE_NUMBER, ok<2");
    check("t 1.0.0, t 1.0.0, t 1.0.1", "ok<0, at 0<0, ok<0");
}

#[test]
fn version_2_marker_needs_a_higher_epoch_unless_it_is_a_retry() {
    check("t 1.0.0, C 1.0.0, C 1.1.0, C 1.1.0", "ok<0, INVALID_PRODUCER_EPOCH<0, ok, ok");
    check("t 1.0.0, C 1.1.0, t 1.1.0, C 1.1.0", "ok<0, ok, ok<2, INVALID_PRODUCER_EPOCH<2");
}

#[test]
fn non_transactional_record_is_rejected_during_a_transaction() {
    check("t 1.0.0, d 1.0.1, c 1.0.0, d 1.0.1", "ok<0, INVALID_TXN_STATE<0, ok, ok");
}

#[test]
fn offset_commits_are_validated_by_epoch_but_not_by_sequence() {
    check(
        "g 1.3.-1, g 1.3.-1, g 1.2.-1, c 1.3.0, g 1.2.-1",
        "ok<0, ok<0, INVALID_PRODUCER_EPOCH<0, ok, INVALID_PRODUCER_EPOCH",
    );
}

#[test]
fn transaction_opens_only_with_its_verification_guard() {
    check_with(true, "t 1.0.0", "INVALID_TXN_STATE");
    check_with(
        true,
        "ask 1.0.0, t 1.0.0 g0, t 1.0.1, ask 1.0.2, c 1.0.0, t 1.0.2 g0",
        "g0, ok<0, ok<0, open<0, ok, INVALID_TXN_STATE",
    );
    check_with(true, "d 1.0.0, g 2.0.-1, ask 2.0.-1, g 2.0.-1 g0", "ok, INVALID_TXN_STATE, g0, ok<1");
}

#[test]
fn marker_invalidates_the_guard_unless_it_ends_the_previous_transaction() {
    check_with(true, "ask 1.0.0, a 1.0.0, t 1.0.0 g0", "g0, ok, INVALID_TXN_STATE");
    check_with(
        true,
        "ASK 1.0.0, t 1.0.0 g0, ASK 1.1.0, A 1.1.0, t 1.1.0",
        "g0, ok<0, g1<0, ok, INVALID_TXN_STATE",
    );
    check_with(true, "ASK 1.0.0, t 1.0.0 g0, ASK 1.1.0, A 1.1.0, t 1.1.0 g1", "g0, ok<0, g1<0, ok, ok<2");
    check_with(true, "c 1.5.0, ask 1.4.0, ask 1.5.0", "ok, INVALID_PRODUCER_EPOCH, g0");
}

#[test]
fn lowest_sequence_seen_during_verification_must_come_first() {
    check_with(
        true,
        "ask 1.0.4, ask 1.0.0, t 1.0.4 g0, t 1.0.0 g0",
        "g0, g0, OUT_OF_ORDER_SEQUENCE_NUMBER, ok<0",
    );
    check_with(true, "ask 1.0.4, t 1.0.4 g0", "g0, ok<0");
    check_with(true, "ASK 1.0.4, t 1.0.4 g0", "g0, OUT_OF_ORDER_SEQUENCE_NUMBER");
}

/// The connection broke, the marker was retried on another connection, and the original arrived after the
/// next transaction had started.
#[test]
fn delayed_marker_does_not_end_a_later_transaction() {
    check("t 1.0.0, c 1.0.4 6, t 1.0.1, c 1.0.4 5, c 1.0.4 7", "ok<0, ok, ok<2, INVALID_TXN_STATE<2, ok");
    // A new coordinator restarts the attempt numbers, and Kafka's coordinators send none.
    check("t 1.0.0, c 1.0.4 6, t 1.0.1, c 1.0.5 1", "ok<0, ok, ok<2, ok");
    check("t 1.0.0, c 1.0.4 6, t 1.0.1, c 1.0.4", "ok<0, ok, ok<2, ok");
}

#[test]
fn transaction_is_unstable_until_its_marker_is_committed() {
    let mut log = TestLog::default();
    for step in ["t 1.0.0", "c 1.0.0", "t 2.0.0"] {
        assert_eq!(log.step(step).as_deref(), Ok("ok"));
    }
    let stable = |log: &mut TestLog, high_watermark| {
        log.producers.first_unstable_offset(Offset::new(high_watermark)).map(Offset::get)
    };
    assert_eq!(stable(&mut log, 0), Some(0));
    assert_eq!(stable(&mut log, 1), Some(0));
    assert_eq!(stable(&mut log, 2), Some(2));
}

#[test]
fn a_batch_is_no_duplicate_of_one_in_an_earlier_transaction() {
    check("t 1.0.0, c 1.0.0, t 1.0.0", "ok<0, ok, OUT_OF_ORDER_SEQUENCE_NUMBER");
}
