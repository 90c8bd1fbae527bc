//! Tests the evaluation of clusters with three brokers, three controllers and one partition.

use metadata::{Image, MetadataDelta};
use model::{NodeId, Offset, Uuid};
use quorum::migration::KASTLE_BROKER_FEATURE;
use record_schemas::metadata::{
    BrokerFeature, FeatureLevelRecord, MetadataRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};

use super::{ClusterNode, KraftCluster, NodeRole, Software, check_all_joined};

/// Builds a cluster from one letter per node: `a` runs Apache Kafka, `k` runs Kastle, and `-` is stopped. The first
/// controller leads if it runs.
fn cluster(brokers: &str, controllers: &str, isr: &[i32]) -> KraftCluster {
    let level = FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level: 21 };
    let mut records: Vec<MetadataRecord> = vec![level.into()];
    for (broker_id, letter) in (1..).zip(brokers.chars()) {
        let kastle = BrokerFeature { name: KASTLE_BROKER_FEATURE.to_owned(), ..BrokerFeature::default() };
        let features = (letter == 'k').then_some(kastle).into_iter().collect();
        records.push(
            RegisterBrokerRecord { broker_id, features, fenced: letter == '-', ..Default::default() }.into(),
        );
    }
    let topic_id = Uuid::from_u128(1_000);
    records.push(TopicRecord { name: "t".to_owned(), topic_id, origin: None }.into());
    let (replicas, isr, directories) = (vec![1, 2, 3], isr.to_vec(), vec![Uuid::ZERO; 3]);
    let partition =
        PartitionRecord { topic_id, leader: isr[0], replicas, isr, directories, ..Default::default() };
    records
        .push(PartitionRecord { partition_id: 0, leader_epoch: 0, partition_epoch: 0, ..partition }.into());
    let mut image = Image::default();
    for (offset, record) in (0..).zip(&records) {
        image.replay(Offset::new(offset), record, &mut MetadataDelta::default()).expect("consistent records");
    }
    let controller = |(id, letter)| {
        let software =
            [('a', Software::Kafka), ('k', Software::Kastle)].into_iter().find(|it| it.0 == letter);
        let (id, software, is_running) = (NodeId::new(id), software.map(|it| it.1), letter != '-');
        ClusterNode { id, role: NodeRole::Controller, software, is_running, is_in_sync: is_running }
    };
    let leader = (!controllers.starts_with('-')).then_some(NodeId::new(7));
    let controllers = (7..).zip(controllers.chars()).map(controller).collect();
    KraftCluster { image, leader, controllers, ..KraftCluster::default() }
}

fn check(cluster: &KraftCluster, joined: &[i32], outcome: &str) {
    let status = cluster.status(&joined.iter().copied().map(NodeId::new).collect::<Vec<_>>());
    assert_eq!(format!("{}: {}", status.phase.name(), status.waiting_for.join("; ")), outcome);
}

#[test]
fn the_phase_follows_from_the_brokers_and_the_active_controller() {
    check(&cluster("aaa", "aaa", &[1, 2, 3]), &[], "kafka: ");
    check(&cluster("kaa", "aaa", &[1, 2, 3]), &[1], "mixed: ");
    check(&cluster("kkk", "aaa", &[1, 2, 3]), &[], "brokers: ");
    check(&cluster("kkk-", "kkk", &[1, 2, 3]), &[], "switched: ");
    check(
        &cluster("kkk", "-kk", &[1, 2, 3]),
        &[],
        "switching: no controller is active; controller 7 is not running",
    );
}

#[test]
fn no_node_may_stop_while_another_is_down_or_behind() {
    let lagging = "replicas are out of sync in partition t-0";
    check(&cluster("kaa", "aaa", &[2, 3]), &[], &format!("mixed: {lagging}"));
    check(&cluster("-aa", "aaa", &[2, 3]), &[], &format!("kafka: broker 1 is not running; {lagging}"));
    check(&cluster("aaa", "aa-", &[1, 2, 3]), &[], "kafka: controller 9 is not running");
    let stray = "switched: controller 9 runs Kafka, and cannot vote with Kastle's controllers";
    check(&cluster("kkk", "kka", &[1, 2, 3]), &[], stray);
}

#[test]
fn the_registration_of_a_killed_broker_is_not_trusted() {
    let killed = cluster("aaa", "aaa", &[1, 2, 3]);
    check(&killed, &[1], "kafka: broker 1 has joined, but Kastle has not started on it");
    check(
        &KraftCluster { stopped_brokers: [NodeId::new(1)].into(), ..killed },
        &[],
        "kafka: broker 1 is not running",
    );
}

#[test]
fn the_last_in_sync_replica_may_not_join() {
    let findings = |isr: &[i32]| {
        let findings = cluster("aaa", "aaa", isr).check_join(&[NodeId::new(1)]);
        findings.iter().map(|finding| finding.severity.to_string()).collect::<Vec<_>>().join(" ")
    };
    let [blocker, warning] = [crate::Severity::Blocker, crate::Severity::Warning].map(|it| it.to_string());
    assert_eq!(
        [findings(&[2, 3]), findings(&[2]), findings(&[1])],
        ["", &warning, &format!("{blocker} {warning}")]
    );
}

#[test]
fn a_feature_level_above_kastles_blocks_a_live_migration() {
    let mut cluster = cluster("aaa", "aaa", &[1, 2, 3]);
    assert_eq!(cluster.check_live(), []);
    let level = FeatureLevelRecord { name: "group.version".to_owned(), feature_level: 9 }.into();
    cluster.image.replay(Offset::new(99), &level, &mut MetadataDelta::default()).expect("any level replays");
    assert!(cluster.check_live()[0].remedy.contains("downgrade --feature group.version=1"));
}

#[test]
fn the_switch_needs_every_broker_that_has_a_replica() {
    let subjects =
        |brokers| check_all_joined(&cluster(brokers, "aaa", &[1]).image).into_iter().map(|it| it.subject);
    assert_eq!(subjects("ka-").collect::<Vec<_>>(), ["broker 2", "broker 3"]);
    assert_eq!(subjects("kkk-").count(), 0);
}
