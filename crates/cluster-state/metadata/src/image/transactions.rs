//! Replay of the records that begin, end and abort a metadata transaction.

use imbl::Vector;
use model::Offset;
use record_schemas::metadata::BeginTransactionRecord;

use crate::delta::MetadataDelta;
use crate::error::ReplayError;
use crate::image::Image;
use crate::transaction::MetadataTransaction;

impl Image {
    pub(crate) fn begin_transaction(
        &mut self,
        offset: Offset,
        record: &BeginTransactionRecord,
    ) -> Result<(), ReplayError> {
        if let Some(open) = &self.transaction {
            let state = format!("the transaction begun at offset {} has not ended", open.begin_offset);
            return Err(ReplayError::Transaction { record: "BeginTransactionRecord", state });
        }
        self.transaction = Some(MetadataTransaction {
            name: record.name.clone(),
            begin_offset: offset,
            records: Vector::new(),
        });
        Ok(())
    }

    pub(crate) fn end_transaction(&mut self, changes: &mut MetadataDelta) -> Result<(), ReplayError> {
        let transaction = self.take_transaction("EndTransactionRecord")?;
        transaction.records.iter().try_for_each(|record| self.apply(record, changes))
    }

    pub(crate) fn abort_transaction(&mut self) -> Result<(), ReplayError> {
        self.take_transaction("AbortTransactionRecord").map(drop)
    }

    fn take_transaction(&mut self, record: &'static str) -> Result<MetadataTransaction, ReplayError> {
        let none = || ReplayError::Transaction { record, state: "no transaction has begun".to_owned() };
        self.transaction.take().ok_or_else(none)
    }

    /// Whether a metadata transaction is open. The image then lags behind the log.
    pub fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }
}
