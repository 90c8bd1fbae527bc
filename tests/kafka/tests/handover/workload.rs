//! The client workload of each round. Some clients stay connected across all handovers.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use needs::wait::block_on;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};

use super::OWNER_ID;
use super::members::Members;

/// A topic with records in every codec, whose first records are deleted.
pub const RECORDS: &str = "records";
/// A compacted topic.
pub const COMPACTED: &str = "latest";
/// A topic with committed and aborted transactions.
pub const COPIES: &str = "copies";
/// A topic that is created and deleted in each round.
const TEMPORARY: &str = "passing";
/// The transactional id of a producer that is reinitialized in each round.
pub const RENEWED: &str = "renewed";
/// The transactional id of a producer whose transaction is open at every handover.
pub const OPEN: &str = "open";
/// A group whose offsets are committed in transactions.
pub const COPIERS: &str = "copiers";

const CODECS: [&str; 5] = ["gzip", "snappy", "lz4", "zstd", "none"];
const VALUE_BYTES: usize = 1_000;
/// Enough records to roll a segment of 1 MiB, which is Kafka's minimum.
const FILLS_SEGMENT: usize = 1_200;
const COMPRESSED: usize = 200;
/// The first segment has about 1,800 records, so Kafka deletes it after the first round of Kastle.
const DELETED_EACH_TIME: usize = 700;
const KEYS: usize = 20;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The clients that stay connected across all handovers.
pub struct Workload {
    bootstrap: String,
    open: BaseProducer,
    members: Members,
}

impl Workload {
    /// Creates the clients and the topics, each with its only replica on the broker at `port`.
    pub fn start(bootstrap: &str, port: u16) -> Result<Self> {
        let admin = client(bootstrap).create()?;
        let compacted = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")];
        let topics = [
            ("__consumer_offsets", &compacted[..1]),
            ("__transaction_state", &compacted[..1]),
            (RECORDS, &[]),
            (COMPACTED, &compacted),
            (COPIES, &[]),
        ];
        block_on(create(&admin, &topics))?;
        // Its transaction stays open while JVMs start, which can exceed the default of 60 s on a busy machine.
        let open: BaseProducer = client(bootstrap)
            .set("transactional.id", OPEN)
            .set("transaction.timeout.ms", "900000")
            .create()?;
        open.init_transactions(REQUEST_TIMEOUT)?;
        open.begin_transaction()?;
        let members = Members::join(client(bootstrap), port, COPIES)?;
        Ok(Self { bootstrap: bootstrap.to_owned(), open, members })
    }

    /// Adds to every kind of state. `round` makes the data of each round distinct.
    pub fn run_round(&self, round: usize) -> Result<()> {
        for codec in CODECS {
            self.fill(codec, round).with_context(|| format!("records with {codec}"))?;
        }
        self.overwrite(round).context("a compacted topic")?;
        self.transact(round).context("transactions")?;
        self.members.commit(round as i64 + 1).context("offsets")?;
        block_on(self.delete(round)).context("deletions")
    }

    fn fill(&self, codec: &str, round: usize) -> Result<()> {
        let producer: BaseProducer = client(&self.bootstrap)
            .set("enable.idempotence", "true")
            .set("compression.codec", codec)
            .set("batch.size", "16384")
            .create()?;
        let count = if codec == "none" { FILLS_SEGMENT } else { COMPRESSED };
        send(&producer, RECORDS, (0..count).map(|number| (None, format!("{round} {codec} {number}"))))?;
        Ok(producer.flush(REQUEST_TIMEOUT)?)
    }

    fn overwrite(&self, round: usize) -> Result<()> {
        let producer: BaseProducer = client(&self.bootstrap).create()?;
        let records = (0..FILLS_SEGMENT).map(|number| (Some(number % KEYS), format!("{round} {number}")));
        send(&producer, COMPACTED, records)?;
        Ok(producer.flush(REQUEST_TIMEOUT)?)
    }

    /// Commits the transaction that was open during the handover, runs two more, and leaves one open.
    fn transact(&self, round: usize) -> Result<()> {
        send(&self.open, COPIES, [(None, format!("{round} of both"))])?;
        self.open.commit_transaction(REQUEST_TIMEOUT)?;
        let renewed: BaseProducer = client(&self.bootstrap).set("transactional.id", RENEWED).create()?;
        renewed.init_transactions(REQUEST_TIMEOUT)?;
        for outcome in ["aborted", "committed"] {
            renewed.begin_transaction()?;
            send(&renewed, COPIES, (0..10).map(|number| (None, format!("{round} {outcome} {number}"))))?;
            if outcome == "aborted" {
                renewed.flush(REQUEST_TIMEOUT)?;
                renewed.abort_transaction(REQUEST_TIMEOUT)?;
                continue;
            }
            let copier: BaseConsumer = client(&self.bootstrap).set("group.id", COPIERS).create()?;
            let group = copier.group_metadata().context("no group metadata")?;
            renewed.send_offsets_to_transaction(&offsets(round)?, &group, REQUEST_TIMEOUT)?;
            renewed.commit_transaction(REQUEST_TIMEOUT)?;
        }
        self.open.begin_transaction()?;
        send(&self.open, COPIES, [(None, format!("{round} open"))])?;
        Ok(self.open.flush(REQUEST_TIMEOUT)?)
    }

    async fn delete(&self, round: usize) -> Result<()> {
        // librdkafka fails DeleteRecords without a request if it has cached the partition while that had no leader.
        let admin: AdminClient<DefaultClientContext> = client(&self.bootstrap).create()?;
        let mut before = TopicPartitionList::new();
        before.add_partition_offset(RECORDS, 0, Offset::Offset(log_start(round)))?;
        let deleted = admin.delete_records(&before, &AdminOptions::new()).await?;
        deleted.elements().iter().try_for_each(|partition| partition.error())?;
        create(&admin, &[(TEMPORARY, &[])]).await?;
        let producer: BaseProducer = client(&self.bootstrap).create()?;
        send(&producer, TEMPORARY, [(None, "soon gone".to_owned())])?;
        producer.flush(REQUEST_TIMEOUT)?;
        let deleted = admin.delete_topics(&[TEMPORARY], &AdminOptions::new()).await?;
        ensure!(deleted.iter().all(Result::is_ok), "{deleted:?}");
        Ok(())
    }
}

/// Returns the log start offset of [`RECORDS`] after a round.
pub fn log_start(round: usize) -> i64 {
    ((round + 1) * DELETED_EACH_TIME) as i64
}

fn client(bootstrap: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    // Unavailable brokers are expected in this test, so their errors are not logged.
    config.set("bootstrap.servers", bootstrap).set("log_level", "2");
    config
}

async fn create(admin: &AdminClient<DefaultClientContext>, topics: &[(&str, &[(&str, &str)])]) -> Result<()> {
    for (name, configs) in topics {
        let assignment = TopicReplication::Variable(&[&[OWNER_ID]]);
        let topic = NewTopic { name, num_partitions: 1, replication: assignment, config: configs.to_vec() };
        let topic = topic.set("segment.bytes", "1048576").set("min.insync.replicas", "1");
        let created = admin.create_topics([&topic], &AdminOptions::new()).await?;
        ensure!(created.iter().all(Result::is_ok), "{created:?}");
    }
    Ok(())
}

fn offsets(round: usize) -> Result<TopicPartitionList> {
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset(COPIES, 0, Offset::Offset(round as i64 + 1))?;
    Ok(offsets)
}

/// Sends records, each given as a key and a value prefix.
fn send(
    producer: &BaseProducer,
    topic: &str,
    records: impl IntoIterator<Item = (Option<usize>, String)>,
) -> Result<()> {
    for (key, text) in records {
        let (key, value) = (key.map(|key| key.to_string()), format!("{text:VALUE_BYTES$}"));
        let record = BaseRecord::to(topic).partition(0).payload(&value);
        let record = if let Some(key) = &key { record.key(key) } else { record };
        producer.send(record).map_err(|(error, _)| error)?;
    }
    Ok(())
}
