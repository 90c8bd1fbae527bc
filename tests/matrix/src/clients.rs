//! Administration and retries. Each call connects again, because nodes restart.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::configs::{self, EntityType};
use client::offsets::{self, NamedPartition};
use client::topics::{self, NewTopic};
use client::{Address, ClusterClient, Destination};
use model::{ErrorCode, Uuid};
use net::{ConnectOptions, Connection, Network};
use private_rpc::operations::{DescribeReplica, ReplicaIntegrity};
use tokio::time::{Instant, sleep};
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::elect_leaders_request::TopicPartitions;
use wire::messages::{
    AlterPartitionReassignmentsRequest, ApiRequest, BrokerId, ElectLeadersRequest, from_wire_uuid, topic,
};

use crate::testbed::{NODES, SPARE, Testbed};

/// The number under which the only node of the mirror's source is addressed.
pub const SOURCE: i32 = NODES + 1;
/// The time limit of each wait.
pub const TIMEOUT: Duration = Duration::from_secs(90);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// The addresses of all nodes.
pub struct Clients {
    network: Arc<dyn Network>,
    addresses: Vec<Address>,
}

/// The metadata of a partition that has a leader.
#[derive(Debug)]
pub struct Placement {
    pub topic_id: Uuid,
    pub leader: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

/// Repeats `attempt` until it succeeds, or returns its last error.
pub async fn retry<T>(attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    retry_until(Instant::now() + TIMEOUT, attempt).await
}

/// Like [`retry`], with a deadline that several waits share.
pub async fn retry_until<T>(deadline: Instant, mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let mut backoff = BACKOFF_MIN;
    loop {
        let result = Box::pin(attempt()).await;
        if result.is_ok() || Instant::now() >= deadline {
            return result;
        }
        sleep(backoff).await;
        backoff = (backoff * 2).min(BACKOFF_MAX);
    }
}

pub fn check_code(action: &str, code: i16) -> Result<()> {
    ensure!(code == 0, "cannot {action}: {}", ErrorCode::from_code(code).name());
    Ok(())
}

/// Sends a request in an exact version.
pub async fn send<R: ApiRequest>(connection: &Connection, version: i16, request: R) -> Result<R::Response> {
    R::response(Box::pin(connection.send(version, request, REQUEST_TIMEOUT)).await?)
        .context("unexpected response type")
}

impl Clients {
    pub fn new(bed: &impl Testbed, source: Option<Address>) -> Self {
        Self {
            network: bed.network(),
            addresses: (1..=NODES).map(|it| bed.address(it)).chain(source).collect(),
        }
    }

    pub fn address(&self, node: i32) -> &Address {
        &self.addresses[usize::try_from(node - 1).expect("node IDs start at 1")]
    }

    pub fn admin(&self, node: i32) -> Result<ClusterClient> {
        let addresses = vec![self.address(node).clone()];
        Ok(ClusterClient::on_network(self.network.clone(), addresses, &Default::default(), None)?)
    }

    pub async fn connect(&self, node: i32) -> Result<Connection> {
        let (host, port) = self.address(node);
        Ok(Box::pin(Connection::connect(self.network.as_ref(), host, *port, &ConnectOptions::default()))
            .await?)
    }

    /// Creates a topic with one partition in the cluster of `node`.
    pub async fn create(&self, node: i32, name: &str, replicas: &[i32]) -> Result<()> {
        let assignment = vec![replicas.iter().copied().map(BrokerId).collect()];
        let new = [NewTopic { name: name.to_owned(), assignment, ..NewTopic::default() }];
        Box::pin(topics::create(&mut self.admin(node)?, &new, false)).await?.all()?;
        Ok(())
    }

    /// Sets a config of a topic, or a default of all brokers if `name` is empty.
    pub async fn configure(&self, name: &str, key: &str, value: &str) -> Result<()> {
        let kind = if name.is_empty() { EntityType::BrokerDefaults } else { EntityType::Topic };
        let edits = [configs::change(key, Some(value))];
        retry(async || {
            Ok(configs::alter(
                &mut self.admin(SPARE)?,
                Destination::Any,
                (kind, name),
                &edits,
                false,
                "configure",
            )
            .await?)
        })
        .await
    }

    pub async fn placement(&self, name: &NamedPartition) -> Result<Placement> {
        let metadata =
            Box::pin(self.admin(SPARE)?.metadata(Some(std::slice::from_ref(&name.topic)), false)).await?;
        let found = metadata.topics.first().context("the topic is unknown")?;
        let partition = found.partitions.iter().find(|it| it.partition_index == name.partition);
        let partition = partition.filter(|it| it.leader_id.0 > 0).context("the partition has no leader")?;
        Ok(Placement {
            topic_id: from_wire_uuid(found.topic_id),
            leader: partition.leader_id.0,
            replicas: partition.replica_nodes.iter().map(|it| it.0).collect(),
            isr: partition.isr_nodes.iter().map(|it| it.0).collect(),
        })
    }

    pub async fn reassign(&self, name: &NamedPartition, replicas: [i32; 3]) -> Result<()> {
        let target = ReassignablePartition::default()
            .with_partition_index(name.partition)
            .with_replicas(Some(replicas.map(BrokerId).to_vec()));
        let target = ReassignableTopic::default().with_name(topic(&name.topic)).with_partitions(vec![target]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![target]);
        let response = send(&self.connect(SPARE).await?, 0, request).await?;
        check_code("reassign", response.error_code)?;
        check_code("reassign", response.responses[0].partitions[0].error_code)
    }

    /// Requests a preferred election, which the controller may reject.
    pub async fn elect(&self, name: &NamedPartition) -> Result<()> {
        let target =
            TopicPartitions::default().with_topic(topic(&name.topic)).with_partitions(vec![name.partition]);
        let request = ElectLeadersRequest::default().with_topic_partitions(Some(vec![target]));
        send(&self.connect(SPARE).await?, 2, request).await.map(drop)
    }

    pub async fn list_offset(&self, name: &NamedPartition, timestamp: i64) -> Result<i64> {
        let listed =
            Box::pin(offsets::list(&mut self.admin(SPARE)?, [name.clone()], timestamp, false)).await?;
        listed.get(name).copied().with_context(|| format!("no offset for the timestamp {timestamp}"))
    }

    /// Returns the known state of a replica, without causing a read.
    pub async fn integrity(&self, node: i32, topic_id: Uuid, partition: i32) -> Result<ReplicaIntegrity> {
        let request = DescribeReplica { topic_id, partition, start: 0, end: 0, verifies: false, peer: -1 };
        Ok(self.admin(node)?.invoke(request).await?.result?)
    }
}
