//! Restored records that retention or compaction removes again return to the trash. Later records do not.

use std::time::Duration;

use model::{LeaderEpoch, Offset, Timestamp};
use private_rpc::diagnosis::TrashQuery;
use private_rpc::operations::{RestoreRecords, RestoreTopic};
use records::batch::{BatchBuilder, NewRecord};
use tokio::time::sleep;
use wire::list_offsets::EARLIEST;

use crate::restored_offsets::{delete, restore};
use crate::support::records::{configure, create_on, delete_records, offset_at, produce, wait_for_isr};
use crate::support::{Client, Cluster, run, trash};

const SETTLE: Duration = Duration::from_secs(2);
/// The time for one retention check or compaction.
const INTERVAL: Duration = Duration::from_secs(30);

/// Starts `t` on nodes 2 and 3 with one record. Also returns a client of node 1.
async fn start(configs: &[(&str, &str)]) -> (Cluster, Client) {
    let extra = "log.retention.check.interval.ms=30000\nlog.cleaner.backoff.ms=30000\nauto.leader.rebalance.enable=false\n";
    let cluster = Cluster::start_configured(1, 3, extra).await;
    let client = cluster.client(1).await;
    create_on(&client, "t", &[2, 3], &[configs, &[("message.timestamp.type", "LogAppendTime")]].concat())
        .await;
    wait_for_isr(&client, "t", "2 [2, 3]").await;
    write(&cluster, 2).await;
    (cluster, client)
}

/// Produces a record to `t`, always with the same key.
pub async fn write(cluster: &Cluster, leader: i32) {
    let (mut builder, mut bytes) = (BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)), Vec::new());
    let (text, timestamp) = (Some(b"a".as_slice()), Timestamp::new(1_700_000_000_000));
    builder.push(&NewRecord { timestamp, key: text, value: text, ..NewRecord::default() });
    builder.finish(&mut bytes).expect("no codec");
    produce(&cluster.client(leader).await, "t", -1, bytes.into()).await.expect("it leads");
}

fn query() -> TrashQuery {
    TrashQuery { topic: "t".to_owned(), ..TrashQuery::default() }
}

#[test]
fn only_restored_records_expire_into_the_trash_after_a_restart_and_a_failover() {
    for is_in_place in [true, false] {
        run(async {
            let (mut cluster, client) = start(&[("retention.ms", "5000")]).await;
            match is_in_place {
                true => assert_eq!(delete_records(&cluster.client(2).await, "t", 1, 5_000).await, "low 1"),
                false => delete(&client, "t").await,
            }
            sleep(4 * SETTLE).await;
            let plan = match is_in_place {
                true => client.invoke(RestoreRecords { query: query() }).await,
                false => client.invoke(RestoreTopic { query: query() }).await,
            };
            assert!(plan.expect("a plan").warnings.concat().contains("exceed retention.ms=5000"));
            sleep(SETTLE).await;
            cluster.stop(2).await;
            cluster.boot(2).await;
            cluster.ready(2).await;
            sleep(INTERVAL).await;
            write(&cluster, 3).await;
            sleep(INTERVAL + 4 * SETTLE).await;
            assert_eq!(offset_at(&cluster.client(3).await, "t", EARLIEST).await, 2);
            let mut entries = trash::describe(&client).await;
            entries.sort();
            assert_eq!(entries, ["2 retention-changed 0..1", "3 retention-changed 0..1"]);
            configure(&client, 2, "t", "retention.ms", "-1").await;
            sleep(SETTLE).await;
            let plan = client.invoke(RestoreRecords { query: query() }).await.expect("a plan");
            assert!(!plan.warnings.concat().contains("retention"));
        });
    }
}

#[test]
fn the_first_compaction_after_a_restore_uses_the_trash() {
    run(async {
        let (cluster, client) =
            start(&[("cleanup.policy", "compact"), ("internal.segment.bytes", "100")]).await;
        write(&cluster, 2).await;
        write(&cluster, 2).await;
        delete(&client, "t").await;
        restore(&client, "t", "t").await;
        sleep(2 * INTERVAL).await;
        let entries = trash::describe(&client).await.join(", ");
        assert!(entries.contains("2 compaction-changed 0.."), "{entries}");
    });
}

#[test]
fn a_restore_in_place_warns_of_expired_tombstones_in_a_compacted_topic() {
    for (policy, expected) in [("compact,delete", true), ("delete", false)] {
        run(async {
            let (cluster, client) = start(&[("cleanup.policy", policy)]).await;
            assert_eq!(delete_records(&cluster.client(2).await, "t", 1, 5_000).await, "low 1");
            sleep(SETTLE).await;
            let plan = client.invoke(RestoreRecords { query: query() }).await.expect("a plan");
            assert_eq!(plan.warnings.concat().contains("tombstone"), expected, "{plan:?}");
        });
    }
}
