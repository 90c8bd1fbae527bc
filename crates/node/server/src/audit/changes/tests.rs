//! Tests the audit events of requests and their responses.

use auth::{Peer, RequestContext};
use metadata::Image;
use model::ErrorCode;
use wire::api::{Api, ListenerKind, SERVED, Service};
use wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use wire::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use wire::messages::create_acls_request::AclCreation;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::delete_topics_request::DeleteTopicState;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, ApiKey, CreateAclsRequest,
    CreateTopicsRequest, DeleteTopicsRequest, ElectLeadersRequest, IncrementalAlterConfigsRequest,
    RequestKind, text, topic,
};

use super::{from_request, is_change};
use crate::audit::outcomes::ChangeOutcomes;

/// Checks the request's audit lines, and that each gets its outcome from an error response of this `version`.
fn check(request: impl Into<RequestKind>, version: i16, lines: &[&str]) {
    let request = request.into();
    let error = ErrorCode::PolicyViolation;
    let response =
        wire::errors::respond(&request, version, error, None).expect("the API has an error response");
    let ctx = RequestContext::new(request.api(), version, Peer::internal(ListenerKind::Broker));
    let failed = ChangeOutcomes::from_response(&ctx, &response);
    let done =
        ChangeOutcomes::from_response(&ctx, &wire::errors::reject(&request, version, ErrorCode::None, None));
    let changes = from_request(&request, &Image::default());
    let formatted = changes.iter().enumerate().map(|(index, change)| {
        assert_eq!(failed.outcome(index, &change.key), "POLICY_VIOLATION", "{change:?} of {response:?}");
        assert_eq!(done.outcome(index, &change.key), "done");
        assert_eq!(ChangeOutcomes::default().outcome(index, &change.key), "unknown");
        format!("{} {}", change.resource, change.detail)
    });
    assert_eq!(formatted.collect::<Vec<_>>(), lines);
}

fn config(name: &str, operation: i8, value: Option<&str>) -> AlterableConfig {
    AlterableConfig::default()
        .with_name(text(name))
        .with_config_operation(operation)
        .with_value(value.map(text))
}

#[test]
fn topic_changes_include_their_settings() {
    let retention =
        CreatableTopicConfig::default().with_name(text("retention.ms")).with_value(Some(text("5")));
    let orders = CreatableTopic::default()
        .with_name(topic("orders"))
        .with_num_partitions(3)
        .with_replication_factor(2)
        .with_configs(vec![retention]);
    let request = CreateTopicsRequest::default().with_topics(vec![orders]);
    check(request.clone(), 7, &["Topic:orders partitions=3 replication-factor=2 retention.ms=5"]);
    let line = "Topic:orders partitions=3 replication-factor=2 retention.ms=5 (validated only)";
    check(request.with_validate_only(true), 7, &[line]);
    let by_name = DeleteTopicState::default().with_name(Some(topic("orders")));
    let id = wire::messages::to_wire_uuid(model::Uuid::from_u128(7));
    let by_id = DeleteTopicState::default().with_name(None).with_topic_id(id);
    let request = DeleteTopicsRequest::default().with_topics(vec![by_name, by_id]);
    check(request, 6, &["Topic:orders ", "Topic:AAAAAAAAAAAAAAAAAAAABw "]);
}

#[test]
fn config_values_are_shown_only_if_not_sensitive() {
    let resource = |kind, name: &str, configs| {
        AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configs(configs)
    };
    let topic_configs = vec![config("retention.ms", 0, Some("9")), config("cleanup.policy", 1, None)];
    let broker_configs = vec![
        config("ssl.keystore.password", 0, Some("s3cret")),
        config("listener.name.x.ssl.keystore.password", 0, Some("s3cret")),
        config("made.up", 2, Some("s3cret")),
    ];
    let resources = vec![
        resource(2, "orders", topic_configs),
        resource(4, "", broker_configs),
        resource(8, "1", vec![config("root", 0, Some("DEBUG"))]),
    ];
    let lines = [
        "Topic:orders retention.ms=9 cleanup.policy removed",
        "Broker:* ssl.keystore.password=[hidden] listener.name.x.ssl.keystore.password=[hidden] made.up+=[hidden]",
        "BrokerLogger:1 root=DEBUG",
    ];
    check(IncrementalAlterConfigsRequest::default().with_resources(resources), 1, &lines);
}

#[test]
fn user_acl_and_quota_changes_omit_passwords() {
    let bob = ScramCredentialUpsertion::default()
        .with_name(text("bob"))
        .with_mechanism(2)
        .with_iterations(4_096)
        .with_salted_password(b"s3cret"[..].into());
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![bob]);
    check(request, 0, &["User:bob SCRAM-SHA-512 set, iterations=4096"]);
    let acl = AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text("app-"))
        .with_resource_pattern_type(4)
        .with_principal(text("User:bob"))
        .with_host(text("*"))
        .with_operation(3)
        .with_permission_type(2);
    let request = CreateAclsRequest::default().with_creations(vec![acl]);
    check(request, 3, &["Topic:app-... deny User:bob Read from *"]);
    let entity = EntityData::default().with_entity_type(text("user")).with_entity_name(None);
    let op = OpData::default().with_key(text("producer_byte_rate")).with_value(1_000.0);
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![op]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]).into();
    let changes = from_request(&request, &Image::default());
    assert_eq!(
        [changes[0].resource.as_str(), &changes[0].detail],
        ["Quota:user=*", "producer_byte_rate=1000"]
    );
}

#[test]
fn a_long_detail_stays_marked_as_validated_only() {
    let detail = super::mark_validate_only(true, "ä".repeat(1_000));
    assert!(detail.len() <= 512 && detail.ends_with(" (validated only)"), "{detail}");
}

#[test]
fn cluster_wide_election_is_one_change() {
    let request = ElectLeadersRequest::default().with_topic_partitions(None);
    check(request, 2, &["Cluster:kafka-cluster preferred, all partitions"]);
}

/// Every request that is forwarded to the controller must be either audited or known to be read-only.
#[test]
fn every_mutating_controller_api_is_audited() {
    let read_only = [ApiKey::ListPartitionReassignments, ApiKey::DescribeQuorum];
    let forwarded = SERVED.iter().filter(|api| api.service == Service::Controller && Api::is_forwarded(api));
    for api in forwarded.filter(|api| !read_only.contains(&api.key)) {
        assert!(is_change(api.key as i16), "{}", api.name);
    }
}
