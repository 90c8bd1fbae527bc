//! Admin requests for which `kastle` has no command, in versions that Kafka 2.8 has.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use needs::wait::{eventually, require};
use net::{ConnectOptions, Connection, TcpNetwork};
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use wire::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest, ElectLeadersRequest,
    InitProducerIdRequest, MetadataRequest, MetadataResponse, RequestKind, ResponseKind, topic,
};

use super::cluster::{IDS, LiveMigration, WAIT, block_on};

const TIMEOUT: Duration = Duration::from_secs(60);

fn send(cluster: &LiveMigration, id: i32, version: i16, request: RequestKind) -> Result<ResponseKind> {
    block_on(async {
        let options = ConnectOptions::default();
        let connection = Connection::connect(&TcpNetwork, "127.0.0.1", cluster.port(id), &options).await?;
        Ok(connection.send(version, request, TIMEOUT).await?)
    })
}

/// Returns all metadata, as broker `id` reports it.
pub fn metadata(cluster: &LiveMigration, id: i32) -> Result<MetadataResponse> {
    match send(cluster, id, 9, MetadataRequest::default().with_topics(None).into())? {
        ResponseKind::Metadata(response) => Ok(response),
        other => bail!("{other:?}"),
    }
}

/// Returns the ID of the controller.
pub fn controller(cluster: &LiveMigration) -> Result<i32> {
    let id =
        IDS.into_iter().find_map(|id| metadata(cluster, id).ok()).context("no broker runs")?.controller_id.0;
    ensure!(id >= 0, "there is no controller");
    Ok(id)
}

/// Returns the leader and the leader epoch of each partition.
pub fn leaders(cluster: &LiveMigration, id: i32) -> Result<BTreeMap<String, (i32, i32)>> {
    let mut leaders = BTreeMap::new();
    for topic in metadata(cluster, id)?.topics {
        let name = topic.name.context("a topic name")?;
        for partition in topic.partitions {
            let key = format!("{}-{}", name.as_str(), partition.partition_index);
            leaders.insert(key, (partition.leader_id.0, partition.leader_epoch));
        }
    }
    Ok(leaders)
}

/// Waits until every broker reports that the only partition of `name` has exactly these replicas, all in sync.
pub fn await_replicas(cluster: &LiveMigration, name: &str, replicas: &[i32]) -> Result<()> {
    IDS.into_iter().try_for_each(|id| {
        eventually(WAIT, || {
            let topics = metadata(cluster, id)?.topics;
            let mut partitions =
                topics.iter().filter(|it| it.name == Some(topic(name))).flat_map(|it| &it.partitions);
            let is_met = partitions
                .any(|it| it.replica_nodes == ids(replicas) && it.isr_nodes.len() == replicas.len());
            require(is_met, format!("broker {id} reports {name} on {replicas:?}"))
        })
    })
}

/// Creates a topic with one partition.
pub fn create_on(cluster: &LiveMigration, name: &str, replicas: &[i32]) -> Result<()> {
    let assignment = CreatableReplicaAssignment::default().with_broker_ids(ids(replicas));
    let created = CreatableTopic::default().with_name(topic(name)).with_assignments(vec![assignment]);
    let created = created.with_num_partitions(-1).with_replication_factor(-1);
    let request = CreateTopicsRequest::default().with_topics(vec![created]).with_timeout_ms(50_000);
    match send(cluster, controller(cluster)?, 5, request.into())? {
        ResponseKind::CreateTopics(response) if response.topics[0].error_code == 0 => {}
        other => bail!("{other:?}"),
    }
    await_replicas(cluster, name, replicas)
}

/// Reassigns the only partition of a topic, and waits until that is complete.
pub fn reassign(cluster: &LiveMigration, name: &str, replicas: &[i32]) -> Result<()> {
    let partition = ReassignablePartition::default().with_replicas(Some(ids(replicas)));
    let moved = ReassignableTopic::default().with_name(topic(name)).with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![moved]);
    match send(cluster, controller(cluster)?, 0, request.into())? {
        ResponseKind::AlterPartitionReassignments(response)
            if response.error_code == 0 && response.responses[0].partitions[0].error_code == 0 => {}
        other => bail!("{other:?}"),
    }
    await_replicas(cluster, name, replicas)
}

/// Makes the first replica of each partition its leader.
pub fn elect_preferred_leaders(cluster: &LiveMigration) -> Result<()> {
    eventually(WAIT, || {
        let request = ElectLeadersRequest::default().with_topic_partitions(None);
        send(cluster, controller(cluster)?, 2, request.into())?;
        let all = IDS.into_iter().map(|id| metadata(cluster, id)).collect::<Result<Vec<_>>>()?;
        let mut partitions = all.iter().flat_map(|it| &it.topics).flat_map(|topic| &topic.partitions);
        let is_met =
            partitions.all(|partition| partition.replica_nodes.first() == Some(&partition.leader_id));
        require(is_met, "all leaders are the preferred ones")
    })
}

/// Requests a producer ID from each broker, and checks that it is not in `seen`.
pub fn check_new_producer_ids(cluster: &LiveMigration, seen: &mut BTreeSet<i64>) -> Result<()> {
    for id in IDS {
        let mut allocated = -1;
        eventually(WAIT, || {
            let request = InitProducerIdRequest::default().with_transactional_id(None);
            if let ResponseKind::InitProducerId(response) = send(cluster, id, 2, request.into())? {
                allocated = if response.error_code == 0 { response.producer_id.0 } else { -1 };
            }
            require(allocated >= 0, "the broker has a block of producer IDs")
        })?;
        // A broker that has restarted begins with the first ID of a new block.
        ensure!(seen.insert(allocated), "broker {id} has allocated the producer ID {allocated} again");
    }
    Ok(())
}

fn ids(replicas: &[i32]) -> Vec<BrokerId> {
    replicas.iter().copied().map(BrokerId).collect()
}
