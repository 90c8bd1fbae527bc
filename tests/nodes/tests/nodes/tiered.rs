//! Tiered storage (KIP-405) on running nodes. Older records move to shared remote storage, transparently to
//! clients.

mod cluster_copy;
mod damaged_objects;
mod disabling;
mod expired;
mod faulty;
mod followers;
mod missing_objects;
mod outage;
mod replaced;
mod restored;
mod trash;

use std::path::{Path, PathBuf};
use std::time::Duration;

use disk::{Disk, MemDisk};
use model::ErrorCode;
use tokio::time::Instant;
use wire::list_offsets::{EARLIEST, LATEST};
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::{
    CreateTopicsRequest, GroupId, ResponseKind, ShareFetchRequest, WireUuid, share_fetch_request, text, topic,
};

use crate::share_groups::join;
use crate::support::content::{RecordWriter, read_committed_within};
use crate::support::groups::TestGroup;
use crate::support::mounted::MOUNT;
use crate::support::records::{
    batch, configure, create_on, delete_records, fetch, leader, offset_at, produce, wait_for_isr,
};
use crate::support::{Client, Cluster, formatted, run};

pub const TIERED: &str = "remote.log.storage.system.enable=true\nremote.log.storage.location=/store\n\
                      remote.log.manager.task.interval.ms=100\nlog.retention.check.interval.ms=100\n";
/// Tiered storage with transaction verification disabled, for tests without a transaction coordinator.
const UNVERIFIED: &str = "remote.log.storage.system.enable=true\nremote.log.storage.location=/store\n\
                          remote.log.manager.task.interval.ms=100\n\
                          transaction.partition.verification.enable=false\n";
/// Three batches per segment. One or two segments stay local.
const CONFIGS: [(&str, &str); 3] =
    [("remote.storage.enable", "true"), ("internal.segment.bytes", "250"), ("local.retention.bytes", "250")];

const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING: i64 = -6;

#[test]
fn follower_on_a_full_disk_frees_the_segments_that_its_leader_has_deleted() {
    run(async {
        let configs = [CONFIGS[0], CONFIGS[1], ("file.delete.delay.ms", "100")];
        let (cluster, client, second, _) =
            start_tiered(3, format!("{TIERED}log.dir.reserve.bytes=200000").leak(), &configs).await;
        for offset in 0..30 {
            assert_eq!(produce(&second, "t", -1, batch(&["a"], None)).await, Ok(offset));
        }
        let disk = cluster.disk(3);
        let segments = || {
            let files = disk.list(Path::new("/data/t-0")).expect("it exists");
            files.iter().filter(|file| file.name.ends_with(".log")).count()
        };
        disk.set_capacity(Some(disk.used_bytes() + 50_000));
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(produce(&second, "t", 1, batch(&["a"], None)).await, Ok(30));
        tokio::time::sleep(Duration::from_secs(45)).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        assert!(segments() >= 10);
        configure(&client, 2, "t", "local.retention.bytes", "250").await;
        tokio::time::sleep(Duration::from_secs(15)).await;
        assert!(segments() <= 3, "{} segments remain", segments());
        disk.set_capacity(None);
        cluster.stop_all().await;
    });
}

#[test]
fn follower_does_not_report_a_remote_offset_as_out_of_range() {
    run(async {
        let (cluster, _, second, id) = start_tiered(3, TIERED, &CONFIGS).await;
        write(&second, 0..40).await;
        wait_for_local_start(&second, 30).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        let follower = cluster.client(3).await;
        assert_eq!(fetch(&follower, id, 5, 500).await, "NOT_LEADER_OR_FOLLOWERhw=-1");
        read(&follower, id, 39, 40).await;
        cluster.stop_all().await;
    });
}

#[test]
fn a_long_task_interval_on_the_leader_does_not_stop_retention() {
    run(async {
        let (mut cluster, ..) = start_tiered(2, TIERED, &[CONFIGS[0], ("retention.ms", "30000")]).await;
        cluster.stop(2).await;
        cluster.extra = TIERED.replace("task.interval.ms=100", "task.interval.ms=86400000").leak();
        cluster.boot(2).await;
        cluster.ready(2).await;
        let second = cluster.client(2).await;
        wait_for_isr(&second, "t", "2 [2]").await;
        write(&second, 0..3).await;
        tokio::time::sleep(Duration::from_secs(70)).await;
        assert_eq!(offset_at(&second, "t", EARLIEST).await, 3);
        cluster.stop_all().await;
    });
}

/// Starts `nodes` nodes with a tiered topic on all but node 1. Also returns a client of node 1, a client of
/// the leader (node 2) and the topic id.
async fn start_tiered(
    nodes: i32,
    config: &'static str,
    topic: &[(&str, &str)],
) -> (Cluster, Client, Client, WireUuid) {
    let cluster = Cluster::start_configured(1, nodes, config).await;
    let client = cluster.client(1).await;
    let others: Vec<i32> = (2..=nodes).collect();
    create_on(&client, "t", &others, topic).await;
    wait_for_isr(&client, "t", &format!("2 {others:?}")).await;
    let (_, id) = leader(&client, "t").await;
    let second = cluster.client(2).await;
    (cluster, client, second, id)
}

/// Tiered storage with the trash turned off, so that deleted segments vanish at once.
fn without_trash() -> &'static str {
    format!("{TIERED}log.trash.retention.ms=0\n").leak()
}

/// Produces one record per offset with acks=all. Each value is derived from its offset.
async fn write(client: &Client, range: std::ops::Range<i64>) {
    for offset in range {
        let written = produce(client, "t", -1, batch(&[&format!("r{offset}")], None)).await;
        assert_eq!(written, Ok(offset));
    }
}

/// Consumes the offsets from `from` up to `end` and checks each value.
async fn read(client: &Client, id: WireUuid, from: i64, end: i64) {
    let mut next = from;
    for _ in 0..400 {
        let fetched = fetch(client, id, next, 500).await;
        let (records, _) = fetched.rsplit_once("hw=").unwrap_or_else(|| panic!("{fetched}"));
        for word in records.split(' ').filter(|word| !word.is_empty() && !word.starts_with('@')) {
            assert_eq!(word, format!("r{next}"), "{fetched}");
            next += 1;
        }
        if next == end {
            return;
        }
    }
    panic!("read only up to {next}");
}

/// Waits until the leader's local log start offset is at least `from`.
async fn wait_for_local_start(client: &Client, from: i64) {
    let mut local_start = 0;
    for _ in 0..400 {
        local_start = offset_at(client, "t", EARLIEST_LOCAL).await;
        if local_start >= from {
            return;
        }
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
    panic!("the local log still starts at {local_start}");
}

/// Acquires the offsets from `from` up to `end` as the only member of a share group, without acknowledging
/// them.
pub async fn share_consume(client: &Client, id: WireUuid, group: &str, from: i64, end: i64) {
    let mut next = from;
    for epoch in 0..400 {
        let partition = share_fetch_request::FetchPartition::default();
        let request_topic = share_fetch_request::FetchTopic::default().with_topic_id(id);
        let request = ShareFetchRequest::default()
            .with_group_id(Some(GroupId(text(group))))
            .with_member_id(Some(text("m")))
            .with_share_session_epoch(epoch)
            .with_max_wait_ms(500)
            .with_min_bytes(1)
            .with_max_bytes(1 << 20)
            .with_max_records(100)
            .with_batch_size(100)
            .with_topics(vec![request_topic.with_partitions(vec![partition])]);
        let ResponseKind::ShareFetch(response) = client.send(1, request).await else {
            panic!("unexpected response type")
        };
        assert_eq!(response.error_code, 0);
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        for acquired in partitions.flat_map(|partition| &partition.acquired_records) {
            assert_eq!(acquired.first_offset, next, "{group}");
            next = acquired.last_offset + 1;
        }
        if next == end {
            return;
        }
    }
    panic!("{group} acquired only up to {next}");
}

fn remote_paths(cluster: &Cluster) -> Vec<String> {
    let files = cluster.shared.files().into_iter();
    files.map(|(path, _)| path.to_string_lossy().into_owned()).collect()
}

#[test]
fn consumer_reads_records_that_are_only_in_remote_storage() {
    run(async {
        let (mut cluster, client, second, id) = start_tiered(4, TIERED, &CONFIGS).await;
        write(&second, 0..40).await;
        wait_for_local_start(&second, 30).await;
        assert_eq!((offset_at(&second, "t", EARLIEST).await, offset_at(&second, "t", LATEST).await), (0, 40));
        let (tiered, pending) =
            (offset_at(&second, "t", LATEST_TIERED).await, offset_at(&second, "t", EARLIEST_PENDING).await);
        assert!(tiered >= 29 && pending == tiered + 1, "{tiered} {pending}");
        read(&second, id, 0, 40).await;
        read(&second, id, 17, 40).await;
        // The leader is killed, and the next leader has never read the remote manifest.
        cluster.kill(2);
        wait_for_isr(&client, "t", "3 [3, 4]").await;
        let third = cluster.client(3).await;
        read(&third, id, 0, 40).await;
        assert_eq!(offset_at(&third, "t", EARLIEST).await, 0);
        write(&third, 40..60).await;
        wait_for_local_start(&third, 50).await;
        read(&third, id, 0, 60).await;
        // A replica with an empty disk replicates only the leader's local log, and can then lead.
        cluster.replace_disk(2, formatted(2));
        cluster.boot(2).await;
        wait_for_isr(&client, "t", "3 [2, 3, 4]").await;
        cluster.stop(3).await;
        cluster.stop(4).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        let second = cluster.client(2).await;
        assert!(offset_at(&second, "t", EARLIEST_LOCAL).await >= 50);
        read(&second, id, 0, 60).await;
        cluster.stop_all().await;
    });
}

#[test]
fn share_group_reads_remote_records_across_a_failover() {
    run(async {
        let (mut cluster, client, second, id) = start_tiered(4, TIERED, &CONFIGS).await;
        configure(&client, 32, "all", "share.auto.offset.reset", "earliest").await;
        configure(&client, 32, "aged", "share.auto.offset.reset", "by_duration:P20000D").await;
        write(&second, 0..40).await;
        wait_for_local_start(&second, 30).await;
        for group in ["all", "aged"] {
            join(&cluster, &TestGroup::new(group), &[0]).await;
            share_consume(&second, id, group, 0, 40).await;
        }
        cluster.kill(2);
        wait_for_isr(&client, "t", "3 [3, 4]").await;
        share_consume(&cluster.client(3).await, id, "all", 0, 40).await;
        cluster.stop_all().await;
    });
}

#[test]
fn active_segment_of_an_idle_topic_is_uploaded_and_deleted_locally() {
    run(async {
        let (cluster, _, second, id) =
            start_tiered(2, TIERED, &[CONFIGS[0], ("local.retention.ms", "60000")]).await;
        write(&second, 0..5).await;
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert_eq!(offset_at(&second, "t", EARLIEST_LOCAL).await, 0);
        tokio::time::sleep(Duration::from_secs(40)).await;
        assert_eq!(offset_at(&second, "t", EARLIEST_LOCAL).await, 5);
        read(&second, id, 0, 5).await;
        write(&second, 5..7).await;
        read(&second, id, 0, 7).await;
        cluster.stop_all().await;
    });
}

#[test]
fn segments_stay_local_while_remote_storage_is_unavailable() {
    run(async {
        let (cluster, _, second, id) = start_tiered(3, TIERED, &CONFIGS).await;
        write(&second, 0..20).await;
        wait_for_local_start(&second, 12).await;
        // Simulates an unmounted remote storage.
        cluster.shared.rename(Path::new(MOUNT), Path::new("/gone")).expect("no fault");
        write(&second, 20..60).await;
        tokio::time::sleep(Duration::from_secs(60)).await;
        let tiered = offset_at(&second, "t", LATEST_TIERED).await;
        assert!(offset_at(&second, "t", EARLIEST_LOCAL).await <= tiered + 1 && tiered < 20);
        read(&second, id, 20, 60).await;
        // The error is delayed, because an immediate one would make the consumer retry in a tight loop.
        let sent_at = Instant::now();
        assert_eq!(fetch(&second, id, 0, 500).await, "KAFKA_STORAGE_ERRORhw=-1");
        assert_eq!(sent_at.elapsed(), Duration::from_millis(500));
        cluster.shared.rename(Path::new("/gone"), Path::new(MOUNT)).expect("no fault");
        wait_for_local_start(&second, 50).await;
        read(&second, id, 0, 60).await;
        cluster.stop_all().await;
    });
}

#[test]
fn log_start_moves_past_records_that_retention_deleted_before_their_upload() {
    run(async {
        let (mut cluster, client, second, id) = start_tiered(3, TIERED, &CONFIGS).await;
        write(&second, 0..20).await;
        wait_for_local_start(&second, 12).await;
        cluster.shared.rename(Path::new(MOUNT), Path::new("/gone")).expect("no fault");
        configure(&client, 2, "t", "retention.bytes", "1500").await;
        write(&second, 20..80).await;
        wait_for_local_start(&second, 45).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        // Remote storage has at least the offsets up to 12. They must not be served, or a consumer would skip
        // a gap.
        let start = offset_at(&second, "t", EARLIEST).await;
        assert_eq!(start, offset_at(&second, "t", EARLIEST_LOCAL).await);
        assert_eq!(fetch(&second, id, 5, 500).await, "OFFSET_OUT_OF_RANGEhw=-1");
        // The next leader finds them in the manifest, which was never updated.
        cluster.kill(2);
        wait_for_isr(&client, "t", "3 [3]").await;
        cluster.shared.rename(Path::new("/gone"), Path::new(MOUNT)).expect("no fault");
        let third = cluster.client(3).await;
        // The new leader has to load the manifest first.
        let mut fetched = String::new();
        for _ in 0..400 {
            fetched = fetch(&third, id, 5, 500).await;
            if fetched.starts_with("OFFSET") {
                break;
            }
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
        assert_eq!(fetched, "OFFSET_OUT_OF_RANGEhw=-1");
        assert_eq!(offset_at(&third, "t", EARLIEST).await, start);
        read(&third, id, start, 80).await;
        cluster.stop_all().await;
    });
}

#[test]
fn retention_and_delete_records_apply_to_remote_storage() {
    run(async {
        let (mut cluster, client, second, id) = start_tiered(3, without_trash(), &CONFIGS).await;
        write(&second, 0..40).await;
        wait_for_local_start(&second, 30).await;
        assert_eq!(delete_records(&second, "t", 5, 5_000).await, "low 5");
        assert_eq!(fetch(&second, id, 4, 500).await, "OFFSET_OUT_OF_RANGEhw=-1");
        read(&second, id, 5, 40).await;
        let before = segments(&cluster);
        configure(&client, 2, "t", "retention.bytes", "1500").await;
        for _ in 0..400 {
            if segments(&cluster) < before {
                break;
            }
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
        let start = offset_at(&second, "t", EARLIEST).await;
        assert!((10..30).contains(&start), "{start}");
        // The next leader has the same log start offset.
        cluster.kill(2);
        wait_for_isr(&client, "t", "3 [3]").await;
        let third = cluster.client(3).await;
        read(&third, id, start, 40).await;
        assert_eq!(offset_at(&third, "t", EARLIEST).await, start);
        cluster.stop_all().await;
    });
}

#[test]
fn timestamp_lookup_covers_local_and_remote_records() {
    run(async {
        let configs = [&CONFIGS[..], &[("message.timestamp.type", "LogAppendTime")]].concat();
        let (cluster, _, second, _) = start_tiered(2, TIERED, &configs).await;
        let mut written = Vec::new();
        for offset in 0..30 {
            tokio::time::sleep(Duration::from_millis(50)).await;
            write(&second, offset..offset + 1).await;
            written.push(offset);
        }
        wait_for_local_start(&second, 20).await;
        let start_time = 1_700_000_000_000;
        let result = [
            offset_at(&second, "t", start_time).await,
            offset_at(&second, "t", start_time + 3_600_000).await,
        ];
        assert_eq!(result, [0, -1]);
        let mut last = 0;
        for time in (start_time..start_time + 60_000).step_by(97) {
            let result = offset_at(&second, "t", time).await;
            assert!(result == -1 || (last..=last + 2).contains(&result), "{last} {result}");
            last = if result == -1 { break } else { result };
        }
        assert!(last >= 28, "only up to {last}");
        cluster.stop_all().await;
    });
}

/// Returns the number of segments in remote storage.
fn segments(cluster: &Cluster) -> usize {
    remote_paths(cluster).iter().filter(|path| path.ends_with(".segment")).count()
}

#[test]
fn deletion_that_never_reached_remote_storage_leaves_no_gap() {
    run(async {
        let (mut cluster, client, second, id) = start_tiered(3, without_trash(), &CONFIGS).await;
        write(&second, 0..20).await;
        wait_for_local_start(&second, 12).await;
        cluster.shared.rename(Path::new(MOUNT), Path::new("/gone")).expect("no fault");
        write(&second, 20..40).await;
        assert_eq!(delete_records(&second, "t", 35, 1_000).await, "REQUEST_TIMED_OUT");
        cluster.kill(2);
        wait_for_isr(&client, "t", "3 [3]").await;
        cluster.shared.rename(Path::new("/gone"), Path::new(MOUNT)).expect("no fault");
        let third = cluster.client(3).await;
        read(&third, id, 0, 40).await;
        assert_eq!(delete_records(&third, "t", 35, 5_000).await, "low 35");
        assert_eq!(offset_at(&third, "t", EARLIEST).await, 35);
        read(&third, id, 35, 40).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let base = |path: &String| path.rsplit('/').next()?.split('-').next()?.parse::<i64>().ok();
        let remaining = remote_paths(&cluster).into_iter().filter(|path| path.ends_with(".segment"));
        assert!(remaining.clone().all(|path| base(&path) > Some(30)), "{:?}", remaining.collect::<Vec<_>>());
        cluster.stop_all().await;
    });
}

#[test]
fn read_committed_skips_aborted_records_in_local_and_remote_segments() {
    run(async {
        let (cluster, _, second, id) = start_tiered(2, UNVERIFIED, &CONFIGS).await;
        let mut writer = RecordWriter::new(&second, "t");
        writer.fill(&mut fastrand::Rng::with_seed(5), 200, 9).await;
        wait_for_local_start(&second, 200).await;
        for from in [0, 50, 101] {
            let consumed = read_committed_within(&second, id, from, 500).await;
            let expected = writer.committed.range(from..);
            let expected: Vec<_> = expected.map(|(offset, record)| (*offset, record.clone())).collect();
            assert_eq!(consumed.records.into_iter().collect::<Vec<_>>(), expected, "from {from}");
        }
        cluster.stop_all().await;
    });
}

#[test]
fn isolated_old_leader_does_not_overwrite_the_new_leaders_uploads() {
    run(async {
        let (mut cluster, client, second, id) = start_tiered(3, TIERED, &CONFIGS).await;
        write(&second, 0..10).await;
        // Both leaders must have segments left to upload.
        cluster.shared.rename(Path::new(MOUNT), Path::new("/gone")).expect("no fault");
        write(&second, 10..40).await;
        cluster.network.isolate("n2");
        wait_for_isr(&client, "t", "3 [3]").await;
        cluster.shared.rename(Path::new("/gone"), Path::new(MOUNT)).expect("no fault");
        let third = cluster.client(3).await;
        write(&third, 40..60).await;
        wait_for_local_start(&third, 50).await;
        read(&third, id, 0, 60).await;
        cluster.network.heal("n2");
        wait_for_isr(&client, "t", "3 [2, 3]").await;
        cluster.stop(3).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        read(&cluster.client(2).await, id, 0, 60).await;
        cluster.stop_all().await;
    });
}

/// Returns the path of the topic's first local or remote segment.
fn first_file(disk: &MemDisk, suffix: &str) -> PathBuf {
    let mut files = disk.files().into_iter().map(|(path, _)| path);
    let matching = files.find(|path| {
        let name = path.to_string_lossy();
        name.contains("/00000000000000000000") && name.contains("/t-") && name.ends_with(suffix)
    });
    matching.unwrap_or_else(|| panic!("no {suffix}"))
}

#[test]
fn an_intact_copy_is_uploaded_instead_of_a_corrupt_segment() {
    run(async {
        let (mut cluster, client, second, id) = start_tiered(3, TIERED, &CONFIGS).await;
        cluster.shared.rename(Path::new(MOUNT), Path::new("/gone")).expect("no fault");
        write(&second, 0..30).await;
        let file = first_file(cluster.disk(2), ".log");
        cluster.disk(2).flip(&file, 70, 1).expect("the file exists");
        cluster.shared.rename(Path::new("/gone"), Path::new(MOUNT)).expect("no fault");
        tokio::time::sleep(Duration::from_secs(120)).await;
        assert!(cluster.shared.files().iter().any(|(path, _)| path.extension() == Some("segment".as_ref())));
        cluster.stop(2).await;
        wait_for_isr(&client, "t", "3 [3]").await;
        let third = cluster.client(3).await;
        wait_for_local_start(&third, 20).await;
        read(&third, id, 0, 30).await;
        cluster.stop_all().await;
    });
}

#[test]
fn corrupt_remote_segment_returns_an_error_instead_of_records() {
    run(async {
        let (cluster, _, second, id) = start_tiered(2, TIERED, &CONFIGS).await;
        write(&second, 0..30).await;
        wait_for_local_start(&second, 20).await;
        let file = first_file(&cluster.shared, ".segment");
        // Flips the leader epoch of the first batch, which the batch CRC does not cover.
        cluster.shared.flip(&file, 15, 1).expect("the file exists");
        assert_eq!(fetch(&second, id, 0, 500).await, "KAFKA_STORAGE_ERRORhw=-1");
        read(&second, id, 6, 30).await;
        cluster.shared.flip(&file, 15, 1).expect("the file exists");
        tokio::time::sleep(Duration::from_secs(2)).await;
        read(&second, id, 0, 30).await;
        cluster.stop_all().await;
    });
}

#[test]
fn a_tiered_topic_that_inherits_compaction_keeps_all_records_and_frees_its_local_disk() {
    run(async {
        let file = format!("{TIERED}log.cleaner.backoff.ms=100\n").leak();
        let configs = [
            ("remote.storage.enable", "true"),
            ("internal.segment.bytes", "100"),
            ("local.retention.ms", "20000"),
            ("retention.ms", "30000"),
        ];
        let (cluster, client, leader, id) = start_tiered(2, file, &configs).await;
        configure(&client, 4, "", "log.cleanup.policy", "compact").await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        for offset in 0..5 {
            assert_eq!(
                produce(&leader, "t", -1, crate::compaction::keyed("k", Some(&format!("r{offset}")))).await,
                Ok(offset)
            );
        }
        tokio::time::sleep(Duration::from_secs(60)).await;
        wait_for_local_start(&leader, 5).await;
        read(&leader, id, 0, 5).await;
        cluster.stop_all().await;
    });
}

#[test]
fn a_compacted_topic_is_not_tiered() {
    run(async {
        let cluster = Cluster::start_configured(1, 1, TIERED).await;
        let client = cluster.client(1).await;
        let config =
            |name, value| CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)));
        let request_topic = CreatableTopic::default()
            .with_name(topic("t"))
            .with_num_partitions(1)
            .with_replication_factor(1)
            .with_configs(vec![config("remote.storage.enable", "true"), config("cleanup.policy", "compact")]);
        let request = CreateTopicsRequest::default().with_topics(vec![request_topic]).with_timeout_ms(5_000);
        let ResponseKind::CreateTopics(response) = client.send(7, request).await else {
            panic!("unexpected response type")
        };
        let (code, message) = (response.topics[0].error_code, response.topics[0].error_message.as_deref());
        assert_eq!(code, ErrorCode::InvalidConfig.code());
        assert!(
            message.is_some_and(|message| message.starts_with("Remote log storage only supports topics")),
            "{message:?}"
        );
        cluster.stop_all().await;
    });
}
