//! Tests of subscription matching and request validation.

use std::sync::Arc;

use auth::{Peer, RequestContext};
use config::{ClientMetricsConfig, Overrides};
use model::{Millis, Uuid};
use wire::api::{ApiKey, ListenerKind};
use wire::messages::text;

use super::{CLIENTS_MAX, ClientMetricsRegistry, PushInfo, TelemetryError};
use crate::client::TelemetryClient;

const BYTES_MAX: usize = 100;
const INSTANCE: Uuid = Uuid::from_u128(7_000);

/// Parses a subscription from space-separated `NAME=VALUE` pairs.
fn subscription(set: &str) -> ClientMetricsConfig {
    let pairs = set.split(' ').filter_map(|pair| pair.split_once('='));
    let set: Overrides = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    ClientMetricsConfig::read(&set).expect("valid")
}

/// Returns the context of a request on a new connection.
fn ctx(id: Option<&str>, address: &str) -> RequestContext {
    let own = Peer::internal(ListenerKind::Broker);
    let address = address.parse().expect("an address");
    let peer = Peer { address, connection: Arc::default(), ..Peer::clone(&own) };
    RequestContext {
        client_id: id.map(text),
        ..RequestContext::new(ApiKey::PushTelemetry, 0, Arc::new(peer))
    }
}

/// Runs one client's script, with one `MILLIS ACTION: CODE` per line. The push interval is 1 s.
fn check(script: &str) {
    let mut clients = ClientMetricsRegistry::new(BYTES_MAX);
    clients.set_subscriptions(vec![subscription("metrics=a interval.ms=1000")]);
    let (mut ctx, mut subscription) = (ctx(None, "10.0.0.7:1"), 0);
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (time, rest) = line.split_once(' ').expect("a time");
        let (action, outcome) = rest.split_once(": ").expect("an outcome");
        let now = Millis::new(time.parse().expect("a number"));
        if action == "get on a new connection" {
            ctx = self::ctx(None, "10.0.0.7:2");
        }
        let client = TelemetryClient { instance_id: INSTANCE, ctx: &ctx };
        let plain =
            PushInfo { subscription_id: subscription, is_terminating: false, codec: 0, bytes: BYTES_MAX };
        let push = match action {
            "push" => Some(plain),
            "push terminating" => Some(PushInfo { is_terminating: true, ..plain }),
            "push with a wrong ID" => Some(PushInfo { subscription_id: subscription + 1, ..plain }),
            "push with an unknown codec" => Some(PushInfo { codec: 9, ..plain }),
            "push too large" => Some(PushInfo { bytes: BYTES_MAX + 1, ..plain }),
            _ => None,
        };
        let result = match push {
            Some(push) => clients.validate_push(now, &client, &push).map(drop),
            None => clients.get_subscription(now, &client).map(|assigned| subscription = assigned.id),
        };
        let result = result.map_or_else(|error| error.code().name(), |()| "ok");
        assert_eq!(result, outcome, "{line}");
    }
}

/// Kafka 4.4.0 returns the same codes, except that it takes a moment to detect the new connection.
#[test]
fn requests_are_throttled_to_the_push_interval() {
    check(
        "0 get: ok
        0 get: THROTTLING_QUOTA_EXCEEDED
        0 push: ok
        0 push: THROTTLING_QUOTA_EXCEEDED
        1100 push with a wrong ID: UNKNOWN_SUBSCRIPTION_ID
        1100 get: ok
        1100 get: THROTTLING_QUOTA_EXCEEDED
        1100 push with an unknown codec: THROTTLING_QUOTA_EXCEEDED
        2200 push with an unknown codec: UNSUPPORTED_COMPRESSION_TYPE
        2200 get: ok
        3300 push too large: TELEMETRY_TOO_LARGE
        3300 get: THROTTLING_QUOTA_EXCEEDED
        3300 push terminating: ok
        3300 push terminating: INVALID_REQUEST
        3300 push: INVALID_REQUEST
        3300 get: THROTTLING_QUOTA_EXCEEDED
        3300 get on a new connection: ok
        3300 push: ok",
    );
}

#[test]
fn inactive_client_expires() {
    check(
        "0 push: UNKNOWN_SUBSCRIPTION_ID
        0 get: ok
        100 push terminating: ok
        60099 push: INVALID_REQUEST
        120099 push: ok",
    );
}

/// Each check gives the client ID, address and software name, then the expected metrics and interval.
#[test]
fn matching_subscriptions_are_merged() {
    let mut clients = ClientMetricsRegistry::new(BYTES_MAX);
    clients.set_subscriptions(vec![
        subscription("metrics=a,b interval.ms=2000 match=client_id=shop.*,client_source_address=10\\..*"),
        subscription("metrics=b,c interval.ms=1000 match=client_software_name=librdkafka"),
        subscription("metrics=* interval.ms=400000 match=client_id=all"),
        subscription("metrics=nobody match=client_id=|nobody"),
    ]);
    let mut instances = 1_000..;
    let mut check = |id: Option<&str>, address: &str, software: &str, outcome: &str| {
        let ctx = ctx(id, address);
        ctx.peer.connection.set_software(software, "1");
        let instance = Uuid::from_u128(instances.next().expect("the range is unbounded"));
        let assigned = clients
            .get_subscription(Millis::new(5), &TelemetryClient { instance_id: instance, ctx: &ctx })
            .expect("the first request is not throttled");
        let metrics: Vec<&str> = assigned.requested.metrics.iter().map(String::as_str).collect();
        let actual = format!("{} every {:?}", metrics.join(" "), assigned.requested.interval);
        assert_eq!(actual, outcome, "{id:?} at {address}");
    };
    check(Some("shop-1"), "10.0.0.7:1", "java", "a b every 2s");
    check(Some("shop-1"), "11.0.0.7:1", "java", " every 300s");
    check(Some("eshop"), "10.0.0.7:1", "java", " every 300s");
    check(Some("shop"), "10.0.0.7:1", "librdkafka", "a b c every 1s");
    check(Some("all"), "10.0.0.7:1", "librdkafka", "* every 1s");
    check(None, "10.0.0.7:1", "java", " every 300s");
}

#[test]
fn subscription_change_lifts_throttling() {
    let (mut clients, ctx) = (ClientMetricsRegistry::new(BYTES_MAX), ctx(None, "10.0.0.7:1"));
    let (client, now) = (TelemetryClient { instance_id: INSTANCE, ctx: &ctx }, Millis::new(5));
    let before = clients.get_subscription(now, &client).expect("the first request is not throttled");
    assert_eq!(clients.get_subscription(now, &client), Err(TelemetryError::Throttled));
    clients.set_subscriptions(vec![subscription("metrics=a")]);
    let after = clients.get_subscription(now, &client).expect("the subscriptions changed");
    assert_ne!(before.id, after.id);
}

#[test]
fn oldest_client_is_evicted_at_the_limit() {
    let (mut clients, ctx) = (ClientMetricsRegistry::new(BYTES_MAX), ctx(None, "10.0.0.7:1"));
    for number in 0..CLIENTS_MAX as u128 + 10 {
        let client = TelemetryClient { instance_id: Uuid::from_u128(1_000 + number), ctx: &ctx };
        clients
            .get_subscription(Millis::new(number as u64), &client)
            .expect("the first request is not throttled");
    }
    assert_eq!(
        (clients.count(), clients.by_expiration.len(), clients.requested.len()),
        (CLIENTS_MAX, CLIENTS_MAX, 1)
    );
    // The first client was evicted.
    let first = TelemetryClient { instance_id: Uuid::from_u128(1_000), ctx: &ctx };
    clients.get_subscription(Millis::new(20_000), &first).expect("an evicted client is not throttled");
    drop(ctx);
    assert_eq!(clients.count(), 0);
}

#[test]
fn push_without_instance_id_is_rejected() {
    let (mut clients, ctx) = (ClientMetricsRegistry::new(BYTES_MAX), ctx(None, "10.0.0.7:1"));
    let push = PushInfo { subscription_id: 0, is_terminating: false, codec: 0, bytes: 0 };
    let client = TelemetryClient { instance_id: Uuid::ZERO, ctx: &ctx };
    assert_eq!(clients.validate_push(Millis::new(1), &client, &push), Err(TelemetryError::MissingInstanceId));
}
