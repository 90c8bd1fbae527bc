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

#[test]
fn the_lag_and_the_retention_of_tombstones_count_in_running_time_after_a_jump() {
    let lag = ("min.compaction.lag.ms", "30000");
    for (configs, is_tombstone) in [
        (vec![lag, ("message.timestamp.type", "LogAppendTime")], false),
        (vec![("delete.retention.ms", "30000")], true),
    ] {
        for nodes in [1, 2] {
            run(async {
                let mut cluster = Cluster::start_configured(1, nodes, FREQUENT_CLEANING).await;
                create_on(&cluster.client(1).await, "t", &[1], &[&COMPACTED[..], &configs].concat()).await;
                if nodes == 2 {
                    // After a long stop, nothing shows which of two clocks is right.
                    cluster.stop(2).await;
                    cluster.stop(1).await;
                    cluster.set_clock_error(1, 2 * 3_600_000);
                    cluster.set_clock_error(2, 8 * 24 * 3_600_000);
                    cluster.boot(1).await;
                    cluster.boot(2).await;
                } else {
                    sleep(Duration::from_secs(20)).await;
                    cluster.set_clock_error(1, 8 * 24 * 3_600_000);
                }
                sleep(Duration::from_secs(60)).await;
                let client = cluster.client(1).await;
                let record = if is_tombstone { keyed("key", None) } else { keyed("filler", Some("first")) };
                let offset = produce(&client, "t", -1, record).await.expect("no fault");
                assert!(stays_for(&client, offset, 25).await, "{configs:?} on {nodes}");
                assert!(!stays_for(&client, offset, 90).await, "{configs:?} on {nodes}");
                cluster.stop_all().await;
            });
        }
    }
}
