//! `kastle brokers throttle [RATE]`: limits the rate at which each broker fetches replicas that are
//! reassigned to it.
//!
//! The throttle is a cluster-wide config, not part of a plan. It can be changed during a reassignment, and if
//! it is left in place it only slows later reassignments.

use clap::Args;
use model::NodeId;
use serde_json::json;

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure};
use crate::{output, size};
use client::configs::{self, EntityType};
use client::{ClusterClient, Destination, PropagationWait};

const KEY: &str = "replica.move.max.bytes.per.second";

#[derive(Args)]
pub struct Arguments {
    /// Bytes per second, such as 50MB, or `none` to remove the throttle. Omit it to show the current
    /// throttle.
    #[arg(value_parser = parse_rate)]
    rate: Option<Rate>,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

/// Bytes per second, or `None` for unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Rate(Option<u64>);

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, async |mut cluster| {
        let planned = arguments.rate.filter(|_| arguments.change.dry_run);
        if let Some(rate) = arguments.rate.filter(|_| planned.is_none()) {
            set(&mut cluster, rate).await?;
        }
        let rates =
            rates(&mut cluster).await?.into_iter().map(|(node, rate)| (node, planned.unwrap_or(rate)));
        arguments.change.note_dry_run();
        if arguments.target.json {
            return output::json(
                &rates.map(|(node, rate)| json!({ "node": node.get(), "bytesPerSecond": rate.0 })).collect(),
            );
        }
        let text = |rate: Rate| rate.0.map_or_else(|| "none".to_owned(), |bytes| size::text(bytes) + "/s");
        output::table(
            &["NODE", "THROTTLE"],
            rates.map(|(node, rate)| vec![node.to_string(), text(rate)]).collect(),
        )
    })
}

async fn set(cluster: &mut ClusterClient, rate: Rate) -> CommandResult {
    // Fail before the change if the brokers cannot be listed.
    cluster.unfenced_brokers().await?;
    let change = configs::change(KEY, rate.0.map(|bytes| bytes.to_string()).as_deref());
    configs::alter(
        cluster,
        Destination::Any,
        (EntityType::BrokerDefaults, ""),
        &[change],
        false,
        "set the throttle",
    )
    .await?;
    let propagation = PropagationWait::start();
    while let Some((node, _)) = rates(cluster).await?.into_iter().find(|(_, actual)| *actual != rate) {
        if !propagation.next_poll().await {
            return Err(Failure::rejected(format!(
                "cannot set the throttle on all brokers: broker {node} did not apply it; it has its own \
                 {KEY}, or runs Kafka or an older Kastle"
            )));
        }
    }
    Ok(())
}

async fn rates(cluster: &mut ClusterClient) -> CommandResult<Vec<(NodeId, Rate)>> {
    let mut rates = Vec::new();
    for node in cluster.unfenced_brokers().await? {
        let bytes = configs::broker_value(cluster, node, KEY).await?.parse().ok();
        rates.push((node, Rate(bytes.filter(|&bytes| bytes < i64::MAX.unsigned_abs()))));
    }
    Ok(rates)
}

fn parse_rate(text: &str) -> Result<Rate, &'static str> {
    match config::units::size(text.trim_end_matches("/s")) {
        Some(bytes) if bytes > 0 => Ok(Rate(Some(bytes))),
        _ if text.eq_ignore_ascii_case("none") => Ok(Rate(None)),
        _ => Err("expected a positive number of bytes per second, such as 50MB or 1GiB, or `none`"),
    }
}

#[cfg(test)]
mod tests {
    use super::{Rate, parse_rate};

    #[test]
    fn rate_parses_as_size_or_none() {
        let rates = ["2kB", "2 kB/s", "None", "0", "fast"].map(|text| parse_rate(text).ok());
        assert_eq!(rates, [Some(Rate(Some(2_000))), Some(Rate(Some(2_000))), Some(Rate(None)), None, None]);
    }
}
