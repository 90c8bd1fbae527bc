//! Transactions that stay open while their coordinators and partition leaders move.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use needs::wait::{eventually, require};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use super::cluster::{LiveMigration, WAIT};

const TIMEOUT: Duration = Duration::from_secs(60);
const OFFSET: Offset = Offset::Offset(42);

/// A transaction with a record on every broker and a consumer group's offset.
pub struct OpenTransaction<'a> {
    name: &'a str,
    producer: BaseProducer,
    consumer: BaseConsumer,
    bootstrap: String,
}

impl<'a> OpenTransaction<'a> {
    /// `name` is used for the topic, the group and the transactional ID.
    pub fn begin(cluster: &LiveMigration, name: &'a str) -> Result<Self> {
        cluster.kastle(1, &format!("topics create {name} -p 3"))?;
        let (mut config, bootstrap) = (ClientConfig::new(), cluster.bootstrap());
        config.set("bootstrap.servers", &bootstrap).set("reconnect.backoff.max.ms", "1000");
        let consumer: BaseConsumer = config.clone().set("group.id", name).create()?;
        let producer: BaseProducer =
            config.set("transactional.id", name).set("transaction.timeout.ms", "900000").create()?;
        retry(|| producer.init_transactions(TIMEOUT))?;
        producer.begin_transaction()?;
        let open = Self { name, producer, consumer, bootstrap };
        open.send("before")?;
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(name, 0, OFFSET)?;
        let group = open.consumer.group_metadata().context("the consumer has a group")?;
        retry(|| open.producer.send_offsets_to_transaction(&offsets, &group, TIMEOUT))?;
        Ok(open)
    }

    fn send(&self, value: &str) -> Result<()> {
        for partition in 0..3 {
            let record = BaseRecord::<(), _>::to(self.name).partition(partition).payload(value);
            self.producer.send(record).map_err(|(error, _)| error)?;
        }
        Ok(self.producer.flush(TIMEOUT)?)
    }

    /// Checks that the records are hidden until the commit, and that it then publishes them and the offset.
    pub fn commit_and_check(self) -> Result<()> {
        let arguments =
            ["consume", self.name, "--from-beginning", "-e", "--read-committed", "-b", &self.bootstrap];
        self.send("after")?;
        ensure!(cluster::run(&arguments)?.is_empty(), "the open transaction {} is visible", self.name);
        retry(|| self.producer.commit_transaction(TIMEOUT))?;
        eventually(WAIT, || {
            let read = cluster::run(&arguments)?;
            let is_met = read.lines().count() == 6 && read.matches("before").count() == 3;
            require(is_met, "the transaction is visible")
        })?;
        eventually(WAIT, || {
            let mut partitions = TopicPartitionList::new();
            partitions.add_partition(self.name, 0);
            let is_met =
                self.consumer.committed_offsets(partitions, TIMEOUT)?.elements()[0].offset() == OFFSET;
            require(is_met, "the offset is committed")
        })
    }
}

/// Repeats a call for as long as librdkafka reports a retriable error, up to three timeouts.
fn retry(call: impl Fn() -> KafkaResult<()>) -> KafkaResult<()> {
    for _ in 0..2 {
        match call() {
            Err(KafkaError::Transaction(error)) if error.is_retriable() => {}
            result => return result,
        }
    }
    call()
}
