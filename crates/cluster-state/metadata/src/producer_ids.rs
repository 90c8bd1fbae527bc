//! Tracks the start of the next block of producer ids.

use model::ProducerId;
use record_schemas::metadata::{MetadataRecord, ProducerIdsRecord};

use crate::delta::MetadataDelta;
use crate::error::ReplayError;

/// The first unallocated producer id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProducerIds {
    next: Option<ProducerId>,
}

impl ProducerIds {
    pub(crate) fn next(&self) -> ProducerId {
        self.next.unwrap_or_default()
    }

    /// Advances the next id. It must never decrease, because two producers with the same id would share a
    /// sequence.
    pub(crate) fn advance(
        &mut self,
        record: &ProducerIdsRecord,
        changes: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let next = ProducerId::new(record.next_producer_id);
        if next < self.next() {
            let field = "the next producer id".to_owned();
            let (existing, got) = (self.next().get(), next.get());
            return Err(ReplayError::Stale { record: "ProducerIdsRecord", field, existing, got });
        }
        self.next = Some(next);
        changes.producer_ids = true;
        Ok(())
    }

    /// As in Kafka, a snapshot does not record which broker got the last block.
    pub(crate) fn records(&self, emit: &mut dyn FnMut(MetadataRecord)) {
        if let Some(next) = self.next {
            let record = ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id: next.get() };
            emit(record.into());
        }
    }
}
