//! Reads the timestamp of the first unconsumed record of some partitions, for the lag in seconds.
//!
//! The fetched records never leave this module. Topics on which the user lacks Read are not fetched, so that a page
//! that refreshes does not fill the audit log with denials.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::ClusterClient;
use futures_util::future::join_all;
use tools::groups::selection::NamedPartition;
use tools::groups::time_lag::{self, Search};

use crate::api::groups::brokers::Topics;
use crate::api::groups::lag::FirstRecord;
use crate::api::groups::observe::Group;

/// The number of partitions that one request reads, each of which costs up to a batch.
const PARTITIONS_MAX: usize = 64;
/// The time after which the page is shown without the remaining timestamps, such as those in remote storage.
const TIMEOUT: Duration = Duration::from_millis(600);

/// Sets the first record of the first partitions of `order` that have a lag and need one.
pub(super) async fn read(
    client: &ClusterClient,
    topics: &Topics,
    group: &mut Group,
    order: &[NamedPartition],
) {
    let mut by_leader: BTreeMap<i32, Vec<Search>> = BTreeMap::new();
    let mut selected = BTreeSet::new();
    for id in order {
        let (Some(it), Some(route)) = (group.partitions.get(id), topics.routes.get(id)) else { continue };
        let (Some(committed), Some(start)) = (it.committed, it.start) else { continue };
        let is_needed = it.has_lag() && it.age_ms(0).is_none() && !topics.unreadable.contains(&id.topic);
        if is_needed && selected.len() < PARTITIONS_MAX && selected.insert(id) {
            let search = Search::new(id.clone(), route.topic, BTreeSet::from([committed]), start);
            by_leader.entry(route.leader).or_default().push(search);
        }
    }
    let mut running = Vec::new();
    for (leader, searches) in by_leader {
        running.push(Box::pin(search_leader(client.fork(), leader, searches)));
    }
    for search in join_all(running).await.into_iter().flatten() {
        let partition = group.partition(&search.partition_id);
        partition.first_record = match (search.found.values().next(), partition.end) {
            (Some(&timestamp), _) => FirstRecord::At(timestamp),
            (None, Some(end)) if search.has_no_record_before(end) => FirstRecord::NoneBefore(end),
            _ => FirstRecord::Unknown,
        };
    }
}

/// Returns the searches that finish in time.
async fn search_leader(mut client: ClusterClient, leader: i32, mut searches: Vec<Search>) -> Vec<Search> {
    searches.sort_by(|one, other| one.partition_id.cmp(&other.partition_id));
    let mut finished = Vec::new();
    let search = async {
        while !searches.is_empty() && time_lag::advance(&mut client, leader, &mut searches).await.is_ok() {
            finished.extend(searches.extract_if(.., |search| search.is_finished()));
        }
    };
    let _ = tokio::time::timeout(TIMEOUT, search).await;
    finished
}
