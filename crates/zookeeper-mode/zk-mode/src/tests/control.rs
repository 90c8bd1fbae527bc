//! A broker that follows Kafka's controller.

use model::ErrorCode;
use record_schemas::metadata::{AccessControlEntryRecord, MetadataRecord};
use wire::messages::alter_partition_request::{PartitionData, TopicData};
use wire::messages::leader_and_isr_request::{LeaderAndIsrPartitionState, LeaderAndIsrTopicState};
use wire::messages::stop_replica_request::{StopReplicaPartitionState, StopReplicaTopicState};
use wire::messages::update_metadata_request::{UpdateMetadataPartitionState, UpdateMetadataTopicState};
use wire::messages::{
    AlterPartitionRequest, BrokerId, LeaderAndIsrRequest, RequestKind, StopReplicaRequest,
    UpdateMetadataRequest, to_wire_uuid, topic,
};

use super::*;
use crate::{ControlError, ControlRequest, Entity, StaleZnodes};

fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

fn leader_and_isr(replicas: &[i32], leader: i32, isr: &[i32], epoch: i32) -> RequestKind {
    let state = LeaderAndIsrPartitionState::default().with_replicas(ids(replicas)).with_isr(ids(isr));
    let state = state.with_leader(BrokerId(leader)).with_leader_epoch(epoch).with_partition_epoch(epoch);
    let states =
        LeaderAndIsrTopicState::default().with_topic_name(topic("t")).with_topic_id(to_wire_uuid(ID));
    let request = LeaderAndIsrRequest::default().with_controller_epoch(4).with_broker_epoch(OWN_EPOCH.get());
    request.with_topic_states(vec![states.with_partition_states(vec![state])]).into()
}

fn update_metadata(leader: i32, isr: &[i32], epoch: i32) -> RequestKind {
    let state = UpdateMetadataPartitionState::default().with_replicas(ids(&[2, 1, 3])).with_isr(ids(isr));
    let state = state.with_leader(BrokerId(leader)).with_leader_epoch(epoch).with_zk_version(epoch);
    let states =
        UpdateMetadataTopicState::default().with_topic_name(topic("t")).with_topic_id(to_wire_uuid(ID));
    UpdateMetadataRequest::default().with_topic_states(vec![states.with_partition_states(vec![state])]).into()
}

fn stop_replica(leader_epoch: i32) -> RequestKind {
    let state =
        StopReplicaPartitionState::default().with_leader_epoch(leader_epoch).with_delete_partition(true);
    let states =
        StopReplicaTopicState::default().with_topic_name(topic("t")).with_partition_states(vec![state]);
    StopReplicaRequest::default().with_topic_states(vec![states]).into()
}

/// Applies a request without reading anything, and returns what it wanted to read.
fn send(node: &mut TestNode, request: &RequestKind) -> StaleZnodes {
    let (request, mut stale) =
        (ControlRequest::new(request).expect("a control request"), StaleZnodes::default());
    node.mirror.add_control_reads(request, &mut stale);
    node.mirror.apply_control(request);
    stale
}

fn started() -> TestNode {
    let mut node = with_partition();
    assert!(send(&mut node, &leader_and_isr(&[2, 1, 3], 2, &[2, 1, 3], 5)).is_empty());
    node
}

/// Returns the fate of broker 1's proposal of `isr` in leader epoch `epoch`.
fn propose(node: &TestNode, isr: &[i32], epoch: i32) -> &'static str {
    let change = PartitionData::default().with_new_isr(ids(isr)).with_leader_epoch(epoch);
    let changes = TopicData::default().with_topic_name(topic("t")).with_partitions(vec![change]);
    let mut request = AlterPartitionRequest::default().with_topics(vec![changes]);
    let rejected = node.mirror.restrict_isr_changes(&mut request);
    match (request.topics.len(), rejected.len()) {
        (1, 0) => "sent",
        (0, 1) => "rejected",
        (0, 0) => "delayed",
        counts => panic!("{counts:?}"),
    }
}

#[test]
fn a_replica_that_a_reassignment_removes_does_not_return_to_the_isr() {
    let mut node = with_partition();
    send(&mut node, &leader_and_isr(&[2, 1, 3], 1, &[1, 2], 6));
    assert_eq!(propose(&node, &[1, 2, 3], 6), "sent");
    // The controller removes broker 3, first from the state and last from the topic's znode.
    node.read_state(0, 1, &[1, 2], 7);
    assert_eq!([propose(&node, &[1, 2, 3], 7), propose(&node, &[1], 7)], ["delayed", "sent"]);
    send(&mut node, &leader_and_isr(&[2, 1], 1, &[1, 2], 7));
    assert_eq!(node.describe(), "replicas=2,1,3 isr=1,2 leader=1 epoch=7");
    assert_eq!(propose(&node, &[1, 2, 3], 7), "rejected");
    send(&mut node, &leader_and_isr(&[2, 1, 3], 1, &[1, 2], 6));
    assert_eq!(propose(&node, &[1, 2, 3], 7), "rejected", "after a stale request");
    send(&mut node, &leader_and_isr(&[2, 1, 3], 1, &[1, 2], 8));
    assert_eq!(propose(&node, &[1, 2, 3], 8), "sent");
}

#[test]
fn a_replica_runs_only_between_leader_and_isr_and_stop_replica() {
    let mut node = with_partition();
    send(&mut node, &update_metadata(1, &[1, 3], 6));
    assert_eq!(node.describe(), "replicas=2,1,3 isr=1,3 leader=1 epoch=6 paused");
    send(&mut node, &leader_and_isr(&[2, 1, 3], 1, &[1, 3], 6));
    assert_eq!(node.describe(), "replicas=2,1,3 isr=1,3 leader=1 epoch=6");
    send(&mut node, &stop_replica(5));
    assert_eq!(node.describe(), "replicas=2,1,3 isr=1,3 leader=1 epoch=6", "a stale request stops nothing");
    send(&mut node, &stop_replica(6));
    assert_eq!(node.describe(), "replicas=2,1,3 isr=1,3 leader=1 epoch=6 paused");
    send(&mut node, &leader_and_isr(&[2, 1, 3], 1, &[1, 3], 6));
    assert_eq!(
        node.publish().partitions.len(),
        1,
        "the data plane sees the partition again in the same epoch"
    );
    assert!(node.mirror.paused().is_empty());
}

#[test]
fn stale_and_unsupported_requests_are_rejected() {
    let request = leader_and_isr(&[2, 1, 3], 2, &[2], 6);
    let request = ControlRequest::new(&request).expect("a control request");
    let mut mirror = with_partition().mirror;
    let stale = |code| Err(ControlError::Stale(code));
    assert_eq!(mirror.check_control(request, 5, Some(OWN_EPOCH)), Ok(()));
    assert_eq!(mirror.check_control(request, 4, Some(OWN_EPOCH)), Err(ControlError::OldProtocol));
    assert_eq!(
        mirror.check_control(request, 7, Some(BrokerEpoch::new(900))),
        stale(ErrorCode::StaleBrokerEpoch)
    );
    assert_eq!(mirror.check_control(request, 7, None), stale(ErrorCode::StaleBrokerEpoch));
    mirror.observe_controller_epoch(5);
    assert_eq!(mirror.check_control(request, 7, Some(OWN_EPOCH)), stale(ErrorCode::StaleControllerEpoch));
}

#[test]
fn the_newest_state_wins_whatever_its_source() {
    let mut node = started();
    send(&mut node, &update_metadata(2, &[2, 1], 7));
    node.read_state(0, 2, &[2], 6);
    send(&mut node, &leader_and_isr(&[2, 1, 3], 2, &[2, 1, 3], 5));
    assert_eq!(node.describe(), "replicas=2,1,3 isr=2,1 leader=2 epoch=7");
}

#[test]
fn a_replica_is_removed_only_when_both_znodes_agree() {
    let mut node = started();
    let stale = send(&mut node, &leader_and_isr(&[3], 3, &[3, 1], 6));
    assert!(stale.sync && stale.topics.contains("t") && stale.states["t"].contains(&0));
    assert_eq!(node.describe(), "replicas=2,1,3 isr=3,1 leader=3 epoch=6");
    node.read_topic(10, Some(ID), r#""partitions":{"0":[3]}"#);
    assert_eq!(node.describe(), "replicas=3,1 isr=3,1 leader=3 epoch=6");
    node.read_state(0, 3, &[3], 7);
    assert_eq!(node.describe(), "replicas=3 isr=3 leader=3 epoch=7");
}

#[test]
fn a_deletion_hides_the_topic_but_only_its_znode_removes_it() {
    let mut node = started();
    assert!(send(&mut node, &stop_replica(-2)).markers);
    assert_eq!(node.describe(), "replicas=2,1,3 isr=2,1,3 leader=2 epoch=5", "there is no marker");
    node.mirror.set_markers(["t".to_owned()].into());
    assert!(node.mirror.deleting().is_empty(), "Kafka removes the marker if deletion is disabled");
    send(&mut node, &update_metadata(-2, &[], 0));
    send(&mut node, &stop_replica(-2));
    assert!(node.mirror.deleting().contains("t"));
    assert_eq!(node.describe(), "replicas=2,1,3 isr=2,1,3 leader=2 epoch=5 paused");
    assert!(
        node.mirror.set_markers([].into()).contains_key("t"),
        "the states of a canceled deletion are read"
    );
    assert!(node.mirror.deleting().is_empty());
    node.mirror.remove_topic("t");
    assert_eq!(node.describe(), "absent");
}

#[test]
fn a_topic_whose_znode_is_removed_without_a_deletion_has_vanished() {
    fn has_vanished(before: impl FnOnce(&mut TestNode)) -> bool {
        let mut node = started();
        before(&mut node);
        node.mirror.remove_topic("t");
        node.mirror.vanished().contains(&ID)
    }
    let mark_and_unmark = |node: &mut TestNode| {
        node.mirror.set_markers(["t".to_owned()].into());
        node.mirror.set_markers([].into());
    };
    assert!(has_vanished(|_| {}));
    assert!(!has_vanished(mark_and_unmark), "the marker is deleted right after its topic");
    assert!(!has_vanished(|node| node.mirror.note_marked("t")));
    assert!(has_vanished(|node| {
        mark_and_unmark(node);
        node.read_topic(10, Some(ID), r#""partitions":{"0":[2,1,3]}"#);
    }));
}

#[test]
fn logs_survive_a_lost_topic_id_and_a_restored_znode() {
    let mut node = started();
    for (czxid, id) in [(10, None), (10, Some(OTHER_ID)), (77, Some(ID))] {
        node.read_topic(czxid, id, r#""partitions":{"0":[2,1,3]}"#);
        assert!(node.publish().topics_deleted.is_empty(), "{czxid} {id:?}");
    }
    node.read_topic(78, Some(OTHER_ID), r#""partitions":{"0":[1]}"#);
    assert!(node.publish().topics_deleted.contains_key(&ID));
    send(&mut node, &leader_and_isr(&[1], 1, &[1], 9));
    assert_eq!(node.describe(), "replicas=1 isr= leader=-1 epoch=0", "the request is for the old topic");
}

#[test]
fn a_node_without_a_replica_takes_a_corrected_id_and_keeps_the_offsets() {
    let mut node = TestNode::new(&[1]);
    for id in [ID, OTHER_ID] {
        node.read_topic(10, Some(id), r#""partitions":{"0":[2]}"#);
        node.publish();
        assert_eq!(node.image.topic("t").map(|topic| topic.id), Some(id));
    }
    assert!(node.mirror.vanished().contains(&ID));
}

#[test]
fn a_topic_gets_neither_an_id_nor_a_leader_from_the_mirror() {
    let mut node = TestNode::new(&[1]);
    node.mirror.activate();
    node.read_topic(10, None, r#""partitions":{"0":[1]}"#);
    assert_eq!(node.describe(), "absent");
    node.read_topic(10, Some(ID), r#""partitions":{"0":[1]}"#);
    assert_eq!(node.describe(), "replicas=1 isr= leader=-1 epoch=0");
}

#[test]
fn only_an_isr_with_another_registered_member_delays_a_registration() {
    let check = |isr: &[i32], registered: &[i32], expected: usize| {
        let mut node = with_partition();
        node.read_state(0, isr[0], isr, 9);
        node.register(registered);
        assert_eq!(node.mirror.isrs_shared_with_live_brokers().len(), expected, "{isr:?} {registered:?}");
    };
    check(&[1, 2], &[2, 3], 1);
    check(&[1, 2], &[3], 0);
    check(&[1], &[2, 3], 0);
    check(&[2, 3], &[2, 3], 0);
}

#[test]
fn a_broker_that_is_leaving_leads_but_never_follows() {
    let mut node = started();
    node.read_state(0, 1, &[1, 2], 6);
    node.mirror.leave();
    assert_eq!(node.describe(), "replicas=2,1,3 isr=1,2 leader=1 epoch=6");
    send(&mut node, &leader_and_isr(&[2, 1, 3], 2, &[2], 7));
    assert_eq!(node.describe(), "replicas=2,1,3 isr=2 leader=2 epoch=7 paused");
}

#[test]
fn an_entity_that_changes_removes_only_what_it_lost() {
    let acl =
        |id| MetadataRecord::from(AccessControlEntryRecord { id: Uuid::from_u128(id), ..Default::default() });
    let entity =
        |ids: &[u128]| Some(Entity { records: ids.iter().copied().map(acl).collect(), ..Entity::default() });
    let mut node = TestNode::new(&[1]);
    node.mirror.set_entity("/kafka-acl/Topic/t", entity(&[200, 201]));
    node.publish();
    node.mirror.set_entity("/kafka-acl/Topic/t", entity(&[201, 202]));
    assert_eq!(node.publish().acls, [200, 202].map(Uuid::from_u128).into());
    node.mirror.set_entity("/kafka-acl/Topic/t", None);
    node.publish();
    assert_eq!(node.image.acls().count(), 0);
}
