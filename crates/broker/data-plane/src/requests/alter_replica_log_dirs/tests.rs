//! Moves between the directories /a and /b, with concurrent writes and with crashes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use disk::{Crash, Disk, MemDisk, OpenMode};
use model::{ErrorCode, Offset, PartitionIndex, Timestamp, TrashCause};
use record_schemas::metadata::{ConfigRecord, MetadataRecord, RemoveTopicRecord};
use records::batch::Batches;
use wire::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use wire::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest, text, topic as topic_name};

use super::handle;
use crate::partitions::partition::Partition;
use crate::requests::log_dirs;
use crate::tests::{
    Harness, TOPIC, batch, change_leader, disk, names, partition, request_context, run, topic,
};

const WALL: Timestamp = Timestamp::new(1_700_000_000_000);

/// Opens a data plane that leads only `t-0`, in /a.
async fn open_with_partition(disk: &MemDisk) -> Harness {
    let mut harness = Harness::open(disk, true).await;
    harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1], 1)]).await;
    harness
}

fn only_partition(harness: &Harness) -> Arc<Partition> {
    harness.data.plane.partition((TOPIC, PartitionIndex::new(0))).expect("it exists")
}

/// Appends a record as the leader. Returns false if the append fails.
fn write(harness: &Harness, value: &str) -> bool {
    let partition = only_partition(harness);
    let batch = batch(WALL, value);
    let mut state = partition.write();
    let rules = state.settings.rules(WALL);
    let Ok((log, leader)) = state.as_leader() else { return false };
    let epoch = leader.leader_epoch();
    log.append_as_leader(&batch, epoch, WALL, &rules).is_ok()
}

/// Returns all record values in the log.
fn read(harness: &Harness) -> Vec<String> {
    let partition = only_partition(harness);
    let mut state = partition.write();
    let log = state.log.as_mut().expect("it is online");
    let mut values = Vec::new();
    let mut at = log.start_offset();
    while let Some(slice) = log.read(at, 1 << 20, log.end_offset(), true).expect("it can be read") {
        let bytes = slice.read().expect("it can be read");
        for batch in Batches::new(&bytes) {
            let batch = batch.expect("whole batches");
            at = batch.header.next_offset();
            for record in batch.records(1 << 20).expect("plain").iter() {
                let value = record.expect("whole").value.expect("a value");
                values.push(String::from_utf8_lossy(value).into_owned());
            }
        }
    }
    values
}

/// Requests a move of a partition to `dir`, and returns the error code.
async fn request_move(harness: &Harness, dir: &str, name: &str, index: i32) -> ErrorCode {
    let topic = AlterReplicaLogDirTopic::default().with_name(topic_name(name)).with_partitions(vec![index]);
    let dir = AlterReplicaLogDir::default().with_path(text(dir)).with_topics(vec![topic]);
    let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
    let response = handle(harness.data.plane.clone(), request_context(2), request).await;
    ErrorCode::from_code(response.results[0].partitions[0].error_code)
}

/// Returns the DescribeLogDirs entries, such as `/a t-0` and `/b t-0 future`.
async fn describe_log_dirs(harness: &Harness) -> Vec<String> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let response = log_dirs::handle(harness.data.plane.clone(), request_context(5), request);
    let mut lines = Vec::new();
    for dir in response.await.results {
        for topic in dir.topics {
            lines.extend(topic.partitions.iter().map(|it| {
                let future = if it.is_future_key { " future" } else { "" };
                format!("{} {}-{}{future}", dir.log_dir.as_str(), topic.name.as_str(), it.partition_index)
            }));
        }
    }
    lines
}

/// The directories that DescribeLogDirs reports as cordoned.
async fn cordoned(harness: &Harness) -> Vec<String> {
    let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
    let response = log_dirs::handle(harness.data.plane.clone(), request_context(5), request).await;
    let cordoned = response.results.iter().filter(|it| it.is_cordoned);
    cordoned.map(|it| it.log_dir.to_string()).collect()
}

async fn await_moves(harness: &Harness) {
    for _ in 0..10_000 {
        if harness.data.plane.moves.all().is_empty() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    panic!("the move does not finish: {:?}", harness.data.plane.moves.all());
}

fn throttle_config(rate: &str) -> MetadataRecord {
    let name = "replica.alter.log.dirs.io.max.bytes.per.second".to_owned();
    ConfigRecord { resource_type: 4, resource_name: String::new(), name, value: Some(rate.to_owned()) }.into()
}

#[test]
fn a_replica_moves_during_writes_and_stays_after_a_restart() {
    run(async {
        let disk = disk();
        let mut harness = open_with_partition(&disk).await;
        let mut values: Vec<String> = (0..100).map(|number| format!("v{number}")).collect();
        assert!(values.iter().all(|value| write(&harness, value)));
        assert_eq!(request_move(&harness, "/b", "t", 0).await, ErrorCode::None);
        assert_eq!(describe_log_dirs(&harness).await, ["/a t-0", "/b t-0 future"]);
        for number in 100..200 {
            values.push(format!("v{number}"));
            assert!(write(&harness, values.last().expect("just pushed")));
            tokio::task::yield_now().await;
        }
        await_moves(&harness).await;
        assert_eq!(describe_log_dirs(&harness).await, ["/b t-0"]);
        assert_eq!((read(&harness), harness.roles()), (values.clone(), vec!["t-0 leads 0".to_owned()]));
        assert!(write(&harness, "after"));
        values.push("after".to_owned());
        let old = harness.data.plane.trash.dirs[0].entries(|_| true);
        assert!(matches!(&old[..], [it] if it.reason.cause.name() == "reassigned"), "{old:?}");
        // A new replica goes to the directory that is now emptier.
        harness.apply_records(vec![partition(TOPIC, 1, &[1], 1)]).await;
        assert!(names(&disk, "/a").contains(&"t-1".to_owned()));
        tokio::time::sleep(Duration::from_secs(70)).await;
        assert!(!names(&disk, "/a").iter().any(|name| name.starts_with("t-0")));
        assert!(harness.data.stop().await);
        let harness = open_with_partition(&disk).await;
        assert_eq!((read(&harness), names(&disk, "/b")), (values, vec!["t-0".to_owned()]));
        assert!(harness.data.stop().await);
    });
}

#[test]
fn a_moved_follower_still_knows_that_its_leader_has_restarted() {
    run(async {
        let mut harness = Harness::open(&disk(), true).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 1)]).await;
        assert!(write(&harness, "v"));
        harness.apply_records(vec![change_leader(TOPIC, 0, -1), change_leader(TOPIC, 0, 2)]).await;
        assert_eq!(request_move(&harness, "/b", "t", 0).await, ErrorCode::None);
        await_moves(&harness).await;
        let moved = only_partition(&harness);
        moved.write().log.as_mut().expect("it is online").truncate_to(Offset::ZERO).expect("no fault");
        assert!(harness.data.plane.trash.dirs[1].has(|it| it.reason.cause == TrashCause::Truncated));
    });
}

#[test]
fn invalid_moves_return_kafkas_error_codes() {
    run(async {
        let mut harness = open_with_partition(&disk()).await;
        harness.apply_records(vec![partition(TOPIC, 1, &[2], 2)]).await;
        assert_eq!(request_move(&harness, "/elsewhere", "t", 0).await, ErrorCode::LogDirNotFound);
        assert_eq!(request_move(&harness, "/b", "missing", 0).await, ErrorCode::UnknownTopicOrPartition);
        assert_eq!(request_move(&harness, "/b", "t", 7).await, ErrorCode::UnknownTopicOrPartition);
        assert_eq!(request_move(&harness, "/b", "t", 1).await, ErrorCode::ReplicaNotAvailable);
        assert_eq!(
            request_move(&harness, "/a", "t", 0).await,
            ErrorCode::None,
            "the replica is already there"
        );
        assert!(harness.data.plane.moves.all().is_empty());
        assert!(harness.data.stop().await);
    });
}

#[test]
fn a_move_ends_on_cancellation_or_topic_deletion() {
    run(async {
        let disk = disk();
        let mut harness = open_with_partition(&disk).await;
        harness.apply_records(vec![throttle_config("10")]).await;
        assert!((0..100).all(|number| write(&harness, &format!("v{number}"))));
        for ends in ["taken back", "deleted"] {
            assert_eq!(request_move(&harness, "/b", "t", 0).await, ErrorCode::None);
            tokio::time::sleep(Duration::from_secs(2)).await;
            let copies = names(&disk, "/b");
            assert!(copies.len() == 1 && copies[0].ends_with("-future"), "{copies:?}");
            match ends {
                "taken back" => assert_eq!(request_move(&harness, "/a", "t", 0).await, ErrorCode::None),
                _ => {
                    harness
                        .apply_records(vec![RemoveTopicRecord { topic_id: TOPIC, deletion: None }.into()])
                        .await
                }
            }
            tokio::time::sleep(Duration::from_secs(100)).await;
            assert_eq!(names(&disk, "/b"), Vec::<String>::new(), "{ends}");
        }
        assert!(harness.data.stop().await);
    });
}

#[test]
fn a_move_onto_other_data_changes_nothing() {
    run(async {
        let disk = disk();
        let harness = open_with_partition(&disk).await;
        disk.create_dir_all(Path::new("/b/t-0/backup")).expect("the disk works");
        assert!(write(&harness, "before"));
        assert_eq!(request_move(&harness, "/b", "t", 0).await, ErrorCode::None);
        await_moves(&harness).await;
        assert!(write(&harness, "after"));
        assert_eq!(read(&harness), ["before", "after"]);
        assert_eq!(describe_log_dirs(&harness).await, ["/a t-0"]);
        assert_eq!(names(&disk, "/b"), ["t-0"]);
        assert!(disk.exists(Path::new("/b/t-0/backup")).expect("the disk works"));
        assert!(!disk.exists(Path::new("/a/t-0/moved-away")).expect("the disk works"));
        assert!(!harness.data.plane.dirs.failed.contains(1));
        assert!(harness.data.stop().await);
    });
}

#[test]
fn an_interrupted_move_restarts() {
    run(async {
        let disk = disk();
        let mut harness = open_with_partition(&disk).await;
        harness.apply_records(vec![throttle_config("10")]).await;
        assert!((0..100).all(|number| write(&harness, &format!("v{number}"))));
        assert_eq!(request_move(&harness, "/b", "t", 0).await, ErrorCode::None);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(harness.data.stop().await);
        assert!(names(&disk, "/b")[0].ends_with("-future"));
        let harness = open_with_partition(&disk).await;
        await_moves(&harness).await;
        assert_eq!(
            (describe_log_dirs(&harness).await, read(&harness).len()),
            (vec!["/b t-0".to_owned()], 100)
        );
        assert!(harness.data.stop().await);
    });
}

#[test]
fn a_future_log_is_retained_if_its_original_is_missing() {
    run(async {
        let disk = disk();
        let mut harness = open_with_partition(&disk).await;
        harness.apply_records(vec![throttle_config("10")]).await;
        assert!((0..100).all(|number| write(&harness, &format!("v{number}"))));
        assert_eq!(request_move(&harness, "/b", "t", 0).await, ErrorCode::None);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(harness.data.stop().await);
        disk.remove_dir_all(Path::new("/a/t-0")).expect("it exists");
        Harness::open(&disk, true).await;
        assert!(
            matches!(&names(&disk, "/b")[..], [name] if name.starts_with("t-0.") && name.ends_with("-stray"))
        );
    });
}

/// Starts a move to /b that has copied all records, and waits for its throttle.
async fn start_throttled_move(disk: &MemDisk) -> Harness {
    let mut harness = open_with_partition(disk).await;
    harness.apply_records(vec![throttle_config("100")]).await;
    assert!((0..100).all(|number| write(&harness, &format!("v{number}"))));
    assert_eq!(request_move(&harness, "/b", "t", 0).await, ErrorCode::None);
    tokio::time::sleep(Duration::from_secs(1)).await;
    harness
}

fn empty_first_segment(disk: &MemDisk, log: &Path) {
    let file = disk.open(&log.join("00000000000000000000.log"), OpenMode::ReadWrite).expect("it exists");
    file.truncate(0).expect("the disk works");
}

fn trash_causes(harness: &Harness, dir: usize) -> Vec<&'static str> {
    harness.data.plane.trash.dirs[dir].entries(|_| true).iter().map(|it| it.reason.cause.name()).collect()
}

#[test]
fn a_future_log_is_retained_if_its_original_has_lost_records() {
    for (is_damaged, expected) in [(false, vec![]), (true, vec!["stray"])] {
        run(async move {
            let disk = disk();
            let harness = start_throttled_move(&disk).await;
            assert!(harness.data.stop().await);
            if is_damaged {
                empty_first_segment(&disk, Path::new("/a/t-0"));
            }
            let harness = Harness::open(&disk, true).await;
            assert_eq!(trash_causes(&harness, 1), expected);
        });
    }
}

#[test]
fn a_future_log_is_retained_if_its_original_becomes_unreadable() {
    run(async {
        let disk = disk();
        let harness = start_throttled_move(&disk).await;
        assert!(write(&harness, "not copied"));
        empty_first_segment(&disk, Path::new("/a/t-0"));
        tokio::time::sleep(Duration::from_secs(200)).await;
        await_moves(&harness).await;
        assert_eq!(trash_causes(&harness, 1), ["stray"]);
        assert_eq!(harness.data.plane.trash.dirs[1].entries(|_| true)[0].end.get(), 100);
    });
}

#[test]
fn the_move_of_a_damaged_log_waits_and_says_why() {
    run(async {
        let disk = disk();
        let harness = start_throttled_move(&disk).await;
        assert!(write(&harness, "not copied"));
        empty_first_segment(&disk, Path::new("/a/t-0"));
        tokio::time::sleep(Duration::from_secs(200)).await;
        await_moves(&harness).await;
        let partition = only_partition(&harness);
        harness.data.plane.moves.request(partition.key, partition.name.clone(), 1);
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(trash_causes(&harness, 1), ["stray"]);
        assert!(partition.peek().log.as_ref().is_some_and(log::Log::is_damaged));
        assert!(
            harness.data.replica_faults().iter().any(|it| it.kind == crate::faults::FaultKind::MoveWaiting)
        );
    });
}

#[test]
fn a_log_stays_in_place_if_its_copy_has_lost_records() {
    run(async {
        let disk = disk();
        let harness = start_throttled_move(&disk).await;
        empty_first_segment(&disk, &Path::new("/b").join(&names(&disk, "/b")[0]));
        tokio::time::sleep(Duration::from_secs(200)).await;
        await_moves(&harness).await;
        assert_eq!(describe_log_dirs(&harness).await, ["/a t-0"]);
        assert_eq!(read(&harness).len(), 100);
    });
}

#[test]
fn an_interrupted_swap_retains_the_old_log_if_its_copy_has_lost_records() {
    for (is_damaged, expected) in [(false, "reassigned"), (true, "stray")] {
        run(async move {
            let disk = disk();
            let harness = start_throttled_move(&disk).await;
            assert!(harness.data.stop().await);
            let (future, copy) = (Path::new("/b").join(&names(&disk, "/b")[0]), Path::new("/b/t-0"));
            crate::storage::moved::mark(&disk, Path::new("/a/t-0")).expect("the disk works");
            disk.rename(&future, copy).expect("the disk works");
            if is_damaged {
                empty_first_segment(&disk, copy);
            }
            let harness = Harness::open(&disk, false).await;
            assert_eq!(trash_causes(&harness, 0), [expected]);
        });
    }
}

/// Stops the disk after `changes` more writes, crashes the node and restarts it. Returns whether the move had
/// completed.
async fn check_crash(changes: u64, crash: fn() -> Crash) -> bool {
    let disk = disk();
    disk.sync_dir(Path::new("/")).expect("the disk works");
    let harness = open_with_partition(&disk).await;
    let values: Vec<String> = (0..20).map(|number| format!("v{number}")).collect();
    assert!(values.iter().all(|value| write(&harness, value)));
    only_partition(&harness).write().log.as_mut().expect("it is online").flush().expect("the disk works");
    disk.stop_after(changes);
    assert_eq!(request_move(&harness, "/b", "t", 0).await, ErrorCode::None);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let is_completed = log_paths(&disk).contains(&PathBuf::from("/b/t-0"));
    harness.data.stop().await;
    drop(harness);
    disk.crash(crash());
    let mut harness = Harness::open(&disk, false).await;
    harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1], 1)]).await;
    await_moves(&harness).await;
    assert_eq!(read(&harness), values, "after {changes} changes");
    assert!(write(&harness, "more"), "after {changes} changes");
    let entries = describe_log_dirs(&harness).await;
    assert_eq!(entries.len(), 1, "after {changes} changes: {entries:?}");
    assert!(harness.data.stop().await);
    is_completed
}

fn log_paths(disk: &MemDisk) -> Vec<PathBuf> {
    let files = disk.files().into_iter().filter_map(|(path, _)| path.parent().map(PathBuf::from));
    files.collect()
}

#[test]
fn a_crash_at_any_step_of_a_move_loses_no_records() {
    for crash in [|| Crash::Process, || Crash::Power] as [fn() -> Crash; 2] {
        run(async move {
            let mut changes = 0;
            while !check_crash(changes, crash).await {
                changes += 1;
            }
            assert!(changes > 10, "a move takes more than {changes} changes");
            for changes in changes..changes + 15 {
                check_crash(changes, crash).await;
            }
        });
    }
}

#[test]
fn a_cordoned_directory_gets_no_new_replicas() {
    run(async {
        let disk = disk();
        let mut harness = open_with_partition(&disk).await;
        let cordon = |value: Option<&str>| -> MetadataRecord {
            let (resource_name, name) = ("1".to_owned(), "cordoned.log.dirs".to_owned());
            let value = value.map(str::to_owned);
            ConfigRecord { resource_type: 4, resource_name, name, value }.into()
        };
        harness.apply_records(vec![cordon(Some("/b"))]).await;
        assert_eq!(cordoned(&harness).await, ["/b"]);
        assert_eq!(request_move(&harness, "/b", "t", 0).await, ErrorCode::InvalidReplicaAssignment);
        harness.apply_records(vec![partition(TOPIC, 1, &[1], 1), partition(TOPIC, 2, &[1], 1)]).await;
        assert_eq!((names(&disk, "/a").len(), names(&disk, "/b").len()), (3, 0));
        harness.apply_records(vec![cordon(Some("*")), partition(TOPIC, 3, &[1], 1)]).await;
        assert_eq!(
            (names(&disk, "/a").len(), names(&disk, "/b").len()),
            (3, 1),
            "a replica is placed even if all directories are cordoned"
        );
        assert_eq!(cordoned(&harness).await, ["/a", "/b"]);
        harness.apply_records(vec![cordon(None), partition(TOPIC, 4, &[1], 1)]).await;
        assert!(cordoned(&harness).await.is_empty());
        assert_eq!((names(&disk, "/a").len(), names(&disk, "/b").len()), (3, 2));
        assert!(harness.data.stop().await);
    });
}
