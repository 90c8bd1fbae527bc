//! Handles results from the share coordinator: records which states were initialized or deleted, and
//! completes the waiting request.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{ErrorCode, TopicId};
use wire::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use wire::messages::{
    AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponse, from_wire_uuid, to_wire_uuid, topic,
};

use crate::groups::consumer::PartitionSet;
use crate::groups::handlers::share::initialize_state;
use crate::groups::operation::Operation;
use crate::groups::record::GroupRecord;
use crate::groups::share::state_op::{
    PendingDeleteGroups, ShareStateAction, ShareStateOp, StateOpResult, StateOpWaiter,
};
use crate::groups::share::state_partitions::StatePartitionMetadata;
use crate::groups::timer::TimerKey;
use crate::groups::trash::TrashKey;

/// Handles the next result. If a DeleteGroups request waits for it, returns that request and the result for
/// its next group.
pub(crate) fn handle_next_result(op: &mut Operation<'_>) -> Option<(PendingDeleteGroups, ErrorCode)> {
    let StateOpResult { state_op, codes } = op.state.state_op_results.pop_front()?;
    if !op.state.state_op_results.is_empty() {
        op.state.timers.push(op.now.clock, TimerKey::StateOpResult);
    }
    assert_eq!(state_op.topic_partitions.len(), codes.len(), "each partition has one result");
    let ShareStateOp { group: id, action, topic_partitions, waiter } = state_op;
    let results: BTreeMap<(TopicId, i32), ErrorCode> = topic_partitions.iter().copied().zip(codes).collect();
    match action {
        ShareStateAction::Initialize { .. } => on_initialized(op, &id, &results, &waiter),
        ShareStateAction::Delete => on_deleted(op, &id, &results),
    }
    if let Ok(Some(mut live)) = op.share(&id) {
        live.clear_in_flight(&topic_partitions);
        if matches!(action, ShareStateAction::Initialize { .. })
            && results.values().any(|code| code.is_error())
        {
            live.retry_at = op.now.clock.after(initialize_state::RETRY_BACKOFF);
        }
        (live.is_fully_assigned, live.has_requested_all) = (false, false);
        op.put_share(&id, live);
    }
    match waiter {
        StateOpWaiter::None => {}
        StateOpWaiter::AlterOffsets(caller, response) => op.reply(caller, alter_response(response, &results)),
        StateOpWaiter::DeleteOffsets(caller, rejected) => {
            let mut responses = delete_results(op, &results);
            responses.extend(rejected);
            op.reply(caller, DeleteShareGroupOffsetsResponse::default().with_responses(responses));
        }
        StateOpWaiter::DeleteGroups(deletion) => {
            let failed = results.into_values().find(|code| code.is_error());
            return Some((deletion, failed.unwrap_or(ErrorCode::None)));
        }
    }
    None
}

/// Records the initialized partitions, which can then be assigned. Writes nothing if the group was deleted in
/// the meantime.
fn on_initialized(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    results: &BTreeMap<(TopicId, i32), ErrorCode>,
    waiter: &StateOpWaiter,
) {
    let mut initialized = PartitionSet::new();
    for ((topic, partition), _) in results.iter().filter(|(_, code)| !code.is_error()) {
        initialized.entry(*topic).or_default().insert(*partition);
    }
    update_states(op, id, |states| {
        // A topic's first partitions are initialized together or not at all. Otherwise the retry would treat
        // the failed ones as added partitions, and deliver their whole history.
        if *waiter == StateOpWaiter::None {
            let codes = topic_errors(results);
            initialized.retain(|topic, _| states.initialized.contains_key(topic) || !codes[topic].is_error());
        }
        states.mark_initialized(&initialized);
    });
    for &topic in op.share_group(id).states().initialized.keys() {
        let marker = TrashKey::share_marker(id, topic);
        if op.state.hard.trashed().contains_key(&marker) {
            op.write(GroupRecord::Trashed(marker, None));
        }
    }
}

/// Removes the topics whose states were all deleted. The deletion of the others can be retried.
fn on_deleted(op: &mut Operation<'_>, id: &Arc<str>, results: &BTreeMap<(TopicId, i32), ErrorCode>) {
    let topic_errors = topic_errors(results);
    update_states(op, id, |states| {
        states.deleting.retain(|topic, _| topic_errors.get(topic).is_none_or(|code| code.is_error()));
    });
}

fn update_states(op: &mut Operation<'_>, id: &Arc<str>, update: impl FnOnce(&mut StatePartitionMetadata)) {
    let previous = op.share_group(id).states();
    let mut states = StatePartitionMetadata::clone(&previous);
    update(&mut states);
    if states != *previous {
        initialize_state::write(op, id, &states);
    }
}

/// Returns the first error of each topic, or `None` as its code.
fn topic_errors(results: &BTreeMap<(TopicId, i32), ErrorCode>) -> BTreeMap<TopicId, ErrorCode> {
    let mut topic_errors = BTreeMap::new();
    for ((topic, _), code) in results {
        let existing = topic_errors.entry(*topic).or_insert(ErrorCode::None);
        if !existing.is_error() {
            *existing = *code;
        }
    }
    topic_errors
}

fn alter_response(
    mut response: AlterShareGroupOffsetsResponse,
    results: &BTreeMap<(TopicId, i32), ErrorCode>,
) -> AlterShareGroupOffsetsResponse {
    for topic in &mut response.responses {
        let id = from_wire_uuid(topic.topic_id);
        for partition in topic.partitions.iter_mut().filter(|it| it.error_code == 0) {
            let code = results.get(&(id, partition.partition_index)).copied().unwrap_or(ErrorCode::None);
            partition.error_code = code.code();
        }
    }
    response
}

fn delete_results(
    op: &Operation<'_>,
    results: &BTreeMap<(TopicId, i32), ErrorCode>,
) -> Vec<DeleteShareGroupOffsetsResponseTopic> {
    let topic_results = topic_errors(results).into_iter().map(|(id, code)| {
        DeleteShareGroupOffsetsResponseTopic::default()
            .with_topic_id(to_wire_uuid(id))
            .with_topic_name(topic(op.cluster.topic_name(id).unwrap_or_default()))
            .with_error_code(code.code())
    });
    topic_results.collect()
}
