//! Finds the hanging transactions among those that the leaders report as open.
//!
//! A coordinator knows a partition from before a transaction's first record until after its marker. So a transaction
//! that is open both before and after the coordinators report that they do not know it hangs, whatever its age.
//!
//! Invariant: none is reported unless the view of the coordinators is complete, because the fix aborts it.

use std::collections::BTreeMap;
use std::time::Duration;

use diagnosis::health::{NodeObservation, Observed};
use model::{ErrorCode, TRANSACTIONS_TOPIC};
use private_rpc::diagnosis::{DiagnosisRequest, NodeFacts, OpenTransaction, fault_kind, operation};

use crate::doctor::visit;
use crate::failure::{CommandResult, Failure};
use crate::legacy::within;
use crate::transactions::{coordinator_states, is_hanging, may_describe_all_ids};
use client::{Address, ClusterClient};

/// Returns the hanging transactions in the partitions that `brokers` lead.
pub(super) async fn hanging(
    mut client: ClusterClient,
    nodes: &BTreeMap<i32, NodeObservation>,
    brokers: &BTreeMap<i32, Address>,
    timeout: Duration,
) -> Observed<Vec<OpenTransaction>> {
    let reported =
        brokers.iter().filter_map(|(id, address)| Some((address, nodes.get(id)?.facts.as_ref().ok()?)));
    let open =
        reported.flat_map(|(address, facts)| open_in(facts).map(move |it| (address.clone(), it.clone())));
    let open: Vec<_> = open.collect();
    let found = within(timeout, confirm(&mut client, nodes, open)).await;
    found.map_err(|failure| format!("open transactions may hang: {}", visit::cause(&failure)))
}

async fn confirm(
    client: &mut ClusterClient,
    nodes: &BTreeMap<i32, NodeObservation>,
    mut open: Vec<(Address, OpenTransaction)>,
) -> CommandResult<Vec<OpenTransaction>> {
    // A coordinator that moves during a listing can be missed by both of its brokers, so absence is confirmed once.
    for _ in 0..2 {
        let producers = open.iter().map(|(_, it)| it.producer_id).collect();
        let states = coordinator_states(client, producers).await?;
        open.retain(|(_, it)| is_hanging(&it.topic, it.partition, it.producer_id, &states));
    }
    let mut later: BTreeMap<Address, NodeFacts> = BTreeMap::new();
    let mut hanging = Vec::new();
    for (address, transaction) in open {
        if !later.contains_key(&address) {
            let mut leader = client.for_node(address.clone());
            let reply = leader.diagnose(&DiagnosisRequest::new(operation::FACTS)).await?;
            later.insert(address.clone(), visit::facts(reply.response).map_err(Failure::rejected)?);
        }
        if open_in(&later[&address]).any(|it| *it == transaction) {
            hanging.push(transaction);
        }
    }
    if hanging.is_empty() {
        return Ok(hanging);
    }
    if !may_describe_all_ids(client).await {
        return Err(Failure::rejected("the principal lacks Describe on some transactional ids"));
    }
    match has_all_coordinators(client, nodes).await? {
        true => Ok(hanging),
        false => Err(Failure::rejected("a transaction coordinator is unavailable, or its state is unknown")),
    }
}

/// Whether each transaction coordinator is on a broker that reports no failure to load. One that failed lists nothing.
async fn has_all_coordinators(
    client: &mut ClusterClient,
    nodes: &BTreeMap<i32, NodeObservation>,
) -> CommandResult<bool> {
    let is_loaded = |node: &NodeObservation| {
        let mut faults = node.faults(fault_kind::SHARD_NOT_LOADED).chain(node.faults(fault_kind::OFFLINE));
        node.facts.as_ref().is_ok_and(|it| it.records.is_some())
            && faults.all(|it| it.topic != TRANSACTIONS_TOPIC)
    };
    let metadata = client.metadata(Some(&[TRANSACTIONS_TOPIC.to_owned()]), false).await?;
    Ok(metadata.topics.iter().all(|topic| {
        matches!(ErrorCode::from_code(topic.error_code), ErrorCode::None | ErrorCode::UnknownTopicOrPartition)
            && topic.partitions.iter().all(|it| nodes.get(&it.leader_id.0).is_some_and(is_loaded))
    }))
}

fn open_in(facts: &NodeFacts) -> impl Iterator<Item = &OpenTransaction> {
    facts.records.iter().flat_map(|records| &records.transactions)
}
