//! Randomized test of transactions, with failed appends, failed markers and failovers.
//!
//! After each step, the log must replay to the current state, a prepared transaction must not revert, and
//! every marker must match a committed decision ([`TransactionHarness::check`]). In addition, an epoch has one outcome,
//! epochs never decrease, responses reflect committed state, and every request completes.

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use proptest::prelude::*;
use wire::messages::ResponseKind;

use crate::transactions::testing::TransactionHarness;
use crate::transactions::{TransactionSettings, TxnState};

const IDS: [&str; 3] = ["x", "y", "z"];

fn next_command(rng: &mut Rng) -> String {
    let id = IDS[rng.usize(..IDS.len())];
    let partition = ["t-0", "t-1", "u-0"][rng.usize(..3)];
    let result = ["commit", "abort"][rng.usize(..2)];
    match rng.u8(..40) {
        0..3 => format!("init {id} timeout={}", [5_000, 60_000][rng.usize(..2)]),
        3 => format!("init {id} own"),
        4..9 => format!("add {id} {partition}"),
        9..13 => format!("add {id} {partition} v5"),
        13..16 => format!("end {id} {result}"),
        16..22 => format!("end {id} {result} v5"),
        22..29 => format!("done {id}"),
        29 => format!("retry {id} {partition}"),
        30 => format!("{} {id} {partition}", ["gone", "fenced"][rng.usize(..2)]),
        31 | 32 => format!("pass {}", [1, 500, 11_000][rng.usize(..3)]),
        33 => format!("fail {}", ["unavailable", "deposed", "large"][rng.usize(..3)]),
        34 => "hold".to_owned(),
        35..38 => "release".to_owned(),
        38 => format!("verify {id} {partition}"),
        _ => ["reload", "depose"][rng.usize(..2)].to_owned(),
    }
}

/// Checks the markers, epochs and responses of a run.
#[derive(Default)]
struct OutcomeChecker {
    /// The number of markers checked.
    sent: usize,
    /// The outcome of each producer ID and epoch.
    ends: BTreeMap<(i64, i16), bool>,
    /// The last producer ID and epoch of each transactional ID. The pair only increases, because IDs are
    /// allocated in order.
    producers: BTreeMap<String, (i64, i16)>,
    /// The number of responses checked, and of successful EndTxn responses.
    checked: usize,
    commits: usize,
}

impl OutcomeChecker {
    fn check(&mut self, harness: &TransactionHarness) {
        for marker in &harness.sent[self.sent..] {
            let key = (marker.producer_id.get(), marker.epoch.get());
            let txn = *self.ends.entry(key).or_insert(marker.commit);
            // Before KIP-890, many consecutive transactions share one epoch.
            assert!(txn == marker.commit || marker.version < 2, "one epoch has two outcomes: {marker:?}");
        }
        self.sent = harness.sent.len();
        for (id, txn) in harness.shard.transactions() {
            let now = (txn.producer_id.get(), txn.epoch.get());
            let before = self.producers.insert(id.to_string(), now).unwrap_or(now);
            assert!(
                before <= now,
                "{id}: {before:?} went back to {now:?}\n{}",
                harness.transcript.join("\n")
            );
        }
        for (index, (client, response)) in harness.responses.iter().enumerate().skip(self.checked) {
            match response {
                ResponseKind::EndTxn(response) if response.error_code == 0 => {
                    let txn = harness.shard.transactions().find(|(id, _)| ***id == **client);
                    let state = txn.expect("the transaction is committed").1.state;
                    // The state is that after the whole step, in which a later request may have changed it.
                    let has_continued = harness.responses[index..].iter().any(|(later, response)| {
                        later == client
                            && matches!(
                                response,
                                ResponseKind::AddPartitionsToTxn(_) | ResponseKind::InitProducerId(_)
                            )
                    });
                    assert!(
                        has_continued || state.prepared().is_some() || state.complete().is_some(),
                        "{client}: {state:?}\n{}",
                        harness.transcript.join("\n")
                    );
                    self.commits += 1;
                }
                ResponseKind::InitProducerId(response) if response.error_code == 0 => {
                    let given = (response.producer_id.0, response.producer_epoch);
                    assert!(
                        self.producers[client] >= given,
                        "{client} received an uncommitted producer epoch"
                    );
                }
                _ => {}
            }
        }
        self.checked = harness.responses.len();
    }
}

/// Runs one seed and returns the number of ended transactions and of markers sent.
fn run_seed(seed: u64, steps: usize) -> (usize, usize) {
    let mut rng = Rng::with_seed(seed);
    let concurrent_wait = Duration::from_millis(seed % 2 * 100);
    let mut harness =
        TransactionHarness::new(TransactionSettings { concurrent_wait, ..TransactionSettings::default() });
    let mut checker = OutcomeChecker::default();
    for _ in 0..steps {
        harness.run(&next_command(&mut rng));
        checker.check(&harness);
    }
    harness.log.failing = None;
    harness.run("release");
    // A fenced coordinator makes no progress until it is replaced.
    harness.auto_complete_markers = true;
    harness.run("reload");
    harness.run("pass 120000");
    checker.check(&harness);
    let transcript = harness.transcript.join("\n");
    assert!(harness.waiting.is_empty(), "requests never completed: {:?}\n{transcript}", harness.waiting);
    for (id, txn) in harness.shard.transactions() {
        let ended = txn.state == TxnState::Empty || txn.state.complete().is_some();
        assert!(ended, "{id} is stuck in {:?}\n{transcript}", txn.state);
    }
    (checker.commits, checker.sent)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn every_transaction_has_one_outcome_and_completes(seed in any::<u64>()) {
        run_seed(seed, 150);
    }
}

#[test]
fn random_runs_make_progress() {
    let (ends, markers) = (0..20).map(|seed| run_seed(seed, 300)).fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1));
    assert!(ends > 150 && markers > 150, "{ends} ends, {markers} markers");
}

#[test]
fn a_request_can_begin_a_transaction_in_the_step_that_ends_one() {
    run_seed(15_921_360_732_905_099_311, 150);
}
