//! Tests quorums that continue a Kafka log or start from an imported state.

use std::path::Path;
use std::time::Duration;

use disk::{Disk, MemDisk, OpenMode};
use model::{LeaderEpoch, Offset, Timestamp};
use private_rpc::quorum as messages;
use record_schemas::control::{ControlRecord, LeaderChangeMessage, LeaderChangeVoter};
use record_schemas::metadata::MetadataRecord;

use super::{
    InitialQuorumState, StoppedLog, read_for_switch, read_stopped, switch, undo_switch, write_initial_state,
};
use crate::change::{VoterChange, VoterError};
use crate::metadata_version::MetadataVersionTracker;
use crate::options::QuorumTuning;
use crate::store::{BatchStamp, advance_epoch, encode_control, encode_records};
use crate::testbed::{THREE, TestQuorum, TestQuorumNode, number, record, run};
use crate::voters::{Voter, Voters};

const DIR: &str = "/data";
const SEGMENT: &str = "/data/__cluster_metadata-0/00000000000000000000.log";

/// Builds a disk with a log as Kafka's controllers write it: for each of `epochs`, a leader change message
/// and then records with the given numbers.
fn kafka_disk(epochs: &[(i32, &[i64])]) -> MemDisk {
    let disk = MemDisk::new();
    disk.create_dir_all(Path::new("/data/__cluster_metadata-0")).expect("memory");
    let file = disk.open(Path::new(SEGMENT), OpenMode::ReadWrite).expect("memory");
    let (mut position, mut base_offset) = (0, Offset::ZERO);
    let mut put = |epoch: i32, records: i64, encode: &dyn Fn(&BatchStamp) -> bytes::Bytes| {
        let bytes =
            encode(&BatchStamp { base_offset, epoch: LeaderEpoch::new(epoch), timestamp: Timestamp::new(5) });
        file.write_at(&bytes, position).expect("memory");
        position += bytes.len() as u64;
        base_offset = base_offset.plus(records);
    };
    for (epoch, numbers) in epochs {
        let voters = (1..=3).map(|voter_id| LeaderChangeVoter { voter_id, ..Default::default() }).collect();
        let granting_voters = Vec::new();
        let elected = LeaderChangeMessage { version: 0, leader_id: 1, voters, granting_voters };
        put(*epoch, 1, &|stamp| encode_control(stamp, &[ControlRecord::LeaderChange(elected.clone())]));
        let values: Vec<Vec<u8>> = numbers.iter().map(|number| value(&record(*number))).collect();
        put(*epoch, values.len() as i64, &|stamp| encode_records(stamp, &values));
    }
    file.sync().expect("memory");
    for dir in ["/data/__cluster_metadata-0", "/data", "/"] {
        disk.sync_dir(Path::new(dir)).expect("memory");
    }
    disk
}

fn value(record: &MetadataRecord) -> Vec<u8> {
    let mut value = Vec::new();
    record.to_value(MetadataVersionTracker::default().for_snapshot(&[]), &mut value).expect("of any version");
    value
}

fn read(disk: &MemDisk) -> StoppedLog {
    read_stopped(disk, Path::new(DIR)).expect("readable").expect("it is there")
}

fn ids(voters: &str) -> Voters {
    let named = Voters::parse_static(voters, "CONTROLLER").expect("written by the test");
    Voters(named.0.into_keys().map(|id| (id, Voter::default())).collect())
}

fn write_initial_states(disks: &[MemDisk], latest: &StoppedLog) {
    let records: Vec<MetadataRecord> = latest.records.iter().map(|(_, record)| record.clone()).collect();
    let (epoch, end, timestamp) = (latest.epoch, latest.end, latest.timestamp);
    let initial_state = InitialQuorumState { epoch, end, timestamp, voters: &ids(THREE), records: &records };
    for disk in disks {
        write_initial_state(disk, Path::new(DIR), &initial_state).expect("the disk has space");
    }
}

#[test]
fn three_voters_continue_after_the_most_recent_log() {
    let whole: &[(i32, &[i64])] = &[(1, &[1, 2]), (3, &[3, 4, 5])];
    // The second voter was lagging, and the third had uncommitted records.
    let disks = [
        kafka_disk(whole),
        kafka_disk(&whole[..1]),
        kafka_disk(&[(1, &[1, 2]), (2, &[90, 91, 92, 93, 94, 95])]),
    ];
    let logs = disks.each_ref().map(read);
    let latest = logs.iter().max_by_key(|log| log.position()).expect("three");
    assert_eq!((latest.epoch.get(), latest.end.get(), latest.voters.clone()), (3, 7, None));
    let offsets: Vec<(i64, i64)> =
        latest.records.iter().map(|(offset, record)| (offset.get(), number(record))).collect();
    assert_eq!(offsets, [(1, 1), (2, 2), (4, 3), (5, 4), (6, 5)]);
    write_initial_states(&disks, latest);
    write_initial_states(&disks, latest);
    run(async {
        let mut cluster = TestQuorum::from_disks(&disks, QuorumTuning::default());
        for at in 0..3 {
            cluster.start_node(at).await;
        }
        let (_, epoch) = cluster.leader().await;
        let last = cluster.append(6).await;
        // The new leader's leader change message precedes the record.
        assert_eq!((epoch.get(), last.get()), (4, 8));
        cluster.wait_applied(last).await;
        cluster.check_equal(&[1, 2, 3, 4, 5, 6]);
        for at in 0..3 {
            cluster.kill(at).await;
            cluster.start_node(at).await;
        }
        let last = cluster.append(7).await;
        cluster.wait_applied(last).await;
        cluster.check_equal(&[1, 2, 3, 4, 5, 6, 7]);
        let continued = read(&cluster.nodes[0].disk);
        assert_eq!((continued.end, continued.voters), (last.next(), Some(ids(THREE))));
    });
}

/// Switches one voter, using only its own log.
fn switch_alone(disk: &MemDisk) {
    let log = read_for_switch(disk, Path::new(DIR)).expect("readable").expect("it is there");
    let records: Vec<MetadataRecord> = log.records.iter().map(|(_, record)| record.clone()).collect();
    let (epoch, end, timestamp) = (log.epoch, log.end, log.timestamp);
    let state = InitialQuorumState { epoch, end, timestamp, voters: &ids(THREE), records: &records };
    switch(disk, Path::new(DIR), Some(&state)).expect("the disk has space");
}

/// The logs of a current voter, a lagging one, and one with uncommitted records that reach beyond the others.
fn diverged_disks() -> [MemDisk; 3] {
    let whole: &[(i32, &[i64])] = &[(1, &[1, 2]), (3, &[3, 4, 5])];
    [kafka_disk(whole), kafka_disk(&whole[..1]), kafka_disk(&[(1, &[1, 2]), (2, &[90, 91, 92, 93, 94, 95])])]
}

#[test]
fn voters_that_were_switched_separately_wait_for_each_other_and_continue_the_most_recent_log() {
    let disks = diverged_disks();
    // The lagging voter was a candidate for a long time.
    advance_epoch(&disks[1], Path::new("/data/__cluster_metadata-0"), LeaderEpoch::new(40)).expect("memory");
    disks.iter().chain(&disks).for_each(switch_alone);
    run(async {
        let mut cluster = TestQuorum::from_disks(&disks, QuorumTuning::default());
        cluster.start_node(1).await;
        cluster.start_node(2).await;
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(cluster.up().all(|node| node.quorum.status().borrow().leader.is_none()));
        cluster.start_node(0).await;
        cluster.append(6).await;
        cluster.append(7).await;
        // This record lies beyond the third voter's own snapshot.
        let last = cluster.append(8).await;
        cluster.wait_applied(last).await;
        cluster.check_equal(&[1, 2, 3, 4, 5, 6, 7, 8]);
        for at in 0..3 {
            cluster.kill(at).await;
            let last = cluster.append(9).await;
            cluster.start_node(at).await;
            cluster.wait_applied(last).await;
        }
        cluster.check_equal(&[1, 2, 3, 4, 5, 6, 7, 8, 9, 9, 9]);
        for at in 0..3 {
            cluster.kill(at).await;
            undo_switch(&cluster.nodes[at].disk, Path::new(DIR)).expect("the disk has space");
            let log = read(&cluster.nodes[at].disk);
            let numbers: Vec<i64> = log.records.iter().map(|(_, record)| number(record)).collect();
            assert_eq!(numbers, [1, 2, 3, 4, 5, 6, 7, 8, 9, 9, 9], "Kafka continues Kastle's log");
        }
    });
}

#[test]
fn undoing_a_switch_before_the_first_election_restores_kafkas_log() {
    let [_, _, disk] = diverged_disks();
    let before = read(&disk);
    switch_alone(&disk);
    assert!(!disk.exists(Path::new(SEGMENT)).expect("memory"));
    undo_switch(&disk, Path::new(DIR)).expect("the disk has space");
    assert_eq!(read(&disk), before);
    assert_eq!(disk.list(Path::new(DIR)).expect("memory").len(), 1);
}

#[test]
fn a_voter_that_was_switched_again_on_its_own_stops() {
    let disks = diverged_disks();
    disks.iter().for_each(switch_alone);
    run(async {
        let mut cluster = TestQuorum::from_disks(&disks, QuorumTuning::default());
        for at in 0..3 {
            cluster.start_node(at).await;
        }
        let last = cluster.append(6).await;
        cluster.wait_applied(last).await;
        cluster.kill(1).await;
        switch_alone(&cluster.nodes[1].disk);
        cluster.start_node(1).await;
        let mut status = cluster.running[1].as_ref().expect("it is up").quorum.status();
        let failed =
            tokio::time::timeout(Duration::from_secs(60), status.wait_for(|it| it.failure.is_some()));
        let failure = failed.await.expect("it stops").expect("it reports why").failure.clone();
        assert!(failure.is_some_and(|failure| failure.contains("switched from Kafka again")));
        cluster.kill(1).await;
        let last = cluster.append(7).await;
        cluster.wait_applied(last).await;
        cluster.check_equal(&[1, 2, 3, 4, 5, 6, 7]);
    });
}

/// Builds a cluster whose first node continues Kafka's log as the only voter. The second is formatted to join
/// it.
fn migrated_single_voter() -> TestQuorum {
    let mut cluster = TestQuorum::formatted(QuorumTuning::default(), false);
    cluster.nodes.iter_mut().for_each(TestQuorumNode::format_as_joiner);
    cluster.nodes[0].disk = kafka_disk(&[(1, &[1, 2]), (3, &[3, 4, 5])]);
    let log = read(&cluster.nodes[0].disk);
    let records: Vec<MetadataRecord> = log.records.iter().map(|(_, record)| record.clone()).collect();
    let voters = &Voters([cluster.nodes[0].as_voter()].into());
    let initial_state = InitialQuorumState {
        epoch: log.epoch,
        end: log.end,
        timestamp: log.timestamp,
        voters,
        records: &records,
    };
    write_initial_state(&cluster.nodes[0].disk, Path::new(DIR), &initial_state).expect("the disk has space");
    cluster
}

async fn add_second(cluster: &TestQuorum) -> Result<(), VoterError> {
    let (node, voter) = cluster.nodes[1].as_voter();
    let leader = &cluster.running[0].as_ref().expect("it is up").quorum;
    leader.change_voters(VoterChange::Add { node, voter }, true, Duration::from_secs(10)).await
}

#[test]
fn a_controller_is_added_while_the_log_still_begins_with_kafkas_batches() {
    run(async {
        let mut cluster = migrated_single_voter();
        cluster.start_node(0).await;
        cluster.start_node(1).await;
        cluster.append(6).await;
        add_second(&cluster).await.expect("it catches up");
        for at in 0..2 {
            cluster.kill(at).await;
            cluster.start_node(at).await;
        }
        let last = cluster.append(7).await;
        cluster.wait_applied(last).await;
        cluster.check_equal(&[1, 2, 3, 4, 5, 6, 7]);
    });
}

#[test]
fn controller_with_misnumbered_kafka_batches_cannot_be_added() {
    run(async {
        let mut cluster = migrated_single_voter();
        cluster.start_node(0).await;
        cluster.append(6).await;
        let network = cluster.nodes[1].network.clone();
        network.isolate("n2");
        cluster.start_node(1).await;
        // An older leader served these batches to a fetch at offset 0; here they arrive as its append.
        let (leader, second) = (&cluster.running[0], &cluster.running[1]);
        let (leader, second) = (&leader.as_ref().expect("up").quorum, &second.as_ref().expect("up").quorum);
        let status = leader.current();
        let route = messages::Route {
            cluster_id: cluster.nodes[0].options().cluster.as_str().into(),
            from_node: 1,
            to_node: 2,
            ..Default::default()
        };
        let append = messages::AppendRequest {
            route: Some(route),
            vote: Some(messages::Vote { epoch: status.epoch.get(), node: 1, elected: true }),
            batches: leader.read_log(Offset::ZERO, status.high_watermark, 1 << 20).expect("memory"),
            ..Default::default()
        };
        let body = prost::Message::encode_to_vec(&append).into();
        second.handle_rpc(wire::api::quorum::APPEND_ENTRIES, body).await.expect("it runs");
        network.heal("n2");
        tokio::time::sleep(Duration::from_secs(10)).await;
        let rejected = add_second(&cluster).await.expect_err("its indexes differ").to_string();
        assert!(rejected.contains("delete __cluster_metadata-0"), "{rejected}");
    });
}

#[test]
fn a_cluster_without_a_log_begins_with_any_number_of_records() {
    const COUNT: i64 = 150_000;
    let disks = [MemDisk::new(), MemDisk::new(), MemDisk::new()];
    let records = (0..COUNT).map(|number| (Offset::ZERO, record(number))).collect();
    let state = StoppedLog { end: Offset::new(COUNT), records, ..StoppedLog::default() };
    for disk in &disks {
        disk.create_dir_all(Path::new(DIR)).and_then(|()| disk.sync_dir(Path::new("/"))).expect("memory");
        assert_eq!(read_stopped(disk, Path::new(DIR)).expect("readable"), None);
    }
    write_initial_states(&disks, &state);
    run(async {
        let mut cluster = TestQuorum::from_disks(&disks, QuorumTuning::default());
        for at in 0..3 {
            cluster.start_node(at).await;
        }
        let last = cluster.append(COUNT).await;
        assert_eq!(last, Offset::new(COUNT + 1));
        cluster.wait_applied(last).await;
        for running in cluster.up() {
            assert_eq!(running.machine.ids().len() as i64, COUNT + 1);
        }
    });
}

#[test]
fn log_without_voters_is_not_mistaken_for_a_new_one() {
    run(async {
        let mut cluster = TestQuorum::from_disks(&[kafka_disk(&[(1, &[1])])], QuorumTuning::default());
        let Err(rejected) = cluster.nodes[0].try_start().await else { panic!("it must not start") };
        assert!(rejected.to_string().contains("kastle migrate --kraft"), "{rejected}");
    });
}

#[test]
fn torn_tail_is_ignored_and_missing_segment_is_reported() {
    let disk = kafka_disk(&[(1, &[1, 2]), (2, &[3])]);
    let len = disk.file_len(Path::new(SEGMENT)).expect("memory");
    let file = disk.open(Path::new(SEGMENT), OpenMode::WriteExisting).expect("memory");
    file.truncate(len - 1).expect("memory");
    assert_eq!((read(&disk).end.get(), read(&disk).epoch.get()), (4, 2));
    let later = Path::new("/data/__cluster_metadata-0/00000000000000000100.log");
    disk.rename(Path::new(SEGMENT), later).expect("memory");
    let error = read_stopped(&disk, Path::new(DIR)).expect_err("the first segment is missing").to_string();
    assert!(error.contains("00000000000000000100.log") && error.contains("a file is missing"), "{error}");
}
