//! Keeps the highest schema IDs in the metadata log too.
//!
//! Invariant: the controller has stored an ID before `_schemas` has it. So no ID is assigned twice, whatever that topic loses
//! by an unclean election, a damaged disk or a deletion. A write that fails after the reservation leaves an ID unused.

use std::time::Duration;

use model::{LeaderEpoch, TopicId, is_planted};
use private_rpc::diagnosis::{HighestSchemaId, SchemaIdReservation};
use private_rpc::operations::ReserveSchemaIds;
use registry::RegistryErrorCode::NoLeader;
use registry::{Context, ContextId, Image, SchemaId};

use crate::state::{Result, SchemaRegistry};

const TIMEOUT: Duration = Duration::from_secs(3);

impl SchemaRegistry {
    /// Returns an image in which a reserved ID is not assigned again, and does not resolve in another context.
    ///
    /// The follower calls this for lookups. A write calls it again, because an earlier leader may have reserved an ID since
    /// the last replayed record, and the log may have lost the record with that ID.
    pub(crate) fn with_reserved_ids(&self, image: &Image) -> Image {
        let (mut image, versioned) = (image.clone(), self.options.published.get());
        for (context, id) in versioned.image.reserved_schema_ids().filter(|_| !is_disabled()) {
            image.raise_highest_id(&Context::parse(context), SchemaId(id));
        }
        image
    }

    /// Reserves the IDs up to these. During a migration or an upgrade, the cluster cannot store them yet.
    pub(crate) async fn reserve_ids(
        &self,
        (topic_id, epoch): (TopicId, LeaderEpoch),
        highest: Vec<ContextId>,
    ) -> Result {
        let versioned = self.options.published.get();
        let ids =
            highest.into_iter().map(|it| HighestSchemaId { context: it.context.to_string(), id: it.id.0 });
        let ids =
            Vec::from_iter(ids.filter(|it| versioned.image.reserved_schema_id(&it.context) < Some(it.id)));
        let has_kastle_controllers =
            versioned.zookeeper.is_none() && versioned.image.controllers().next().is_some();
        if ids.is_empty()
            || is_disabled()
            || !has_kastle_controllers
            || versioned.image.node_without_private_records().is_some()
        {
            return Ok(());
        }
        let reservation = SchemaIdReservation { topic_id, leader_epoch: epoch.get(), ids };
        let reserved = self.options.controllers.call(ReserveSchemaIds { reservation }, TIMEOUT).await;
        reserved.map(drop).map_err(|error| {
            let code = error.code().name();
            NoLeader.error(format_args!("cannot reserve an ID at the controller ({code}): {error}"))
        })
    }
}

/// The reservation would hide these planted bugs.
fn is_disabled() -> bool {
    is_planted!(HighestSchemaIdForgotten)
        || is_planted!(SchemaAckedBeforeCommit)
        || is_planted!(SchemaDecidedBeforeReplay)
}
