//! Admin requests for which `kastle` has no command, each sent to one particular broker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ::cluster::start_reassignment;
use anyhow::{Context, Result, ensure};
use client::ClusterClient;
use client::leaders::ElectionType;
use client::topics::NewTopic;
use needs::wait::{block_on, eventually, require};
use wire::messages::{BrokerId, MetadataResponse, topic};

use super::cluster::{IDS, LiveMigration, WAIT};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a client that knows only broker `id`.
fn client_of(cluster: &LiveMigration, id: i32) -> Result<ClusterClient> {
    let address = format!("127.0.0.1:{}", cluster.port(id));
    Ok(ClusterClient::new(&address, &Default::default())?.with_request_timeout(TIMEOUT))
}

/// Returns all metadata, as broker `id` reports it.
pub fn metadata(cluster: &LiveMigration, id: i32) -> Result<MetadataResponse> {
    Ok(block_on(client_of(cluster, id)?.metadata(None, false))?)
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
    let new = NewTopic { name: name.to_owned(), assignment: vec![ids(replicas)], ..NewTopic::default() };
    block_on(client::topics::create(&mut client_of(cluster, controller(cluster)?)?, &[new], false))?
        .single()?;
    await_replicas(cluster, name, replicas)
}

/// Reassigns the only partition of a topic, and waits until that is complete.
pub fn reassign(cluster: &LiveMigration, name: &str, replicas: &[i32]) -> Result<()> {
    start_reassignment(&mut client_of(cluster, controller(cluster)?)?, name, &[replicas.to_vec()])?;
    await_replicas(cluster, name, replicas)
}

/// Makes the first replica of each partition its leader.
pub fn elect_preferred_leaders(cluster: &LiveMigration) -> Result<()> {
    eventually(WAIT, || {
        let mut client = client_of(cluster, controller(cluster)?)?;
        let elected = block_on(client::leaders::request(&mut client, ElectionType::Preferred, None));
        let all = IDS.into_iter().map(|id| metadata(cluster, id)).collect::<Result<Vec<_>>>()?;
        let mut partitions = all.iter().flat_map(|it| &it.topics).flat_map(|topic| &topic.partitions);
        let is_met =
            partitions.all(|partition| partition.replica_nodes.first() == Some(&partition.leader_id));
        require(is_met, format!("all leaders are the preferred ones: {elected:?}"))
    })
}

/// Requests a producer ID from each broker, and checks that it is not in `seen`.
pub fn check_new_producer_ids(cluster: &LiveMigration, seen: &mut BTreeSet<i64>) -> Result<()> {
    for id in IDS {
        let init = || Ok(block_on(client::produce::init_producer(&mut client_of(cluster, id)?))?);
        let allocated = eventually(WAIT, init)?.id.get();
        // A broker that has restarted begins with the first ID of a new block.
        ensure!(seen.insert(allocated), "broker {id} has allocated the producer ID {allocated} again");
    }
    Ok(())
}

fn ids(replicas: &[i32]) -> Vec<BrokerId> {
    replicas.iter().copied().map(BrokerId).collect()
}
