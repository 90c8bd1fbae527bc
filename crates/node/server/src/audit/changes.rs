//! Extracts the individual changes of an administrative request, for the audit log.
//!
//! A config value is shown only if its key is known not to be sensitive. Passwords are never read.

use auth::{Operation, ResourceType};
use config::{Key, Scope};
use metadata::{Image, ResourceKind};
use wire::api::ApiKey;
use wire::messages::alter_client_quotas_request::EntryData;
use wire::messages::alter_replica_log_dirs_request::AlterReplicaLogDir;
use wire::messages::{
    AlterClientQuotasRequest, AlterConfigsRequest, AlterPartitionReassignmentsRequest,
    AlterReplicaLogDirsRequest, AlterShareGroupOffsetsRequest, AlterUserScramCredentialsRequest,
    CreateAclsRequest, CreateDelegationTokenRequest, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteAclsRequest, DeleteGroupsRequest, DeleteRecordsRequest, DeleteShareGroupOffsetsRequest,
    DeleteTopicsRequest, ElectLeadersRequest, IncrementalAlterConfigsRequest, OffsetCommitRequest,
    OffsetDeleteRequest, RequestKind, TopicName, UpdateFeaturesRequest, from_wire_uuid,
};

use crate::loggers;

/// The resource of an election for all partitions.
pub(super) const ALL_PARTITIONS: &str = "Cluster:kafka-cluster";
/// Ends the detail of a request that changes nothing.
pub(super) const VALIDATE_ONLY: &str = " (validated only)";
/// Leaves room for that mark within the length at which an event's texts are truncated.
const VALIDATED_DETAIL_BYTES_MAX: usize = 480;

/// A change to one resource.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct AuditedChange {
    /// The key under which the response reports the result.
    pub(super) key: String,
    /// The resource, such as `Topic:orders`.
    pub(super) resource: String,
    /// A description of the change.
    pub(super) detail: String,
}

impl AuditedChange {
    pub(super) fn new(resource: String, detail: impl Into<String>) -> Self {
        Self { key: resource.clone(), resource, detail: detail.into() }
    }
}

/// Generates `is_change` and `from_request` from one table.
macro_rules! changes {
    (with $image:ident: $($api:ident($request:ident) => $acts:expr,)+) => {
        /// Whether an API makes an administrative change.
        pub(crate) fn is_change(api: i16) -> bool {
            matches!(ApiKey::try_from(api), Ok($(ApiKey::$api)|+))
        }

        /// Returns the changes that a request asks for.
        pub(super) fn from_request(request: &RequestKind, $image: &Image) -> Vec<AuditedChange> {
            match request {
                $(RequestKind::$api($request) => $acts,)+
                _ => Vec::new(),
            }
        }
    };
}

changes! {
    with image:
    CreateTopics(request) => create_topics(request),
    DeleteTopics(request) => delete_topics(request, image),
    CreatePartitions(request) => create_partitions(request),
    DeleteRecords(request) => delete_records(request),
    AlterConfigs(request) => alter_configs(request),
    IncrementalAlterConfigs(request) => incremental_alter_configs(request),
    CreateAcls(request) => create_acls(request),
    DeleteAcls(request) => delete_acls(request),
    AlterUserScramCredentials(request) => alter_user_scram_credentials(request),
    AlterClientQuotas(request) => alter_client_quotas(request),
    CreateDelegationToken(request) => create_delegation_token(request),
    // These requests identify a token by its HMAC, which must not be logged.
    RenewDelegationToken(request) => token_change(format!("renew for {} ms", request.renew_period_ms)),
    ExpireDelegationToken(request) => token_change(format!("expire in {} ms", request.expiry_time_period_ms)),
    AlterPartitionReassignments(request) => alter_partition_reassignments(request),
    AlterReplicaLogDirs(request) => alter_replica_log_dirs(request),
    ElectLeaders(request) => elect_leaders(request),
    UpdateFeatures(request) => update_features(request),
    UnregisterBroker(request) => vec![AuditedChange::new(format!("Broker:{}", request.broker_id.0), "")],
    UnregisterController(request) => vec![AuditedChange::new(format!("Controller:{}", request.controller_id), "")],
    AddRaftVoter(request) => vec![AuditedChange::new(format!("Controller:{}", request.voter_id), "add voter")],
    RemoveRaftVoter(request) => vec![AuditedChange::new(format!("Controller:{}", request.voter_id), "remove voter")],
    DeleteGroups(request) => delete_groups(request),
    OffsetDelete(request) => offset_delete(request),
    AlterShareGroupOffsets(request) => alter_share_group_offsets(request),
    DeleteShareGroupOffsets(request) => delete_share_group_offsets(request),
}

fn create_topics(request: &CreateTopicsRequest) -> Vec<AuditedChange> {
    let changes = request.topics.iter().map(|it| {
        let mut detail = match it.assignments.len() {
            0 => format!("partitions={} replication-factor={}", it.num_partitions, it.replication_factor),
            assigned => format!("partitions={assigned}"),
        };
        for config in &it.configs {
            detail.push(' ');
            detail.push_str(&format_config(ResourceKind::TOPIC, &config.name, "=", config.value.as_deref()));
        }
        AuditedChange::new(topic(&it.name), mark_validate_only(request.validate_only, detail))
    });
    changes.collect()
}

/// Resolves topic ids to names, because an id is meaningless once its topic is deleted.
fn delete_topics(request: &DeleteTopicsRequest, image: &Image) -> Vec<AuditedChange> {
    let by_name = request.topic_names.iter().map(|name| AuditedChange::new(topic(name), ""));
    let states = request.topics.iter().map(|state| match &state.name {
        Some(name) => AuditedChange::new(topic(name), ""),
        None => {
            let id = from_wire_uuid(state.topic_id);
            let resolved = image.topic_by_id(id).map(|found| format!("Topic:{}", found.name));
            let key = format!("Topic:{id}");
            AuditedChange { resource: resolved.unwrap_or_else(|| key.clone()), key, detail: String::new() }
        }
    });
    by_name.chain(states).collect()
}

fn create_partitions(request: &CreatePartitionsRequest) -> Vec<AuditedChange> {
    let changes = request.topics.iter();
    changes
        .map(|it| {
            AuditedChange::new(
                topic(&it.name),
                mark_validate_only(request.validate_only, format!("partitions={}", it.count)),
            )
        })
        .collect()
}

fn delete_records(request: &DeleteRecordsRequest) -> Vec<AuditedChange> {
    let entries = request.topics.iter().flat_map(|it| it.partitions.iter().map(|entry| (&it.name, entry)));
    entries
        .map(|(name, it)| {
            AuditedChange::new(partition(name, it.partition_index), format!("before {}", it.offset))
        })
        .collect()
}

fn alter_configs(request: &AlterConfigsRequest) -> Vec<AuditedChange> {
    let changes = request.resources.iter().map(|it| {
        let kind = ResourceKind(it.resource_type);
        let configs =
            it.configs.iter().map(|config| format_config(kind, &config.name, "=", config.value.as_deref()));
        let detail = configs.collect::<Vec<_>>().join(" ");
        AuditedChange::new(
            config_resource(kind, &it.resource_name),
            mark_validate_only(request.validate_only, detail),
        )
    });
    changes.collect()
}

fn incremental_alter_configs(request: &IncrementalAlterConfigsRequest) -> Vec<AuditedChange> {
    let changes = request.resources.iter().map(|it| {
        let kind = ResourceKind(it.resource_type);
        let configs = it.configs.iter().map(|config| {
            let operator =
                ["=", " removed", "+=", "-="].get(config.config_operation as usize).unwrap_or(&"?");
            format_config(kind, &config.name, operator, config.value.as_deref())
        });
        let detail = configs.collect::<Vec<_>>().join(" ");
        AuditedChange::new(
            config_resource(kind, &it.resource_name),
            mark_validate_only(request.validate_only, detail),
        )
    });
    changes.collect()
}

fn create_acls(request: &CreateAclsRequest) -> Vec<AuditedChange> {
    let changes = request.creations.iter().map(|it| {
        let detail = format_acl(Some(&it.principal), it.permission_type, it.operation, Some(&it.host));
        AuditedChange::new(
            acl_resource(it.resource_type, Some(&it.resource_name), it.resource_pattern_type),
            detail,
        )
    });
    changes.collect()
}

fn delete_acls(request: &DeleteAclsRequest) -> Vec<AuditedChange> {
    let changes = request.filters.iter().map(|it| {
        let (principal, host) = (it.principal_filter.as_deref(), it.host_filter.as_deref());
        let detail = format_acl(principal, it.permission_type, it.operation, host);
        let name = it.resource_name_filter.as_deref();
        AuditedChange::new(acl_resource(it.resource_type_filter, name, it.pattern_type_filter), detail)
    });
    changes.collect()
}

fn alter_user_scram_credentials(request: &AlterUserScramCredentialsRequest) -> Vec<AuditedChange> {
    let mechanism = |number| auth::sasl::Scram::from_code(number).map_or("?", |it| it.mechanism().name());
    let set = request.upsertions.iter().map(|it| {
        let detail = format!("{} set, iterations={}", mechanism(it.mechanism), it.iterations);
        AuditedChange::new(format!("User:{}", it.name), detail)
    });
    let removed = request.deletions.iter();
    let removed = removed.map(|it| {
        AuditedChange::new(format!("User:{}", it.name), format!("{} removed", mechanism(it.mechanism)))
    });
    set.chain(removed).collect()
}

fn alter_client_quotas(request: &AlterClientQuotasRequest) -> Vec<AuditedChange> {
    let changes = request.entries.iter();
    changes
        .map(|it| {
            AuditedChange::new(quota_entity(it), mark_validate_only(request.validate_only, format_quotas(it)))
        })
        .collect()
}

fn create_delegation_token(request: &CreateDelegationTokenRequest) -> Vec<AuditedChange> {
    let owner = request.owner_principal_name.as_deref().filter(|name| !name.is_empty());
    token_change(owner.map_or_else(|| "for the requester".to_owned(), |name| format!("for User:{name}")))
}

fn token_change(detail: String) -> Vec<AuditedChange> {
    vec![AuditedChange::new("DelegationToken:*".to_owned(), detail)]
}

fn alter_partition_reassignments(request: &AlterPartitionReassignmentsRequest) -> Vec<AuditedChange> {
    let entries = request.topics.iter().flat_map(|it| it.partitions.iter().map(|entry| (&it.name, entry)));
    let changes = entries.map(|(name, it)| {
        let replicas = it.replicas.as_ref().map(|replicas| {
            let ids: Vec<String> = replicas.iter().map(|id| id.0.to_string()).collect();
            format!("replicas={}", ids.join(","))
        });
        AuditedChange::new(
            partition(name, it.partition_index),
            replicas.unwrap_or_else(|| "cancelled".to_owned()),
        )
    });
    changes.collect()
}

fn alter_replica_log_dirs(request: &AlterReplicaLogDirsRequest) -> Vec<AuditedChange> {
    let to_changes = |it: &AlterReplicaLogDir| {
        let path = it.path.to_string();
        let entries = it.topics.iter();
        let entries =
            entries.flat_map(|topic| topic.partitions.iter().map(|index| partition(&topic.name, *index)));
        entries.map(|name| AuditedChange::new(name, format!("to {path}"))).collect::<Vec<_>>()
    };
    request.dirs.iter().flat_map(to_changes).collect()
}

fn elect_leaders(request: &ElectLeadersRequest) -> Vec<AuditedChange> {
    let detail = if request.election_type == 0 { "preferred" } else { "unclean" };
    let Some(topics) = &request.topic_partitions else {
        return vec![AuditedChange::new(ALL_PARTITIONS.to_owned(), format!("{detail}, all partitions"))];
    };
    let entries = topics.iter().flat_map(|it| it.partitions.iter().map(|index| partition(&it.topic, *index)));
    entries.map(|name| AuditedChange::new(name, detail)).collect()
}

fn update_features(request: &UpdateFeaturesRequest) -> Vec<AuditedChange> {
    let changes = request.feature_updates.iter().map(|it| {
        let detail = format!("level={}", it.max_version_level);
        AuditedChange::new(
            format!("Feature:{}", it.feature),
            mark_validate_only(request.validate_only, detail),
        )
    });
    changes.collect()
}

fn delete_groups(request: &DeleteGroupsRequest) -> Vec<AuditedChange> {
    request.groups_names.iter().map(|it| AuditedChange::new(format!("Group:{}", it.0), "")).collect()
}

/// Returns the changes of an offset reset. From version 10 on, the request and the response name topics by id.
pub(super) fn offset_commit(request: &OffsetCommitRequest, image: &Image) -> Vec<AuditedChange> {
    let group = format!("Group:{}", request.group_id.0);
    let entries = request.topics.iter().flat_map(|it| it.partitions.iter().map(move |entry| (it, entry)));
    let changes = entries.map(|(it, entry)| {
        let (id, index) = (from_wire_uuid(it.topic_id), entry.partition_index);
        let key =
            if it.name.0.is_empty() { format!("Partition:{id}-{index}") } else { partition(&it.name, index) };
        let resolved = image.topic_by_id(id).map(|found| format!("Partition:{}-{index}", found.name));
        let detail = format!("offset of {} to {}", resolved.as_ref().unwrap_or(&key), entry.committed_offset);
        AuditedChange { resource: group.clone(), detail, key }
    });
    changes.collect()
}

fn offset_delete(request: &OffsetDeleteRequest) -> Vec<AuditedChange> {
    let entries = request.topics.iter();
    let entries =
        entries.flat_map(|it| it.partitions.iter().map(|entry| partition(&it.name, entry.partition_index)));
    let group = format!("Group:{}", request.group_id.0);
    let change = |name: String| AuditedChange {
        resource: group.clone(),
        detail: format!("offset of {name}"),
        key: name,
    };
    entries.map(change).collect()
}

fn alter_share_group_offsets(request: &AlterShareGroupOffsetsRequest) -> Vec<AuditedChange> {
    let group = format!("Group:{}", request.group_id.0);
    let entries =
        request.topics.iter().flat_map(|it| it.partitions.iter().map(|entry| (&it.topic_name, entry)));
    let changes = entries.map(|(name, it)| {
        let key = partition(name, it.partition_index);
        AuditedChange {
            resource: group.clone(),
            detail: format!("offset of {key} to {}", it.start_offset),
            key,
        }
    });
    changes.collect()
}

fn delete_share_group_offsets(request: &DeleteShareGroupOffsetsRequest) -> Vec<AuditedChange> {
    let group = format!("Group:{}", request.group_id.0);
    let changes = request.topics.iter().map(|it| {
        let key = topic(&it.topic_name);
        AuditedChange { resource: group.clone(), detail: format!("offsets of {key}"), key }
    });
    changes.collect()
}

pub(super) fn topic(name: &TopicName) -> String {
    format!("Topic:{}", name.0)
}

pub(super) fn partition(topic: &TopicName, index: i32) -> String {
    format!("Partition:{}-{index}", topic.0)
}

/// Formats a config resource.
pub(super) fn config_resource(kind: ResourceKind, name: &str) -> String {
    let kind = match kind {
        ResourceKind::TOPIC => "Topic",
        ResourceKind::BROKER => "Broker",
        loggers::RESOURCE => "BrokerLogger",
        ResourceKind::CLIENT_METRICS => "ClientMetrics",
        ResourceKind::GROUP => "Group",
        ResourceKind(other) => return format!("{other}:{name}"),
    };
    format!("{kind}:{}", if name.is_empty() { "*" } else { name })
}

/// Formats a config change, hiding a value that may be sensitive.
fn format_config(kind: ResourceKind, name: &str, operator: &str, value: Option<&str>) -> String {
    let scope = match kind {
        ResourceKind::TOPIC => Scope::Topic,
        ResourceKind::GROUP => Scope::Group,
        ResourceKind::CLIENT_METRICS => Scope::Client,
        _ => Scope::Broker,
    };
    let is_visible =
        kind == loggers::RESOURCE || config::find(scope, name).is_some_and(|key: &Key| !key.is_sensitive());
    match value {
        Some(value) if is_visible => format!("{name}{operator}{value}"),
        Some(_) => format!("{name}{operator}[hidden]"),
        None => format!("{name}{operator}"),
    }
}

fn mark_validate_only(validate_only: bool, detail: String) -> String {
    if !validate_only {
        return detail;
    }
    format!("{}{VALIDATE_ONLY}", &detail[..detail.floor_char_boundary(VALIDATED_DETAIL_BYTES_MAX)])
}

/// Formats the resource of an ACL or ACL filter.
fn acl_resource(kind: i8, name: Option<&str>, pattern: i8) -> String {
    const PREFIXED: i8 = 4;
    let kind = ResourceType::from_code(kind).map_or_else(|| "Any".to_owned(), |kind| format!("{kind:?}"));
    format!("{kind}:{}{}", name.unwrap_or("*"), if pattern == PREFIXED { "..." } else { "" })
}

/// Formats the principal, permission, operation and host of an ACL or ACL filter.
fn format_acl(principal: Option<&str>, permission: i8, operation: i8, host: Option<&str>) -> String {
    let permission = match permission {
        2 => "deny",
        3 => "allow",
        _ => "allow or deny",
    };
    let operation = Operation::from_code(operation).map_or_else(|| "All".to_owned(), |it| format!("{it:?}"));
    format!(
        "{permission} {} {operation} from {}",
        principal.unwrap_or("any principal"),
        host.unwrap_or("any host")
    )
}

/// Formats a quota entity.
fn quota_entity(entry: &EntryData) -> String {
    let parts = entry
        .entity
        .iter()
        .map(|it| format!("{}={}", it.entity_type, it.entity_name.as_deref().unwrap_or("*")));
    format!("Quota:{}", parts.collect::<Vec<_>>().join(","))
}

fn format_quotas(entry: &EntryData) -> String {
    let ops = entry.ops.iter().map(|it| match it.remove {
        true => format!("{} removed", it.key),
        false => format!("{}={}", it.key, it.value),
    });
    ops.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests;
