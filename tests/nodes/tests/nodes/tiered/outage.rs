//! Reads of local records while the remote storage hangs.

use std::time::Duration;

use private_rpc::diagnosis::TrashQuery;
use private_rpc::operations::{ListTrash, RestoreRecords};
use tokio::time::{Instant, sleep};
use wire::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::messages::{BrokerId, OffsetForLeaderEpochRequest, ResponseKind, topic};

use super::faulty::{Fault, RETRIES, fail_over, start};
use super::{CONFIGS, EARLIEST_LOCAL, LATEST, read, share_consume, wait_for_local_start, write};
use crate::restored_offsets::delete;
use crate::share_groups::join;
use crate::support::content::read_committed_within;
use crate::support::groups::TestGroup;
use crate::support::records::{configure, delete_records, offset_at, wait_for_isr};
use crate::support::{formatted, run};

const MAX_TIMESTAMP: i64 = -3;
const APPEND_TIME: (&str, &str) = ("message.timestamp.type", "LogAppendTime");
/// The wall clock when a test cluster starts.
const WALL_AT_START: i64 = 1_700_000_000_000;

#[test]
fn a_new_leader_serves_its_local_records_to_every_kind_of_consumer() {
    run(async {
        let started_at = Instant::now();
        let (mut cluster, store, client, id) =
            start(&[CONFIGS[0], CONFIGS[1], CONFIGS[2], APPEND_TIME]).await;
        let second = cluster.client(2).await;
        write(&second, 0..40).await;
        wait_for_local_start(&second, 30).await;
        configure(&client, 32, "recent", "share.auto.offset.reset", "by_duration:PT60S").await;
        store.set(Fault::Hangs);
        sleep(Duration::from_secs(100)).await;
        let time = WALL_AT_START + i64::try_from(started_at.elapsed().as_millis()).expect("in range") - 1_000;
        write(&second, 40..49).await;
        sleep(Duration::from_secs(1)).await;
        write(&second, 49..50).await;
        let third = fail_over(&mut cluster, &client).await;
        let local = offset_at(&third, "t", EARLIEST_LOCAL).await;
        assert!((30..40).contains(&local), "{local}");
        read(&third, id, local, 50).await;
        assert_eq!(read_committed_within(&third, id, 40, 500).await.records.len(), 10);
        for (timestamp, expected) in [(LATEST, 50), (time, 40), (MAX_TIMESTAMP, 49), (WALL_AT_START, -1)] {
            assert_eq!(offset_at(&third, "t", timestamp).await, expected, "{timestamp}");
        }
        join(&cluster, &TestGroup::new("recent"), &[0]).await;
        share_consume(&third, id, "recent", 40, 50).await;
        // A follower with an empty disk replicates the local log.
        cluster.replace_disk(2, formatted(2));
        cluster.boot(2).await;
        sleep(Duration::from_secs(10)).await;
        wait_for_isr(&client, "t", "3 [2, 3]").await;
        // A broker starts, leads and loads a share group's state.
        cluster.restart(3).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        share_consume(&cluster.client(2).await, id, "recent", 40, 50).await;
        cluster.stop_all().await;
    });
}

#[test]
fn a_listing_does_not_name_a_topic_without_uploads() {
    run(async {
        let (cluster, _, _, _) = start(&CONFIGS).await;
        let leader = cluster.client(2).await;
        write(&leader, 0..1).await;
        let listing = leader.invoke(ListTrash { query: TrashQuery::default() }).await.expect("a listing");
        assert!(listing.unread_topics.is_empty());
    });
}

#[test]
fn a_listing_and_a_restore_name_the_topic_whose_remote_trash_cannot_be_read() {
    run(async {
        let (mut cluster, store, client, _) = start(&CONFIGS).await;
        let second = cluster.client(2).await;
        write(&second, 0..40).await;
        wait_for_local_start(&second, 30).await;
        assert_eq!(delete_records(&second, "t", 10, 5_000).await, "low 10");
        sleep(Duration::from_secs(5)).await;
        let query = || TrashQuery { topic: "t".to_owned(), ..TrashQuery::default() };
        // Node 1 has no faults.
        let third = cluster.client(3).await;
        let list = async || third.invoke(ListTrash { query: query() }).await.expect("a listing");
        assert!(list().await.unread_topics.is_empty());

        store.set(Fault::Hangs);
        fail_over(&mut cluster, &client).await;
        assert_eq!(list().await.unread_topics, ["t"]);
        let rejection =
            client.invoke(RestoreRecords { query: query() }).await.expect_err("nothing is listed");
        assert!(rejection.to_string().contains("remote storage cannot be read"), "{rejection}");
        delete(&client, "t").await;
        assert_eq!(list().await.unread_topics, ["t"]);

        store.set(Fault::None);
        sleep(Duration::from_secs(100)).await;
        let listing = list().await;
        assert!(listing.unread_topics.is_empty() && listing.entries.iter().any(|it| it.is_remote));
        cluster.stop_all().await;
    });
}

#[test]
fn a_search_by_time_does_not_read_uploaded_segments_that_are_still_local() {
    run(async {
        let (cluster, store, _, _) = start(&[CONFIGS[0], CONFIGS[1], APPEND_TIME]).await;
        let second = cluster.client(2).await;
        write(&second, 0..40).await;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(offset_at(&second, "t", super::LATEST_TIERED).await, 38);
        store.set(Fault::Hangs);
        assert_eq!(offset_at(&second, "t", WALL_AT_START).await, 0);
        cluster.stop_all().await;
    });
}

#[test]
fn an_epoch_does_not_end_before_records_that_retention_deleted_before_their_upload() {
    run(async {
        let (mut cluster, store, client, _) = start(&CONFIGS).await;
        let second = cluster.client(2).await;
        write(&second, 0..20).await;
        wait_for_local_start(&second, 12).await;
        store.set(Fault::WritesFail(".segment"));
        write(&second, 20..40).await;
        let third = fail_over(&mut cluster, &client).await;
        sleep(Duration::from_secs(1)).await;
        store.set(Fault::Hangs);
        write(&third, 40..80).await;
        configure(&client, 2, "t", "retention.bytes", "1500").await;
        wait_for_local_start(&third, 45).await;
        let partition =
            OffsetForLeaderPartition::default().with_current_leader_epoch(-1).with_leader_epoch(0);
        let request_topic =
            OffsetForLeaderTopic::default().with_topic(topic("t")).with_partitions(vec![partition]);
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_topics(vec![request_topic]);
        let ResponseKind::OffsetForLeaderEpoch(response) = third.send(4, request).await else {
            panic!("unexpected response type")
        };
        assert!(response.topics[0].partitions[0].end_offset >= 40, "{response:?}");
        cluster.stop_all().await;
    });
}

#[test]
fn a_deletion_that_waits_for_the_manifest_spares_later_records_at_its_offsets() {
    run(async {
        let unclean = ("unclean.leader.election.enable", "true");
        let (mut cluster, store, client, id) = start(&[CONFIGS[0], CONFIGS[1], unclean]).await;
        let second = cluster.client(2).await;
        write(&second, 0..10).await;
        sleep(Duration::from_secs(1)).await;
        store.set(Fault::Hangs);
        cluster.stop(3).await;
        write(&second, 10..30).await;
        assert_eq!(delete_records(&second, "t", 25, 1_000).await, "REQUEST_TIMED_OUT");
        cluster.network.isolate("n2");
        cluster.boot(3).await;
        sleep(Duration::from_secs(30)).await;
        wait_for_isr(&client, "t", "3 [3]").await;
        write(&cluster.client(3).await, 10..40).await;
        cluster.network.heal("n2");
        wait_for_isr(&client, "t", "3 [2, 3]").await;
        cluster.stop(3).await;
        store.set(Fault::None);
        sleep(RETRIES).await;
        read(&cluster.client(2).await, id, 10, 40).await;
        cluster.stop_all().await;
    });
}
