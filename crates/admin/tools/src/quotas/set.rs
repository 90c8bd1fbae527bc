//! `kastle quotas set`.

use auth::quota::QuotaType;
use clap::Args;
use client::quotas::{self, QuotaChange};

use super::EntityArguments;
use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure};
use crate::units;

#[derive(Args)]
pub struct Arguments {
    /// Quotas to set: producer_byte_rate and consumer_byte_rate (bytes per second, such as 10MB), request_percentage
    /// (percent of one thread's time), controller_mutation_rate (partitions per second), or
    /// connection_creation_rate (connections per second, for IP addresses).
    #[arg(required = true, value_name = "KEY=VALUE")]
    limits: Vec<String>,
    #[command(flatten)]
    entity: EntityArguments,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let entity = arguments.entity.required("set the quotas")?;
    let change = arguments.change;
    let limits = arguments.limits.iter().map(|quota| read(quota).map(|(key, value)| (key, Some(value))));
    let new = QuotaChange { entity, limits: limits.collect::<CommandResult<_>>()? };
    run_with_client(&arguments.target, async |mut cluster| {
        quotas::alter(&mut cluster, &[new], change.dry_run, "set the quotas").await?.single()?;
        change.print_result(
            &format!("{} {}", change.verb("set", "would set"), arguments.limits.join(" ")),
            None,
        )
    })
}

fn read(quota: &str) -> CommandResult<(String, f64)> {
    let (key, value) = quota.split_once('=').unwrap_or_default();
    let value = units::config_value(key, value)?;
    let read = QuotaType::from_key(key).and_then(|_| Some((key.to_owned(), value.parse().ok()?)));
    read.ok_or_else(|| {
        let keys = QuotaType::ALL.map(QuotaType::key).join(", ");
        Failure::usage(format!("invalid quota {quota}: expected KEY=NUMBER, where KEY is one of {keys}"))
    })
}

#[cfg(test)]
mod tests {
    use super::read;

    #[test]
    fn quota_parses_as_key_and_number() {
        let read = |quota| read(quota).ok();
        assert_eq!(read("request_percentage=2.5"), Some(("request_percentage".to_owned(), 2.5)));
        assert_eq!(read("producer_byte_rate=1MB"), Some(("producer_byte_rate".to_owned(), 1e6)));
        assert_eq!(
            [read("request_percentage"), read("rate=1"), read("request_percentage=1MB")],
            [None, None, None]
        );
    }
}
