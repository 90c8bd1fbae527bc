//! `kastle quorum describe`: shows the metadata quorum's leader and the replication state of each voter and
//! observer.

use client::quorum::Quorum;
use client::{ClusterClient, REQUEST_TIMEOUT};
use diagnosis::health::QuorumHealth;
use model::{Offset, Timestamp};
use quorum::MAJORITY_LOST_ADVICE;
use serde_json::{Value, json};
use wire::quorum::{QuorumDescription, ReplicaState, VoterHealth};

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::output;

pub fn run(target: &ConnectionArguments) -> CommandResult {
    run_with_client(target, |cluster| describe(cluster, target.json))
}

async fn describe(mut cluster: ClusterClient, as_json: bool) -> CommandResult {
    let quorum = fetch(&mut cluster).await?;
    if QuorumHealth::of(&quorum.voter_states()) == QuorumHealth::NoMajority {
        print_note(format_args!("the quorum has no majority in sync; {MAJORITY_LOST_ADVICE}"));
    }
    if as_json { output::json(&to_json(&quorum.description)) } else { show(&quorum.description) }
}

/// Describes the quorum, with advice if the failure may mean that it has no leader.
pub async fn fetch(cluster: &mut ClusterClient) -> CommandResult<Quorum> {
    with_advice(client::quorum::describe(cluster)).await
}

/// Awaits an operation that describes the quorum, and adds advice if its failure may mean that there is no leader.
pub(crate) async fn with_advice<T>(describing: impl Future<Output = client::Result<T>>) -> CommandResult<T> {
    let started = tokio::time::Instant::now();
    describing.await.map_err(|error| {
        let may_lack_leader = error.code().is_some() || started.elapsed() >= REQUEST_TIMEOUT;
        match may_lack_leader && !error.is_security_related() {
            true => Failure::from(error)
                .with_hint(&format!("If the quorum has no leader, {MAJORITY_LOST_ADVICE}.")),
            false => error.into(),
        }
    })
}

/// Returns the voters and then the observers, each with its role.
fn replicas(quorum: &QuorumDescription) -> impl Iterator<Item = (&'static str, &ReplicaState)> {
    let role = |state: &ReplicaState| if state.id == quorum.leader { "leader" } else { "voter" };
    let voters = quorum.voters.iter().map(move |state| (role(state), state));
    voters.chain(quorum.observers.iter().map(|state| ("observer", state)))
}

fn log_end(replica: &ReplicaState) -> i64 {
    replica.log_end.map_or(-1, Offset::get)
}

fn millis(time: Option<Timestamp>) -> i64 {
    time.map_or(-1, Timestamp::get)
}

/// Returns the number of records by which a replica is behind the leader.
fn lag(quorum: &QuorumDescription, replica: &ReplicaState) -> i64 {
    let leader = quorum.voters.iter().find(|voter| voter.id == quorum.leader);
    leader.map_or(0, |leader| (log_end(leader) - log_end(replica)).max(0))
}

/// Describes the time since a replica's last fetch, in the words that scripts find in the JSON output.
pub(crate) fn describe_last_fetch(quorum: &QuorumDescription, replica: &ReplicaState) -> String {
    let seconds = replica.last_fetch.map(|at| quorum.millis_since(at) / 1_000);
    seconds.map_or_else(|| "never heard".to_owned(), |seconds| format!("silent for {seconds} s"))
}

/// Returns a replica's state. Lag is checked last, because a dead replica has none while the log is idle.
fn state(quorum: &QuorumDescription, replica: &ReplicaState, as_json: bool) -> String {
    if quorum.voters.contains(replica) && matches!(quorum.health(replica), VoterHealth::NewDirectory(_)) {
        return "disk lost".to_owned();
    }
    match replica.last_fetch {
        at if quorum.is_recent(at) => {
            if lag(quorum, replica) == 0 { "caught up" } else { "behind" }.to_owned()
        }
        _ if as_json => describe_last_fetch(quorum, replica),
        Some(at) => format!("unresponsive for {} s", quorum.millis_since(at) / 1_000),
        None => "unresponsive".to_owned(),
    }
}

fn to_json(quorum: &QuorumDescription) -> Value {
    let one = |(role, replica): (&'static str, &ReplicaState)| {
        json!({
            "node": replica.id.get(), "directory": replica.directory.to_string(), "role": role,
            "state": state(quorum, replica, true), "logEndOffset": log_end(replica), "lag": lag(quorum, replica),
            "lastFetchTimestamp": millis(replica.last_fetch), "lastCaughtUpTimestamp": millis(replica.last_caught_up),
        })
    };
    json!({
        "leader": quorum.leader.get(), "leaderEpoch": quorum.epoch.get(), "highWatermark": quorum.high_watermark.get(),
        "replicas": replicas(quorum).map(one).collect::<Vec<_>>(),
    })
}

fn show(quorum: &QuorumDescription) -> CommandResult {
    let (leader, epoch, high_watermark) =
        (quorum.leader.get(), quorum.epoch.get(), quorum.high_watermark.get());
    print_line(format_args!("leader {leader}  epoch {epoch}  high watermark {high_watermark}"))?;
    let row = |(role, replica): (&'static str, &ReplicaState)| {
        vec![
            replica.id.to_string(),
            replica.directory.to_string(),
            role.to_owned(),
            log_end(replica).to_string(),
            lag(quorum, replica).to_string(),
            state(quorum, replica, false),
            millis(replica.last_caught_up).to_string(),
        ]
    };
    let header = ["NODE", "DIRECTORY", "ROLE", "LOG-END", "LAG", "STATE", "LAST-CAUGHT-UP-MS"];
    output::table(&header, replicas(quorum).map(row).collect())
}

#[cfg(test)]
mod tests {
    use wire::messages::BrokerId;
    use wire::messages::describe_quorum_response::{PartitionData, ReplicaState};

    use super::{Quorum, to_json};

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
        let json = to_json(&Quorum::new(quorum, Vec::new()).description);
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
