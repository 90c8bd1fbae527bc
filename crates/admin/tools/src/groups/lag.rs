//! `kastle groups lag [GROUP...]`: shows consumer lag per partition.
//!
//! Lag is reported in records up to the high watermark, in records up to the last stable offset (all that a
//! `read_committed` consumer can read), and in seconds as the age of the first unconsumed record. Empty
//! groups are included. The number of requests depends on the number of brokers, not on that of groups. If a
//! group or a partition is unavailable, the others are shown before the command fails.

use std::collections::BTreeMap;

use clap::Args;
use client::groups::lag::{PartitionLag, TotalLag};
use client::groups::observe::{self, Group};
use client::groups::{description, time_lag};
use client::offsets::Topics;
use client::{ClusterClient, FanOut};
use serde_json::{Value, json};

use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_line};
use crate::output::{self, or_dash};
use crate::progress::Progress;
use crate::units;

#[derive(Args)]
pub struct Arguments {
    /// Groups to show. Defaults to all groups.
    groups: Vec<String>,
    /// Show only partitions with a lag of at least this many records.
    #[arg(long, default_value_t = 0, value_name = "RECORDS")]
    at_least: i64,
    /// Skip the lag in seconds, which requires fetching records.
    #[arg(long)]
    no_seconds: bool,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let progress = Progress::spinner("fetching offsets");
    let mut brokers = FanOut::sequential(cluster);
    let ids = match arguments.groups.is_empty() {
        true => observe::listing(&mut brokers).await?.into_keys().collect(),
        false => arguments.groups.clone(),
    };
    let mut described = description::find_all(&mut brokers.client, &ids).await?;
    if let Some(group) = arguments.groups.iter().find(|group| !described.found.contains_key(*group)) {
        let missing =
            format!("cannot show the lag of {group}: there is no such group; see `kastle groups list`");
        return Err(described.failures.remove(group).map_or(Failure::rejected(missing), Failure::from));
    }
    let mut found: BTreeMap<String, Group> =
        described.found.into_iter().map(|(id, it)| (id, it.into())).collect();
    let mut groups: Vec<&mut Group> = found.values_mut().collect();
    let topics = observe::measure(&mut brokers, &mut groups).await;
    observe::fetch_stable(&mut brokers, &topics, &mut groups).await;
    drop(progress);
    // A missing timestamp does not fail the command.
    let outcome = described.failures.into_values().next().map_or(brokers.check(), Err);
    for group in &mut groups {
        group.partitions.retain(|_, lag| lag.records().unwrap_or(0) >= arguments.at_least);
    }
    if !arguments.no_seconds {
        read_timestamps(&mut brokers, &topics, &mut groups).await?;
    }
    let now_ms = (!arguments.no_seconds).then(units::now_ms);
    let shown = ids.iter().filter_map(|id| found.remove(id)).filter(|group| group.has_offsets);
    if arguments.target.json {
        // A tree of all groups would need ten times the memory of its text.
        let documents: Vec<String> = shown.map(|group| to_json(&group, now_ms).to_string()).collect();
        print_line(format_args!("[{}]", documents.join(",")))?;
    } else {
        let header =
            ["GROUP", "TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "STABLE-LAG", "SECONDS", "MEMBER"];
        output::table(&header, shown.flat_map(|group| rows(&group, now_ms)).collect())?;
    }
    Ok(outcome?)
}

async fn read_timestamps(brokers: &mut FanOut, topics: &Topics, groups: &mut [&mut Group]) -> CommandResult {
    let progress = Progress::items("reading timestamps", 0);
    let on_progress = |finished, total| {
        progress.set_total(total);
        progress.advance(finished);
    };
    observe::fetch_starts(brokers, topics, groups).await;
    let partitions = groups.iter_mut().flat_map(|group| group.partitions.values_mut()).collect();
    Ok(time_lag::read(&brokers.client, topics, partitions, None, &on_progress).await?)
}

/// Returns the lag in seconds. `now_ms` is `None` with `--no-seconds`.
fn seconds(lag: &PartitionLag, now_ms: Option<i64>) -> Option<f64> {
    Some(lag.age_ms(now_ms?)? as f64 / 1_000.0)
}

fn to_json(group: &Group, now_ms: Option<i64>) -> Value {
    let one = |lag: &PartitionLag| {
        json!({
            "topic": lag.id.topic, "partition": lag.id.partition, "committed": lag.committed, "end": lag.end,
            "stable": lag.stable, "lag": lag.records(), "stableLag": lag.stable_records(),
            "seconds": seconds(lag, now_ms), "member": group.owner(lag).map(|member| &member.id),
        })
    };
    let total = TotalLag::of(group.partitions.values()).records.unwrap_or(0);
    json!({"group": group.id, "lag": total, "partitions": group.partitions.values().map(one).collect::<Value>()})
}

fn rows(group: &Group, now_ms: Option<i64>) -> Vec<Vec<String>> {
    let row = |lag: &PartitionLag| {
        vec![
            group.id.clone(),
            lag.id.topic.clone(),
            lag.id.partition.to_string(),
            or_dash(lag.committed),
            or_dash(lag.end),
            or_dash(lag.records()),
            or_dash(lag.stable_records()),
            or_dash(seconds(lag, now_ms).map(|seconds| format!("{seconds:.1}"))),
            or_dash(group.owner(lag).map(|member| &member.id)),
        ]
    };
    group.partitions.values().map(row).collect()
}

#[cfg(test)]
mod tests {
    use client::offsets::NamedPartition;

    use super::{Group, to_json};

    #[test]
    fn json_includes_the_total_lag() {
        let mut group = Group::default();
        for (index, committed, end, stable) in
            [(0, Some(4), 10, 7), (1, Some(3), 3, 3), (2, None, 5, 5), (3, Some(1), 3, 3)]
        {
            let lag = group.partition(&NamedPartition::new("t", index));
            (lag.committed, lag.end, lag.stable) = (committed, Some(end), Some(stable));
        }
        let json = to_json(&group, None);
        assert_eq!((&json["lag"], &json["partitions"][0]["stableLag"]), (&8.into(), &3.into()));
        assert!(json["partitions"][1]["seconds"].is_null() && json["partitions"][2]["lag"].is_null());
    }
}
