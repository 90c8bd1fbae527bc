//! The start of a copy, and copying through leader changes, tiered storage and fetch sessions.

use std::time::Duration;

use model::{LeaderEpoch, Offset, Timestamp};
use private_rpc::operations::MirrorAction;
use records::batch::{BatchBuilder, NewRecord};
use tokio::time::sleep;

use super::{
    EARLIEST_LOCAL, SINGLE, Sites, await_partitions, call, change, creation, eventually, make_writable,
    reverse, start, status, values, verify, write,
};
use crate::support::records::{create, leader, next_leader, offset_at, produce};
use crate::support::{Cluster, run};
use crate::tiered::TIERED;

/// The timestamp of the records that [`write`] produces.
const TIME: i64 = 1_700_000_000_000;

async fn write_at(cluster: &Cluster, timestamp: i64, value: &str) {
    let (mut builder, mut bytes) = (BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)), Vec::new());
    let (timestamp, value) = (Timestamp::new(timestamp), Some(value.as_bytes()));
    builder.push(&NewRecord { timestamp, key: value, value, ..NewRecord::default() });
    builder.finish(&mut bytes).expect("no codec");
    write(cluster, &[]).await;
    produce(&cluster.client(1).await, "t", -1, bytes.into()).await.expect("the topic is writable");
}

#[test]
fn a_start_time_skips_older_records_unless_the_topic_is_compacted() {
    // The last time is after every record.
    for (policy, from, expected) in [
        ("delete", 0, "a b c new"),
        ("delete", 2, "b c new"),
        ("delete", 4, "new"),
        ("compact", 4, "a b c new"),
    ] {
        run(async {
            let mut sites = Sites::single(&[("cleanup.policy", policy)]).await;
            for (time, value) in (1..).zip(["a", "b", "c"]) {
                write_at(&sites.source, TIME + time, value).await;
            }
            sites.mirror(&[("from.timestamp", &(TIME + from).to_string())]).await;
            await_partitions(&sites.local, |it| it.end_offset == 3).await;
            sites.local.kill_for_restart(1);
            sites.local.boot(1).await;
            sites.local.ready(1).await;
            write_at(&sites.source, TIME, "new").await;
            await_partitions(&sites.local, |it| it.end_offset == 4 && it.missed_offsets == 0).await;
            assert_eq!(verify(&sites.local).await, (expected.split(' ').count() as i64, String::new()));
            make_writable(&sites.local, MirrorAction::Promote).await;
            assert_eq!(values(&sites.local).await, expected);
            sites.stop().await;
        });
    }
}

#[test]
fn a_failback_keeps_the_records_that_the_standby_has_skipped() {
    run(async {
        let sites = Sites::single(&[]).await;
        write(&sites.source, &["a", "b", "c"]).await;
        sites.mirror(&[("from.timestamp", &(TIME + 1).to_string())]).await;
        make_writable(&sites.local, MirrorAction::Promote).await;
        write(&sites.local, &["d"]).await;
        let back = Sites { source: sites.local, local: sites.source };
        reverse(&back).await.expect("it is accepted");
        eventually(async || values(&back.local).await, |it| it == "a b c d").await;
        back.stop().await;
    });
}

#[test]
fn a_rebuilt_cluster_copies_everything_again() {
    run(async {
        let local = Cluster::start_configured(1, 1, SINGLE).await;
        let mut sites = Sites { source: local.start_beside(1, SINGLE).await, local };
        sites.local.stop(1).await;
        let empty = sites.local.disk(1).deep_copy();
        create(&sites.source.client(1).await, "t", 1, 1, &[]).await;
        for value in ["a", "b"] {
            sites.local.replace_disk(1, empty.deep_copy());
            sites.local.boot(1).await;
            sites.local.ready(1).await;
            write(&sites.source, &[value]).await;
            sites.mirror(&[]).await;
            sites.await_copy().await;
            sites.local.stop(1).await;
        }
        sites.source.stop_all().await;
    });
}

#[test]
fn a_new_leader_deletes_nothing_that_the_source_still_has() {
    run(async {
        let mut local = Cluster::start_configured(3, 3, "log.retention.check.interval.ms=100").await;
        let source =
            local.start_beside(1, format!("{SINGLE}log.retention.check.interval.ms=3600000").leak()).await;
        // Past the source's first check of its retention.
        sleep(Duration::from_secs(60)).await;
        create(&source.client(1).await, "t", 1, 1, &[("retention.ms", "1"), ("segment.ms", "1")]).await;
        write(&source, &["a", "b"]).await;
        call(&local, MirrorAction::Create, creation(&source, &[("replication.factor", "3")]))
            .await
            .expect("it is accepted");
        for _ in 0..3 {
            await_partitions(&local, |it| it.end_offset == 2 && it.is_current).await;
            let first = leader(&local.client(1).await, "t").await.0;
            local.stop(first).await;
            sleep(Duration::from_secs(10)).await;
            let next = next_leader(&local.client(first % 3 + 1).await, "t", first).await;
            assert_eq!(offset_at(&local.client(next).await, "t", -2).await, start(&source).await);
            local.boot(first).await;
            local.ready(first).await;
        }
        assert_eq!(start(&source).await, 0);
        Sites { source, local }.stop().await;
    });
}

#[test]
fn a_tiered_source_is_copied_from_its_remote_segments() {
    run(async {
        let local = Cluster::start_configured(1, 1, SINGLE).await;
        let sites = Sites { source: local.start_beside(1, format!("{SINGLE}{TIERED}").leak()).await, local };
        let client = sites.source.client(1).await;
        let configs =
            [("remote.storage.enable", "true"), ("local.retention.ms", "1000"), ("segment.ms", "1000")];
        create(&client, "t", 1, 1, &configs).await;
        write(&sites.source, &["a", "b"]).await;
        eventually(async || offset_at(&client, "t", EARLIEST_LOCAL).await, |it| *it == 2).await;
        write(&sites.source, &["c"]).await;
        sites.mirror(&[]).await;
        make_writable(&sites.local, MirrorAction::Promote).await;
        assert_eq!(
            (values(&sites.local).await.as_str(), verify(&sites.local).await),
            ("a b c", (3, String::new()))
        );
        sites.stop().await;
    });
}

#[test]
fn an_idle_partition_stays_current_and_gets_a_record_at_once_with_or_without_a_fetch_session() {
    for slots in [1_000, 0] {
        run(async {
            let local = Cluster::start_configured(1, 1, SINGLE).await;
            let settings = format!("{SINGLE}max.incremental.fetch.session.cache.slots={slots}");
            let sites = Sites { source: local.start_beside(1, settings.leak()).await, local };
            create(&sites.source.client(1).await, "t", 20, 1, &[]).await;
            sites.mirror(&[]).await;
            for (end, idle_ms) in [(1, 30_000), (2, 700), (3, 1_900)] {
                sleep(Duration::from_millis(idle_ms)).await;
                assert!(status(&sites.local).await.partitions.iter().all(|it| it.is_current));
                write(&sites.source, &["a"]).await;
                sleep(Duration::from_millis(50)).await;
                assert_eq!(status(&sites.local).await.partitions[0].end_offset, end, "{slots} sessions");
            }
            change(&sites.local, MirrorAction::Pause).await;
            write(&sites.source, &["paused"]).await;
            sleep(Duration::from_secs(5)).await;
            assert_eq!(values(&sites.local).await, "a a a");
            sites.stop().await;
        });
    }
}

#[test]
fn a_rate_delays_the_copy_and_a_long_delay_is_reported() {
    run(async {
        let sites = Sites::single(&[]).await;
        write(&sites.source, &[&"a".repeat(6_000), "b"]).await;
        sites.mirror(&[("rate.bytes", "100")]).await;
        let delayed = await_partitions(&sites.local, |it| it.error.contains("a fetch is delayed")).await;
        assert_eq!(delayed.end_offset, 1);
        await_partitions(&sites.local, |it| it.end_offset == 2 && it.error.is_empty()).await;
        sites.stop().await;
    });
}
