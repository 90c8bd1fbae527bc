//! Metadata transactions (KIP-868): records that take effect atomically.
//!
//! The records are buffered in the image, so they survive a clone, a snapshot and a restart, but are
//! invisible until the transaction ends. Their number is not limited here, since they are already in the log.

use std::sync::Arc;

use imbl::Vector;
use model::Offset;
use record_schemas::metadata::MetadataRecord;

/// An open metadata transaction.
#[derive(Clone, Debug)]
pub(crate) struct MetadataTransaction {
    pub(crate) name: Option<String>,
    /// The offset of the begin record, for error messages. Snapshots do not store it, so equality ignores it.
    pub(crate) begin_offset: Offset,
    pub(crate) records: Vector<Arc<MetadataRecord>>,
}

impl PartialEq for MetadataTransaction {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.records == other.records
    }
}

impl MetadataTransaction {
    pub(crate) fn buffer(&mut self, record: &MetadataRecord) {
        self.records.push_back(Arc::new(record.clone()));
    }
}
