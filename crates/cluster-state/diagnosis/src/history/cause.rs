//! Explains a change of a partition or a broker.
//!
//! Kastle's controller stores the cause in the record. For a record without one, the explanation uses only its
//! batch: a state change, in that batch, of the broker that left or took over the partition.

use std::collections::BTreeMap;

use record_schemas::metadata::{
    BalancerMove, ChangeCause, ComparedLog, MetadataRecord, MoveKind, PartitionChangeRecord,
};

use crate::history::event::{Cause, Change, FieldValue};
use crate::text;

/// The changes of broker states in one batch.
#[derive(Default)]
pub(super) struct BatchFacts {
    /// The brokers that must give up their partitions, with the code and the wording of the reason.
    deactivated: BTreeMap<i32, (&'static str, &'static str)>,
    unfenced: Vec<i32>,
}

impl BatchFacts {
    pub(super) fn new<'a>(records: impl Iterator<Item = &'a MetadataRecord>) -> Self {
        use MetadataRecord as R;
        const FENCED: (&str, &str) = ("broker-fenced", "was fenced, for a reason that the log does not show");
        let mut facts = Self::default();
        for record in records {
            let (broker, reason) = match record {
                R::FenceBroker(record) => (record.id, FENCED),
                R::BrokerRegistrationChange(record) if record.fenced > 0 => (record.broker_id, FENCED),
                R::BrokerRegistrationChange(record) if record.in_controlled_shutdown > 0 => {
                    (record.broker_id, ("controlled-shutdown", "began a controlled shutdown"))
                }
                R::RegisterBroker(record) => (record.broker_id, ("broker-restarted", "registered again")),
                R::UnregisterBroker(record) => {
                    (record.broker_id, ("broker-unregistered", "was unregistered"))
                }
                R::UnfenceBroker(record) => {
                    facts.unfenced.push(record.id);
                    continue;
                }
                R::BrokerRegistrationChange(record) if record.fenced < 0 => {
                    facts.unfenced.push(record.broker_id);
                    continue;
                }
                _ => continue,
            };
            facts.deactivated.entry(broker).or_insert(reason);
        }
        facts
    }
}

/// Returns the cause of `change`, which `record` made, if it is a kind of change that has one.
pub(super) fn explain(record: &MetadataRecord, change: &Change, facts: &BatchFacts) -> Option<Cause> {
    match record {
        MetadataRecord::PartitionChange(record) => partition(record, change, facts),
        MetadataRecord::BrokerRegistrationChange(record) if record.fenced > 0 => {
            let stored = ChangeCause::from_code(record.cause);
            Some(stored.map_or_else(unknown, |cause| describe(cause, record.broker_id)))
        }
        MetadataRecord::FenceBroker(_) => Some(unknown()),
        MetadataRecord::ClearElr(_) => Some(cause(
            "elr-cleared",
            "the controller cleared the ELR, as it does when min.insync.replicas changes",
        )),
        _ => None,
    }
}

fn partition(record: &PartitionChangeRecord, change: &Change, facts: &BatchFacts) -> Option<Cause> {
    if record.restore.is_some() && record.compared_logs.is_empty() {
        let text = "a client restored records from the trash; replicas without them copy the log again";
        return Some(cause("records-restored", text));
    }
    let mut found = match ChangeCause::from_code(record.cause) {
        Some(ChangeCause::LeaderRequest) => leader_request(record, change),
        Some(stored) if let Some(moved) = &record.balancer_move => balancer_move(stored, moved),
        Some(stored) => describe(stored, record.cause_broker),
        None if change.fields.iter().all(|field| field.name == "directories") => return None,
        // A later release stored a cause that this one does not know.
        None if record.cause != 0 => unknown(),
        None => derive(record, change, facts).unwrap_or_else(unknown),
    };
    if record.cause == ChangeCause::ReplicaVerified as i8 && record.removing_replicas.is_some() {
        found.text += "; the reassignment completed";
    }
    match &record.compared_logs[..] {
        [] => {}
        [only] => found.text += &format!("; broker {} had the only available replica", only.broker_id),
        logs => {
            let logs: Vec<String> = logs.iter().map(compared_log).collect();
            found.text += &format!("; the controller compared the logs of brokers {}", logs.join(", "));
        }
    }
    let is_clean = record.compared_logs.is_empty() || record.cause == ChangeCause::LogsCompared as i8;
    if record.leader >= 0 && (record.leader_recovery_state > 0 || !is_clean) {
        found.text += "; the election was unclean, so acknowledged records may be lost";
    } else if record.leader == -1 {
        found.text += "; no other replica could be elected";
    }
    let is_restart = matches!(
        ChangeCause::from_code(record.cause),
        Some(ChangeCause::BrokerRestarted | ChangeCause::UncleanRestart)
    );
    if is_restart && record.unconfirmed_replicas.as_ref().is_some_and(|it| it.contains(&record.cause_broker))
    {
        found.text += "; its log may be outdated, so it leads only after a comparison of min.insync.replicas logs: \
                       start the other ISR, ELR and unconfirmed replicas";
    }
    Some(found)
}

fn balancer_move(stored: ChangeCause, moved: &BalancerMove) -> Cause {
    let BalancerMove { from, to, reason, .. } = moved;
    let subject = match moved.kind() {
        Some(MoveKind::Leader) => format!("the leadership from broker {from} to {to}"),
        Some(MoveKind::Directory) => format!("the replica on broker {to} to another log directory"),
        _ => format!("the replica from broker {from} to {to}"),
    };
    let verb = match stored {
        ChangeCause::BalancerCanceled => "stopped moving",
        _ if moved.is_running => "started to move",
        _ => "moved",
    };
    Cause { text: format!("the balancer {verb} {subject}: {reason}"), ..describe(stored, -1) }
}

fn compared_log(log: &ComparedLog) -> String {
    let ComparedLog { broker_id, leader_epoch, end_offset } = log;
    match (leader_epoch, end_offset) {
        (_, ..0) => format!("{broker_id} (not reported)"),
        (..0, _) => format!("{broker_id} (end offset {end_offset})"),
        _ => format!("{broker_id} (leader epoch {leader_epoch}, end offset {end_offset})"),
    }
}

/// Explains an AlterPartition request. A leader removes a follower from the ISR only for its lag, but the controller
/// removes further replicas if the request completes a reassignment.
fn leader_request(record: &PartitionChangeRecord, change: &Change) -> Cause {
    let leader = record.cause_broker;
    let (mut left, joined) = difference(change, "isr");
    left.retain(|node| record.replicas.as_ref().is_none_or(|replicas| replicas.contains(node)));
    let brokers =
        |ids: &[i32]| format!("broker{} {}", if ids.len() == 1 { "" } else { "s" }, text::list(ids));
    let mut parts = Vec::new();
    if !left.is_empty() {
        let text = format!(
            "{} did not catch up with leader {leader} within replica.lag.time.max.ms",
            brokers(&left)
        );
        parts.push(("follower-lagged", text));
    }
    if !joined.is_empty() {
        parts.push(("follower-caught-up", format!("{} caught up with leader {leader}", brokers(&joined))));
    }
    let is_cleared = |list: &Option<Vec<i32>>| list.as_ref().is_some_and(Vec::is_empty);
    if is_cleared(&record.adding_replicas) || is_cleared(&record.removing_replicas) {
        parts.push(("reassignment-completed", "the reassignment completed".to_owned()));
    }
    if record.leader_recovery_state == 0 {
        parts.push(("leader-recovered", format!("leader {leader} recovered from its unclean election")));
    }
    match parts.first() {
        Some((code, _)) => {
            cause(code, parts.iter().map(|(_, text)| text.as_str()).collect::<Vec<_>>().join("; "))
        }
        None => cause("leader-request", format!("leader {leader} requested this ISR")),
    }
}

/// Derives a cause from the record itself and from its batch.
fn derive(record: &PartitionChangeRecord, change: &Change, facts: &BatchFacts) -> Option<Cause> {
    let ((old_leader, new_leader), (left, joined)) =
        (difference(change, "leader"), difference(change, "isr"));
    let mut removed = old_leader.iter().chain(&left);
    if let Some((broker, (code, reason))) = removed.find_map(|node| facts.deactivated.get_key_value(node)) {
        return Some(cause(code, format!("in the same batch, broker {broker} {reason}")));
    }
    if let Some(broker) =
        new_leader.iter().find(|node| old_leader.is_empty() && facts.unfenced.contains(node))
    {
        return Some(cause("broker-unfenced", format!("in the same batch, broker {broker} was unfenced")));
    }
    // Without an election, only the leader adds a replica to the ISR, and only one that has caught up.
    if record.leader < -1 && left.is_empty() && !joined.is_empty() {
        return Some(cause(
            "follower-caught-up",
            format!("broker {} caught up with the leader", text::list(joined)),
        ));
    }
    let targets = [&record.adding_replicas, &record.removing_replicas];
    if targets.iter().any(|list| list.as_ref().is_some_and(|list| !list.is_empty())) {
        return Some(describe(ChangeCause::Reassignment, -1));
    }
    let has_ended = targets.iter().any(|list| list.is_some());
    has_ended.then(|| cause("reassignment-ended", "the reassignment completed or was canceled"))
}

/// Returns the brokers that left and that joined a field. Both are empty if its old value is unknown.
fn difference(change: &Change, name: &str) -> (Vec<i32>, Vec<i32>) {
    let ids = |value: &FieldValue| match value {
        FieldValue::Text(text) => {
            Some(text.split(',').filter_map(|id| id.parse().ok()).collect::<Vec<i32>>())
        }
        FieldValue::Absent => Some(Vec::new()),
        FieldValue::Unknown | FieldValue::Hidden => None,
    };
    let field = change.fields.iter().find(|field| field.name == name);
    let Some((before, after)) = field.and_then(|it| ids(&it.before).zip(ids(&it.after))) else {
        return (Vec::new(), Vec::new());
    };
    let without =
        |all: &[i32], others: &[i32]| all.iter().copied().filter(|id| !others.contains(id)).collect();
    (without(&before, &after), without(&after, &before))
}

/// Words a stored cause.
fn describe(stored: ChangeCause, broker: i32) -> Cause {
    use ChangeCause as C;
    let (code, text) = match stored {
        C::ConnectionRefused => {
            ("broker-down", "was fenced: its port refused connections, as after a crash or kill")
        }
        C::BrokerUnresponsive => (
            "broker-unresponsive",
            "was fenced: it did not respond to the controller within broker.session.timeout.ms",
        ),
        C::SessionExpired => {
            ("session-expired", "was fenced: the controller received no heartbeat from it in time")
        }
        C::FenceRequested => ("fence-requested", "was fenced at its own request"),
        C::ControlledShutdown => ("controlled-shutdown", "was stopped, and performed a controlled shutdown"),
        C::BrokerUnfenced => ("broker-unfenced", "was unfenced, and can lead again"),
        C::BrokerRestarted => ("broker-restarted", "restarted"),
        C::UncleanRestart => {
            ("unclean-restart", "restarted after an unclean shutdown, and may have lost records")
        }
        C::LogDamaged => ("log-damaged", "restarted, and found its log of this partition damaged"),
        C::ReplicaDamaged => ("replica-damaged", "reported its replica as damaged"),
        C::ReplicaVerified => ("replica-verified", "verified its replica"),
        C::DamageEnded => ("damage-ended", "no longer reports its replica as damaged"),
        C::LogMissing => ("log-missing", "restarted without its log of this partition"),
        C::BrokerUnregistered => ("broker-unregistered", "was unregistered"),
        C::LogDirOffline => ("log-dir-offline", "reported the replica's log directory as offline"),
        C::BrokerDegraded => ("broker-degraded", "was degraded by a hung or slow disk, or stalled metadata"),
        C::ReplicaRecreated => {
            ("replica-recreated", "recreated its replica, because the log directory was lost")
        }
        C::LeaderRequest => ("leader-request", "requested this ISR as the leader"),
        C::ControllerActivated => {
            ("controller-activated", "was found available when a controller became active")
        }
        C::PreferredElection => {
            return cause("preferred-election", "a client requested a preferred leader election");
        }
        C::UncleanElection => {
            return cause("unclean-election", "a client requested an unclean leader election");
        }
        C::LeaderRebalance => {
            let text = "auto.leader.rebalance.enable moved the leadership to the preferred replica";
            return cause("leader-rebalance", text);
        }
        C::UncleanElectionEnabled => {
            let text = "the partition was offline, and unclean.leader.election.enable is true";
            return cause("unclean-election-enabled", text);
        }
        C::MinIsrChanged => {
            let text = "the ISR meets the new min.insync.replicas, so records are committed without the ELR";
            return cause("elr-cleared", text);
        }
        C::LogsCompared => return cause("logs-compared", "the complete replicas had stopped uncleanly"),
        C::NoCompleteReplica => {
            return cause("no-complete-replica", "no replica was known to have all committed records");
        }
        C::BalancerMove => return cause("balancer-move", "the balancer moved the partition"),
        C::BalancerCanceled => return cause("balancer-canceled", "the balancer canceled its move"),
        C::Reassignment => return cause("reassignment", "a client requested a reassignment"),
        C::ReassignmentCanceled => {
            return cause("reassignment-canceled", "a client canceled the reassignment");
        }
    };
    cause(code, format!("broker {broker} {text}"))
}

fn unknown() -> Cause {
    cause("unknown", "unknown")
}

fn cause(code: &'static str, text: impl Into<String>) -> Cause {
    Cause { code, text: text.into() }
}
