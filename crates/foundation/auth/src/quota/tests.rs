//! Tests of quota precedence and throttle times.

use std::collections::BTreeMap;
use std::time::Duration;

use model::Millis;

use super::{QuotaType, Quotas, Window};

const WINDOW: Window = Window { samples: 11, size: Duration::from_secs(1) };

/// Parses an entity such as `user=alice client-id=*`, with `*` for the default.
fn entity(text: &str) -> BTreeMap<String, Option<String>> {
    let part = |part: &str| {
        let (kind, name) = part.split_once('=').expect("TYPE=NAME");
        (kind.to_owned(), Some(name.to_owned()).filter(|name| name != "*"))
    };
    text.split_whitespace().map(part).collect()
}

/// Parses quotas, one entity per line: `ENTITY: KEY=VALUE ...`.
fn quotas(limits: &str) -> Quotas {
    let mut quotas = Quotas::new(WINDOW);
    for line in limits.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (of, values) = line.split_once(':').expect("ENTITY: VALUES");
        let pairs = values.split_whitespace().map(|pair| pair.split_once('=').expect("KEY=VALUE"));
        quotas.set(&entity(of), pairs.map(|(key, value)| (key, value.parse().expect("a number"))));
    }
    quotas
}

#[test]
fn the_most_specific_quota_applies_in_kafkas_order() {
    let levels = [
        "user=alice client-id=c",
        "user=alice client-id=*",
        "user=alice",
        "user=* client-id=c",
        "user=* client-id=*",
        "user=*",
        "client-id=c",
        "client-id=*",
    ];
    let lines = levels.iter().enumerate().map(|(at, of)| format!("{of}: producer_byte_rate={}", at + 1));
    let mut quotas = quotas(&lines.collect::<Vec<_>>().join("\n"));
    for (at, level) in levels.iter().enumerate() {
        let status = quotas.record(Millis::default(), QuotaType::Produce, "alice", "c", 0.0);
        assert_eq!(status.map(|it| it.limit), Some((at + 1) as f64), "{level}");
        quotas.set(&entity(level), std::iter::empty());
    }
    assert!(quotas.is_empty());
    assert_eq!(quotas.record(Millis::default(), QuotaType::Produce, "alice", "c", 1.0), None);
}

/// Checks whether two clients, each `USER/CLIENT`, share a quota.
fn check_shared(limit: &str, one: &str, other: &str, outcome: bool) {
    let mut quotas = quotas(&format!("{limit}: consumer_byte_rate=1"));
    let mut record = |client_spec: &str, amount| {
        let (user, client) = client_spec.split_once('/').expect("USER/CLIENT");
        quotas
            .record(Millis::default(), QuotaType::Fetch, user, client, amount)
            .expect("a limit")
            .throttle_time
    };
    assert!(!record(one, 100.0).is_zero());
    assert_eq!(!record(other, 0.0).is_zero(), outcome, "{limit}: {one} {other}");
}

#[test]
fn clients_share_a_user_quota_but_not_a_default_quota() {
    check_shared("user=a", "a/c", "a/d", true);
    check_shared("user=*", "a/c", "a/d", true);
    check_shared("user=*", "a/c", "b/c", false);
    check_shared("user=a client-id=*", "a/c", "a/d", false);
    check_shared("user=* client-id=c", "a/c", "b/c", false);
    check_shared("client-id=c", "a/c", "b/c", true);
    check_shared("client-id=*", "a/c", "b/c", true);
    check_shared("client-id=*", "a/c", "a/d", false);
}

#[test]
fn each_quota_type_is_resolved_separately() {
    let mut quotas = quotas(
        "user=alice: producer_byte_rate=5
         client-id=*: consumer_byte_rate=7 producer_byte_rate=9",
    );
    let mut limit = |quota_type| {
        quotas.record(Millis::default(), quota_type, "alice", "c", 0.0).map(|status| status.limit)
    };
    assert_eq!(
        [QuotaType::Produce, QuotaType::Fetch, QuotaType::Request].map(&mut limit),
        [Some(5.0), Some(7.0), None]
    );
}

/// Checks a client with a quota of 100. Each line has the time in seconds, the usage and the expected
/// throttle time.
fn check_waits(quota_type: QuotaType, steps: &str) {
    let mut quotas = quotas(&format!("user=a: {}=100", quota_type.key()));
    for line in steps.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let numbers = line.split_whitespace().map(|number| number.parse::<f64>().expect("a number"));
        let [at, amount, wait] = numbers.collect::<Vec<_>>()[..] else { panic!("{line}") };
        let now = Millis::new((at * 1000.0) as u64);
        let status = quotas.record(now, quota_type, "a", "c", amount).expect("a limit");
        assert!((status.throttle_time.as_secs_f64() - wait).abs() < 1e-6, "{line}: {status:?}");
    }
}

#[test]
fn a_burst_of_one_window_is_allowed_before_the_quota_applies() {
    check_waits(
        QuotaType::Produce,
        "0 1000 0
         0 1 0.2
         0.2 1 0.2
         0.4 98 10.6
         11 0 0
         11 50 0.5
         11.5 50 0.5",
    );
}

#[test]
fn a_client_that_was_idle_for_a_window_gets_a_new_burst() {
    check_waits(
        QuotaType::Produce,
        "0 1000 0
         20 1000 0
         20 100 11",
    );
}

#[test]
fn a_client_within_its_quota_on_average_is_never_throttled() {
    let bursts: String = (0..100).map(|at| format!("{} 500 0\n", at * 10)).collect();
    check_waits(QuotaType::Fetch, &bursts);
    let evenly: String = (0..100).map(|at| format!("{at} 90 0\n")).collect();
    check_waits(QuotaType::Fetch, &evenly);
}

#[test]
fn the_mutation_token_bucket_refills_while_a_client_is_active() {
    check_waits(
        QuotaType::ControllerMutation,
        "0 1100 0
         5 500 0
         5 100 1
         8 0 0",
    );
}

#[test]
fn a_client_at_full_speed_is_held_to_its_quota() {
    for request_size in [10.0, 1_000.0, 30_000.0] {
        let mut quotas = quotas("client-id=*: producer_byte_rate=1000");
        let (mut now, mut done, mut last) = (Millis::default(), 0.0, 0.0);
        while now < Millis::new(60_000) {
            done += request_size;
            let status = quotas.record(now, QuotaType::Produce, "a", "c", request_size).expect("a limit");
            let allowed = 1050.0 * now.since(Millis::default()).as_secs_f64().max(10.0);
            assert!(
                done <= allowed + request_size + 1.0,
                "{done} of {allowed} at {now:?}, {request_size} each"
            );
            last = now.since(Millis::default()).as_secs_f64();
            // At least 1 ms passes, so that rounding never shortens the throttle time.
            now = now.after(status.throttle_time + Duration::from_millis(1));
        }
        assert!(done >= 1000.0 * last * 0.9, "throttled too long: {done} in {last} s, {request_size} each");
    }
}

#[test]
fn throttled_connections_do_not_count_against_the_ip_quota() {
    let mut quotas = quotas(
        "ip=10.0.0.1: connection_creation_rate=1
         ip=*: connection_creation_rate=2",
    );
    let mut connected = |address: &str, seconds: u64| {
        let now = Millis::new(seconds * 1000);
        let address = address.parse().expect("an address");
        (0..100).take_while(|_| quotas.record_address_connection(now, address).is_zero()).count()
    };
    assert_eq!(
        [connected("10.0.0.1", 0), connected("::ffff:10.0.0.1", 0), connected("10.0.0.2", 0)],
        [10, 0, 20]
    );
    assert_eq!(connected("10.0.0.1", 15), 5);
}

#[test]
fn idle_clients_are_dropped_and_the_number_of_keys_is_bounded() {
    let mut quotas = quotas("client-id=*: producer_byte_rate=1");
    let mut record = |seconds: u64, client: u32| {
        let now = Millis::new(seconds * 1000);
        quotas.record(now, QuotaType::Produce, "a", &client.to_string(), 5.0);
        quotas.accounts.len()
    };
    assert_eq!((0..1000).map(|client| record(0, client)).max(), Some(1000));
    assert_eq!(record(30, 0), 1);
    let max_len = (0..200_000).map(|client| record(31, client)).max();
    assert_eq!(max_len, Some(super::usage::KEYS_MAX));
}

#[test]
fn a_changed_quota_resets_usage_and_zero_gives_the_maximum_throttle_time() {
    let mut quotas = quotas("user=a: producer_byte_rate=1");
    let mut throttle_seconds = |limit: f64| {
        quotas.set(&entity("user=a"), [("producer_byte_rate", limit)].into_iter());
        quotas
            .record(Millis::default(), QuotaType::Produce, "a", "c", 100.0)
            .map(|it| it.throttle_time.as_secs())
    };
    assert_eq!(
        [throttle_seconds(1.0), throttle_seconds(10.0), throttle_seconds(0.0), throttle_seconds(f64::NAN)],
        [Some(100), Some(0), Some(3600), None]
    );
}
