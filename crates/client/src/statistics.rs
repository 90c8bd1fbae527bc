//! Collects the brokers' samples of traffic and consumer lag. Each broker samples only itself.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use model::ErrorCode;
use net::{Clock, SystemClock};
use private_rpc::diagnosis::Statistics;
use private_rpc::operations::{OperationKind, OperationReply, PrivateOperation};
use wire::messages::describe_cluster_response::DescribeClusterBroker;

use crate::cluster_client::{ClusterClient, within};
use crate::error::Error;
use crate::nodes::address_of;

/// The wait for one broker, after which a page is shown without it.
pub(crate) const BROKER_TIMEOUT: Duration = Duration::from_secs(2);
/// The difference between two clocks from which a broker's samples are shifted. Network delays are shorter.
const CLOCK_SKEW_MIN_MS: i64 = 5_000;

const UNSUPPORTED: &str = "Kafka and earlier releases of Kastle take no samples";

/// The responses of several brokers.
#[derive(Default)]
pub struct Samples {
    pub brokers: Vec<BrokerSamples>,
    /// The brokers without samples, by the reason. A reason names no address.
    pub missing: BTreeMap<&'static str, Vec<i32>>,
}

/// The response of one broker.
#[derive(Clone, Debug, Default)]
pub struct BrokerSamples {
    pub id: i32,
    /// Converts the broker's times to the local clock, if the two differ by much.
    pub clock_shift_ms: i64,
    pub statistics: Statistics,
}

/// Sends an operation on statistics to all of `brokers` concurrently.
pub async fn collect<O: PrivateOperation<Response = Statistics>>(
    client: &ClusterClient,
    brokers: &[DescribeClusterBroker],
    request: O,
) -> Samples {
    let mut queries = Vec::new();
    for broker in brokers {
        let (id, mut client) = (broker.broker_id.0, client.for_node(address_of(broker)));
        let request = request.clone();
        queries.push(async move { (id, within(BROKER_TIMEOUT, client.invoke(request)).await) });
    }
    let mut samples = Samples::default();
    for (id, reply) in join_all(queries).await {
        match reply.map_err(|it| failure_reason(&it)).and_then(|it| extract(id, O::KIND, it)) {
            Ok(broker) => samples.brokers.push(broker),
            Err(reason) => samples.missing.entry(reason).or_default().push(id),
        }
    }
    samples
}

/// Returns the reason for a failure without its cause, which names addresses.
fn failure_reason(error: &Error) -> &'static str {
    match error {
        _ if error.is_other_software() => UNSUPPORTED,
        _ if error.is_unreachable() => "no response",
        _ => "the console's connection was refused",
    }
}

/// Returns the samples in a response, or the reason why it has none.
fn extract(
    id: i32,
    requested: OperationKind,
    reply: OperationReply<Statistics>,
) -> Result<BrokerSamples, &'static str> {
    let responder = reply.responder.ok_or(UNSUPPORTED)?;
    if responder.node_id != id {
        return Err("the advertised address leads to another node");
    }
    let statistics = reply.result.map_err(|error| match error.code() {
        ErrorCode::UnsupportedVersion => UNSUPPORTED,
        ErrorCode::InvalidConfig => "a broker takes samples only with http.listener and console.enable",
        ErrorCode::UnknownTopicOrPartition => "the topic is unknown there",
        code if code.name().ends_with("_AUTHORIZATION_FAILED") => "this user lacks Describe",
        code => code.name(),
    })?;
    let is_sampled = match requested {
        OperationKind::ReadNodeHistory | OperationKind::ReadTopicHistory => !statistics.samples.is_empty(),
        OperationKind::ReadTopicRates => statistics.duration_ms > 0,
        _ => statistics.lag_time > 0,
    };
    let skew = SystemClock::new().wall().get() - responder.time;
    let clock_shift_ms = if skew.abs() >= CLOCK_SKEW_MIN_MS { skew } else { 0 };
    is_sampled.then_some(BrokerSamples { id, clock_shift_ms, statistics }).ok_or("just started")
}
