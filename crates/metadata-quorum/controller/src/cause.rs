//! Stores the cause of a decision in its records, for `kastle explain` and `kastle metadata history`.
//!
//! Each record carries its own cause, because a batch may hold several decisions and a decision may span several
//! batches. The cause commits with the change, so it survives a failover.

use model::NodeId;
use record_schemas::metadata::{ChangeCause, MetadataRecord};

/// Sets the cause of the partition changes and fencing records that have none yet, so that a specific cause set
/// earlier takes precedence. `broker` is the broker whose state or request is the cause.
pub(crate) fn set_cause(records: &mut [MetadataRecord], cause: ChangeCause, broker: Option<NodeId>) {
    for record in records {
        match record {
            MetadataRecord::PartitionChange(change) if change.cause == 0 => {
                change.cause = cause as i8;
                change.cause_broker = broker.map_or(-1, NodeId::get);
            }
            MetadataRecord::BrokerRegistrationChange(change) if change.cause == 0 && change.fenced > 0 => {
                change.cause = cause as i8;
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use model::{NodeId, PartitionIndex};
    use record_schemas::metadata::{ChangeCause as C, MetadataRecord};
    use wire::messages::{BrokerHeartbeatRequest, BrokerId, ElectLeadersRequest, to_wire_uuid};

    use crate::fence::{LostTails, remove_incarnation};
    use crate::requests::{elect_leaders, heartbeat};
    use crate::testing::{TestCluster, cluster, directory, epoch, topic_id};

    /// Broker 1 leads both partitions, and broker 2 is the preferred leader of the second.
    fn two_partitions() -> TestCluster {
        cluster("broker 1\n broker 2\n t-0 replicas=1,2 isr=1,2 leader=1\n t-1 replicas=2,1 isr=1,2 leader=1")
    }

    /// Checks the cause and its broker in each partition change.
    #[track_caller]
    fn check(records: &[MetadataRecord], expected: &[(C, i32)]) {
        let causes = records.iter().filter_map(|record| match record {
            MetadataRecord::PartitionChange(it) => {
                Some((C::from_code(it.cause).expect("a cause"), it.cause_broker))
            }
            _ => None,
        });
        assert_eq!(causes.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn heartbeats_store_the_state_that_the_broker_reported() {
        let cluster = two_partitions();
        let beat = BrokerHeartbeatRequest::default().with_broker_id(BrokerId(1)).with_broker_epoch(epoch(1));
        let decide =
            |request| heartbeat::decide(&cluster.view(), &request).expect("the epoch matches").records;
        check(&decide(beat.clone().with_want_fence(true)), &[(C::FenceRequested, 1); 2]);
        check(&decide(beat.clone().with_want_shut_down(true)), &[(C::ControlledShutdown, 1); 2]);
        check(
            &decide(beat.with_offline_log_dirs(vec![to_wire_uuid(directory(1))])),
            &[(C::LogDirOffline, 1); 2],
        );
    }

    #[test]
    fn elections_store_whether_they_were_requested() {
        let cluster = two_partitions();
        let request = ElectLeadersRequest::default().with_topic_partitions(None);
        check(&elect_leaders::decide(&cluster.view(), &request).records, &[(C::PreferredElection, -1)]);
        check(&elect_leaders::balance_leaders(&cluster.view()).records, &[(C::LeaderRebalance, -1)]);
    }

    #[test]
    fn an_expired_session_is_stored_in_the_changes_and_the_fencing() {
        let mut cluster = two_partitions();
        cluster.now = cluster.now.after(Duration::from_secs(3_600));
        let records = crate::fence_one_expired(&cluster.view()).records;
        check(&records, &[(C::SessionExpired, 1); 2]);
        let Some(MetadataRecord::BrokerRegistrationChange(fencing)) = records.last() else {
            panic!("{records:?}")
        };
        assert_eq!(C::from_code(fencing.cause), Some(C::SessionExpired));
    }

    #[test]
    fn a_restart_stores_the_loss_of_each_partition() {
        let (cluster, mut records) = (two_partitions(), Vec::new());
        let missing = BTreeSet::from([(topic_id("t"), PartitionIndex::new(1))]);
        remove_incarnation(
            &cluster.view(),
            NodeId::new(1),
            &LostTails::All(BTreeSet::new()),
            &missing,
            &mut records,
        );
        super::set_cause(&mut records, C::BrokerRestarted, None);
        check(&records, &[(C::UncleanRestart, 1), (C::LogMissing, 1)]);
    }
}
