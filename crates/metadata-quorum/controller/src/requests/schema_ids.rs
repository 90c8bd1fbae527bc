//! Reserves IDs for the schema registry, so that none is assigned again after `_schemas` has lost records.

use std::collections::BTreeMap;

use metadata::Image;
use model::{ErrorCode, PartitionIndex};
use private_rpc::diagnosis::SchemaIdReservation;
use private_rpc::operations::Done;
use record_schemas::metadata::{MetadataRecord, ReservedSchemaId};

use crate::decision::{ApiError, Decision};
use crate::view::ControllerView;

/// Far more IDs than a source assigns while its mirror lags.
const FAILOVER_GAP: i32 = 10_000;
const DEFAULT_CONTEXT: &str = ".";

/// Raises the reserved IDs. A deposed leader is rejected, because its successor may not see its reservation in time.
pub fn decide(
    view: &ControllerView<'_>,
    reservation: SchemaIdReservation,
) -> Result<Decision<Done>, ApiError> {
    let SchemaIdReservation { topic_id, leader_epoch, ids } = reservation;
    let is_leader = view
        .image
        .partition(topic_id, PartitionIndex::new(0))
        .is_some_and(|it| it.leader_epoch.get() == leader_epoch);
    if !is_leader {
        return Err(ApiError::new(ErrorCode::FencedLeaderEpoch, "The leader of _schemas has changed."));
    }
    let raised = ids.into_iter().filter(|it| view.image.reserved_schema_id(&it.context) < Some(it.id));
    let records = raised.map(|it| ReservedSchemaId { context: it.context, id: it.id }.into()).collect();
    Ok(Decision::new(records, Done {}).divisible())
}

/// Reserves the IDs that the source of a mirrored `_schemas` may have assigned, and that copied records may have.
pub fn skip_after_failover(image: &Image) -> impl Iterator<Item = MetadataRecord> {
    let highest = BTreeMap::from_iter([(DEFAULT_CONTEXT, 0)].into_iter().chain(image.reserved_schema_ids()));
    highest.into_iter().filter_map(|(context, id)| {
        Some(ReservedSchemaId { context: context.to_owned(), id: id.checked_add(FAILOVER_GAP)? }.into())
    })
}
