//! Prepares topics, groups and transactions over the Kafka protocol, as the super user.

use std::sync::Arc;

use anyhow::{Error, Result, bail, ensure};
use client::ClusterClient;
use client::groups::committed;
use client::offsets::NamedPartition;
use config::{ClientSecurity, Properties};
use kastle_console_tests::{Api, Mode, TIMEOUT, TestCluster};
use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use needs::wait::{block_on, eventually};
use net::{ConnectOptions, Connection, Network, TcpNetwork};
use records::batch::{BatchBuilder, BatchProducer, NewRecord};
use serde_json::Value;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{ProduceRequest, RequestKind, ResponseKind, TransactionalId, text, topic};

/// The timestamp of the first record that [`Fixture::topic`] writes. The others follow at intervals of 1 s.
pub const FIRST_TIMESTAMP: i64 = 1_700_000_000_000;
/// The value of every record, which no response may contain.
pub const VALUE: &str = "confidential";

/// The last version in which a broker does not add the partition to the transaction (KIP-890).
const PRODUCE_VERSION: i16 = 11;

/// A cluster with a Kafka client.
pub struct Fixture<'a> {
    pub cluster: &'a TestCluster,
    client: ClusterClient,
    network: Arc<dyn Network>,
}

impl<'a> Fixture<'a> {
    pub fn new(cluster: &'a TestCluster) -> Result<Self> {
        let security = match cluster.mode {
            Mode::Open => ClientSecurity::default(),
            Mode::Secured => {
                let bytes = std::fs::read(cluster.dir().join("admin.properties"))?;
                config::client_security(&Properties::parse("admin.properties", &bytes)?)
                    .map_err(Error::msg)?
            }
        };
        let client = ClusterClient::new(&cluster.bootstrap(), &security)?;
        let network = tls::secure_network(Arc::new(TcpNetwork), &security)?.network;
        Ok(Self { cluster, client, network })
    }

    /// Creates a topic with this number of records in each partition.
    pub fn topic(&mut self, name: &str, counts: &[i64]) -> Result<()> {
        let partitions = counts.len().to_string();
        self.topic_with(name, counts, &["--partitions", &partitions])
    }

    /// Like [`Self::topic`], with flags that determine the partitions.
    pub fn topic_with(&mut self, name: &str, counts: &[i64], flags: &[&str]) -> Result<()> {
        let create = ["topics", "create", name, "--if-not-exists", "--config", "retention.ms=-1"];
        eventually(TIMEOUT, || self.cluster.kastle(&[&create, flags].concat()))?;
        for (partition, &count) in (0..).zip(counts).filter(|(_, count)| **count > 0) {
            self.produce(name, partition, count, false)?;
        }
        Ok(())
    }

    /// Writes the first record of a transaction that no coordinator knows. Its producer id is [`producer_id`].
    pub fn hang(&mut self, name: &str, partition: i32) -> Result<()> {
        let disable =
            ["configs", "set", "--broker-defaults", "transaction.partition.verification.enable=false"];
        eventually(TIMEOUT, || self.cluster.kastle(&disable))?;
        self.produce(name, partition, 1, true)
    }

    /// Writes one batch. It is idempotent, so that a retry adds no records.
    fn produce(&mut self, name: &str, partition: i32, count: i64, is_transactional: bool) -> Result<()> {
        let id = ProducerId::new(producer_id(is_transactional));
        let producer = BatchProducer { id, epoch: ProducerEpoch::new(0), base_sequence: 0 };
        let mut builder =
            BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)).producer(producer, is_transactional);
        for index in 0..count {
            let timestamp = Timestamp::new(FIRST_TIMESTAMP + index * 1_000);
            builder.push(&NewRecord { timestamp, value: Some(VALUE.as_bytes()), ..NewRecord::default() });
        }
        let mut records = Vec::new();
        builder.finish(&mut records)?;
        let data = PartitionProduceData::default().with_index(partition).with_records(Some(records.into()));
        eventually(TIMEOUT, || {
            let found = block_on(self.client.partitions(name, false))?;
            let data =
                TopicProduceData::default().with_name(topic(name)).with_partition_data(vec![data.clone()]);
            let request = ProduceRequest::default()
                .with_transactional_id(is_transactional.then(|| TransactionalId(text("unknown"))))
                .with_acks(-1)
                .with_timeout_ms(20_000)
                .with_topic_data(vec![data]);
            let response = self.send(found.leaders[&partition], PRODUCE_VERSION, request.into())?;
            let ResponseKind::Produce(response) = response else { bail!("{response:?}") };
            ensure!(response.responses[0].partition_responses[0].error_code == 0, "{response:?}");
            Ok(())
        })
    }

    /// Commits offsets for the first partitions of a topic, without being a member.
    pub fn commit(&mut self, group: &str, name: &str, offsets: &[i64]) -> Result<()> {
        let offsets =
            (0..).zip(offsets).map(|(index, offset)| (NamedPartition::new(name, index), *offset)).collect();
        eventually(TIMEOUT, || Ok(block_on(committed::commit(&mut self.client, group, &offsets))?))
    }

    /// Waits until a group has these offsets, ordered by topic and partition.
    pub fn expect_committed(&mut self, group: &str, expected: &[i64]) -> Result<()> {
        eventually(TIMEOUT, || {
            let found = block_on(committed::fetch(&mut self.client, group))?;
            ensure!(found.values().eq(expected), "{group} has {found:?}, not {expected:?}");
            Ok(())
        })
    }

    /// Sends a request in this version to a broker.
    pub fn send(&self, node: i32, version: i16, request: RequestKind) -> Result<ResponseKind> {
        let port = self.cluster.nodes[node as usize - 1].client_port;
        block_on(async {
            let options = ConnectOptions::default();
            let connection = Connection::connect(self.network.as_ref(), "127.0.0.1", port, &options).await?;
            Ok(connection.send(version, request, TIMEOUT / 3).await?)
        })
    }

    /// Returns librdkafka's settings for a cluster without authentication.
    pub fn config(&self, settings: &[(&str, &str)]) -> rdkafka::ClientConfig {
        let mut config = rdkafka::ClientConfig::new();
        config.set("bootstrap.servers", self.cluster.bootstrap());
        settings.iter().for_each(|(key, value)| _ = config.set(*key, *value));
        config
    }
}

/// Returns a producer id that the cluster has not assigned, and that JavaScript cannot represent as a number.
pub fn producer_id(is_transactional: bool) -> i64 {
    (1 << 60) + i64::from(is_transactional)
}

/// Waits until a response has these values, each at its JSON pointer. In a pointer, `*` maps over an array.
pub fn expect(api: &Api, path: &str, expected: &Value) -> Result<Value> {
    eventually(TIMEOUT, || {
        let response = api.get(path)?;
        has(&response, expected)?;
        Ok(response)
    })
}

/// Checks the values of a response, as [`expect`] does.
pub fn has(response: &Value, expected: &Value) -> Result<()> {
    for (pointer, value) in expected.as_object().expect("pointers and values") {
        let found = select(response, pointer);
        ensure!(found == *value, "{pointer} is {found}, not {value}, in {response}");
    }
    Ok(())
}

fn select(value: &Value, pointer: &str) -> Value {
    let at = |pointer: &str| value.pointer(pointer).cloned().unwrap_or_else(|| "absent".into());
    let Some((array, rest)) = pointer.split_once("/*") else { return at(pointer) };
    at(array).as_array().into_iter().flatten().map(|item| select(item, rest)).collect()
}

/// Posts a request until the cluster is available, and returns the status with the body.
pub fn post(api: &Api, path: &str, body: &Value) -> Result<(u16, Value)> {
    eventually(TIMEOUT, || {
        let response = api.send("POST", path, Some(body))?;
        ensure!(response.status != 503, "{}", response.text);
        Ok((response.status, response.json()?))
    })
}

/// Waits until a request is rejected with this status and a message that contains `words`.
pub fn expect_rejection(api: &Api, path: &str, body: &Value, status: u16, words: &str) -> Result<()> {
    eventually(TIMEOUT, || {
        let response = api.send("POST", path, Some(body))?;
        assert!(response.status >= 400, "{path} accepted {body}: {}", response.text);
        ensure!(response.status == status && response.text.contains(words), "{body}: {response:?}");
        Ok(())
    })
}
