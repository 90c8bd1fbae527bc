//! The current field values of the selected resources, from which each change gets its old values.
//!
//! Unlike a metadata image, it accepts a log without its beginning: a record may refer to a resource that it
//! has never seen.

use std::borrow::Cow;
use std::collections::BTreeMap;

use model::{TopicId, Uuid};
use record_schemas::metadata::MetadataRecord;

use crate::history::cause::{self, BatchFacts};
use crate::history::event::{Action, Cause, Change, FieldChange, FieldValue, Resource, ResourceKind};
use crate::history::filter::ResourceFilter;
use crate::history::record::LogRecord;
use crate::history::update::{self, Fields, Update, UpdateKind};

/// Receives a change and its cause.
type Emit<'a> = &'a mut dyn FnMut(Change, Option<Cause>);

/// The state at one offset.
pub(super) struct TrackedState {
    /// Whether a resource that is not tracked does not exist. Otherwise nothing is known about it.
    is_complete: bool,
    topics: BTreeMap<TopicId, String>,
    acls: BTreeMap<Uuid, String>,
    resources: BTreeMap<Resource, TrackedFields>,
    /// The records of an open metadata transaction (KIP-868), which take effect at its end.
    transaction: Option<Vec<MetadataRecord>>,
}

struct TrackedFields {
    /// Whether a field that is not listed is absent. Otherwise it is unknown.
    is_complete: bool,
    values: Fields,
}

impl TrackedState {
    /// The state before offset 0.
    pub(super) fn empty() -> Self {
        let (topics, acls, resources) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { is_complete: true, topics, acls, resources, transaction: None }
    }

    /// The state at a log start above 0.
    pub(super) fn unknown() -> Self {
        Self { is_complete: false, ..Self::empty() }
    }

    /// The state into which a snapshot is loaded. A snapshot does not name the quorum's leader.
    pub(super) fn from_snapshot() -> Self {
        let mut state = Self::empty();
        let unknown = TrackedFields { is_complete: false, values: Vec::new() };
        state.resources.insert(Resource::new(ResourceKind::Quorum, ""), unknown);
        state
    }

    /// Continues with the state of a snapshot that the log has reached.
    pub(super) fn replace_with(&mut self, mut snapshot: Self) {
        let quorum = Resource::new(ResourceKind::Quorum, "");
        if let (Some(own), Some(loaded)) =
            (self.resources.remove(&quorum), snapshot.resources.get_mut(&quorum))
        {
            loaded.values.extend(own.values.into_iter().filter(|(name, _)| name == "leader"));
        }
        *self = snapshot;
    }

    /// Makes all values unknown. The names of topics and ACLs never change, so they stay.
    pub(super) fn forget_values(&mut self) {
        (self.is_complete, self.resources, self.transaction) = (false, BTreeMap::new(), None);
    }

    /// Applies a record. `later` is the state of a later snapshot, which may have names that this one lacks.
    pub(super) fn apply(
        &mut self,
        record: LogRecord,
        later: Option<&Self>,
        filter: &ResourceFilter,
        facts: &BatchFacts,
        emit: Emit<'_>,
    ) {
        match record {
            LogRecord::Control(record) => {
                let change = update::from_control(&record).and_then(|update| self.update(update, filter));
                change.into_iter().for_each(|change| emit(change, None));
            }
            LogRecord::Metadata(MetadataRecord::BeginTransaction(_)) => self.transaction = Some(Vec::new()),
            LogRecord::Metadata(MetadataRecord::AbortTransaction(_)) => self.transaction = None,
            LogRecord::Metadata(MetadataRecord::EndTransaction(_)) => {
                for record in self.transaction.take().unwrap_or_default() {
                    self.apply_committed(&record, later, filter, &BatchFacts::default(), emit);
                }
            }
            LogRecord::Metadata(record) => match &mut self.transaction {
                Some(transaction) => transaction.push(record),
                None => self.apply_committed(&record, later, filter, facts, emit),
            },
        }
    }

    fn apply_committed(
        &mut self,
        record: &MetadataRecord,
        later: Option<&Self>,
        filter: &ResourceFilter,
        facts: &BatchFacts,
        emit: Emit<'_>,
    ) {
        for update in self.updates(record, later, filter) {
            if let Some(change) = self.update(update, filter) {
                let cause = cause::explain(record, &change, facts);
                emit(change, cause);
            }
        }
    }

    /// Translates a record, and tracks the names that later records refer to by id.
    fn updates(
        &mut self,
        record: &MetadataRecord,
        later: Option<&Self>,
        filter: &ResourceFilter,
    ) -> Vec<Update> {
        use MetadataRecord as R;
        let update = match record {
            R::Topic(record) => {
                self.topics.insert(record.topic_id, record.name.clone());
                let configs = Resource::config(ResourceKind::Topic, &record.name);
                if !self.is_complete && filter.matches(&configs) {
                    self.resources
                        .entry(configs)
                        .or_insert(TrackedFields { is_complete: true, values: Vec::new() });
                }
                let topic = Update::new(Resource::new(ResourceKind::Topic, &record.name), UpdateKind::Create);
                let origin = record
                    .origin
                    .as_ref()
                    .map(|it| update::value(format_args!("{} ({})", it.topic, it.topic_id)));
                Some(topic.with("id", update::value(record.topic_id)).with_some("restored-from", origin))
            }
            R::RemoveTopic(record) => return self.remove_topic(record.topic_id, later),
            R::Partition(record) => {
                self.topic_name(record.topic_id, later).map(|name| update::create_partition(&name, record))
            }
            R::PartitionChange(record) => {
                self.topic_name(record.topic_id, later).map(|name| update::change_partition(&name, record))
            }
            R::ClearElr(record) => return self.clear_elr(&record.topic_name),
            R::AccessControlEntry(record) => {
                let name = update::acl_name(record);
                self.acls.insert(record.id, name.clone());
                Some(Update::new(Resource::new(ResourceKind::Acl, name), UpdateKind::Create))
            }
            R::RemoveAccessControlEntry(record) => {
                let name = self.acls.remove(&record.id).unwrap_or_else(|| record.id.to_string());
                Some(Update::new(Resource::new(ResourceKind::Acl, name), UpdateKind::Delete))
            }
            record => update::from_record(record),
        };
        update.into_iter().collect()
    }

    /// Returns the name of a topic, or its id if the name was only in the deleted part of the log. Returns `None`
    /// for a topic that is hidden from the reader.
    fn topic_name(&self, id: TopicId, later: Option<&Self>) -> Option<String> {
        let name = self.topics.get(&id).or_else(|| later?.topics.get(&id)).cloned();
        name.or_else(|| (!self.is_complete).then(|| id.to_string()))
    }

    /// Forgets a topic's partitions. Its configs end with it, although the log has no records for that.
    fn remove_topic(&mut self, id: TopicId, later: Option<&Self>) -> Vec<Update> {
        let Some(name) = self.topic_name(id, later) else { return Vec::new() };
        self.topics.remove(&id);
        let partitions = self.resources.range(Resource::partitions_of(&name));
        for partition in partitions.map(|(resource, _)| resource.clone()).collect::<Vec<_>>() {
            self.resources.remove(&partition);
        }
        let mut configs = Update::new(Resource::config(ResourceKind::Topic, &name), UpdateKind::Set);
        let keys = self.resources.get(&configs.resource).into_iter().flat_map(|tracked| &tracked.values);
        configs.fields = keys.map(|(key, _)| (key.clone(), FieldValue::Absent)).collect();
        vec![configs, Update::new(Resource::new(ResourceKind::Topic, name), UpdateKind::Delete)]
    }

    /// Clears the ELRs of a topic, or of all topics if the name is empty.
    fn clear_elr(&self, topic: &str) -> Vec<Update> {
        let range = match topic {
            "" => self.resources.range(..),
            topic => self.resources.range(Resource::partitions_of(topic)),
        };
        let with_elr = range.filter(|(resource, tracked)| {
            resource.kind == ResourceKind::Partition && tracked.values.iter().any(|(name, _)| name == "elr")
        });
        with_elr
            .map(|(it, _)| Update::new(it.clone(), UpdateKind::Set).with("elr", FieldValue::Absent))
            .collect()
    }

    /// Applies an update of a selected resource. Returns the change, if anything changed.
    fn update(
        &mut self,
        Update { resource, kind, fields }: Update,
        filter: &ResourceFilter,
    ) -> Option<Change> {
        if !filter.matches(&resource) {
            return None;
        }
        let existing = self.resources.remove(&resource);
        let action = match (kind, &existing) {
            // The creation of this token was hidden from the reader.
            (UpdateKind::Delete, None) if self.is_complete && resource.kind == ResourceKind::Token => {
                return None;
            }
            (UpdateKind::Delete, _) => Action::Deleted,
            (UpdateKind::Create, None) => Action::Created,
            (UpdateKind::Replace, None) if self.is_complete => Action::Created,
            _ => Action::Changed,
        };
        let is_complete = self.is_complete || action == Action::Created;
        let mut tracked = existing.unwrap_or(TrackedFields { is_complete, values: Vec::new() });
        if action == Action::Deleted {
            let remove = |(name, before)| FieldChange { name, before, after: FieldValue::Absent };
            let fields = tracked.values.into_iter().map(remove).filter(FieldChange::is_change).collect();
            return Some(Change { resource, action, fields });
        }
        let mut fields: Vec<FieldChange> = fields.into_iter().map(|field| tracked.set(field)).collect();
        let is_whole = kind != UpdateKind::Set;
        // A registration without a rack does not show that there was one before.
        let was_unset = |it: &FieldChange| it.before == FieldValue::Unknown && it.after == FieldValue::Absent;
        fields.retain(|field| field.is_change() && !(is_whole && was_unset(field)));
        tracked.is_complete |= is_whole;
        if is_whole || !tracked.values.is_empty() || tracked.is_complete != self.is_complete {
            tracked.values.shrink_to_fit();
            self.resources.insert(resource.clone(), tracked);
        }
        (action == Action::Created || !fields.is_empty()).then_some(Change { resource, action, fields })
    }
}

impl TrackedFields {
    fn set(&mut self, (name, after): (Cow<'static, str>, FieldValue)) -> FieldChange {
        let before = match self.values.iter().position(|(known, _)| *known == name) {
            Some(position) => self.values.remove(position).1,
            None if self.is_complete => FieldValue::Absent,
            None => FieldValue::Unknown,
        };
        if after != FieldValue::Absent || !self.is_complete {
            self.values.push((name.clone(), after.clone()));
        }
        FieldChange { name, before, after }
    }
}
