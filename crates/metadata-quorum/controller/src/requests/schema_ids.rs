//! Reserves IDs for the schema registry, so that none is assigned again after `_schemas` has lost records.
//!
//! The leader of that topic sends them as a restore is sent, in a tagged field of DeleteTopics.

use std::collections::BTreeMap;

use metadata::Image;
use model::{ErrorCode, PartitionIndex};
use private_rpc::diagnosis::SchemaIdReservation;
use private_rpc::private_tags;
use record_schemas::metadata::{MetadataRecord, ReservedSchemaId};
use wire::messages::delete_topics_response::DeletableTopicResult;
use wire::messages::{DeleteTopicsRequest, DeleteTopicsResponse};

use crate::decision::Decision;
use crate::view::ControllerView;

/// Far more IDs than a source assigns while its mirror lags.
const FAILOVER_GAP: i32 = 10_000;
const DEFAULT_CONTEXT: &str = ".";

/// Whether `request` carries a reservation.
pub fn is_requested(request: &DeleteTopicsRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&private_tags::SCHEMA_ID_RESERVATION)
}

/// Raises the reserved IDs. A deposed leader is rejected, because its successor may not see its reservation in time.
pub fn decide(view: &ControllerView<'_>, request: &DeleteTopicsRequest) -> Decision<DeleteTopicsResponse> {
    let field = request.unknown_tagged_fields.get(&private_tags::SCHEMA_ID_RESERVATION);
    let SchemaIdReservation { topic_id, leader_epoch, ids } =
        field.and_then(|it| SchemaIdReservation::from_bytes(it).ok()).unwrap_or_default();
    let is_leader = view
        .image
        .partition(topic_id, PartitionIndex::new(0))
        .is_some_and(|it| it.leader_epoch.get() == leader_epoch);
    let raised =
        ids.into_iter().filter(|it| is_leader && view.image.reserved_schema_id(&it.context) < Some(it.id));
    let records = raised.map(|it| ReservedSchemaId { context: it.context, id: it.id }.into()).collect();
    let code = if is_leader { ErrorCode::None } else { ErrorCode::FencedLeaderEpoch };
    let result =
        DeletableTopicResult::default().with_name(None).with_error_code(code.code()).with_error_message(None);
    Decision::new(records, DeleteTopicsResponse::default().with_responses(vec![result])).divisible()
}

/// Reserves the IDs that the source of a mirrored `_schemas` may have assigned, and that copied records may have.
pub fn skip_after_failover(image: &Image) -> impl Iterator<Item = MetadataRecord> {
    let highest = BTreeMap::from_iter([(DEFAULT_CONTEXT, 0)].into_iter().chain(image.reserved_schema_ids()));
    highest.into_iter().filter_map(|(context, id)| {
        Some(ReservedSchemaId { context: context.to_owned(), id: id.checked_add(FAILOVER_GAP)? }.into())
    })
}
