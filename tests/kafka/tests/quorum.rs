//! Kafka's DumpLogSegments reads the files that the quorum writes: the log, snapshots and bootstrap files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{Disk, RealDisk};
use kastle_kafka_tests::Kafka;
use model::{NodeId, Timestamp, Uuid};
use needs::wait::{Wait, eventually_async, require};
use net::{Faults, SystemClock, TcpNetwork};
use quorum::{
    Blocking, CommittedBatch, LoadedSnapshot, Quorum, QuorumOptions, QuorumTuning, StateMachine, VoterSource,
    Voters, format,
};
use record_schemas::metadata::{FeatureLevelRecord, MetadataRecord, TopicRecord};

/// A state machine that stores every record.
#[derive(Default)]
struct RecordStore(Vec<MetadataRecord>);

impl StateMachine for RecordStore {
    fn apply(&mut self, batch: &CommittedBatch) {
        self.0.extend(batch.records.iter().cloned());
    }

    fn snapshot(&self) -> Box<dyn FnOnce() -> Vec<MetadataRecord> + Send> {
        let records = self.0.clone();
        Box::new(move || records)
    }

    fn restore(&mut self, snapshot: &LoadedSnapshot) {
        self.0.clone_from(&snapshot.records);
    }
}

fn options(dir: &Path, directory: Uuid) -> QuorumOptions {
    QuorumOptions {
        node: NodeId::new(1),
        directory,
        cluster: Uuid::from_u128(77).into(),
        log_dir: dir.to_owned(),
        voters: VoterSource::Formatted,
        bootstrap: Vec::new(),
        listener: "CONTROLLER".to_owned(),
        address: None,
        disk: Arc::new(RealDisk),
        network: Arc::new(TcpNetwork),
        clock: Arc::new(SystemClock::new()),
        seed: 1,
        blocking: Blocking::Threads,
        faults: Faults::default(),
        tuning: QuorumTuning::default(),
    }
}

fn bootstrap() -> Vec<MetadataRecord> {
    let name = "metadata.version".to_owned();
    vec![MetadataRecord::FeatureLevel(FeatureLevelRecord { name, feature_level: 30 })]
}

fn topic(number: u128) -> MetadataRecord {
    MetadataRecord::Topic(TopicRecord {
        name: format!("topic-{number}"),
        topic_id: Uuid::from_u128(500 + number),
        origin: None,
    })
}

/// Formats and starts a quorum, appends records, takes a snapshot and appends more.
async fn write(dir: &Path) {
    let directory = Uuid::from_u128(4242);
    let now = Timestamp::new(1_700_000_000_000);
    let voters = format!("1@localhost:9093:{directory}");
    let voters = Voters::parse_initial(&voters, "CONTROLLER").expect("well formed");
    format::write_bootstrap(&RealDisk, dir, &bootstrap(), now).expect("formats");
    format::write_voters(&RealDisk, dir, &voters, now).expect("formats");
    assert_eq!(format::read_bootstrap(&RealDisk, dir).expect("reads"), Some(bootstrap()));
    assert_eq!(format::read_voters(&RealDisk, dir).expect("reads"), Some(voters));
    let quorum = Quorum::spawn_thread(options(dir, directory), RecordStore::default()).await.expect("opens");
    let mut status = quorum.status();
    let epoch = status.wait_for(|status| status.is_leader_ready).await.expect("runs").epoch;
    quorum.append(epoch, None, bootstrap()).await.expect("appends");
    for number in 0..10 {
        quorum.append(epoch, None, vec![topic(2 * number), topic(2 * number + 1)]).await.expect("appends");
    }
    quorum.snapshot().await;
    let log_dir = dir.join("__cluster_metadata-0");
    let written = eventually_async(Wait::secs(60).every_ms(10), async || {
        require(checkpoints(&log_dir).len() > 1, "a second snapshot")
    });
    written.await.expect("the snapshot is written");
    quorum.append(epoch, None, vec![topic(100)]).await.expect("appends");
    quorum.shutdown().await;
}

fn checkpoints(dir: &Path) -> Vec<PathBuf> {
    let entries = RealDisk.list(dir).expect("lists");
    let names = entries.into_iter().map(|entry| entry.name).filter(|name| name.ends_with(".checkpoint"));
    names.map(|name| dir.join(name)).collect()
}

fn check(kafka: &Kafka, file: &Path, expected: &[&str]) {
    let file = file.to_str().expect("a UTF-8 path");
    let arguments = ["--cluster-metadata-decoder", "--files", file];
    let text = kafka.check("org.apache.kafka.tools.DumpLogSegments", &arguments, expected);
    let text = text.expect("Kafka reads the file");
    assert!(!text.contains("isvalid: false"), "{text}");
}

#[tokio::test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
async fn dump_log_segments_reads_the_log_snapshot_and_bootstrap_files() {
    let kafka = Kafka::find().expect("Kafka's jars, and Java");
    let dir = tempfile::tempdir().expect("a temporary directory");
    write(dir.path()).await;
    let log_dir = dir.path().join("__cluster_metadata-0");
    check(&kafka, &dir.path().join("bootstrap.checkpoint"), &["SnapshotHeader", "\"featureLevel\":30"]);
    check(
        &kafka,
        &log_dir.join("00000000000000000000.log"),
        &[
            "KRaftVersion {\"version\":0,\"kRaftVersion\":1}",
            "KRaftVoters",
            "LeaderChange: {\"version\":0,\"leaderId\":1,\"voters\":[{\"voterId\":1}]",
            "\"type\":\"TOPIC_RECORD\",\"version\":0,\"data\":{\"name\":\"topic-19\"",
            "topic-100",
        ],
    );
    let files = checkpoints(&log_dir);
    assert_eq!(files.len(), 2, "{files:?}");
    check(&kafka, &files[0], &["Snapshot end offset: 0, epoch: 0", "KRaftVoters", "SnapshotFooter"]);
    check(&kafka, &files[1], &["epoch: 1", "KRaftVoters", "SnapshotHeader", "topic-19", "SnapshotFooter"]);
}
