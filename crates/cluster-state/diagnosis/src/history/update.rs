//! Translates a record into the fields that it sets on one resource.

use std::borrow::Cow;
use std::fmt::Display;

use auth::acl::{Acl, Pattern, Permission};
use record_schemas::control::ControlRecord;
use record_schemas::metadata::{
    AccessControlEntryRecord, BalancerMove, BrokerRegistrationChangeRecord, ClientQuotaRecord, ConfigRecord,
    DelegationTokenRecord, FeatureLevelRecord, MetadataRecord, MetadataVersion, MoveKind,
    PartitionChangeRecord, PartitionRecord, PartitionRestore, RegisterBrokerRecord, RegisterControllerRecord,
};

use crate::history::event::{FieldValue, Resource, ResourceKind};
use crate::history::secrets::is_sensitive;
use crate::text;

/// Field values by name.
pub(super) type Fields = Vec<(Cow<'static, str>, FieldValue)>;

/// The effect of a record on one resource.
pub(super) struct Update {
    pub(super) resource: Resource,
    pub(super) kind: UpdateKind,
    pub(super) fields: Fields,
}

/// The way in which an update treats the resource's other fields.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum UpdateKind {
    /// Sets all fields of a resource that normally does not exist yet.
    Create,
    /// Sets all fields of a resource that may exist.
    Replace,
    /// Leaves the other fields unchanged.
    Set,
    /// Removes the resource.
    Delete,
}

impl Update {
    pub(super) fn new(resource: Resource, kind: UpdateKind) -> Self {
        Self { resource, kind, fields: Vec::new() }
    }

    pub(super) fn with(mut self, name: impl Into<Cow<'static, str>>, value: FieldValue) -> Self {
        self.fields.push((name.into(), value));
        self
    }

    pub(super) fn with_some(self, name: &'static str, value: Option<FieldValue>) -> Self {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }
}

/// Translates a record that names its resource itself. Returns `None` for all others.
pub(super) fn from_record(record: &MetadataRecord) -> Option<Update> {
    use MetadataRecord as R;
    use ResourceKind as K;
    let delete = |kind, name: &dyn Display| Update::new(Resource::new(kind, name), UpdateKind::Delete);
    let set = |kind, name: &dyn Display| Update::new(Resource::new(kind, name), UpdateKind::Set);
    Some(match record {
        R::RegisterBroker(record) => register_broker(record),
        R::BrokerRegistrationChange(record) => change_broker(record),
        R::FenceBroker(record) => set(K::Broker, &record.id).with("state", value("fenced")),
        R::UnfenceBroker(record) => set(K::Broker, &record.id).with("state", value("unfenced")),
        R::UnregisterBroker(record) => delete(K::Broker, &record.broker_id),
        R::RegisterController(record) => register_controller(record),
        R::UnregisterController(record) => delete(K::Controller, &record.controller_id),
        R::Config(record) => config(record)?,
        R::FeatureLevel(record) => set(K::Feature, &record.name).with("level", feature_level(record)),
        R::ZkMigrationState(record) => set(K::Feature, &"zookeeper.migration").with(
            "state",
            if record.zk_migration_state == 0 {
                FieldValue::Absent
            } else {
                value(record.zk_migration_state)
            },
        ),
        R::ClientQuota(record) => quota(record),
        R::UserScramCredential(record) => {
            set(K::User, &record.name).with(mechanism(record.mechanism), FieldValue::Hidden)
        }
        R::RemoveUserScramCredential(record) => {
            set(K::User, &record.name).with(mechanism(record.mechanism), FieldValue::Absent)
        }
        R::DelegationToken(record) => token(record),
        R::RemoveDelegationToken(record) => delete(K::Token, &format_args!("{}...", record.token_id)),
        _ => return None,
    })
}

/// Translates a change of the quorum's leader or voters.
pub(super) fn from_control(record: &ControlRecord) -> Option<Update> {
    let quorum = Update::new(Resource::new(ResourceKind::Quorum, ""), UpdateKind::Set);
    match record {
        // The first entry of a new log has no leader.
        ControlRecord::LeaderChange(record) if record.leader_id >= 0 => {
            Some(quorum.with("leader", value(record.leader_id)))
        }
        ControlRecord::KRaftVoters(record) => {
            let voters = record.voters.iter().map(|voter| {
                let addresses = voter.endpoints.iter().map(|it| text::address(&it.host, it.port));
                let address = addresses.take(1).collect::<String>();
                format!("{}@{address}:{}", voter.voter_id, voter.voter_directory_id)
            });
            Some(quorum.with("voters", list(voters)))
        }
        _ => None,
    }
}

pub(super) fn create_partition(topic: &str, record: &PartitionRecord) -> Update {
    Update::new(Resource::partition(topic, record.partition_id), UpdateKind::Create)
        .with("leader", leader(record.leader))
        .with("isr", sorted(&record.isr))
        .with("elr", sorted(record.eligible_leader_replicas.as_deref().unwrap_or_default()))
        .with("unconfirmed", sorted(&record.unconfirmed_replicas))
        .with("replicas", list(&record.replicas))
        .with("adding", sorted(&record.adding_replicas))
        .with("removing", sorted(&record.removing_replicas))
        .with("recovering", recovering(record.leader_recovery_state))
        .with("directories", list(&record.directories))
        .with_some("damaged", (!record.damaged_replicas.is_empty()).then(|| sorted(&record.damaged_replicas)))
        .with_some("restored", record.restore.as_ref().map(restored))
}

pub(super) fn change_partition(topic: &str, record: &PartitionChangeRecord) -> Update {
    let recovery = record.leader_recovery_state;
    Update::new(Resource::partition(topic, record.partition_id), UpdateKind::Set)
        .with_some("leader", (record.leader >= -1).then(|| leader(record.leader)))
        .with_some("isr", record.isr.as_deref().map(sorted))
        .with_some("elr", record.eligible_leader_replicas.as_deref().map(sorted))
        .with_some("unconfirmed", record.unconfirmed_replicas.as_deref().map(sorted))
        .with_some("replicas", record.replicas.as_ref().map(list))
        .with_some("adding", record.adding_replicas.as_deref().map(sorted))
        .with_some("removing", record.removing_replicas.as_deref().map(sorted))
        .with_some("recovering", (recovery >= 0).then(|| recovering(recovery)))
        .with_some("directories", record.directories.as_ref().map(list))
        .with_some("damaged", record.damaged_replicas.as_deref().map(sorted))
        .with_some("moving-to", record.balancer_move.as_ref().and_then(move_target))
        .with_some("restored", record.restore.as_ref().map(restored))
}

/// Describes an ACL: `allow User:alice Read on Topic orders from *`.
pub(super) fn acl_name(record: &AccessControlEntryRecord) -> String {
    let Some(acl) = Acl::from_record(record) else { return record.id.to_string() };
    let permission = if acl.permission == Permission::Allow { "allow" } else { "deny" };
    let operation = acl.operation.map_or_else(|| "All".to_owned(), |it| format!("{it:?}"));
    let prefix = if acl.pattern == Pattern::Prefixed { "prefix " } else { "" };
    format!(
        "{permission} {} {operation} on {:?} {prefix}{} from {}",
        acl.principal, acl.kind, acl.name, acl.host
    )
}

pub(super) fn value(value: impl ToString) -> FieldValue {
    FieldValue::Text(value.to_string())
}

fn register_broker(record: &RegisterBrokerRecord) -> Update {
    let listeners = record.end_points.iter().map(|it| endpoint(&it.name, &it.host, it.port));
    let state = match (record.fenced, record.in_controlled_shutdown) {
        (true, _) => "fenced",
        (false, true) => "shutting down",
        (false, false) => "unfenced",
    };
    Update::new(Resource::new(ResourceKind::Broker, record.broker_id), UpdateKind::Replace)
        .with("state", value(state))
        .with("epoch", value(record.broker_epoch))
        .with("listeners", list(listeners))
        .with("rack", record.rack.as_ref().map_or(FieldValue::Absent, value))
        .with("directories", sorted(&record.log_dirs))
        .with("cordoned", sorted(record.cordoned_log_dirs.as_deref().unwrap_or_default()))
        .with_some("degraded", (!record.degraded_log_dirs.is_empty()).then(|| value(&record.degraded_reason)))
}

fn change_broker(record: &BrokerRegistrationChangeRecord) -> Update {
    let state = match (record.fenced, record.in_controlled_shutdown) {
        (1.., _) => Some("fenced"),
        (_, 1..) => Some("shutting down"),
        (..=-1, _) => Some("unfenced"),
        _ => None,
    };
    let degraded = record
        .degraded_log_dirs
        .as_ref()
        .map(|dirs| if dirs.is_empty() { FieldValue::Absent } else { value(&record.degraded_reason) });
    Update::new(Resource::new(ResourceKind::Broker, record.broker_id), UpdateKind::Set)
        .with_some("state", state.map(value))
        .with_some("directories", (!record.log_dirs.is_empty()).then(|| sorted(&record.log_dirs)))
        .with_some("cordoned", record.cordoned_log_dirs.as_deref().map(sorted))
        .with_some("degraded", degraded)
}

fn register_controller(record: &RegisterControllerRecord) -> Update {
    let listeners = record.end_points.iter().map(|it| endpoint(&it.name, &it.host, it.port));
    Update::new(Resource::new(ResourceKind::Controller, record.controller_id), UpdateKind::Replace)
        .with("incarnation", value(record.incarnation_id))
        .with("listeners", list(listeners))
}

fn config(record: &ConfigRecord) -> Option<Update> {
    let kind = match metadata::ResourceKind(record.resource_type) {
        metadata::ResourceKind::TOPIC => ResourceKind::Topic,
        metadata::ResourceKind::BROKER => ResourceKind::Broker,
        metadata::ResourceKind::GROUP => ResourceKind::Group,
        metadata::ResourceKind::CLIENT_METRICS => ResourceKind::ClientMetrics,
        _ => return None,
    };
    let new = match &record.value {
        None => FieldValue::Absent,
        Some(_) if is_sensitive(record) => FieldValue::Hidden,
        Some(text) => value(text),
    };
    Some(
        Update::new(Resource::config(kind, &record.resource_name), UpdateKind::Set)
            .with(record.name.clone(), new),
    )
}

fn feature_level(record: &FeatureLevelRecord) -> FieldValue {
    let version =
        MetadataVersion::from_level(record.feature_level).filter(|_| record.name == MetadataVersion::FEATURE);
    match (version, record.feature_level) {
        (Some(version), _) => value(version),
        (None, 0) => FieldValue::Absent,
        (None, level) => value(level),
    }
}

fn quota(record: &ClientQuotaRecord) -> Update {
    let parts = record.entity.iter();
    let mut parts: Vec<String> = parts
        .map(|it| format!("{}={}", it.entity_type, it.entity_name.as_deref().unwrap_or("<default>")))
        .collect();
    parts.sort();
    let new = if record.remove { FieldValue::Absent } else { value(record.value.get()) };
    Update::new(Resource::new(ResourceKind::Quota, parts.join(",")), UpdateKind::Set)
        .with(record.key.clone(), new)
}

fn token(record: &DelegationTokenRecord) -> Update {
    Update::new(
        Resource::new(ResourceKind::Token, format_args!("{}...", record.token_id)),
        UpdateKind::Replace,
    )
    .with("owner", value(&record.owner))
    .with("renewers", list(&record.renewers))
    .with("expires", value(text::time(record.expiration_timestamp)))
}

fn mechanism(code: i8) -> &'static str {
    match code {
        1 => "SCRAM-SHA-256",
        2 => "SCRAM-SHA-512",
        _ => "SCRAM",
    }
}

fn endpoint(listener: &str, host: &str, port: u16) -> String {
    format!("{listener}://{}", text::address(host, port))
}

fn leader(id: i32) -> FieldValue {
    if id < 0 { FieldValue::Absent } else { value(id) }
}

/// Returns the target of a balancer's move whose start changes no other field.
fn move_target(moved: &BalancerMove) -> Option<FieldValue> {
    match moved.kind()? {
        MoveKind::Replica => None,
        _ if !moved.is_running => Some(FieldValue::Absent),
        MoveKind::Leader => Some(value(format_args!("leader {}", moved.to))),
        MoveKind::Directory => Some(value(format_args!("directory {}", moved.directory))),
    }
}

fn restored(restore: &PartitionRestore) -> FieldValue {
    let epoch = restore.leader_epoch;
    match [restore.remote_start_offset, restore.start_offset].into_iter().find(|offset| *offset >= 0) {
        Some(offset) => value(format_args!("from offset {offset} in leader epoch {epoch}")),
        None => value(format_args!("in leader epoch {epoch}")),
    }
}

fn recovering(state: i8) -> FieldValue {
    if state > 0 { value(true) } else { FieldValue::Absent }
}

fn list<T: Display>(items: impl IntoIterator<Item = T>) -> FieldValue {
    Some(text::list(items)).filter(|text| !text.is_empty()).map_or(FieldValue::Absent, FieldValue::Text)
}

/// Formats a set, whose order in the record has no meaning.
fn sorted<T: Display + Ord>(items: &[T]) -> FieldValue {
    let mut items: Vec<&T> = items.iter().collect();
    items.sort();
    list(items)
}
