//! The client workload for migration tests, and the last snapshot that it observed.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use kastle_kafka_tests::snapshot::ClusterSnapshot;
use kastle_kafka_tests::{Kafka, KafkaCluster};
use needs::wait::{Wait, eventually, require};
use rdkafka::ClientConfig;
use rdkafka::consumer::Consumer;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::Value;

const COPIER: &str = "org.apache.kafka.tools.TransactionalMessageCopier";
const FEATURES: &str = "org.apache.kafka.tools.FeatureCommand";
const TOPICS: [&str; 5] = ["source", "copies", "compacted", "again", "open"];
const TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

/// Waits until `now` returns a snapshot equal to `before`. Brokers that just started may not have all
/// metadata yet.
pub fn await_same(before: &ClusterSnapshot, now: impl Fn() -> Result<ClusterSnapshot>) -> Result<()> {
    eventually(TIMEOUT, || {
        let now = now()?;
        before.difference(&now).or_else(|| now.difference(before)).map_or(Ok(()), |it| bail!("{it}"))
    })
}

/// Creates a topic, with retries. With many partitions Kafka's request can time out while the creation
/// continues.
pub fn create(server: &str, topic: &str, partitions: usize) -> Result<()> {
    let partitions = partitions.to_string();
    let create = ["topics", "create", topic, "--if-not-exists", "-p", &partitions, "-b", server];
    eventually(5 * TIMEOUT, || cluster::run(&create)).map(drop)
}

pub struct Clients {
    /// Kafka's tools.
    pub tools: Kafka,
    /// The bootstrap servers, as `HOST:PORT,...`.
    pub server: String,
    /// A scratch file for the records to produce.
    lines: PathBuf,
    last_snapshot: Option<ClusterSnapshot>,
}

impl Clients {
    /// Creates clients of `cluster` that use the tools of its current release.
    pub fn new(cluster: &KafkaCluster) -> Self {
        let (tools, server, lines) = (cluster.kafka.clone(), cluster.bootstrap(), cluster.dir.join("lines"));
        Self { tools, server, lines, last_snapshot: None }
    }

    pub fn kastle(&self, arguments: &str) -> Result<()> {
        let arguments: Vec<&str> = arguments.split(' ').collect();
        cluster::run(&[&arguments[..], &["-b", &self.server]].concat()).map(drop)
    }

    /// Creates topics of several kinds (one is deleted and recreated), a user's quota and SCRAM credential,
    /// and a group that commits in transactions.
    pub fn fill(&mut self) -> Result<()> {
        self.kastle("topics create source copies again open")?;
        self.kastle("topics create compacted -p 1 -c cleanup.policy=compact -c max.message.bytes=200000")?;
        self.produce("again")?;
        self.kastle("topics delete again")?;
        self.recreate_topic()?;
        self.produce("compacted")?;
        let user =
            [["--bootstrap-server", &self.server], ["--entity-type", "users"], ["--entity-name", "alice"]];
        // `kafka-configs` cannot set quotas and credentials in one call.
        for set in ["producer_byte_rate=1048576", "SCRAM-SHA-256=[iterations=4096,password=secret]"] {
            let alter = [user.as_flattened(), &["--alter", "--add-config", set]].concat();
            self.tools.check(self.tools.configs, &alter, &["Completed"])?;
        }
        self.continue_workload()
    }

    /// Retries, because in ZooKeeper mode a topic name is free only after the brokers have deleted the old
    /// topic.
    fn recreate_topic(&self) -> Result<()> {
        eventually(TIMEOUT, || self.kastle("topics create again -p 2"))?;
        self.produce("again")
    }

    pub fn produce(&self, topic: &str) -> Result<()> {
        let text: String = (0..600).map(|number| format!("k{}:v{number}\n", number % 50)).collect();
        fs::write(&self.lines, text)?;
        self.kastle(&format!("produce {topic} -f {} -k : -H made=here", self.lines.display()))
    }

    /// Produces more records, copies them in transactions with a fixed transactional id, and leaves another
    /// transaction open.
    fn continue_workload(&mut self) -> Result<()> {
        self.produce("source")?;
        let args = [
            ["--broker-list", &self.server],
            ["--input-topic", "source"],
            ["--input-partition", "0"],
            ["--output-topic", "copies"],
            ["--max-messages", "90"],
            ["--transaction-size", "30"],
            ["--consumer-group", "copiers"],
            ["--transactional-id", "copier"],
        ];
        self.tools.check(COPIER, args.as_flattened(), &["\"totalProcessed\":90"])?;
        self.leave_a_transaction_open()?;
        self.last_snapshot = Some(self.snapshot()?);
        Ok(())
    }

    /// Takes a snapshot once it contains `topic`. Some brokers receive the metadata later than others.
    pub fn snapshot_with(&mut self, topic: &str) -> Result<()> {
        let name = format!("topic \"{topic}\"");
        self.last_snapshot = Some(eventually(Wait::from(TIMEOUT).fail_fast(), || {
            let current = self.snapshot()?;
            require(current.0.contains_key(&name), format!("{topic} is in the metadata")).map(|()| current)
        })?);
        Ok(())
    }

    /// Aborts the previously open transaction, commits one record, and disconnects in the middle of the next
    /// transaction.
    fn leave_a_transaction_open(&self) -> Result<()> {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", &self.server).set("transactional.id", "goes-away");
        let producer: BaseProducer = config.set("transaction.timeout.ms", "900000").create()?;
        producer.init_transactions(TIMEOUT)?;
        for end in ["committed", "open"] {
            producer.begin_transaction()?;
            let record = BaseRecord::<str, str>::to("open").payload(end);
            producer.send(record).map_err(|(error, _)| error)?;
            producer.flush(TIMEOUT)?;
            if end == "committed" {
                producer.commit_transaction(TIMEOUT)?;
            }
        }
        Ok(())
    }

    fn snapshot(&self) -> Result<ClusterSnapshot> {
        ClusterSnapshot::capture(&self.server, &TOPICS, &["copiers"])
    }

    /// Checks that the cluster matches the last snapshot, then continues the workload.
    pub fn check(&mut self) -> Result<()> {
        let before = self.last_snapshot.take().context("no snapshot was taken")?;
        await_same(&before, || self.snapshot())?;
        self.continue_workload()
    }

    /// Waits until every partition is led by its preferred replica.
    pub fn await_preferred_leaders(&self) -> Result<()> {
        eventually(Wait::from(TIMEOUT).fail_fast(), || {
            let described = cluster::run(&["topics", "describe", "--json", "-b", &self.server])?;
            let topics: Vec<Value> = serde_json::from_str(&described)?;
            let partitions = topics.iter().filter_map(|topic| topic["partitions"].as_array()).flatten();
            let displaced: Vec<&Value> =
                partitions.filter(|it| it["leader"].is_null() || it["leader"] != it["replicas"][0]).collect();
            require(displaced.is_empty(), format!("the preferred replicas lead {displaced:?}"))
        })
    }

    /// Runs `kafka-features` with `arguments` and returns its output.
    pub fn change_features(&self, arguments: &[&str]) -> Result<String> {
        self.tools.check(FEATURES, &[&["--bootstrap-server", &self.server], arguments].concat(), &[])
    }

    /// Consumes with the KIP-848 protocol, which is available once the features are upgraded.
    pub fn consume_with_new_protocol(&self) -> Result<()> {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", &self.server)
            .set("group.id", "new")
            .set("group.protocol", "consumer");
        let consumer = cluster::Member::new(config.set("auto.offset.reset", "earliest"))?;
        consumer.subscribe(&["again"])?;
        let deadline = Instant::now() + TIMEOUT;
        // A poll also returns on group events.
        let mut polls = std::iter::repeat_with(|| consumer.poll(PAUSE));
        let record = polls.find(|polled| polled.is_some() || Instant::now() > deadline).flatten();
        record.context("the consumer received no record")?.map(drop).context("the consumer failed")
    }

    /// Checks that the user's quota and credential still exist.
    pub fn check_user(&self) -> Result<()> {
        let users = ["--bootstrap-server", &self.server, "--describe", "--entity-type", "users"];
        let expected = ["alice", "producer_byte_rate=1048576", "SCRAM-SHA-256"];
        self.tools.check(self.tools.configs, &users, &expected).map(drop)
    }
}
