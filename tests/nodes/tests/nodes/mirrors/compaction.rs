//! Compacted topics, which each cluster compacts on its own.

use std::time::Duration;

use private_rpc::operations::MirrorAction;
use tokio::time::sleep;

use super::{
    SINGLE, Sites, await_partitions, call, change, eventually, make_writable, named, reverse, verify,
};
use crate::support::content::{RecordWriter, latest_values, read_committed};
use crate::support::records::{configure, create, leader, offset_at};
use crate::support::{Cluster, run};

/// Starts two clusters that compact at once, and mirrors `t` with one record.
async fn mirror_compacted(tombstone_retention_ms: &str) -> Sites {
    let settings = format!("{SINGLE}log.cleaner.backoff.ms=100").leak();
    let local = Cluster::start_configured(1, 1, settings).await;
    let sites = Sites { source: local.start_beside(1, settings).await, local };
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "1"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("delete.retention.ms", tombstone_retention_ms),
    ];
    let client = sites.source.client(1).await;
    create(&client, "t", 1, 1, &configs).await;
    RecordWriter::new(&client, "t").put(None, "deleted", Some("value")).await;
    sites.mirror(&[]).await;
    await_partitions(&sites.local, |it| it.end_offset == 1).await;
    sites
}

/// Writes a tombstone, and then ten values of another key within 20 s.
async fn delete_key(cluster: &Cluster) {
    let client = cluster.client(1).await;
    let mut writer = RecordWriter::new(&client, "t");
    writer.put(None, "deleted", None).await;
    for _ in 0..10 {
        writer.timestamp += 10;
        writer.put(None, "other", Some("value")).await;
        sleep(Duration::from_secs(2)).await;
    }
}

#[test]
fn the_gaps_of_a_compacted_source_survive_a_kill() {
    run(async {
        let local = Cluster::start_configured(1, 1, format!("{SINGLE}log.cleaner.enable=false").leak()).await;
        let source = local
            .start_beside(
                1,
                format!(
                    "{SINGLE}log.cleaner.backoff.ms=100\ntransaction.partition.verification.enable=false"
                )
                .leak(),
            )
            .await;
        let (client, mut sites) = (source.client(1).await, Sites { source, local });
        let configs = [
            ("cleanup.policy", "compact"),
            ("internal.segment.bytes", "2000"),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("segment.ms", "1"),
        ];
        create(&client, "t", 1, 1, &configs).await;
        let (id, mut writer) = (leader(&client, "t").await.1, RecordWriter::new(&client, "t"));
        writer.fill(&mut fastrand::Rng::with_seed(1), 200, 10).await;
        let expected =
            eventually(async || read_committed(&client, id, 0).await.records, |it| it.len() < 60).await;
        sites.mirror(&[]).await;
        let end = offset_at(&client, "t", -1).await;
        await_partitions(&sites.local, |it| it.end_offset == end).await;
        sites.source.kill(1);
        sites.local.kill_for_restart(1);
        sites.local.boot(1).await;
        sites.local.ready(1).await;
        let client = sites.local.client(1).await;
        let copy = read_committed(&client, leader(&client, "t").await.1, 0).await;
        assert_eq!((latest_values(&copy.records), copy.high_watermark), (latest_values(&expected), end));
        assert!(copy.records.len() <= expected.len(), "the gaps were copied");
        sites.stop().await;
    });
}

#[test]
fn tombstones_that_may_have_expired_unseen_are_reported_and_block_a_promotion() {
    for (retention_ms, is_missed) in [("3600000", false), ("5000", true)] {
        run(async {
            let sites = mirror_compacted(retention_ms).await;
            change(&sites.local, MirrorAction::Pause).await;
            delete_key(&sites.source).await;
            change(&sites.local, MirrorAction::Resume).await;
            assert_eq!(
                await_partitions(&sites.local, |it| it.end_offset == 12).await.missed_offsets > 0,
                is_missed
            );
            let blockers =
                call(&sites.local, MirrorAction::Promote, named()).await.expect("a response").blockers;
            assert_eq!(blockers.concat().contains("has missed offsets"), is_missed, "{blockers:?}");
            sites.stop().await;
        });
    }
}

#[test]
fn tombstones_that_expired_before_a_failback_are_reported() {
    run(async {
        let sites = mirror_compacted("5000").await;
        make_writable(&sites.local, MirrorAction::FailOver).await;
        delete_key(&sites.local).await;
        let back = Sites { source: sites.local, local: sites.source };
        reverse(&back).await.expect("it is accepted");
        await_partitions(&back.local, |it| it.missed_offsets > 0 || !it.failure.is_empty()).await;
        back.stop().await;
    });
}

#[test]
fn a_copy_keeps_the_records_that_follow_the_end_of_its_sources_compaction() {
    run(async {
        let sites = mirror_compacted("5000").await;
        configure(&sites.source.client(1).await, 2, "t", "cleanup.policy", "delete").await;
        delete_key(&sites.source).await;
        make_writable(&sites.local, MirrorAction::Promote).await;
        assert_eq!(verify(&sites.local).await, (12, String::new()));
        sites.stop().await;
    });
}
