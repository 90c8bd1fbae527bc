//! Decodes the records of the metadata log.

use record_schemas::control::ControlRecord;
use record_schemas::metadata::MetadataRecord;

use crate::history::secrets;

/// A record of either kind.
#[expect(clippy::large_enum_variant, reason = "almost every record is of the large kind")]
pub(super) enum LogRecord {
    Metadata(MetadataRecord),
    Control(ControlRecord),
}

impl LogRecord {
    /// Decodes a record and removes its secrets.
    pub(super) fn decode(key: &[u8], value: &[u8]) -> Option<Self> {
        if !key.is_empty() {
            return ControlRecord::from_key_value(key, value).ok().map(Self::Control);
        }
        let mut record = MetadataRecord::from_value(value).ok()?;
        secrets::redact(&mut record);
        Some(Self::Metadata(record))
    }

    pub(super) fn metadata(&self) -> Option<&MetadataRecord> {
        match self {
            Self::Metadata(record) => Some(record),
            Self::Control(_) => None,
        }
    }
}
