//! `kastle quorum describe`: shows the metadata quorum's leader and the replication state of each voter and
//! observer.

use clap::Args;
use model::{LeaderEpoch, METADATA_TOPIC, NodeId, Offset, Timestamp};
use quorum::{MAJORITY_LOST_ADVICE, QuorumDescription, VoterHealth};
use serde_json::{Value, json};
use wire::messages::describe_quorum_request::{PartitionData as RequestPartition, TopicData};
use wire::messages::describe_quorum_response::{Node, PartitionData, ReplicaState};
use wire::messages::{DescribeQuorumRequest, from_wire_uuid, topic};

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::legacy::{check, expect_response, unexpected_response};
use crate::output;
use client::{ClusterClient, Destination, REQUEST_TIMEOUT};

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, |cluster| describe(cluster, arguments.target.json))
}

async fn describe(mut cluster: ClusterClient, as_json: bool) -> CommandResult {
    let quorum = fetch(&mut cluster).await?;
    let described = description(&quorum);
    if described.voters_in_sync() < described.majority() {
        print_note(format_args!("the quorum has no majority in sync; {MAJORITY_LOST_ADVICE}"));
    }
    if as_json { output::json(&to_json(&quorum)) } else { show(&quorum) }
}

/// Fetches the state of the quorum with DescribeQuorum.
pub async fn fetch(cluster: &mut ClusterClient) -> CommandResult<PartitionData> {
    fetch_with_nodes(cluster).await.map(|(quorum, _)| quorum)
}

/// Fetches the state of the quorum and the controllers' listeners.
pub async fn fetch_with_nodes(cluster: &mut ClusterClient) -> CommandResult<(PartitionData, Vec<Node>)> {
    let partition = RequestPartition::default().with_partition_index(0);
    let request_topic =
        TopicData::default().with_topic_name(topic(METADATA_TOPIC)).with_partitions(vec![partition]);
    let request = DescribeQuorumRequest::default().with_topics(vec![request_topic]);
    let started = tokio::time::Instant::now();
    // Without a leader, a broker holds the request for as long as this client waits.
    let response = cluster.send(Destination::Any, request).await;
    let response = response
        .map_err(Failure::from)
        .map_err(|it| if started.elapsed() >= REQUEST_TIMEOUT { with_advice(it) } else { it });
    let response = expect_response!(DescribeQuorum, response?);
    check("describe the quorum", response.error_code, response.error_message.as_deref())
        .map_err(with_advice)?;
    let nodes = response.nodes;
    let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
    let Some(quorum) = found else { return Err(unexpected_response()) };
    check("describe the quorum", quorum.error_code, quorum.error_message.as_deref()).map_err(with_advice)?;
    Ok((quorum, nodes))
}

fn with_advice(failure: Failure) -> Failure {
    if failure.is_security_related() {
        return failure;
    }
    failure.with_hint(&format!("If the quorum has no leader, {MAJORITY_LOST_ADVICE}."))
}

/// Returns the voters and then the observers, each with its role.
fn replicas(quorum: &PartitionData) -> impl Iterator<Item = (&'static str, &ReplicaState)> {
    let leader = quorum.leader_id;
    let role = move |state: &ReplicaState| if state.replica_id == leader { "leader" } else { "voter" };
    let voters = quorum.current_voters.iter().map(move |state| (role(state), state));
    voters.chain(quorum.observers.iter().map(|state| ("observer", state)))
}

/// Returns the number of records by which a replica is behind the leader.
fn lag(quorum: &PartitionData, state: &ReplicaState) -> i64 {
    let leader = quorum.current_voters.iter().find(|voter| voter.replica_id == quorum.leader_id);
    leader.map_or(0, |leader| (leader.log_end_offset - state.log_end_offset).max(0))
}

/// Converts the response to the `quorum` crate's type, which defines the health of a voter.
pub fn description(quorum: &PartitionData) -> QuorumDescription {
    QuorumDescription {
        leader: NodeId::new(quorum.leader_id.0),
        epoch: LeaderEpoch::new(quorum.leader_epoch),
        high_watermark: Offset::new(quorum.high_watermark),
        voters: quorum.current_voters.iter().map(replica_state).collect(),
        observers: quorum.observers.iter().map(replica_state).collect(),
    }
}

fn replica_state(state: &ReplicaState) -> quorum::ReplicaState {
    let time = |millis: i64| (millis >= 0).then(|| Timestamp::new(millis));
    quorum::ReplicaState {
        id: NodeId::new(state.replica_id.0),
        directory: from_wire_uuid(state.replica_directory_id),
        log_end: Offset::from_wire(state.log_end_offset),
        last_fetch: time(state.last_fetch_timestamp),
        last_caught_up: time(state.last_caught_up_timestamp),
    }
}

/// Describes the time since a replica's last fetch.
pub fn describe_last_fetch(quorum: &QuorumDescription, state: &quorum::ReplicaState) -> String {
    let seconds = state.last_fetch.map(|at| quorum.millis_since(at) / 1_000);
    seconds.map_or_else(|| "never heard".to_owned(), |seconds| format!("silent for {seconds} s"))
}

/// Returns a replica's state. Lag is checked last, because a dead replica has none while the log is idle.
fn state(quorum: &QuorumDescription, replica: &ReplicaState, lag: i64) -> String {
    let replica = replica_state(replica);
    if quorum.voters.contains(&replica) && matches!(quorum.health(&replica), VoterHealth::NewDirectory(_)) {
        "disk lost".to_owned()
    } else if !quorum.is_recent(replica.last_fetch) {
        describe_last_fetch(quorum, &replica)
    } else {
        if lag == 0 { "caught up" } else { "behind" }.to_owned()
    }
}

fn to_json(quorum: &PartitionData) -> Value {
    let described = description(quorum);
    let one = |(role, replica): (&'static str, &ReplicaState)| {
        json!({
            "node": replica.replica_id.0, "directory": from_wire_uuid(replica.replica_directory_id).to_string(),
            "role": role, "state": state(&described, replica, lag(quorum, replica)), "logEndOffset": replica.log_end_offset,
            "lag": lag(quorum, replica), "lastFetchTimestamp": replica.last_fetch_timestamp,
            "lastCaughtUpTimestamp": replica.last_caught_up_timestamp,
        })
    };
    json!({
        "leader": quorum.leader_id.0, "leaderEpoch": quorum.leader_epoch, "highWatermark": quorum.high_watermark,
        "replicas": replicas(quorum).map(one).collect::<Vec<_>>(),
    })
}

fn show(quorum: &PartitionData) -> CommandResult {
    let (leader, epoch, high_watermark) = (quorum.leader_id.0, quorum.leader_epoch, quorum.high_watermark);
    print_line(format_args!("leader {leader}  epoch {epoch}  high watermark {high_watermark}"))?;
    let described = description(quorum);
    let row = |(role, replica): (&'static str, &ReplicaState)| {
        vec![
            replica.replica_id.0.to_string(),
            from_wire_uuid(replica.replica_directory_id).to_string(),
            role.to_owned(),
            replica.log_end_offset.to_string(),
            lag(quorum, replica).to_string(),
            state(&described, replica, lag(quorum, replica)),
            replica.last_caught_up_timestamp.to_string(),
        ]
    };
    let header = ["NODE", "DIRECTORY", "ROLE", "LOG-END", "LAG", "STATE", "LAST-CAUGHT-UP-MS"];
    output::table(&header, replicas(quorum).map(row).collect())
}

#[cfg(test)]
mod tests {
    use wire::messages::BrokerId;
    use wire::messages::describe_quorum_response::{PartitionData, ReplicaState};

    use super::to_json;

    #[test]
    fn each_replica_has_its_role_and_lag() {
        let state = |id: i32, end: i64| {
            let last_fetch = if id == 6 { 50_000 } else { 90_000 };
            let state = ReplicaState::default().with_replica_id(BrokerId(id)).with_log_end_offset(end);
            state.with_last_fetch_timestamp(last_fetch)
        };
        let quorum = PartitionData::default()
            .with_leader_id(BrokerId(2))
            .with_current_voters(vec![state(1, 90), state(2, 100), state(6, 100)])
            .with_observers(vec![state(5, 40)]);
        let json = to_json(&quorum);
        let rows: Vec<String> = json["replicas"]
            .as_array()
            .expect("a list")
            .iter()
            .map(|replica| {
                format!("{} {} {} {}", replica["node"], replica["role"], replica["lag"], replica["state"])
            })
            .collect();
        assert_eq!(
            rows,
            [
                r#"1 "voter" 10 "behind""#,
                r#"2 "leader" 0 "caught up""#,
                r#"6 "voter" 0 "silent for 40 s""#,
                r#"5 "observer" 60 "behind""#
            ]
        );
    }
}
