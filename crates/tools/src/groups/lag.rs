//! `kastle groups lag [GROUP...]`: shows consumer lag per partition.
//!
//! Lag is reported in records up to the high watermark, in records up to the last stable offset (all that a
//! `read_committed` consumer can read), and in seconds as the age of the first unconsumed record. Empty
//! groups are included. The number of requests depends on the number of brokers, not on that of groups. If a
//! group or a partition is unavailable, the others are shown before the command fails.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use net::{Clock, SystemClock};
use serde_json::{Value, json};

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line};
use crate::groups::description::{self, GroupSummary};
use crate::groups::offsets::{self, LATEST};
use crate::groups::selection::NamedPartition;
use crate::groups::{list, share_offsets, time_lag};
use crate::output;
use crate::progress::Progress;
use client::ClusterClient;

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
    target: ConnectionArguments,
}

/// A group's lag in one partition.
#[derive(Debug, PartialEq)]
pub struct PartitionLag {
    pub partition_id: NamedPartition,
    /// The committed offset, or the share-partition start offset for a share group.
    pub committed: Option<i64>,
    /// The lag that the broker reports for a share group. It excludes acknowledged records after the start
    /// offset.
    pub share_lag: Option<i64>,
    /// The high watermark. Like the last stable offset below, it is `None` if the partition is offline or deleted.
    pub end: Option<i64>,
    pub stable: Option<i64>,
    pub seconds: Option<f64>,
    /// The member that the partition is assigned to.
    pub member: Option<String>,
}

/// The lag of several groups.
pub struct LagReport {
    /// The partitions of each group whose offsets are known.
    pub groups: BTreeMap<String, Vec<PartitionLag>>,
    /// The reason why a group or an end offset is missing.
    pub failure: Option<Failure>,
}

impl PartitionLag {
    fn new(partition_id: NamedPartition, committed: Option<i64>, share_lag: Option<i64>) -> Self {
        Self { partition_id, committed, share_lag, end: None, stable: None, seconds: None, member: None }
    }

    /// Returns the lag up to the high watermark.
    pub fn records(&self) -> Option<i64> {
        let lag = (self.end? - self.committed?).max(0);
        Some(self.share_lag.unwrap_or(lag))
    }

    /// Returns the lag up to the last stable offset.
    fn stable_records(&self) -> Option<i64> {
        if self.share_lag.is_some() {
            // The broker does not report how many of the acknowledged records are beyond the last stable
            // offset.
            return self.share_lag.filter(|_| self.stable == self.end);
        }
        Some((self.stable? - self.committed?).max(0))
    }
}

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, |cluster| show(cluster, arguments))
}

async fn show(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let progress = Progress::spinner("fetching offsets");
    let groups = match arguments.groups.is_empty() {
        true => list::group_ids(&mut cluster).await?,
        false => arguments.groups.clone(),
    };
    let mut described = description::find_all(&mut cluster, &groups).await?;
    if let Some(group) = arguments.groups.iter().find(|group| !described.found.contains_key(*group)) {
        return Err(described.failures.remove(group).unwrap_or_else(|| {
            Failure::rejected(format!(
                "cannot show the lag of {group}: there is no such group; see `kastle groups list`"
            ))
        }));
    }
    let mut report = for_groups(&mut cluster, &described.found).await?;
    drop(progress);
    for lags in report.groups.values_mut() {
        lags.retain(|lag| lag.records().unwrap_or(0) >= arguments.at_least);
    }
    if !arguments.no_seconds {
        add_seconds(&mut cluster, &mut report.groups).await?;
    }
    let all: Vec<_> = groups.iter().filter_map(|group| report.groups.remove_entry(group)).collect();
    if arguments.target.json {
        // A tree of all groups would need ten times the memory of its text.
        let documents: Vec<String> = all.into_iter().map(|group| to_json(&group).to_string()).collect();
        print_line(format_args!("[{}]", documents.join(",")))?;
    } else {
        table(all)?;
    }
    described.failures.into_values().next().or(report.failure).map_or(Ok(()), Err)
}

/// Returns each group's lag in the partitions that have a committed offset or are assigned to a member.
pub async fn for_groups(
    cluster: &mut ClusterClient,
    described: &BTreeMap<String, GroupSummary>,
) -> CommandResult<LagReport> {
    let mut groups: BTreeMap<String, Vec<PartitionLag>> =
        described.keys().map(|group| (group.clone(), Vec::new())).collect();
    let (shares, others): (Vec<String>, Vec<String>) =
        described.keys().cloned().partition(|group| described[group].is_share());
    let mut add = |group: &str, lag| groups.get_mut(group).map(|lags| lags.push(lag));
    let mut add_committed = |group: &str, partition_id, offset| {
        _ = add(group, PartitionLag::new(partition_id, Some(offset), None))
    };
    let mut failures = offsets::for_each_committed(cluster, &others, &mut add_committed).await?;
    let mut add_share = |group: &str, partition_id, offset: share_offsets::ShareOffset| {
        _ = add(group, PartitionLag::new(partition_id, Some(offset.start), offset.lag));
    };
    failures.extend(share_offsets::for_each(cluster, &shares, &mut add_share).await?);
    groups.retain(|group, _| !failures.contains_key(group));
    let mut partition_ids = BTreeSet::new();
    for (group, lags) in &mut groups {
        add_members(&described[group], lags);
        partition_ids.extend(lags.iter().map(|lag| lag.partition_id.clone()));
    }
    // The end offsets are read last, so that they are not older than the committed offsets.
    let (stable, stable_failure) = offsets::list_available(cluster, partition_ids, LATEST, true).await?;
    let (ends, failure) =
        offsets::list_available(cluster, stable.keys().cloned().collect(), LATEST, false).await?;
    for lag in groups.values_mut().flatten() {
        (lag.end, lag.stable) =
            (ends.get(&lag.partition_id).copied(), stable.get(&lag.partition_id).copied());
    }
    Ok(LagReport { groups, failure: failures.into_values().next().or(stable_failure).or(failure) })
}

/// Sets the member of each partition, adds the assigned partitions without an offset, and sorts the result.
fn add_members(group: &GroupSummary, lags: &mut Vec<PartitionLag>) {
    let mut owners = group.owners();
    for lag in lags.iter_mut() {
        lag.member = owners.remove(&lag.partition_id).flatten().map(str::to_owned);
    }
    lags.extend(owners.into_iter().map(|(partition_id, member)| PartitionLag {
        member: member.map(str::to_owned),
        ..PartitionLag::new(partition_id, None, None)
    }));
    lags.sort_by(|one, other| one.partition_id.cmp(&other.partition_id));
    lags.shrink_to_fit();
}

async fn add_seconds(
    cluster: &mut ClusterClient,
    groups: &mut BTreeMap<String, Vec<PartitionLag>>,
) -> CommandResult {
    let mut from: BTreeMap<NamedPartition, BTreeSet<i64>> = BTreeMap::new();
    for lag in groups.values().flatten().filter(|lag| lag.records().is_some_and(|records| records > 0)) {
        from.entry(lag.partition_id.clone()).or_default().extend(lag.committed);
    }
    let times = time_lag::first_unconsumed_timestamps(cluster, from).await?;
    let now = SystemClock::new().wall().get();
    for lag in groups.values_mut().flatten() {
        let time = lag.committed.and_then(|offset| times.get(&lag.partition_id)?.get(&offset));
        lag.seconds = match (lag.records(), time) {
            (Some(0), _) => Some(0.0),
            // Producers set the timestamps, so they may be in the future.
            (Some(_), Some(time)) => Some(now.saturating_sub(*time).max(0) as f64 / 1_000.0),
            _ => None,
        };
    }
    Ok(())
}

fn to_json((group, lags): &(String, Vec<PartitionLag>)) -> Value {
    let one = |lag: &PartitionLag| {
        json!({
            "topic": lag.partition_id.topic, "partition": lag.partition_id.partition, "committed": lag.committed, "end": lag.end,
            "stable": lag.stable, "lag": lag.records(), "stableLag": lag.stable_records(), "seconds": lag.seconds,
            "member": lag.member,
        })
    };
    let total: i64 = lags.iter().filter_map(PartitionLag::records).sum();
    json!({"group": group, "lag": total, "partitions": lags.iter().map(one).collect::<Vec<_>>()})
}

fn table(groups: Vec<(String, Vec<PartitionLag>)>) -> CommandResult {
    let header =
        ["GROUP", "TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "STABLE-LAG", "SECONDS", "MEMBER"];
    let number = |number: Option<i64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
    let row = |group: &String, lag: &PartitionLag| {
        vec![
            group.clone(),
            lag.partition_id.topic.clone(),
            lag.partition_id.partition.to_string(),
            number(lag.committed),
            number(lag.end),
            number(lag.records()),
            number(lag.stable_records()),
            lag.seconds.map_or_else(|| "-".to_owned(), |seconds| format!("{seconds:.1}")),
            lag.member.clone().unwrap_or_else(|| "-".to_owned()),
        ]
    };
    let rows =
        groups.into_iter().flat_map(|(group, lags)| lags.into_iter().map(move |lag| row(&group, &lag)));
    let rows = rows.collect();
    output::table(&header, rows)
}

#[cfg(test)]
mod tests {
    use super::{NamedPartition, PartitionLag, to_json};

    fn lag(committed: Option<i64>, end: Option<i64>, stable: Option<i64>) -> PartitionLag {
        PartitionLag {
            partition_id: NamedPartition::new("t", 0),
            committed,
            share_lag: None,
            end,
            stable,
            seconds: None,
            member: None,
        }
    }

    #[test]
    fn lag_is_measured_to_high_watermark_and_last_stable_offset() {
        let check = |lag: PartitionLag, expected: (Option<i64>, Option<i64>)| {
            assert_eq!((lag.records(), lag.stable_records()), expected, "{lag:?}");
        };
        check(lag(Some(4), Some(10), Some(7)), (Some(6), Some(3)));
        check(lag(Some(10), Some(10), Some(7)), (Some(0), Some(0)));
        check(lag(None, Some(10), Some(10)), (None, None));
        check(lag(Some(4), None, None), (None, None));
    }

    #[test]
    fn share_group_uses_the_reported_lag() {
        let left =
            |left, stable| PartitionLag { share_lag: Some(left), ..lag(Some(4), Some(10), Some(stable)) };
        assert_eq!((left(2, 10).records(), left(2, 10).stable_records()), (Some(2), Some(2)));
        assert_eq!((left(2, 7).records(), left(2, 7).stable_records()), (Some(2), None));
    }

    #[test]
    fn json_includes_the_total_lag() {
        let lags = vec![
            lag(Some(4), Some(10), Some(7)),
            lag(Some(1), Some(3), Some(3)),
            lag(None, Some(5), Some(5)),
        ];
        let json = to_json(&("g".to_owned(), lags));
        assert_eq!((&json["lag"], &json["partitions"][0]["stableLag"]), (&8.into(), &3.into()));
        assert!(json["partitions"][2]["lag"].is_null());
    }
}
