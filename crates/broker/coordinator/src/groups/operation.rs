//! One operation on a group shard: a request or timer changes the state and produces records and responses.

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use model::{ErrorCode, Millis, ProducerId, TopicId};
use record_schemas::EncodeError;
use wire::messages::{JoinGroupResponse, ResponseKind, StrBytes, SyncGroupResponse};

use crate::call::{Caller, Now, ShardReply};
use crate::groups::classic;
use crate::groups::cluster::{ClusterView, OffsetExpirationGate};
use crate::groups::consumer::{self, LiveConsumerGroup};
use crate::groups::error::GroupError;
use crate::groups::group::{Group, GroupKind};
use crate::groups::hard_state::{HardState, StoredGroup};
use crate::groups::offsets::{CommittedOffset, CommittedOffsets, OffsetKey};
use crate::groups::rebalance_cause::{RebalanceCauses, RebalanceEvent, RebalanceTrigger};
use crate::groups::record::GroupRecord;
use crate::groups::settings::GroupSettings;
use crate::groups::share;
use crate::groups::share::state_op::{ShareStateOp, StateOpResult};
use crate::groups::streams;
use crate::groups::timer::{TimerKey, TimerQueue};
use crate::record::Record;

/// The hard and soft state of a shard, without its pending commits. Cloning is O(1).
#[derive(Clone, Debug, Default)]
pub struct ShardState {
    /// The content of the log.
    pub hard: HardState,
    /// The groups with their soft state, including those that only have offsets.
    pub groups: OrdMap<Arc<str>, Group>,
    /// The timer queue.
    pub timers: TimerQueue,
    /// Results from the share coordinator that have not been handled yet.
    pub(crate) state_op_results: Vector<StateOpResult>,
    /// Whether the scan for offsets of deleted topics has not finished.
    pub(crate) is_scan_due: bool,
    /// Whether the current operation has restored offsets from the trash.
    pub(crate) has_restored: bool,
    /// Postpones the expiration of offsets.
    pub(crate) expiration_gate: Option<Arc<dyn OffsetExpirationGate>>,
}

/// An operation in progress.
pub(crate) struct Operation<'a> {
    pub now: Now,
    pub settings: &'a GroupSettings,
    /// The cluster metadata at the start of the operation.
    pub cluster: &'a dyn ClusterView,
    pub state: &'a mut ShardState,
    /// The offsets as of the high watermark. `None` while that is below offsets that the previous coordinator
    /// may have returned as committed, or below restored offsets.
    pub committed: Option<&'a CommittedOffsets>,
    pub records: Vec<Record>,
    pub replies: Vec<ShardReply>,
    /// The rebalances that this operation started.
    pub rebalances: Vec<RebalanceEvent>,
    /// Operations to send to the share coordinator once the records are committed.
    pub state_ops: Vec<ShareStateOp>,
    /// Whether the responses may reflect earlier uncommitted appends, and so must wait for them.
    pub awaits_commit: bool,
    /// Set if a record cannot be serialized, which rolls back the whole operation.
    pub encode_error: Option<EncodeError>,
}

/// A point within an operation to roll back to, so that a request that fails halfway leaves no changes.
pub(crate) struct Savepoint {
    state: ShardState,
    records: usize,
    replies: usize,
    rebalances: usize,
    state_ops: usize,
}

impl Operation<'_> {
    /// Returns a savepoint at the current state.
    pub fn savepoint(&self) -> Savepoint {
        Savepoint {
            state: self.state.clone(),
            records: self.records.len(),
            replies: self.replies.len(),
            rebalances: self.rebalances.len(),
            state_ops: self.state_ops.len(),
        }
    }

    /// Undoes everything since `savepoint`.
    pub fn roll_back_to(&mut self, savepoint: Savepoint) {
        *self.state = savepoint.state;
        self.records.truncate(savepoint.records);
        self.replies.truncate(savepoint.replies);
        self.rebalances.truncate(savepoint.rebalances);
        self.state_ops.truncate(savepoint.state_ops);
    }

    /// Adds a response.
    pub fn reply(&mut self, caller: Caller, response: impl Into<ResponseKind>) {
        self.replies.push(ShardReply { token: caller.token, response: response.into() });
    }

    /// Resolves the topic of a commit, by ID or else by name. It may have been deleted since the request was
    /// validated.
    pub fn topic_id(&self, id: TopicId, name: &str) -> Result<TopicId, GroupError> {
        match id.is_zero() {
            true => self.cluster.topic_id(name).ok_or(GroupError::TopicDeleted),
            false => self.cluster.topic_name(id).map(|_| id).ok_or(GroupError::TopicIdDeleted),
        }
    }

    /// Returns the topic ID to store with an offset, which is zero without `group.version`. Such a cluster
    /// may be migrated back to a Kafka version that cannot load a partition in which any record has an ID.
    pub fn topic_id_to_store(&self, id: TopicId) -> TopicId {
        if self.cluster.has_consumer_protocol() { id } else { TopicId::ZERO }
    }

    /// Returns the metadata string of a commit, unless it is too long.
    pub fn validate_metadata<'a>(&self, metadata: &'a Option<StrBytes>) -> Result<&'a str, GroupError> {
        let metadata = metadata.as_deref().unwrap_or_default();
        let max = self.settings.offset_metadata_max;
        match metadata.len() > max && metadata.encode_utf16().count() > max {
            true => Err(GroupError::MetadataTooLarge { max }),
            false => Ok(metadata),
        }
    }

    /// Records why a group's `generation` ended.
    pub fn record_cause(
        &mut self,
        id: &Arc<str>,
        causes: &mut RebalanceCauses,
        generation: i32,
        trigger: &RebalanceTrigger,
    ) {
        let cause = causes.record(self.now.time, generation, trigger);
        self.rebalances.push(RebalanceEvent { group: id.clone(), cause });
    }

    /// Adds an error response to a JoinGroup.
    pub fn reject_join(&mut self, caller: Caller, code: ErrorCode, member: &StrBytes) {
        self.reply(caller, join_error(caller.version, code, member.clone()));
    }

    /// Adds an error response to a SyncGroup.
    pub fn reject_sync(&mut self, caller: Caller, code: ErrorCode) {
        self.reply(caller, SyncGroupResponse::default().with_error_code(code.code()));
    }

    /// Writes a record and applies it to the hard state.
    pub fn write(&mut self, entry: GroupRecord) {
        match entry.to_record() {
            Ok(record) => {
                self.records.push(record);
                self.state.hard.replay(entry);
            }
            Err(error) => self.encode_error = Some(error),
        }
    }

    /// Writes an offset that is pending in a producer's transaction, and applies it.
    pub fn write_pending(&mut self, producer: ProducerId, key: OffsetKey, committed: CommittedOffset) {
        match GroupRecord::Offset(key.clone(), Some(committed.clone())).to_record() {
            Ok(record) => {
                self.records.push(record);
                self.state.hard.replay_pending(producer, key, committed);
            }
            Err(error) => self.encode_error = Some(error),
        }
    }

    /// Returns a copy of a classic group. Store changes with [`Operation::put_classic`].
    pub fn classic(&self, id: &str) -> Option<classic::ClassicGroup> {
        match self.state.groups.get(id) {
            Some(Group::Classic(group)) => Some(classic::ClassicGroup::clone(group)),
            _ => None,
        }
    }

    /// Stores a classic group.
    pub fn put_classic(&mut self, id: &Arc<str>, group: classic::ClassicGroup) {
        group.check_invariants();
        self.state.groups.insert(id.clone(), Group::Classic(Arc::new(group)));
    }

    /// Returns the hard state of a consumer group, or an empty group if there is none.
    pub fn consumer_group(&self, id: &str) -> Arc<consumer::ConsumerGroup> {
        match self.state.hard.group(id) {
            Some(StoredGroup::Consumer(group)) => group.clone(),
            _ => Arc::default(),
        }
    }

    /// Returns a copy of a consumer group. Store changes with [`Operation::put_consumer`].
    pub fn consumer(&self, id: &str) -> Option<LiveConsumerGroup> {
        match self.state.groups.get(id) {
            Some(Group::Consumer(live)) => Some(LiveConsumerGroup::clone(live)),
            _ => None,
        }
    }

    /// Returns a copy of a consumer group that must exist.
    pub fn existing_consumer(&self, id: &str) -> Result<LiveConsumerGroup, GroupError> {
        match self.state.groups.get(id) {
            Some(Group::Consumer(live)) => Ok(LiveConsumerGroup::clone(live)),
            Some(_) => Err(GroupError::NotConsumer { group: id.to_owned() }),
            None => Err(GroupError::GroupIdNotFound { group: id.to_owned() }),
        }
    }

    /// Stores a consumer group with its current hard state, or removes it if it has no records.
    pub fn put_consumer(&mut self, id: &Arc<str>, mut live: LiveConsumerGroup) {
        let group = match self.state.hard.group(id) {
            Some(StoredGroup::Consumer(group)) => {
                live.group = group.clone();
                Some(Group::Consumer(Arc::new(live)))
            }
            _ => None,
        };
        self.put_group(id, GroupKind::Consumer, group);
    }

    /// Stores a group, or for `None` removes the group if it has type `kind`.
    fn put_group(&mut self, id: &Arc<str>, kind: GroupKind, group: Option<Group>) {
        match group {
            Some(group) => _ = self.state.groups.insert(id.clone(), group),
            None if self.state.groups.get(id.as_ref()).is_some_and(|group| group.kind() == kind) => {
                self.state.groups.remove(id.as_ref());
            }
            None => {}
        }
    }

    /// Returns the hard state of a share group, or an empty group if there is none.
    pub fn share_group(&self, id: &str) -> Arc<share::ShareGroup> {
        match self.state.hard.group(id) {
            Some(StoredGroup::Share(group)) => group.clone(),
            _ => Arc::default(),
        }
    }

    /// Returns a copy of a share group, or an error if the group has another type. Store changes with
    /// [`Operation::put_share`].
    pub fn share(&self, id: &str) -> Result<Option<share::LiveShareGroup>, GroupError> {
        match self.state.groups.get(id) {
            Some(Group::Share(live)) => Ok(Some(share::LiveShareGroup::clone(live))),
            Some(_) => Err(GroupError::NotShare { group: id.to_owned() }),
            None => Ok(None),
        }
    }

    /// Returns a copy of a share group that must exist.
    pub fn existing_share(&self, id: &str) -> Result<share::LiveShareGroup, GroupError> {
        self.share(id)?.ok_or_else(|| GroupError::GroupIdNotFound { group: id.to_owned() })
    }

    /// Stores a share group with its current hard state, or removes it if it has no records.
    pub fn put_share(&mut self, id: &Arc<str>, mut live: share::LiveShareGroup) {
        let group = match self.state.hard.group(id) {
            Some(StoredGroup::Share(group)) => {
                live.group = group.clone();
                Some(Group::Share(Arc::new(live)))
            }
            _ => None,
        };
        self.put_group(id, GroupKind::Share, group);
    }

    /// Returns the hard state of a streams group, or an empty group if there is none.
    pub fn streams_group(&self, id: &str) -> Arc<streams::StreamsGroup> {
        match self.state.hard.group(id) {
            Some(StoredGroup::Streams(group)) => group.clone(),
            _ => Arc::default(),
        }
    }

    /// Returns a copy of a streams group, or an error if the group has another type. Store changes with
    /// [`Operation::put_streams`].
    pub fn streams(&self, id: &str) -> Result<Option<streams::LiveStreamsGroup>, GroupError> {
        match self.state.groups.get(id) {
            Some(Group::Streams(live)) => Ok(Some(streams::LiveStreamsGroup::clone(live))),
            Some(_) => Err(GroupError::NotStreams { group: id.to_owned() }),
            None => Ok(None),
        }
    }

    /// Stores a streams group with its current hard state, or removes it if it has no records.
    pub fn put_streams(&mut self, id: &Arc<str>, mut live: streams::LiveStreamsGroup) {
        let group = match self.state.hard.group(id) {
            Some(StoredGroup::Streams(group)) => {
                live.group = group.clone();
                Some(Group::Streams(Arc::new(live)))
            }
            _ => None,
        };
        self.put_group(id, GroupKind::Streams, group);
    }

    /// Deletes a group and writes its tombstones. Its offsets are not deleted.
    pub fn delete(&mut self, id: &Arc<str>) {
        self.state.groups.remove(id.as_ref());
        match self.state.hard.group(id).cloned() {
            Some(StoredGroup::Classic(_)) => self.write(GroupRecord::Classic(id.clone(), None)),
            Some(StoredGroup::Consumer(group)) => {
                for entry in group.tombstones() {
                    self.write(GroupRecord::Consumer(id.clone(), entry));
                }
            }
            Some(StoredGroup::Share(group)) => {
                for entry in group.tombstones() {
                    self.write(GroupRecord::Share(id.clone(), entry));
                }
            }
            Some(StoredGroup::Streams(group)) => {
                for entry in group.tombstones() {
                    self.write(GroupRecord::Streams(id.clone(), entry));
                }
            }
            None => {}
        }
    }

    /// Sets the rebalance timer of a classic group.
    pub fn set_rebalance_timer(&mut self, id: &Arc<str>, group: &mut classic::ClassicGroup, due: Millis) {
        group.timer.set(due, &mut self.state.timers, || TimerKey::Rebalance(id.clone()));
    }
}

/// Builds an error response to a JoinGroup. Before version 7, the protocol name cannot be null.
pub(crate) fn join_error(version: i16, code: ErrorCode, member: StrBytes) -> JoinGroupResponse {
    JoinGroupResponse::default()
        .with_error_code(code.code())
        .with_member_id(member)
        .with_protocol_name((version < 7).then(StrBytes::default))
}
