//! Tests for BrokerHeartbeat and session expiration.

use model::{Millis, NodeId};
use wire::messages::{BrokerHeartbeatRequest, BrokerId, to_wire_uuid};

use super::{decide, error_response};
use crate::testing::{TestCluster, assert_lines, cluster, directory, epoch, fields, ids};

/// Sends a heartbeat like `id=1 epoch=101 at=2000 fence stop offline=1`. Renders the records and the response
/// flags `caught-up fenced may-stop`.
fn heartbeat(cluster: &mut TestCluster, input: &str) -> String {
    let fields = fields(input);
    let number =
        |name: &str, default: i64| fields.get(name).map_or(default, |text| text.parse().expect(name));
    let id = i32::try_from(number("id", 1)).expect("an id");
    let request = BrokerHeartbeatRequest::default()
        .with_broker_id(BrokerId(id))
        .with_broker_epoch(number("epoch", epoch(id)))
        .with_current_metadata_offset(number("at", 2_000))
        .with_want_fence(input.contains(" fence"))
        .with_want_shut_down(input.contains(" stop"))
        .with_offline_log_dirs(
            ids(fields.get("offline").unwrap_or(&""))
                .into_iter()
                .map(|dir| to_wire_uuid(directory(dir)))
                .collect(),
        );
    let cordoned = ids(fields.get("cordoned").unwrap_or(&""));
    let cordoned: Vec<_> = cordoned.into_iter().map(|dir| to_wire_uuid(directory(dir))).collect();
    let request = request.with_cordoned_log_dirs(Some(cordoned));
    match decide(&cluster.view(), &request) {
        Ok(decision) => {
            let (records, response) = cluster.apply(decision);
            let mut words = Vec::new();
            words.extend(response.is_caught_up.then_some("caught-up"));
            words.extend(response.is_fenced.then_some("fenced"));
            words.extend(response.should_shut_down.then_some("may-stop"));
            format!("{records}\n-> {}", words.join(" "))
        }
        Err(error) => {
            assert_eq!(error_response(&error).error_code, error.code().code());
            format!("{}: {error}", error.code())
        }
    }
}

#[track_caller]
fn check(spec: &str, input: &str, expected: &str) {
    assert_lines(&heartbeat(&mut cluster(spec), input), expected);
}

const THREE: &str = "
    broker 1
    broker 2
    broker 3
    t-0 replicas=1,2,3 isr=1,2,3 leader=1
    t-1 replicas=2,3,1 isr=2,3,1 leader=2
";

#[test]
fn stale_or_unknown_broker_is_rejected() {
    check(
        "broker 1",
        "id=1 epoch=7",
        "STALE_BROKER_EPOCH: Expected broker epoch 101, but got broker epoch 7",
    );
    check("broker 1", "id=2", "STALE_BROKER_EPOCH: No broker registration found for broker id 2");
}

#[test]
fn heartbeat_of_a_healthy_broker_changes_nothing() {
    check("broker 1", "id=1", "-> caught-up");
}

#[test]
fn broker_is_unfenced_once_it_has_replayed_its_registration() {
    check("broker 1 fenced", "id=1 at=100", "-> fenced");
    check(
        "broker 1 fenced",
        "id=1 at=101",
        "
        broker 1 unfenced
        -> caught-up
        ",
    );
    check("broker 1 fenced", "id=1 fence", "-> caught-up fenced");
}

#[test]
fn unfenced_broker_is_elected_for_offline_partitions() {
    check(
        "
        broker 1 fenced
        broker 2 fenced
        t-0 replicas=1,2 isr=1
        t-1 replicas=2,1 isr=2
        ",
        "id=1",
        "
        broker 1 unfenced
        t-0 leader=1
        -> caught-up
        ",
    );
}

#[test]
fn cordoned_directories_are_recorded_when_they_change() {
    const OPEN: &str = "broker 1 dirs=7,8";
    const CORDONED: &str = "broker 1 dirs=7,8 cordoned=8";
    check(OPEN, "id=1 cordoned=8", "broker 1 cordons 1 directories\n-> caught-up");
    check(CORDONED, "id=1 cordoned=8", "-> caught-up");
    check(CORDONED, "id=1 cordoned=7,8", "broker 1 cordons 2 directories\n-> caught-up");
    check(CORDONED, "id=1", "broker 1 cordons 0 directories\n-> caught-up");
    check(OPEN, "id=1", "-> caught-up");
    check(&format!("feature metadata.version=29\n{OPEN}"), "id=1 cordoned=8", "-> caught-up");
}

#[test]
fn broker_is_fenced_on_request() {
    check(
        THREE,
        "id=1 fence",
        "
        t-0 leader=2 isr=2,3
        t-1 isr=2,3
        broker 1 fenced
        -> caught-up fenced
        ",
    );
}

#[test]
fn controlled_shutdown_waits_until_all_brokers_have_replayed_it() {
    let mut cluster = cluster(THREE);
    cluster.record_heartbeat(2, 900);
    cluster.record_heartbeat(3, 900);
    assert_lines(
        &heartbeat(&mut cluster, "id=1 stop"),
        "
        broker 1 stopping
        t-0 leader=2 isr=2,3
        t-1 isr=2,3
        -> caught-up
        ",
    );
    assert_lines(&heartbeat(&mut cluster, "id=1 stop"), "-> caught-up");
    heartbeat(&mut cluster, "id=2 at=1001");
    heartbeat(&mut cluster, "id=3 at=1002");
    assert_lines(&heartbeat(&mut cluster, "id=1 stop"), "-> caught-up");
    heartbeat(&mut cluster, "id=2 at=1002");
    assert_lines(
        &heartbeat(&mut cluster, "id=1 stop"),
        "
        broker 1 fenced
        -> caught-up fenced may-stop
        ",
    );
}

#[test]
fn broker_without_leaderships_shuts_down_immediately() {
    check(
        "broker 1",
        "id=1 stop",
        "
        broker 1 fenced
        -> caught-up fenced may-stop
        ",
    );
    check("broker 1 fenced", "id=1 stop", "-> caught-up fenced may-stop");
    check("broker 1 fenced stopping", "id=1", "-> caught-up fenced may-stop");
}

#[test]
fn sole_replica_stays_in_the_isr_when_it_shuts_down() {
    let mut cluster = cluster("broker 1\n t-0 replicas=1 isr=1 leader=1");
    assert_lines(
        &heartbeat(&mut cluster, "id=1 stop"),
        "
        broker 1 stopping
        t-0 leader=-1
        -> caught-up
        ",
    );
    assert_lines(
        &heartbeat(&mut cluster, "id=1 stop"),
        "
        broker 1 fenced
        -> caught-up fenced may-stop
        ",
    );
}

#[test]
fn leadership_moves_away_from_a_failed_directory() {
    check(
        "
        broker 1 dirs=1,8
        broker 2
        t-0 replicas=1,2 isr=1,2 leader=1
        ",
        "id=1 offline=1",
        "
        t-0 leader=2 isr=2
        broker 1 left with 1 directories
        -> caught-up
        ",
    );
    check("broker 1 dirs=1,8", "id=1 offline=9", "-> caught-up");
}

#[test]
fn broker_is_fenced_when_its_session_expires() {
    let mut cluster = cluster(THREE);
    let mut expire = |now_ms: u64, expected: &str| {
        cluster.now = Millis::new(now_ms);
        cluster.record_heartbeat(2, 5);
        cluster.record_heartbeat(3, 5);
        let decision = crate::fence_one_expired(&cluster.view());
        assert_lines(&cluster.apply(decision).0, expected);
    };
    expire(58_999, "");
    expire(
        59_000,
        "
        t-0 leader=2 isr=2,3
        t-1 isr=2,3
        broker 1 fenced
        ",
    );
    expire(60_000, "");
}

#[test]
fn failure_report_with_a_stale_epoch_is_ignored() {
    let cluster = cluster(THREE);
    let stale = crate::fence_unresponsive(&cluster.view(), NodeId::new(1), model::BrokerEpoch::new(7));
    assert!(stale.records.is_empty() && stale.session_update.is_none());
}

#[test]
fn unresponsive_broker_is_unfenced_after_it_has_replayed_its_fencing() {
    let mut cluster = cluster(THREE);
    let registered = crate::testing::broker_epoch(&cluster, 1);
    let decision = crate::fence_unresponsive(&cluster.view(), NodeId::new(1), registered);
    assert_eq!(decision.records.len(), 3);
    cluster.apply(decision);
    assert_lines(&heartbeat(&mut cluster, "id=1 at=1001"), "-> fenced");
    assert_lines(&heartbeat(&mut cluster, "id=1 at=1002"), "broker 1 unfenced\n-> caught-up");
}
