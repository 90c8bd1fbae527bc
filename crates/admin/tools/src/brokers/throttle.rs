//! `kastle brokers throttle [RATE]`: limits the rate at which each broker fetches replicas that are
//! reassigned to it.
//!
//! The throttle is a cluster-wide config, not part of a plan. It can be changed during a reassignment, and if
//! it is left in place it only slows later reassignments.

use clap::Args;
use client::ClusterClient;
use client::reassignments::throttles;
use serde_json::json;

use crate::change::ChangeArguments;
use crate::connection::ConnectionArguments;
use crate::failure::CommandResult;
use crate::{output, size};

#[derive(Args)]
pub struct Arguments {
    /// Bytes per second, such as 50MB, or `none` to remove the throttle. Omit it to show the current
    /// throttle.
    #[arg(value_parser = parse_rate)]
    rate: Option<Rate>,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

/// Bytes per second, or `None` for unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Rate(Option<u64>);

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let planned = arguments.rate.filter(|_| arguments.change.dry_run);
    if let Some(rate) = arguments.rate.filter(|_| planned.is_none()) {
        throttles::set_move_rate(&mut cluster, rate.0).await?;
    }
    let rates = throttles::move_rates(&mut cluster)
        .await?
        .into_iter()
        .map(|(node, rate)| (node, planned.unwrap_or(Rate(rate))));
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
