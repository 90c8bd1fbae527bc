//! Failed appends, commit timeouts, missing producer IDs and failovers. No response or marker reflects state
//! that can still be lost.

use wire::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use wire::messages::{AddPartitionsToTxnRequest, ProducerId, TransactionalId, text, topic};

use crate::transactions::TransactionSettings;
use crate::transactions::testing::{TransactionHarness, check, check_harness};

#[test]
fn failed_append_changes_nothing() {
    check(
        "
        fail unavailable
        init x
        > x init COORDINATOR_NOT_AVAILABLE
        describe x
        > x describe TRANSACTIONAL_ID_NOT_FOUND
        init x
        > x init 101/0
        fail deposed
        add x t-0
        > x add t-0=NOT_COORDINATOR
        fail unavailable
        offsets x g
        > x offsets COORDINATOR_NOT_AVAILABLE
        fail large
        add x t-0 v5
        > x add t-0=UNKNOWN_SERVER_ERROR
        describe x
        > x describe Empty 101/0 since=-
        add x t-0
        > x add t-0=NONE
        fail unavailable
        end x commit
        > x end COORDINATOR_NOT_AVAILABLE
        end x abort
        > x end NONE
        > marker x 101/0 abort t-0
        ",
    );
}

#[test]
fn pending_transition_blocks_others_until_it_is_committed() {
    check(
        "
        init x
        > x init 100/0
        hold
        add x t-0
        verify x t-0
        > x add t-0=CONCURRENT_TRANSACTIONS
        add x t-0
        > x add t-0=CONCURRENT_TRANSACTIONS
        end x abort v5
        > x end CONCURRENT_TRANSACTIONS
        init x
        > x init CONCURRENT_TRANSACTIONS
        describe x
        > x describe Empty 100/0 since=-
        release
        > x add t-0=NONE
        describe x
        > x describe Ongoing 100/0 since=0 t-0
        hold
        end x commit
        end x commit
        > x end CONCURRENT_TRANSACTIONS
        release
        > x end NONE
        > marker x 100/0 commit t-0
        ",
    );
}

#[test]
fn transition_that_times_out_may_still_take_effect() {
    check(
        "
        init x
        > x init 100/0
        hold
        add x t-0
        pass 29999
        pass 1
        > x add t-0=COORDINATOR_NOT_AVAILABLE
        add x t-0
        > x add t-0=CONCURRENT_TRANSACTIONS
        release
        add x t-0
        > x add t-0=NONE
        ",
    );
}

#[test]
fn unloaded_coordinator_sends_no_success_and_no_marker() {
    check(
        "
        init x
        > x init 100/0
        add x t-0
        > x add t-0=NONE
        hold
        end x commit
        depose
        > x end NOT_COORDINATOR
        release
        end x abort
        > x end NONE
        > marker x 100/0 abort t-0
        ",
    );
}

#[test]
fn new_coordinator_waits_for_uncommitted_records() {
    check(
        "
        init x
        > x init 100/0
        add x t-0
        > x add t-0=NONE
        hold
        end x commit
        reload
        > x end NOT_COORDINATOR
        end x commit
        > x end CONCURRENT_TRANSACTIONS
        describe x
        > x describe Ongoing 100/0 since=0 t-0
        release
        > marker x 100/0 commit t-0
        reload
        > marker x 100/0 commit t-0
        hold
        done x
        reload
        describe x
        > x describe PrepareCommit 100/0 since=0 t-0
        release
        describe x
        > x describe CompleteCommit 100/0 since=0
        ",
    );
}

/// The previous coordinator may have acknowledged the records above a new leader's high watermark. The state below
/// it would fail the batch of an open transaction, or accept a late batch of a completed one.
#[test]
fn new_coordinator_verifies_nothing_against_an_outdated_state() {
    check(
        "
        init x
        > x init 100/0
        hold
        add x t-0
        reload
        > x add t-0=NOT_COORDINATOR
        verify x t-0
        > x add t-0=CONCURRENT_TRANSACTIONS
        release
        verify x t-0
        > x add t-0=NONE
        hold
        end x commit
        reload
        > x end NOT_COORDINATOR
        verify x t-0
        > x add t-0=CONCURRENT_TRANSACTIONS
        ",
    );
}

#[test]
fn new_coordinator_rejects_no_end_txn_because_of_an_outdated_state() {
    // A restarted leader starts at its checkpoint, here before the producer got its ID or its epoch.
    for high_watermark in [0, 1] {
        let mut harness = TransactionHarness::new(TransactionSettings::default());
        for line in ["init x", "init x", "add x t-0", "hold"] {
            harness.run(line);
        }
        harness.log.high_watermark = high_watermark;
        harness.transcript.clear();
        check_harness(
            harness,
            "
            reload
            end x commit
            > x end CONCURRENT_TRANSACTIONS
            release
            end x commit
            > x end NONE
            > marker x 100/1 commit t-0
            ",
        );
    }
}

/// Each request belongs to a transaction that began at the next coordinator. The outdated state would make them
/// invalid, fenced, and the retry of a completed commit.
#[test]
fn deposed_coordinator_sends_end_txn_to_its_successor() {
    for request in ["end x commit v5", "end x commit v5 as=100/1", "end x commit"] {
        check(&format!(
            "
            init x
            > x init 100/0
            add x t-0
            > x add t-0=NONE
            end x commit
            > x end NONE
            > marker x 100/0 commit t-0
            done x
            hold
            {request}
            {request}
            > x end CONCURRENT_TRANSACTIONS
            depose
            > x end NOT_COORDINATOR
            "
        ));
    }
}

#[test]
fn end_txn_of_a_fenced_producer_is_rejected_without_a_write() {
    check(
        "
        init x
        > x init 100/0
        init x
        > x init 100/1
        hold
        end x commit as=100/0
        > x end PRODUCER_FENCED
        end x commit v5 as=100/0
        > x end PRODUCER_FENCED
        ",
    );
}

/// Each request has an epoch, a producer ID, a transactional ID or a partition that a successor may know.
#[test]
fn rejection_that_a_newer_state_could_change_needs_confirmed_leadership() {
    for (request, response, error) in [
        ("init x as=100/1", "x init ", "PRODUCER_FENCED"),
        ("init x as=7/0", "x init ", "PRODUCER_FENCED"),
        ("add x t-0 as=100/1", "x add t-0=", "PRODUCER_FENCED"),
        ("add x t-0 v5 as=100/1", "x add t-0=", "PRODUCER_FENCED"),
        ("add x t-0 v5 as=7/0", "x add t-0=", "INVALID_PRODUCER_ID_MAPPING"),
        ("add y t-0 v5 as=7/0", "y add t-0=", "INVALID_PRODUCER_ID_MAPPING"),
        ("verify x t-0", "x add t-0=", "TRANSACTION_ABORTABLE"),
        ("verify x t-0 as=100/1", "x add t-0=", "PRODUCER_FENCED"),
        ("verify y t-0 as=7/0", "y add t-0=", "INVALID_PRODUCER_ID_MAPPING"),
        ("offsets x g as=100/1", "x offsets ", "PRODUCER_FENCED"),
        ("end x commit v5 as=7/0", "x end ", "INVALID_PRODUCER_ID_MAPPING"),
        ("end y commit as=7/0", "y end ", "INVALID_PRODUCER_ID_MAPPING"),
    ] {
        check(&format!(
            "
            init x
            > x init 100/0
            hold
            {request}
            {request}
            > {response}CONCURRENT_TRANSACTIONS
            depose
            > {response}NOT_COORDINATOR
            {request}
            release
            > {response}{error}
            list
            > - list NONE x:100:Empty
            "
        ));
    }
}

#[test]
fn fenced_producers_and_successful_verifications_wait_for_no_write() {
    check(
        "
        init x
        > x init 100/0
        init x
        > x init 100/1
        hold
        init x as=100/0
        > x init PRODUCER_FENCED
        add x t-0 as=100/0
        > x add t-0=PRODUCER_FENCED
        add x t-0 v5 as=100/0
        > x add t-0=PRODUCER_FENCED
        verify x t-0 as=100/0
        > x add t-0=PRODUCER_FENCED
        offsets x g as=100/0
        > x offsets PRODUCER_FENCED
        add x t-0
        release
        > x add t-0=NONE
        hold
        verify x t-0
        > x add t-0=NONE
        add x t-0 v5
        > x add t-0=NONE
        ",
    );
}

#[test]
fn rejection_does_not_undo_a_transition_in_the_same_request() {
    let entry = |verify_only| {
        let requested = AddPartitionsToTxnTopic::default().with_name(topic("t")).with_partitions(vec![0]);
        AddPartitionsToTxnTransaction::default()
            .with_transactional_id(TransactionalId(text("x")))
            .with_producer_id(ProducerId(100))
            .with_producer_epoch(0)
            .with_verify_only(verify_only)
            .with_topics(vec![requested])
    };
    let mut harness = TransactionHarness::at_epoch(0);
    let request = AddPartitionsToTxnRequest::default().with_transactions(vec![entry(false), entry(true)]);
    harness.send("x", 5, request.into());
    check_harness(
        harness,
        "
        > x add t-0=NONE t-0=TRANSACTION_ABORTABLE
        describe x
        > x describe Ongoing 100/0 since=0 t-0
        ",
    );
}

#[test]
fn no_marker_is_sent_while_the_high_watermark_passes_an_earlier_transaction() {
    let mut harness = TransactionHarness::new(TransactionSettings::default());
    for line in ["init x", "add x t-0", "end x abort", "done x", "add x t-0", "end x commit", "hold"] {
        harness.run(line);
    }
    // A restarted leader starts at its checkpoint, here before the abort was prepared.
    harness.log.high_watermark = 2;
    harness.sent.clear();
    harness.run("reload");
    while harness.log.high_watermark + 1 < harness.log.records.len() {
        harness.log.high_watermark += 1;
        harness.run("describe x");
        assert!(harness.sent.is_empty(), "at high watermark {}", harness.log.high_watermark);
    }
    harness.run("release");
    assert_eq!(harness.sent.iter().map(|marker| marker.commit).collect::<Vec<_>>(), [true]);
}

#[test]
fn timers_are_retried_after_a_failed_append() {
    check(
        "
        init x timeout=1000
        > x init 100/0
        add x t-0
        > x add t-0=NONE
        fail unavailable
        pass 10000
        pass 10000
        > marker x 100/1 abort t-0
        fail unavailable
        done x
        describe x
        > x describe PrepareAbort 100/1 since=0
        pass 1000
        describe x
        > x describe CompleteAbort 100/1 since=0
        ",
    );
}

#[test]
fn request_waits_for_a_producer_id() {
    check(
        "
        manual-ids
        init x
        init y
        ids 1
        > x init 100/0
        add x t-0
        > x add t-0=NONE
        no-ids
        > y init COORDINATOR_LOAD_IN_PROGRESS
        init y
        reload
        > y init NOT_COORDINATOR
        ids 1
        init y
        > y init 101/0
        ",
    );
}
