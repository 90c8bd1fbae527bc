//! The retention of a copy: its start at a promotion, and the source's defaults.

use std::time::Duration;

use private_rpc::operations::{DescribeNode, MirrorAction};
use tokio::time::sleep;

use super::{SINGLE, Sites, await_partitions, config, eventually, make_writable, status, values};
use crate::support::content::RecordWriter;
use crate::support::records::{configure, create, create_on, leader};
use crate::support::{Cluster, run, trash};

const MINUTE_MS: i64 = 60_000;

/// Copies a record of this age to three brokers. The retention is 10 minutes, but the source does not apply it.
async fn mirror_expired(age_ms: i64) -> Sites {
    let local = Cluster::start_configured(1, 3, "log.retention.check.interval.ms=1000").await;
    let source =
        local.start_beside(1, format!("{SINGLE}log.retention.check.interval.ms=3600000").leak()).await;
    // Past the source's first check of its retention.
    sleep(Duration::from_secs(60)).await;
    let client = source.client(1).await;
    create(&client, "t", 1, 1, &[("retention.ms", "600000"), ("segment.ms", "1000")]).await;
    leader(&client, "t").await;
    let mut writer = RecordWriter::new(&client, "t");
    writer.timestamp -= age_ms;
    writer.put(None, "key", Some("value")).await;
    let sites = Sites { source, local };
    sites.mirror(&[("replication.factor", "3")]).await;
    await_partitions(&sites.local, |it| it.end_offset == 1).await;
    sleep(Duration::from_secs(2)).await;
    sites
}

#[test]
fn retention_after_a_promotion_uses_the_trash_and_reports_only_overdue_records() {
    for action in [MirrorAction::Promote, MirrorAction::FailOver] {
        for (age_ms, expected) in [(20 * MINUTE_MS, 0), (600 * MINUTE_MS, 1)] {
            run(async {
                let mut sites = mirror_expired(age_ms).await;
                sites.local.stop(3).await;
                make_writable(&sites.local, action).await;
                sleep(Duration::from_secs(10)).await;
                sites.local.boot(3).await;
                sites.local.ready(3).await;
                let client = sites.local.client(1).await;
                let entries = eventually(async || trash::describe(&client).await, |it| it.len() == 3).await;
                assert!(entries.iter().all(|it| it.ends_with(" 0..1")), "{entries:?}");
                for id in [1, 2] {
                    let client = sites.local.client(id).await;
                    let facts = client.invoke(DescribeNode {}).await.expect("the facts");
                    assert_eq!(facts.records.expect("it is a broker").trash.len(), expected, "{entries:?}");
                }
                sites.stop().await;
            });
        }
    }
}

#[test]
fn a_shorter_default_needs_all_source_brokers_and_nothing_else_waits_for_them() {
    run(async {
        let local = Cluster::start_configured(1, 1, SINGLE).await;
        let mut sites = Sites { source: local.start_beside(3, SINGLE).await, local };
        let client = sites.source.client(1).await;
        create_on(&client, "t", &[1], &[]).await;
        leader(&client, "t").await;
        sites.mirror(&[]).await;
        sleep(Duration::from_secs(10)).await;
        sites.source.stop(3).await;
        sleep(Duration::from_secs(10)).await;
        configure(&client, 4, "", "log.retention.ms", "3600000").await;
        configure(&client, 2, "t", "delete.retention.ms", "7000").await;
        create_on(&client, "u", &[1], &[]).await;
        eventually(async || config(&sites.local, "delete.retention.ms").await, |it| it == "7000").await;
        eventually(async || status(&sites.local).await.partitions.len(), |it| *it == 2).await;
        assert_eq!(config(&sites.local, "retention.ms").await, "604800000");
        sites.source.boot(3).await;
        sites.source.ready(3).await;
        eventually(async || config(&sites.local, "retention.ms").await, |it| it == "3600000").await;
        sites.stop().await;
    });
}

#[test]
fn mirrored_records_that_expire_long_after_a_promotion_go_to_the_trash() {
    run(async {
        let sites = mirror_expired(6 * MINUTE_MS).await;
        let client = sites.local.client(1).await;
        configure(&client, 4, "", "log.trash.retention.ms", "30000").await;
        make_writable(&sites.local, MirrorAction::Promote).await;
        sleep(Duration::from_secs(50)).await;
        while trash::describe(&client).await.is_empty() {
            sleep(Duration::from_secs(5)).await;
        }
        let entries = eventually(async || trash::describe(&client).await, |it| it.len() == 3).await;
        assert!(entries.iter().all(|it| it.ends_with(" retention-changed 0..1")), "{entries:?}");
        sites.stop().await;
    });
}

#[test]
fn compaction_after_a_promotion_uses_the_trash_only_if_it_was_just_enabled() {
    for (policy, is_changed) in [("compact", false), ("delete", true)] {
        run(async {
            let local = Cluster::start_configured(1, 1, SINGLE).await;
            let sites = Sites { source: local.start_beside(1, SINGLE).await, local };
            let source = sites.source.client(1).await;
            create(&source, "t", 1, 1, &[("cleanup.policy", policy)]).await;
            leader(&source, "t").await;
            for value in ["a", "b"] {
                RecordWriter::new(&source, "t").put(None, "key", Some(value)).await;
            }
            sites.mirror(&[]).await;
            await_partitions(&sites.local, |it| it.end_offset == 2).await;
            configure(&source, 2, "t", "cleanup.policy", "compact").await;
            sleep(Duration::from_secs(30)).await;
            eventually(async || config(&sites.local, "cleanup.policy").await, |it| it == "compact").await;
            make_writable(&sites.local, MirrorAction::Promote).await;
            let client = sites.local.client(1).await;
            configure(&client, 2, "t", "internal.segment.bytes", "100").await;
            sleep(Duration::from_secs(2)).await;
            RecordWriter::new(&client, "t").put(None, "roll", Some("c")).await;
            eventually(async || values(&sites.local).await, |it| it == "b c").await;
            let entries = trash::describe(&client).await.join(", ");
            assert_eq!(entries.contains("compaction-changed"), is_changed, "{entries}");
            sites.stop().await;
        });
    }
}
