//! Full disks. Produce requests are rejected while there is still space for internal writes, replication
//! pauses when there is less, and both resume automatically when space is freed.

use std::path::Path;
use std::time::Duration;

use disk::Disk;
use model::ErrorCode;
use private_rpc::diagnosis::{TrashQuery, fault_kind};
use private_rpc::operations::{DescribeNode, RestoreRecords};
use wire::list_offsets::{EARLIEST, LATEST};
use wire::messages::{Bytes, DeleteTopicsRequest, ResponseKind, topic};

use crate::support::content::read_committed;
use crate::support::groups::TestGroup;
use crate::support::records::{
    batch, configure, create, create_on, delete_records, fetch, leader, offset_at, produce, produce_request,
    wait_for_isr,
};
use crate::support::{Client, Cluster, format_dir, run, trash};

/// The value of `log.dir.reserve.bytes` in these tests.
const RESERVE: u64 = 200_000;
const WITH_RESERVE: &str = "log.dir.reserve.bytes=200000\noffsets.topic.num.partitions=1\noffsets.topic.replication.factor=1\n\
     replica.lag.time.max.ms=2000\n";
/// Each segment holds one or two batches.
pub const SMALL: [(&str, &str); 2] = [("internal.segment.bytes", "20000"), ("file.delete.delay.ms", "1000")];
const BY_APPEND_TIME: [(&str, &str); 2] =
    [("retention.ms", "4000"), ("message.timestamp.type", "LogAppendTime")];
const BY_SIZE: [(&str, &str); 1] = [("retention.bytes", "500000")];
const BY_DELETE_RECORDS: [(&str, &str); 1] = [("retention.ms", "-1")];

pub fn large(letter: &str) -> Bytes {
    batch(&[&letter.repeat(10_000)], None)
}

/// Leaves `bytes` of free space on a node's disk and waits for the node to notice.
pub async fn set_free_space(cluster: &Cluster, id: i32, bytes: u64) {
    let disk = cluster.disk(id);
    disk.set_capacity(Some(disk.used_bytes() + bytes));
    tokio::time::sleep(Duration::from_secs(2)).await;
}

/// Produces until a request fails with KAFKA_STORAGE_ERROR. Returns the number of accepted batches.
async fn produce_until_rejected(client: &Client, name: &str) -> i64 {
    for accepted in 0..100 {
        match produce(client, name, -1, large("x")).await {
            Ok(_) => {}
            Err(code) => {
                assert_eq!(code, ErrorCode::KafkaStorageError);
                return accepted;
            }
        }
    }
    panic!("no batch was rejected");
}

/// Retries until a batch is accepted, as clients do.
async fn produce_with_retries(client: &Client, name: &str) -> i64 {
    for _ in 0..300 {
        match produce(client, name, 1, large("y")).await {
            Ok(offset) => return offset,
            Err(code) => assert_eq!(code, ErrorCode::KafkaStorageError),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("the partition does not recover");
}

/// Creates and deletes a topic of 300 KB for each name.
async fn fill_trash(client: &Client, names: &[&str]) {
    for &name in names {
        create(client, name, 1, 1, &SMALL).await;
        leader(client, name).await;
        for _ in 0..30 {
            produce(client, name, -1, large("x")).await.expect("the disk has space");
        }
        let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic(name)]);
        client.send(5, delete.with_timeout_ms(10_000)).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
}

/// Returns the names, sorted and concatenated.
async fn topics_in_trash(client: &Client) -> String {
    let mut topics: Vec<String> = trash::entries(client).await.into_iter().map(|it| it.topic).collect();
    topics.sort();
    topics.concat()
}

/// Starts a node with the topic `t`, and `a` to `f` in the trash. Its disk frees space late, and is 50 KB short.
async fn start_with_delayed_freeing() -> (Cluster, Client) {
    let config = format!("{WITH_RESERVE}log.trash.min.free.bytes=1000000\n").leak();
    let cluster = Cluster::start_configured(1, 1, config).await;
    let client = cluster.client(1).await;
    create(&client, "t", 1, 1, &[]).await;
    fill_trash(&client, &["a", "b", "c", "d", "e", "f"]).await;
    cluster.disk(1).delay_freeing(true);
    set_free_space(&cluster, 1, 950_000).await;
    (cluster, client)
}

#[test]
fn produce_stops_at_the_reserve_and_everything_else_continues() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 1, WITH_RESERVE).await;
        let client = cluster.client(1).await;
        create(&client, "t", 1, 1, &SMALL).await;
        let (_, id) = leader(&client, "t").await;
        set_free_space(&cluster, 1, RESERVE + 100_000).await;
        let count = produce_until_rejected(&client, "t").await;
        assert!((7..=10).contains(&count), "{count} batches of 10 KB fit in 100 KB");
        let request = produce_request("t", -1, large("x"));
        let ResponseKind::Produce(response) = client.send(12, request).await else {
            panic!("unexpected response type")
        };
        let message = response.responses[0].partition_responses[0].error_message.clone().unwrap_or_default();
        assert!(message.contains("200000 are reserved (log.dir.reserve.bytes)"), "{}", message.as_str());

        assert!(fetch(&client, id, count - 1, 0).await.ends_with(&format!("hw={count}")));
        create(&client, "u", 1, 1, &[]).await;
        leader(&client, "u").await;
        assert_eq!(produce(&client, "u", 1, large("x")).await, Err(ErrorCode::KafkaStorageError));
        let mut group = TestGroup::new("g");
        group.join(&cluster).await;
        assert_eq!(group.commit(&cluster, "t", &[(0, 5)]).await, "t-0 NONE");
        assert_eq!(group.offsets(&cluster, "t", &[0]).await, "5");

        drop(client);
        cluster.stop(1).await;
        cluster.boot(1).await;
        cluster.ready(1).await;
        let client = cluster.client(1).await;
        assert_eq!(produce(&client, "t", 1, large("x")).await, Err(ErrorCode::KafkaStorageError));
        assert_eq!(offset_at(&client, "t", LATEST).await, count);
        assert_eq!(group.offsets(&cluster, "t", &[0]).await, "5");
        let low = count - 1;
        assert_eq!(delete_records(&client, "t", low, 5_000).await, format!("low {low}"));
        assert_eq!(produce_with_retries(&client, "t").await, count, "rejected batches are not in the log");
        cluster.stop_all().await;
    });
}

#[test]
fn no_write_is_rejected_before_the_trash_is_empty() {
    // A slow producer leaves time for background work, and a fast one does not.
    for pause in [Duration::from_millis(500), Duration::from_millis(1)] {
        run(async {
            let cluster = Cluster::start_configured(1, 1, WITH_RESERVE).await;
            let client = cluster.client(1).await;
            create(&client, "t", 1, 1, &SMALL).await;
            set_free_space(&cluster, 1, 2_000_000).await;
            fill_trash(&client, &["a", "b", "c", "d"]).await;
            let (mut accepted, mut states) = (0, Vec::new());
            loop {
                states.push(topics_in_trash(&client).await);
                if let Err(code) = produce(&client, "t", -1, large("y")).await {
                    assert_eq!(code, ErrorCode::KafkaStorageError);
                    break;
                }
                accepted += 1;
                tokio::time::sleep(pause).await;
            }
            states.dedup();
            assert_eq!((states[0].as_str(), states[states.len() - 1].as_str()), ("abcd", ""), "{pause:?}");
            assert!(states.iter().all(|it| "abcd".ends_with(it)), "the oldest go first: {states:?}");
            assert!(accepted > 150, "{pause:?}: only {accepted} batches of 10 KB fit in 1.8 MB");
            cluster.stop_all().await;
        });
    }
}

#[test]
fn the_trash_waits_for_space_that_is_freed_late_but_not_forever() {
    for (is_freed, expected) in [(true, "bcdef"), (false, "cdef")] {
        run(async {
            let (cluster, client) = start_with_delayed_freeing().await;
            tokio::time::sleep(Duration::from_secs(30)).await;
            assert_eq!(topics_in_trash(&client).await, "bcdef");
            if is_freed {
                cluster.disk(1).delay_freeing(false);
            }
            tokio::time::sleep(Duration::from_secs(40)).await;
            assert_eq!(topics_in_trash(&client).await, expected);
            cluster.stop_all().await;
        });
    }
}

#[test]
fn log_directories_on_one_file_system_erase_one_shortage() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 1, WITH_RESERVE).await;
        cluster.stop(1).await;
        format_dir(cluster.disk(1), 1, "/b", 20);
        cluster.extra = format!("{WITH_RESERVE}log.trash.min.free.bytes=1000000\nlog.dirs=/data,/b\n").leak();
        cluster.boot(1).await;
        cluster.ready(1).await;
        let client = cluster.client(1).await;
        fill_trash(&client, &["a"]).await;
        // This takes the place of `a`, so that `b` goes to the other directory.
        create(&client, "t", 1, 1, &[]).await;
        fill_trash(&client, &["b"]).await;
        assert_eq!(trash::entries(&client).await.iter().filter(|it| it.path.starts_with("/b/")).count(), 1);
        cluster.disk(1).delay_freeing(true);
        set_free_space(&cluster, 1, 950_000).await;
        assert_eq!(topics_in_trash(&client).await, "b");
        cluster.stop_all().await;
    });
}

#[test]
fn a_busy_topic_does_not_evict_records_that_only_a_wrong_clock_has_expired() {
    for limit in [&BY_APPEND_TIME[..1], &BY_APPEND_TIME, &BY_SIZE, &BY_DELETE_RECORDS] {
        run(check_beside_a_busy_topic(limit, 50, async |cluster, is_wrong| {
            cluster.set_clock_error(1, if is_wrong { 8 * 24 * 3_600_000 } else { 0 });
        }));
    }
}

#[test]
fn a_busy_topic_does_not_evict_records_that_only_a_mistyped_default_has_expired() {
    // The typo and DeleteRecords are both commands, so only the older deletions give way first.
    for (limit, start) in [(&BY_APPEND_TIME[..], 50), (&BY_SIZE, 50), (&BY_DELETE_RECORDS, 275)] {
        run(check_beside_a_busy_topic(limit, start, async |cluster, is_wrong| {
            let value = if is_wrong { "2000" } else { "604800000" };
            configure(&cluster.client(1).await, 4, "", "log.retention.ms", value).await;
        }));
    }
}

/// Writes 300 batches to a topic with `limit`, on a disk that holds 100. From batch `fault_start` on, a fault expires the
/// records of another topic, which are then restored.
async fn check_beside_a_busy_topic(
    limit: &[(&str, &str)],
    fault_start: i64,
    set_fault: impl AsyncFn(&mut Cluster, bool),
) {
    let config = format!("{WITH_RESERVE}log.retention.check.interval.ms=1000\n").leak();
    let mut cluster = Cluster::start_configured(1, 1, config).await;
    let client = cluster.client(1).await;
    for (name, configs) in [("orders", &SMALL[..]), ("busy", &[&SMALL, limit].concat())] {
        create(&client, name, 1, 1, configs).await;
        leader(&client, name).await;
    }
    for _ in 0..30 {
        produce(&client, "orders", -1, large("x")).await.expect("the disk has space");
    }
    let capacity = cluster.disk(1).used_bytes() + 1_200_000;
    set_free_space(&cluster, 1, 1_200_000).await;
    for offset in 0..300 {
        if offset == fault_start {
            // On a small disk, a wrong clock would remove no records.
            set_free_space(&cluster, 1, 3_000_000).await;
            set_fault(&mut cluster, true).await;
            tokio::time::sleep(Duration::from_secs(3)).await;
            cluster.disk(1).set_capacity(Some(capacity));
        }
        assert_eq!(produce(&client, "busy", -1, large("y")).await, Ok(offset), "{limit:?}");
        if limit == BY_DELETE_RECORDS && offset % 10 == 0 {
            delete_records(&client, "busy", offset, 5_000).await;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert_eq!(offset_at(&client, "orders", EARLIEST).await, 30);
    set_fault(&mut cluster, false).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let query = TrashQuery { topic: "orders".to_owned(), ..TrashQuery::default() };
    let plan = client.invoke(RestoreRecords { query }).await;
    assert!(plan.as_ref().is_ok_and(|it| it.is_in_place), "{limit:?}: {plan:?}");
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(offset_at(&client, "orders", EARLIEST).await, 0, "{limit:?}");
    cluster.stop_all().await;
}

#[test]
fn a_reported_entry_is_evicted_last_and_evictions_are_reported() {
    run(async {
        let config = format!("{WITH_RESERVE}log.retention.check.interval.ms=1000\n").leak();
        let cluster = Cluster::start_configured(1, 2, config).await;
        let client = cluster.client(2).await;
        set_free_space(&cluster, 2, 2_000_000).await;
        for (name, retention) in [("t", "30000"), ("u", "-1")] {
            create_on(&client, name, &[2], &[("retention.ms", retention)]).await;
            wait_for_isr(&client, name, "2 [2]").await;
            for _ in 0..30 {
                produce(&client, name, -1, large("x")).await.expect("the disk has space");
            }
        }
        tokio::time::sleep(Duration::from_secs(3)).await;
        cluster.network.partition("n1", "n2");
        tokio::time::sleep(Duration::from_secs(60)).await;
        cluster.network.heal_partition("n1", "n2");
        tokio::time::sleep(Duration::from_secs(30)).await;
        wait_for_isr(&client, "u", "2 [2]").await;
        assert_eq!(trash::describe(&client).await, ["2 unconfirmed 0..30"]);
        configure(&client, 2, "t", "retention.ms", "-1").await;
        assert_eq!(delete_records(&client, "u", 30, 5_000).await, "low 30");
        tokio::time::sleep(Duration::from_secs(70)).await;
        for remaining in ["t", ""] {
            set_free_space(&cluster, 2, 2 * RESERVE - 50_000).await;
            assert_eq!(topics_in_trash(&client).await, remaining);
        }
        let facts = client.invoke(DescribeNode {}).await.expect("the facts");
        let faults = facts.records.expect("it is a broker").faults;
        let evicted: Vec<_> = faults.iter().map(|it| (it.kind, it.topic.as_str())).collect();
        assert_eq!(evicted, [(fault_kind::REPORTED_TRASH_EVICTED, "t"), (fault_kind::TRASH_EVICTED, "u")]);
        cluster.stop_all().await;
    });
}

#[test]
fn eviction_follows_the_writes_while_no_space_is_freed() {
    run(async {
        let (cluster, client) = start_with_delayed_freeing().await;
        // The shortage grows to 450 KB, and then to 830 KB, when the free space is already below the reserve.
        for (batches, expected) in [(40, "cdef"), (37, "def")] {
            for _ in 0..batches {
                produce(&client, "t", -1, large("x")).await.expect("the trash has entries");
            }
            tokio::time::sleep(Duration::from_secs(3)).await;
            assert_eq!(topics_in_trash(&client).await, expected);
        }
        let accepted = 77 + produce_until_rejected(&client, "t").await;
        let remaining = topics_in_trash(&client).await;
        assert!(remaining.ends_with("ef"), "erasing more frees nothing sooner, but only {remaining} remains");
        let free = cluster.disk(1).free_bytes(Path::new("/data")).expect("no fault");
        assert!(free > RESERVE / 2, "only {free} bytes remain for replication and metadata");
        cluster.disk(1).delay_freeing(false);
        assert_eq!(produce(&client, "t", -1, large("x")).await, Ok(accepted));
        cluster.stop_all().await;
    });
}

#[test]
fn low_disk_space_triggers_retention_and_the_reserve_is_dynamic() {
    run(async {
        let cluster = Cluster::start_configured(1, 1, WITH_RESERVE).await;
        let client = cluster.client(1).await;
        let [segment, delay] = SMALL;
        create(&client, "t", 1, 1, &[segment, delay, ("retention.bytes", "40000")]).await;
        leader(&client, "t").await;
        for _ in 0..10 {
            produce(&client, "t", 1, large("x")).await.expect("the disk has space");
        }
        set_free_space(&cluster, 1, RESERVE - 10_000).await;
        assert_eq!(produce(&client, "t", 1, large("x")).await, Err(ErrorCode::KafkaStorageError));
        let start = tokio::time::Instant::now();
        assert_eq!(produce_with_retries(&client, "t").await, 10);
        let elapsed = start.elapsed();
        assert!(
            elapsed < Duration::from_secs(20),
            "recovery took {elapsed:?}; regular retention runs after 300 s"
        );

        set_free_space(&cluster, 1, RESERVE / 4).await;
        configure(&client, 2, "t", "retention.bytes", "-1").await;
        assert_eq!(produce(&client, "t", 1, large("x")).await, Err(ErrorCode::KafkaStorageError));
        configure(&client, 4, "1", "log.dir.reserve.bytes", "0").await;
        assert_eq!(produce_with_retries(&client, "t").await, 11);
        cluster.stop_all().await;
    });
}

#[test]
fn retention_on_a_full_disk_does_not_wait_for_an_unconfirmed_downtime() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 1, WITH_RESERVE).await;
        let (client, [segment, delay]) = (cluster.client(1).await, SMALL);
        create(&client, "t", 1, 1, &[segment, delay, ("retention.ms", "1800000")]).await;
        leader(&client, "t").await;
        set_free_space(&cluster, 1, RESERVE + 100_000).await;
        let accepted = produce_until_rejected(&client, "t").await;
        cluster.stop(1).await;
        cluster.set_clock_error(1, 3_000_000);
        cluster.boot(1).await;
        cluster.ready(1).await;
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(produce(&cluster.client(1).await, "t", 1, large("x")).await, Ok(accepted));
    });
}

#[test]
fn replication_continues_within_the_reserve_and_pauses_below_half_of_it() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 3, WITH_RESERVE).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3], &SMALL).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let (_, id) = leader(&client, "t").await;
        let second = cluster.client(2).await;
        set_free_space(&cluster, 3, RESERVE - 10_000).await;
        assert_eq!(produce(&second, "t", -1, large("a")).await, Ok(0));
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        // Produces more than the follower's disk could hold.
        let before = cluster.disk(3).used_bytes();
        set_free_space(&cluster, 3, RESERVE / 4).await;
        for number in 1..=20 {
            assert_eq!(produce(&second, "t", 1, large("b")).await, Ok(number));
        }
        wait_for_isr(&client, "t", "2 [2]").await;
        assert!(cluster.disk(3).used_bytes() < before + 20_000, "the follower appended nothing");
        assert_eq!(produce(&second, "t", -1, large("c")).await, Ok(21), "the leader still accepts writes");
        cluster.disk(3).set_capacity(None);
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        cluster.stop(2).await;
        wait_for_isr(&client, "t", "3 [3]").await;
        let third = cluster.client(3).await;
        assert_eq!(offset_at(&third, "t", LATEST).await, 22);
        let consumed = read_committed(&third, id, 0).await;
        let values = consumed.records.values().filter_map(|(_, value)| value.clone());
        let letters: String = values.map(|value| value.chars().next().unwrap_or('?')).collect();
        assert_eq!(letters, format!("a{}c", "b".repeat(20)));
        cluster.stop_all().await;
    });
}

#[test]
fn completely_full_disk_takes_no_log_offline() {
    run(async {
        let unreserved = "log.dir.reserve.bytes=0\nreplica.lag.time.max.ms=2000\n";
        let mut cluster = Cluster::start_configured(1, 3, unreserved).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3], &SMALL).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let (_, id) = leader(&client, "t").await;
        let second = cluster.client(2).await;
        for free_bytes in [0, 5_000, 11_000] {
            let end = offset_at(&second, "t", LATEST).await;
            // Fills the leader's disk, then the follower's.
            set_free_space(&cluster, 2, free_bytes).await;
            let accepted = produce_until_rejected(&second, "t").await;
            assert!(accepted <= 1, "{accepted}");
            cluster.disk(2).set_capacity(None);
            assert_eq!(produce_with_retries(&second, "t").await, end + accepted);
            set_free_space(&cluster, 3, free_bytes).await;
            for _ in 0..3 {
                produce(&second, "t", 1, large("z")).await.expect("the leader's disk has space");
            }
            wait_for_isr(&client, "t", "2 [2]").await;
            cluster.disk(3).set_capacity(None);
            wait_for_isr(&client, "t", "2 [2, 3]").await;
        }
        let end = offset_at(&second, "t", LATEST).await;
        cluster.stop(2).await;
        wait_for_isr(&client, "t", "3 [3]").await;
        let third = cluster.client(3).await;
        assert_eq!(offset_at(&third, "t", LATEST).await, end);
        assert!(fetch(&third, id, end - 1, 0).await.ends_with(&format!("hw={end}")));
        cluster.stop_all().await;
    });
}

/// Node 1 is the only voter and leads `t`, and node 2 is a broker that follows it.
#[test]
fn a_node_starts_on_a_disk_without_free_bytes_and_retention_frees_space() {
    for (full, is_killed) in [(1, false), (1, true), (2, false), (2, true)] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 2, WITH_RESERVE).await;
            cluster.stop(full).await;
            cluster.disk(full).set_capacity(Some(2_000_000));
            cluster.boot(full).await;
            cluster.ready(full).await;
            let client = cluster.client(1).await;
            create_on(&client, "t", &[1, 2], &SMALL).await;
            wait_for_isr(&client, "t", "1 [1, 2]").await;
            for offset in 0..40 {
                assert_eq!(produce(&client, "t", -1, large("x")).await, Ok(offset));
            }
            // Lets the high watermark reach the checkpoints.
            tokio::time::sleep(Duration::from_secs(6)).await;
            match is_killed {
                true => cluster.kill_for_restart(full),
                false => cluster.stop(full).await,
            }
            let disk = cluster.disk(full).clone();
            disk.set_capacity(Some(2_000_000));
            let filler = vec![0; usize::try_from(2_000_000 - disk.used_bytes()).expect("in range")];
            disk::write_atomically(&disk, Path::new("/filler"), &filler).expect("it just fits");

            cluster.boot(full).await;
            cluster.ready(full).await;
            configure(&cluster.client(1).await, 2, "t", "retention.bytes", "20000").await;
            tokio::time::sleep(Duration::from_secs(15)).await;
            let free = disk.free_bytes(Path::new("/data")).expect("no fault");
            assert!(free > 300_000, "node {full}, killed: {is_killed}: {free} bytes are free");
            let client = cluster.client(1).await;
            let (leader, _) = leader(&client, "t").await;
            wait_for_isr(&client, "t", &format!("{leader} [1, 2]")).await;
            assert_eq!(produce_with_retries(&cluster.client(leader).await, "t").await, 40);
            cluster.stop_all().await;
        });
    }
}

#[test]
fn retention_frees_space_while_the_active_segment_cannot_be_rolled() {
    run(async {
        let cluster = Cluster::start_configured(1, 2, WITH_RESERVE).await;
        let (client, disk) = (cluster.client(2).await, cluster.disk(2));
        create_on(&client, "t", &[2], &[&SMALL[..], &[("retention.ms", "30000")]].concat()).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        for offset in 0..40 {
            assert_eq!(produce(&client, "t", -1, large("x")).await, Ok(offset));
        }
        tokio::time::sleep(Duration::from_secs(10)).await;
        disk.set_capacity(Some(disk.used_bytes()));
        tokio::time::sleep(Duration::from_secs(40)).await;
        assert!(disk.free_bytes(Path::new("/data")).expect("no fault") > 300_000);
    });
}

#[test]
fn a_corrupt_log_that_cannot_be_set_aside_stays_whole_and_alone_is_offline() {
    run(async {
        let mut cluster = Cluster::start_with(1, 2).await;
        let client = cluster.client(2).await;
        for name in ["t", "other"] {
            create_on(&client, name, &[2], &[]).await;
            wait_for_isr(&client, name, "2 [2]").await;
        }
        for offset in 0..40 {
            assert_eq!(produce(&client, "t", -1, large("x")).await, Ok(offset));
        }
        cluster.kill_for_restart(2);
        let (disk, segment) = (cluster.disk(2).clone(), Path::new("/data/t-0/00000000000000000000.log"));
        let len = disk.file_len(segment).expect("it exists");
        disk.flip(segment, 200, 1).expect("it exists");
        disk.set_capacity(Some(disk.used_bytes() + len / 2));
        cluster.boot(2).await;
        cluster.ready(2).await;
        assert_eq!(produce_with_retries(&cluster.client(2).await, "other").await, 0);
        assert_eq!(disk.file_len(segment).expect("it exists"), len);
    });
}

#[test]
fn a_new_partition_waits_for_space_and_fails_no_other_log() {
    run(async {
        let cluster = Cluster::start_configured(1, 2, WITH_RESERVE).await;
        let client = cluster.client(2).await;
        create_on(&client, "t", &[2], &[]).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
        cluster.disk(2).require_space_for_dirs(3 * RESERVE);
        set_free_space(&cluster, 2, 2 * RESERVE).await;
        create_on(&cluster.client(1).await, "u", &[2], &[]).await;
        create_on(&cluster.client(1).await, "replicated", &[2, 1], &[]).await;
        wait_for_isr(&client, "replicated", "1 [1]").await;
        assert_eq!(fetch(&client, leader(&client, "t").await.1, 0, 0).await, "@0 a hw=1");
        assert!(produce(&client, "u", 1, large("x")).await.is_err());
        cluster.disk(2).set_capacity(None);
        assert_eq!(produce_with_retries(&client, "u").await, 0);
        wait_for_isr(&client, "replicated", "1 [1, 2]").await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        let facts = cluster.client(1).await.invoke(DescribeNode {}).await.expect("the facts");
        assert!(facts.damaged_partitions.is_empty());
    });
}
