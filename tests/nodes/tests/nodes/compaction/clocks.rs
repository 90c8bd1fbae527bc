//! Compaction neither stops nor runs early while a clock is in doubt.

use std::time::Duration;

use tokio::time::sleep;

use super::{COMPACTED, FREQUENT_CLEANING, keyed};
use crate::support::content::read_committed;
use crate::support::records::{create_on, leader, produce};
use crate::support::{Client, Cluster, run};

/// Overwrites another key for `seconds`, and returns whether `t` then has the record at `offset`.
async fn stays_for(client: &Client, offset: i64, seconds: u64) -> bool {
    for _ in 0..5 * seconds {
        produce(client, "t", -1, keyed("filler", Some("later"))).await.expect("no fault");
        sleep(Duration::from_millis(200)).await;
    }
    read_committed(client, leader(client, "t").await.1, 0).await.records.contains_key(&offset)
}

/// Boots the nodes after a stop, with clocks that are these hours ahead.
async fn restart(cluster: &mut Cluster, hours: &[i64]) {
    let nodes = || (1..).zip(hours);
    for (node, _) in nodes().collect::<Vec<_>>().into_iter().rev() {
        cluster.stop(node).await;
    }
    for (node, hours) in nodes() {
        cluster.set_clock_error(node, hours * 3_600_000);
        cluster.boot(node).await;
    }
    sleep(Duration::from_secs(60)).await;
}

/// Checks node 1 after each of `starts`, which are the errors of all clocks in hours.
fn check_running_time(starts: &[&[i64]]) {
    let lag = ("min.compaction.lag.ms", "30000");
    for (configs, is_tombstone) in [
        (vec![lag, ("message.timestamp.type", "LogAppendTime")], false),
        (vec![("delete.retention.ms", "30000")], true),
    ] {
        run(async {
            let mut cluster = Cluster::start_configured(1, starts[0].len() as i32, FREQUENT_CLEANING).await;
            create_on(&cluster.client(1).await, "t", &[1], &[&COMPACTED[..], &configs].concat()).await;
            sleep(Duration::from_secs(20)).await;
            for hours in starts {
                restart(&mut cluster, hours).await;
            }
            let client = cluster.client(1).await;
            let record = if is_tombstone { keyed("key", None) } else { keyed("filler", Some("first")) };
            let offset = produce(&client, "t", -1, record).await.expect("no fault");
            assert!(stays_for(&client, offset, 25).await, "{configs:?}");
            assert!(!stays_for(&client, offset, 90).await, "{configs:?}");
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_single_node_compacts_on_time_after_two_long_downtimes() {
    check_running_time(&[&[2], &[4]]);
}

#[test]
fn two_nodes_compact_on_time_while_nothing_shows_which_clock_is_right() {
    check_running_time(&[&[2, 200]]);
}

#[test]
fn a_broker_whose_clock_is_behind_the_majority_compacts_on_time() {
    check_running_time(&[&[-2, 0, 0]]);
}
