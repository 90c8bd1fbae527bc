//! Passes a leader's facts about removals to its followers, so that they outlive the leader's replica.
//!
//! They are tagged fields of the Fetch response, which Kafka and earlier releases ignore. They never advance a follower's
//! log start offset beyond that of its leader.

use log::Log;
use model::{NodeId, Offset, TrashCause};
use removal::{Arrival, DetailFlag, Disposal};
use wire::messages::fetch_response::PartitionData;

use crate::partitions::partition::{Partition, PartitionState, ReadParams};
use crate::partitions::plane::PlaneState;

model::private_tags! {
    /// The arrivals of the leader's log. Each has an offset, a time and a timestamp of eight bytes.
    ARRIVALS: i32 = 19320 in ["FetchResponse.PartitionData"];
    /// DeleteRecords has removed the records below this offset. Eight bytes.
    DELETED_END: i32 = 19321 in ["FetchResponse.PartitionData"];
    /// A tiered log starts at this offset, and its manifest does not show that yet. Eight bytes.
    PENDING_START: i32 = 19325 in ["FetchResponse.PartitionData"];
    /// The leader has removed a tombstone or marker between the fetch offset and this offset. Eight bytes.
    pub TOMBSTONE_END: i32 = 19326 in ["FetchResponse.PartitionData"];
    /// The leader has just verified the remote copy from this offset up to its local log. Eight bytes.
    VERIFIED_START: i32 = 19327 in ["FetchResponse.PartitionData"];
}

/// Returns the tagged fields for the `follower` that fetches `at`, in ascending order. Most responses need none.
pub fn encode(
    plane: &PlaneState,
    partition: &Partition,
    state: &PartitionState,
    follower: NodeId,
    at: &ReadParams,
) -> Vec<(i32, Vec<u8>)> {
    let mut fields = Vec::new();
    let Some(log) = &state.log else { return fields };
    if may_lack_arrivals(plane, partition, log, follower, at) {
        let numbers = log.arrivals().all().iter().flat_map(Arrival::to_numbers);
        fields.push((ARRIVALS, numbers.flat_map(i64::to_be_bytes).collect()));
    }
    let starts_earlier = at.log_start.is_some_and(|start| start < log.start_offset());
    if starts_earlier {
        let entries = plane.trash.dirs[state.dir].entries_of(&partition.name, Some(partition.key.0));
        let requested = entries.iter().filter(|it| it.precedes_log()).filter(|it| {
            it.reason.cause == TrashCause::RecordsDeleted
                || it.reason.detail.flag == Some(DetailFlag::Requested)
        });
        let end = requested.map(|it| it.end).max().max(purged_end(state));
        fields.extend(end.map(|end| (DELETED_END, end.get().to_be_bytes().to_vec())));
    }
    let (start, written) = (log.start_offset(), state.loaded_manifest().map(|it| it.manifest.start()));
    if state.settings.topic.remote.is_enabled
        && written.unwrap_or_default() < start
        && (start <= state.remote.start() || state.remote.leader_start == Some(start))
    {
        fields.push((PENDING_START, start.get().to_be_bytes().to_vec()));
    }
    if at.offset < log.tombstone_end() {
        fields.push((TOMBSTONE_END, log.tombstone_end().get().to_be_bytes().to_vec()));
    }
    if starts_earlier
        && written.is_some()
        && let Some(verified) = state.remote.verified.recent_start(start, plane.options.clock.now())
    {
        fields.push((VERIFIED_START, verified.get().to_be_bytes().to_vec()));
    }
    fields
}

/// Remembers a DeleteRecords that leaves no trash entry from which followers could learn of it.
pub fn note_purge(state: &mut PartitionState, end: Offset, disposal: &Disposal) {
    if matches!(disposal, Disposal::Erase(_)) {
        state.purged = state.purged.max(state.replica.leader_epoch().map(|epoch| (epoch, end)));
    }
}

/// Returns the end of the purges in this leader epoch. A restore or a truncation may have undone earlier ones.
pub fn purged_end(state: &PartitionState) -> Option<Offset> {
    state.purged.filter(|(epoch, _)| state.replica.leader_epoch() == Some(*epoch)).map(|(_, end)| end)
}

/// Returns the start of the leader's whole log, if its manifest does not show that yet.
pub fn pending_start(data: &PartitionData) -> Option<Offset> {
    offset_field(data, PENDING_START)
}

/// Returns the leader's arrivals, if it has sent them.
pub fn arrivals(data: &PartitionData) -> Option<Vec<Arrival>> {
    let field: &[u8] = data.unknown_tagged_fields.get(&ARRIVALS)?;
    field.chunks(24).map(|it| Arrival::from_numbers(it.chunks(8).map_while(number))).collect()
}

/// Returns the offset below which DeleteRecords has removed the leader's records, if the leader has sent it.
pub fn deleted_end(data: &PartitionData) -> Option<Offset> {
    offset_field(data, DELETED_END)
}

/// Returns the leader's [`Log::tombstone_end`], if it is above the fetch offset.
pub fn tombstone_end(data: &PartitionData) -> Option<Offset> {
    offset_field(data, TOMBSTONE_END)
}

/// Returns the offset from which the leader has just verified the remote copy, if it has sent one.
pub fn verified_start(data: &PartitionData) -> Option<Offset> {
    offset_field(data, VERIFIED_START)
}

fn offset_field(data: &PartitionData, tag: i32) -> Option<Offset> {
    Offset::from_wire(number(data.unknown_tagged_fields.get(&tag)?)?)
}

/// Whether the follower has yet to pass an arrival, or catches up: its log may have started after one, or was written by an
/// earlier release.
fn may_lack_arrivals(
    plane: &PlaneState,
    partition: &Partition,
    log: &Log,
    follower: NodeId,
    at: &ReadParams,
) -> bool {
    let Some(last) = log.arrivals().all().last() else { return false };
    let (metadata, (topic, index)) = (plane.options.published.get(), partition.key);
    at.offset <= last.offset
        || metadata.image.partition(topic, index).is_none_or(|it| !it.isr.contains(&follower))
}

fn number(bytes: &[u8]) -> Option<i64> {
    bytes.try_into().ok().map(i64::from_be_bytes)
}
