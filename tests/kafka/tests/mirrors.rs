//! Mirrors each version of Kafka through leader changes, and promotes the copy under real clients.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::{Cluster, ClusterSpec, run};
use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec, Quorum, Role};
use needs::wait::{Wait, block_on, eventually, require};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

const TIMEOUT: Duration = Duration::from_secs(120);
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
/// The records of one [`write`] that a `read_committed` consumer gets.
const COMMITTED: usize = 120;
const PROPERTIES: &str = "log.dirs={dir}/{id}\noffsets.topic.num.partitions=1\noffsets.topic.replication.factor=2\n\
                          transaction.state.log.num.partitions=1\ntransaction.state.log.replication.factor=2\ntransaction.state.log.min.isr=1\n\
                          log.cleaner.backoff.ms=200\nlog.cleaner.dedupe.buffer.size=4000000\nzookeeper.connection.timeout.ms=120000\n";

/// A record's offset, timestamp, key and value.
type Record = (i64, Option<i64>, Vec<u8>, Vec<u8>);

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_2_8_is_mirrored_and_promoted() -> Result<()> {
    let mut source = KafkaCluster::prepare(Kafka::find_2()?, KafkaSpec::zookeeper(2, PROPERTIES))?;
    check(&mut source)?;
    check_old_formats(&source)
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_3_9_is_mirrored_and_promoted() -> Result<()> {
    check(&mut kraft(Kafka::find_3()?, &[Role::Combined, Role::Broker])?)
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_4_4_is_mirrored_and_promoted() -> Result<()> {
    check(&mut kraft(Kafka::find()?, &[Role::Combined, Role::Broker])?)
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_serves_a_promoted_topic_after_a_rollback() -> Result<()> {
    let single = "offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n";
    let (source, mut local) =
        (Cluster::start(ClusterSpec::new(1).with(single))?, kraft(Kafka::find()?, &[Role::Combined])?);
    local.start_all_kafka()?;
    local.hand_over()?;
    let (theirs, ours) = (source.bootstrap(), local.bootstrap());
    run(&["topics", "create", "events", "-b", &theirs])?;
    write(&theirs, "events", "first")?;
    for command in [&format!("create m --source {theirs}"), "promote m --yes", "delete m --yes"] {
        local.client(&format!("mirrors {command}"))?;
    }
    local.roll_back()?;
    // These producers have the IDs of those at the source.
    write(&ours, "events", "second")?;
    let [original, all] =
        [read(&theirs, "events", "read_committed", None)?, read(&ours, "events", "read_committed", None)?];
    ensure!(all.starts_with(&original) && all.len() == 2 * COMMITTED, "Kafka has {} records", all.len());
    Ok(())
}

fn kraft(kafka: Kafka, roles: &[Role]) -> Result<KafkaCluster> {
    let properties = PROPERTIES.replace("factor=2", &format!("factor={}", roles.len()));
    let cluster = KafkaCluster::prepare(kafka, KafkaSpec::new(Quorum::Static, roles, &properties))?;
    cluster.format("bWlycm9yLXNvdXJjZS0xMg")?;
    Ok(cluster)
}

/// Stops the leader of `events` on each side while producers write to it.
fn change_leaders(source: &mut KafkaCluster, local: &mut Cluster) -> Result<()> {
    let (theirs, rounds, is_done) = (source.bootstrap(), AtomicUsize::new(0), AtomicBool::new(false));
    let await_round = || {
        let before = rounds.load(Ordering::Relaxed);
        eventually(Wait::secs(120), || {
            require(rounds.load(Ordering::Relaxed) > before, "the producers continue")
        })
    };
    let mut disturb = || {
        await_round()?;
        source.stop(2)?;
        let metadata = block_on(local.metadata_of(1))?;
        let events =
            metadata.topics.iter().find(|it| it.name.as_ref().is_some_and(|it| it.as_str() == "events"));
        let leader = events.context("the copy is missing")?.partitions[0].leader_id.0;
        await_round()?;
        local.node(leader).kill()?;
        source.start_kafka([2])?;
        local.node(leader).start()?;
        await_round()
    };
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                write(&theirs, "events", &rounds.load(Ordering::Relaxed).to_string())?;
                rounds.fetch_add(1, Ordering::Relaxed);
            }
            anyhow::Ok(())
        });
        let disturbed = disturb();
        is_done.store(true, Ordering::Relaxed);
        writer.join().expect("the writer does not panic").and(disturbed)
    })
}

/// Mirrors the message formats 0 and 1, with and without compression, and then adds a record of format 2.
fn check_old_formats(source: &KafkaCluster) -> Result<()> {
    let (local, theirs) =
        (Cluster::start(ClusterSpec::new(1).with("offsets.topic.replication.factor=1"))?, source.bootstrap());
    let ours = local.bootstrap();
    let kastle = |line: &str| run(&Vec::from_iter(line.split(' ').chain(["-b", &ours])));
    let produce = |servers: &str, topic: &str, codec: &str| {
        let options = ["--records", "20", "--no-idempotence", "--compression", codec, "-b", servers];
        run(&[&["perf", "produce", topic], &options[..]].concat())
    };
    for (topic, version) in [("old-0", "0.9.0"), ("old-1", "0.10.2")] {
        source.client(&format!("topics create {topic} --config message.format.version={version}"))?;
    }
    kastle(&format!("mirrors create m --source {theirs} --topics old-.*"))?;
    // Each change makes the mirror compare its last batch again.
    for (rate, codec) in [(1, "gzip"), (2, "none"), (3, "snappy")] {
        ["old-0", "old-1"].into_iter().try_for_each(|topic| produce(&theirs, topic, codec).map(drop))?;
        kastle("mirrors describe m --wait")?;
        kastle(&format!("mirrors alter m --rate {rate}GB/s"))?;
    }
    kastle("mirrors promote m --yes")?;
    kastle("mirrors verify m")?;
    for topic in ["old-0", "old-1"] {
        produce(&ours, topic, "lz4")?;
        let consume = format!("consume {topic} --from-beginning --exit-at-end --format %o:%T:%v\\n");
        let [original, copy] = [source.client(&consume)?, kastle(&consume)?];
        ensure!(
            [&original, &copy].map(|it| it.lines().count()) == [60, 80] && copy.starts_with(&original),
            "{topic} differs"
        );
    }
    Ok(())
}

fn check(source: &mut KafkaCluster) -> Result<()> {
    source.start_all_kafka()?;
    let mut local = Cluster::start(ClusterSpec::new(3))?;
    let (theirs, ours) = (source.bootstrap(), local.bootstrap());
    let kastle = |line: &str| run(&Vec::from_iter(line.split(' ').chain(["-b", &ours])));
    source.client("topics create events --replica-assignment 2:1")?;
    source.client("topics create table --config cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0.01")?;
    write(&theirs, "table", "before")?;
    let compacted = || read(&theirs, "table", "read_uncommitted", None).map(|it| it.len());
    eventually(Wait::secs(120), || require(compacted()? < 100, "Kafka has compacted the topic"))?;
    kastle(&format!("mirrors create m --source {theirs} --replication-factor 3"))?;
    change_leaders(source, &mut local)?;
    for group in ["librdkafka", "java"] {
        commit(&theirs, group, 7)?;
    }
    kastle("mirrors promote m --yes")?;
    kastle("mirrors verify m")?;
    for level in ["read_committed", "read_uncommitted"] {
        let [original, copy] = [&theirs, &ours].map(|servers| read(servers, "events", level, None));
        ensure!(original? == copy?, "the records differ with {level}");
    }
    let [original, copy] =
        [&theirs, &ours].map(|servers| read(servers, "table", "read_committed", None).map(latest_values));
    ensure!(original? == copy?, "the compacted records differ");
    // These producers have the IDs of those at the source.
    let before = read(&ours, "events", "read_committed", None)?.len();
    write(&ours, "events", "third")?;
    let all = read(&ours, "events", "read_committed", None)?;
    ensure!(all.len() == before + COMMITTED, "{before} records became {}", all.len());
    ensure!(
        read(&ours, "events", "read_committed", Some("librdkafka"))? == all[7..],
        "the group does not continue at its offset"
    );
    let count = (all.len() - 7).to_string();
    let arguments = [
        "--bootstrap-server",
        &ours,
        "--topic",
        "events",
        "--group",
        "java",
        "--isolation-level",
        "read_committed",
        "--max-messages",
        &count,
    ];
    let values = String::from_iter(all[7..].iter().map(|it| format!("{}\n", String::from_utf8_lossy(&it.3))));
    Kafka::find()?.check("org.apache.kafka.tools.consumer.ConsoleConsumer", &arguments, &[&values]).map(drop)
}

/// Writes with each codec from an idempotent producer, and in a committed and an aborted transaction.
fn write(servers: &str, topic: &str, label: &str) -> Result<()> {
    for (codec, commit) in
        CODECS.into_iter().map(|it| (it, None)).chain([("lz4", Some(true)), ("zstd", Some(false))])
    {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", servers)
            .set("enable.idempotence", "true")
            .set("compression.type", codec)
            .set("batch.num.messages", "5");
        commit.map(|_| config.set("transactional.id", "writer"));
        let producer: BaseProducer = config.create()?;
        if commit.is_some() {
            producer.init_transactions(TIMEOUT)?;
            producer.begin_transaction()?;
        }
        for index in 0..20 {
            let (key, value) =
                (format!("key{}", index % 4), format!("{label}-{codec}-{commit:?}-{index:060}"));
            producer
                .send(BaseRecord::to(topic).partition(0).key(&key).payload(&value))
                .map_err(|(error, _)| error)?;
        }
        producer.flush(TIMEOUT)?;
        match commit {
            Some(true) => producer.commit_transaction(TIMEOUT)?,
            Some(false) => producer.abort_transaction(TIMEOUT)?,
            None => {}
        }
    }
    Ok(())
}

fn consumer(servers: &str, group: &str, level: &str) -> Result<BaseConsumer> {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", servers)
        .set("group.id", group)
        .set("isolation.level", level)
        .set("check.crcs", "true");
    Ok(config.set("enable.auto.commit", "false").set("enable.partition.eof", "true").create()?)
}

fn at(topic: &str, offset: Offset) -> Result<TopicPartitionList> {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, 0, offset)?;
    Ok(list)
}

fn commit(servers: &str, group: &str, offset: i64) -> Result<()> {
    let (consumer, offsets) =
        (consumer(servers, group, "read_committed")?, at("events", Offset::Offset(offset))?);
    eventually(Wait::secs(120), || {
        let committed = consumer.commit(&offsets, CommitMode::Sync);
        require(committed.is_ok(), format_args!("a commit: {committed:?}"))
    })
}

/// Reads to the end, from the start or from the committed offset of a group.
fn read(servers: &str, topic: &str, level: &str, group: Option<&str>) -> Result<Vec<Record>> {
    let (consumer, mut records) = (consumer(servers, group.unwrap_or("reader"), level)?, Vec::new());
    consumer.assign(&at(topic, if group.is_some() { Offset::Stored } else { Offset::Beginning })?)?;
    loop {
        match consumer.poll(TIMEOUT).with_context(|| {
            format!("{servers} returns only {} records of {topic} with {level}", records.len())
        })? {
            Err(KafkaError::PartitionEOF(_)) => return Ok(records),
            message => {
                let it = message?;
                records.push((
                    it.offset(),
                    it.timestamp().to_millis(),
                    it.key().unwrap_or_default().to_vec(),
                    it.payload().unwrap_or_default().to_vec(),
                ));
            }
        }
    }
}

fn latest_values(records: Vec<Record>) -> std::collections::BTreeMap<Vec<u8>, Record> {
    records.into_iter().map(|it| (it.2.clone(), it)).collect()
}
