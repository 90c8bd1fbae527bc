//! The guards that protect the Kafka brokers.

use controller::requests::{alter_configs, create_topics};
use metadata::ResourceKind;
use model::ErrorCode;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{CreateTopicsRequest, IncrementalAlterConfigsRequest, ResponseKind, text, topic};

use super::*;
use crate::{Write, guard};

/// Stands for a Kafka release that does not know `retention.bytes`.
fn check(_: ResourceKind, key: &str, _: &str) -> Option<String> {
    (key == "retention.bytes").then(|| "unknown".to_owned())
}

#[test]
fn a_node_needs_the_listeners_that_all_kafka_brokers_have() {
    let kafka = |id, listeners: &[&str]| {
        let mut broker = broker(id, listeners);
        broker.registration.kastle = None;
        (NodeId::new(id), broker)
    };
    let mut mirror = Mirror::new(NodeId::new(1));
    mirror.set_brokers([kafka(2, &["A", "CONTROL"]), kafka(3, &["A", "CONTROL", "EXTRA"])].into());
    assert_eq!(guard::check_listeners(&mirror, &[endpoint("A"), endpoint("CONTROL")]), Ok(()));
    for own in
        [vec![endpoint("A")], vec![endpoint("A"), Endpoint { security_protocol: 1, ..endpoint("CONTROL") }]]
    {
        assert!(guard::check_listeners(&mirror, &own).expect_err("a listener differs").contains("CONTROL"));
    }
}

#[test]
fn only_the_topics_that_kafka_can_load_are_created() {
    let creatable = |name: &str, key: &str| {
        let config = CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text("5")));
        let topic = CreatableTopic::default().with_name(topic(name)).with_configs(vec![config]);
        topic.with_num_partitions(1).with_replication_factor(1)
    };
    let topics = [("good", "retention.ms"), ("bad", "retention.bytes"), ("marked", "retention.ms")];
    let request =
        CreateTopicsRequest::default().with_topics(topics.map(|(name, key)| creatable(name, key)).into());
    let mut node = TestNode::new(&[1]);
    node.mirror.set_markers(["marked".to_owned()].into());
    let mut decision = node.decide(|view| create_topics::decide(view, &request)).map(ResponseKind::from);
    guard::restrict(&node.mirror, NodeId::new(1), &check, &request.into(), &mut decision);
    let ResponseKind::CreateTopics(response) = &decision.response else { panic!("another response") };
    let code = |name| {
        response.topics.iter().find(|it| it.name == topic(name)).map(|it| ErrorCode::from_code(it.error_code))
    };
    let expected = [ErrorCode::None, ErrorCode::InvalidConfig, ErrorCode::TopicAlreadyExists];
    assert_eq!(topics.map(|(name, _)| code(name)), expected.map(Some));
    let plan = node.mirror.plan_writes(&node.image, &decision.records, 1).expect("a valid decision");
    let written: Vec<&str> = plan.batches[0].writes.iter().map(Write::path).collect();
    assert_eq!(
        (written, plan.entity_records),
        (vec!["/config/topics/good", "/brokers/topics/good"], Vec::new())
    );
}

#[test]
fn configs_that_zookeeper_mode_cannot_hold_are_rejected() {
    for (kind, name, key, code) in [
        (ResourceKind::TOPIC, "t", "retention.ms", ErrorCode::None),
        (ResourceKind::TOPIC, "t", "retention.bytes", ErrorCode::InvalidConfig),
        (ResourceKind::BROKER, "1", "log.retention.ms", ErrorCode::None),
        (ResourceKind::BROKER, "2", "log.retention.ms", ErrorCode::InvalidRequest),
        (ResourceKind::GROUP, "g", "consumer.session.timeout.ms", ErrorCode::InvalidRequest),
    ] {
        let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text("50000")));
        let resource =
            AlterConfigsResource::default().with_resource_type(kind.0).with_resource_name(text(name));
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![resource.with_configs(vec![config])]);
        let mut node = with_partition();
        let mut decision = node.decide(|view| alter_configs::decide(view, &request)).map(ResponseKind::from);
        guard::restrict(&node.mirror, NodeId::new(1), &check, &request.into(), &mut decision);
        let ResponseKind::IncrementalAlterConfigs(response) = &decision.response else {
            panic!("another response")
        };
        let outcome = (ErrorCode::from_code(response.responses[0].error_code), decision.records.len());
        assert_eq!(outcome, (code, usize::from(code == ErrorCode::None)), "{name} {key}");
    }
}
