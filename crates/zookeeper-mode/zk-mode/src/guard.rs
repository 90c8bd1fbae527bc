//! Keeps a Kastle node from writing what would harm the Kafka brokers.
//!
//! - Kafka's controller stops processing broker changes if a registration lacks the listener that it connects to.
//! - A Kafka broker cannot start with a config value that it does not know, and rejects changes to a topic that has an
//!   unknown key.

use std::collections::{BTreeMap, BTreeSet};

use controller::{ApiError, Decision};
use metadata::{Endpoint, ResourceKind};
use model::{ErrorCode, NodeId, SHARE_GROUPS_TOPIC};
use record_schemas::metadata::MetadataRecord;
use wire::messages::{RequestKind, ResponseKind};

use crate::mirror::Mirror;

/// The operation of IncrementalAlterConfigs that sets a value.
const SET: i8 = 0;

/// Returns the reason why the cluster's Kafka release rejects a key and value of a topic or broker, if it does.
pub type ConfigCheck<'a> = &'a dyn Fn(ResourceKind, &str, &str) -> Option<String>;

/// A resource type and name.
type Resource = (i8, String);

/// Checks that this node has every listener that all Kafka brokers have, with the same security protocol. The
/// controller connects to one of those.
pub fn check_listeners(mirror: &Mirror, own: &[Endpoint]) -> Result<(), String> {
    let listeners = |id: NodeId| -> BTreeSet<(String, i16)> {
        let all = mirror.brokers()[&id].registration.listeners().into_iter();
        all.map(|listener| (listener.name, listener.security_protocol)).collect()
    };
    let common = mirror.kafka_brokers().map(listeners).reduce(|common, next| &common & &next);
    let is_own = |(name, protocol): &(String, i16)| {
        own.iter().any(|listener| listener.name == *name && listener.security_protocol == *protocol)
    };
    match common.unwrap_or_default().into_iter().find(|listener| !is_own(listener)) {
        Some((name, _)) => Err(format!(
            "the Kafka brokers advertise the listener {name}, which this node lacks or has with another security \
             protocol, so Kafka's controller might not reach it; give this node the same listeners, \
             advertised.listeners and listener.security.protocol.map"
        )),
        None => Ok(()),
    }
}

/// Rejects the parts of a decided request that ZooKeeper mode cannot hold: removes their records, and puts errors into
/// the response.
pub fn restrict(
    mirror: &Mirror,
    node: NodeId,
    check: ConfigCheck<'_>,
    request: &RequestKind,
    decision: &mut Decision<ResponseKind>,
) {
    let mut rejected: BTreeMap<Resource, ApiError> = BTreeMap::new();
    let (resources, requested) = requested_configs(request);
    for resource in resources {
        let is_new = matches!(request, RequestKind::CreateTopics(_));
        rejected.extend(check_resource(mirror, node, &resource, is_new).map(|error| (resource, error)));
    }
    // A request that only validates has no records, and an appended list has its full value only there.
    let decided = decision.records.iter().filter_map(|record| match record {
        MetadataRecord::Config(it) => {
            Some(((it.resource_type, it.resource_name.clone()), it.name.clone(), it.value.clone()?))
        }
        _ => None,
    });
    for (resource, key, value) in requested.into_iter().chain(decided) {
        if !rejected.contains_key(&resource)
            && let Some(reason) = check(ResourceKind(resource.0), &key, &value)
        {
            rejected.insert(resource, ApiError::new(ErrorCode::InvalidConfig, reason));
        }
    }
    if !rejected.is_empty() {
        remove_records(&rejected, &mut decision.records);
        set_errors(&rejected, &mut decision.response);
    }
}

/// Returns the resources of a request, and the keys and values that it sets.
fn requested_configs(request: &RequestKind) -> (Vec<Resource>, Vec<(Resource, String, String)>) {
    let (mut resources, mut values) = (Vec::new(), Vec::new());
    let mut add = |kind: i8, name: &str, configs: &mut dyn Iterator<Item = (&str, Option<&str>)>| {
        let resource = (kind, name.to_owned());
        values
            .extend(configs.filter_map(|(key, it)| Some((resource.clone(), key.to_owned(), it?.to_owned()))));
        resources.push(resource);
    };
    match request {
        RequestKind::CreateTopics(request) => request.topics.iter().for_each(|topic| {
            let mut configs = topic.configs.iter().map(|it| (it.name.as_str(), it.value.as_deref()));
            add(ResourceKind::TOPIC.0, &topic.name, &mut configs);
        }),
        RequestKind::AlterConfigs(request) => request.resources.iter().for_each(|resource| {
            let mut configs = resource.configs.iter().map(|it| (it.name.as_str(), it.value.as_deref()));
            add(resource.resource_type, &resource.resource_name, &mut configs);
        }),
        RequestKind::IncrementalAlterConfigs(request) => request.resources.iter().for_each(|resource| {
            let set = resource.configs.iter().filter(|it| it.config_operation == SET);
            let mut configs = set.map(|it| (it.name.as_str(), it.value.as_deref()));
            add(resource.resource_type, &resource.resource_name, &mut configs);
        }),
        _ => {}
    }
    (resources, values)
}

fn check_resource(mirror: &Mirror, node: NodeId, (kind, name): &Resource, is_new: bool) -> Option<ApiError> {
    let (code, message) = match ResourceKind(*kind) {
        ResourceKind::TOPIC if !is_new => return None,
        ResourceKind::TOPIC if mirror.markers().contains(name) => {
            (ErrorCode::TopicAlreadyExists, format!("Topic '{name}' is marked for deletion."))
        }
        ResourceKind::TOPIC if mirror.topic_czxid(name).is_some() => {
            (ErrorCode::TopicAlreadyExists, format!("Topic '{name}' already exists."))
        }
        ResourceKind::TOPIC if name == SHARE_GROUPS_TOPIC => (
            ErrorCode::InvalidRequest,
            "Share groups are not available while the cluster runs on ZooKeeper.".to_owned(),
        ),
        ResourceKind::TOPIC => return None,
        ResourceKind::BROKER if name.is_empty() || *name == node.to_string() => return None,
        // Only that broker can validate its configs and encrypt its passwords.
        ResourceKind::BROKER => (
            ErrorCode::InvalidRequest,
            format!("Unexpected broker id, expected {node} or empty string, but received {name}"),
        ),
        _ => (
            ErrorCode::InvalidRequest,
            "Only topics and brokers have configs while the cluster runs on ZooKeeper.".to_owned(),
        ),
    };
    Some(ApiError::new(code, message))
}

fn remove_records(rejected: &BTreeMap<Resource, ApiError>, records: &mut Vec<MetadataRecord>) {
    let mut removed_topics = BTreeSet::new();
    records.retain(|record| match record {
        MetadataRecord::Topic(it) if rejected.contains_key(&(ResourceKind::TOPIC.0, it.name.clone())) => {
            removed_topics.insert(it.topic_id);
            false
        }
        MetadataRecord::Partition(it) => !removed_topics.contains(&it.topic_id),
        MetadataRecord::Config(it) => !rejected.contains_key(&(it.resource_type, it.resource_name.clone())),
        _ => true,
    });
}

/// Sets the errors of the rejected resources. An earlier error, such as a denial, stays.
fn set_errors(rejected: &BTreeMap<Resource, ApiError>, response: &mut ResponseKind) {
    let find = |kind: i8, name: &str, code: i16| rejected.get(&(kind, name.to_owned())).filter(|_| code == 0);
    match response {
        ResponseKind::CreateTopics(response) => {
            for topic in &mut response.topics {
                if let Some(error) = find(ResourceKind::TOPIC.0, &topic.name, topic.error_code) {
                    (topic.error_code, topic.error_message) = (error.code.code(), error.error_message());
                    (topic.num_partitions, topic.replication_factor) = (-1, -1);
                    (topic.topic_id, topic.configs) = (Default::default(), Some(Vec::new()));
                }
            }
        }
        ResponseKind::AlterConfigs(response) => {
            for it in &mut response.responses {
                if let Some(error) = find(it.resource_type, &it.resource_name, it.error_code) {
                    (it.error_code, it.error_message) = (error.code.code(), error.error_message());
                }
            }
        }
        ResponseKind::IncrementalAlterConfigs(response) => {
            for it in &mut response.responses {
                if let Some(error) = find(it.resource_type, &it.resource_name, it.error_code) {
                    (it.error_code, it.error_message) = (error.code.code(), error.error_message());
                }
            }
        }
        _ => {}
    }
}
