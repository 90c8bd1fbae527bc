//! Restores while brokers with the records are down, or while copies are missing or damaged.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::ClusterClient;
use client::trash::await_serving;
use config::ClientSecurity;
use disk::Disk;
use private_rpc::diagnosis::TrashQuery;
use private_rpc::operations::{PurgeTrash, RestoreRecords, RestoreTopic};

use crate::restored_offsets::{delete, restore};
use crate::support::records::{self, batch, create_on, fetch, offset_at, produce, wait_for_isr};
use crate::support::{Cluster, run, trash};

#[test]
fn the_first_isr_member_that_returns_leads() {
    for (first, second) in [(2, 3), (3, 2)] {
        run(async {
            let mut cluster = Cluster::start_with(1, 3).await;
            let client = cluster.client(1).await;
            create_on(&client, "t", &[2, 3], &[]).await;
            let leader = cluster.client(2).await;
            wait_for_isr(&leader, "t", "2 [2, 3]").await;
            assert_eq!(produce(&leader, "t", -1, batch(&["a", "b"], None)).await, Ok(0));
            delete(&client, "t").await;
            tokio::time::sleep(Duration::from_secs(2)).await;
            cluster.stop(2).await;
            cluster.stop(3).await;
            restore(&client, "t", "").await;
            cluster.boot(first).await;
            wait_for_isr(&client, "t", &format!("{first} [{first}]")).await;
            cluster.boot(second).await;
            wait_for_isr(&client, "t", &format!("{first} [2, 3]")).await;
            let leader = cluster.client(first).await;
            assert_eq!(produce(&leader, "t", -1, batch(&["c"], None)).await, Ok(2));
            assert_eq!(offset_at(&leader, "t", -2).await, 0);
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_restore_warns_unless_the_leaders_serve_its_records() {
    run(async {
        let cluster = Cluster::start_with(1, 2).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2], &[]).await;
        let leader = cluster.client(2).await;
        wait_for_isr(&leader, "t", "2 [2]").await;
        assert_eq!(produce(&leader, "t", -1, batch(&["a", "b"], None)).await, Ok(0));
        delete(&client, "t").await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        let query = TrashQuery { topic: "t".to_owned(), ..TrashQuery::default() };
        let mut plan = client.invoke(RestoreTopic { query }).await.expect("the topic is restored");
        let (network, addresses) = (Arc::new(cluster.network.host("client")), vec![(cluster.host(1), 9092)]);
        let mut admin = ClusterClient::on_network(network, addresses, &ClientSecurity::default(), None)
            .expect("valid settings");
        plan.warnings.clear();
        assert!(Box::pin(await_serving(&mut admin, &mut plan)).await);
        assert!(plan.warnings.is_empty(), "{:?}", plan.warnings);

        // The leader now lacks one of the planned records.
        plan.partitions[0].end_offset += 1;
        assert!(!Box::pin(await_serving(&mut admin, &mut plan)).await);
        assert!(
            plan.warnings.concat().contains("'t' do not serve all restored records"),
            "{:?}",
            plan.warnings
        );
        cluster.stop_all().await;
    });
}

#[test]
fn records_that_only_a_later_broker_has_stay_in_the_trash_as_a_stray() {
    run(async {
        let mut cluster = Cluster::start_with(1, 3).await;
        let client = cluster.client(1).await;
        // Broker 3 stays in the ELR, so the restore awaits it too.
        create_on(&client, "t", &[2, 3], &[("min.insync.replicas", "2")]).await;
        let leader = cluster.client(2).await;
        wait_for_isr(&leader, "t", "2 [2, 3]").await;
        assert_eq!(produce(&leader, "t", -1, batch(&["a"], None)).await, Ok(0));
        cluster.stop(3).await;
        assert_eq!(produce(&leader, "t", 1, batch(&["b"], None)).await, Ok(1));
        delete(&client, "t").await;
        cluster.stop(2).await;
        restore(&client, "t", "").await;
        cluster.boot(3).await;
        wait_for_isr(&client, "t", "3 [3]").await;
        cluster.boot(2).await;
        wait_for_isr(&client, "t", "3 [2, 3]").await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        let entries = trash::entries(&client).await;
        let found: Vec<_> =
            entries.iter().map(|it| (it.cause.as_str(), it.start_offset, it.end_offset)).collect();
        assert_eq!(found, [("stray", 1, 2)]);
        cluster.stop_all().await;
    });
}

#[test]
fn a_replica_whose_entry_lacks_a_segment_copies_the_intact_log() {
    for lost in 0..3 {
        run(async {
            let mut cluster = Cluster::start_with(1, 3).await;
            let client = cluster.client(1).await;
            // Recovery accepts a gap between synced segments.
            create_on(&client, "t", &[2, 3], &[("internal.segment.bytes", "100"), ("flush.messages", "1")])
                .await;
            let leader = cluster.client(2).await;
            wait_for_isr(&leader, "t", "2 [2, 3]").await;
            for offset in 0..3 {
                assert_eq!(produce(&leader, "t", -1, batch(&["a"], None)).await, Ok(offset));
            }
            delete(&client, "t").await;
            tokio::time::sleep(Duration::from_secs(2)).await;
            let entries = trash::entries(&client).await;
            let entry = entries.iter().find(|it| it.broker_id == 2).expect("an entry");
            let segment = Path::new(&entry.path).join(format!("{lost:020}.log"));
            cluster.disk(2).remove_file(&segment).expect("it exists");
            restore(&client, "t", "").await;
            wait_for_isr(&client, "t", "3 [2, 3]").await;
            cluster.stop(3).await;
            wait_for_isr(&leader, "t", "2 [2]").await;
            let (_, id) = records::leader(&leader, "t").await;
            let fetched = fetch(&leader, id, lost, 1_000).await;
            assert!(fetched.starts_with(&format!("@{lost} a")), "{fetched}");
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_broker_that_missed_a_restore_retains_its_copy_for_the_last_deletion() {
    for (is_purged, live_seconds) in [(true, 0), (false, 130)] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 2, "log.trash.retention.ms=120000\n").await;
            let client = cluster.client(1).await;
            create_on(&client, "t", &[2], &[]).await;
            let leader = cluster.client(2).await;
            wait_for_isr(&leader, "t", "2 [2]").await;
            assert_eq!(produce(&leader, "t", -1, batch(&["a", "b"], None)).await, Ok(0));
            delete(&client, "t").await;
            tokio::time::sleep(Duration::from_secs(2)).await;
            cluster.stop(2).await;
            restore(&client, "t", "").await;
            if is_purged {
                client.invoke(PurgeTrash { query: TrashQuery::default() }).await.expect("a purge");
            }
            tokio::time::sleep(Duration::from_secs(live_seconds)).await;
            delete(&client, "t").await;
            cluster.boot(2).await;
            tokio::time::sleep(Duration::from_secs(20)).await;
            assert_eq!(trash::describe(&client).await, ["2 topic-deleted 0..2"]);
            restore(&client, "t", "").await;
            wait_for_isr(&client, "t", "2 [2]").await;
            let leader = cluster.client(2).await;
            assert_eq!(produce(&leader, "t", -1, batch(&["c"], None)).await, Ok(2));
            cluster.stop_all().await;
        });
    }
}

#[test]
fn live_records_survive_the_loss_of_the_only_broker_with_restored_ones() {
    run(async {
        let mut cluster = Cluster::start_with(1, 3).await;
        let (client, leader) = (cluster.client(1).await, cluster.client(2).await);
        create_on(&client, "t", &[2], &[]).await;
        wait_for_isr(&leader, "t", "2 [2]").await;
        assert_eq!(produce(&leader, "t", -1, batch(&["deleted"], None)).await, Ok(0));
        assert_eq!(produce(&leader, "t", -1, batch(&["live"], None)).await, Ok(1));
        assert_eq!(records::delete_records(&leader, "t", 1, 5_000).await, "low 1");
        records::reassign(&client, "t", &[2, 1, 3]).await;
        wait_for_isr(&client, "t", "2 [1, 2, 3]").await;
        let query = TrashQuery { topic: "t".to_owned(), ..TrashQuery::default() };
        assert_eq!(client.invoke(RestoreRecords { query }).await.expect("a plan").target, "t-restored");
        cluster.kill_for_restart(2);
        wait_for_isr(&client, "t", "1 [1, 3]").await;
        let (_, id) = records::leader(&client, "t").await;
        let fetched = fetch(&client, id, 1, 1_000).await;
        assert!(fetched.starts_with("@1 live"), "{fetched}");
        cluster.stop_all().await;
    });
}
