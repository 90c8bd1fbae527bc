//! Collects the abort markers of a segment. Without a checksum, only they show that a transaction index lacks entries.

use std::collections::BTreeMap;

use model::Offset;
use records::batch::{BatchHeader, EndMarker};

/// The abort markers so far. One that ends no transaction has no index entry, and is omitted.
#[derive(Default)]
pub(crate) struct AbortMarkers {
    /// Whether each producer has records since its last marker.
    has_records: BTreeMap<i64, bool>,
    /// The markers that follow records of this segment.
    pub confirmed: Vec<Offset>,
    /// By producer, the markers that can end only a transaction of an earlier segment.
    pub leading: BTreeMap<i64, Offset>,
}

impl AbortMarkers {
    /// Adds the next batch, and its marker if it has one.
    pub fn push(&mut self, header: &BatchHeader, marker: Option<EndMarker>) {
        if !header.is_transactional() {
            return;
        }
        let had_records =
            self.has_records.insert(header.producer_id, !header.is_control() && header.count > 0);
        if marker.is_some_and(|it| !it.commit) {
            match had_records {
                Some(true) => self.confirmed.push(header.base_offset),
                Some(false) => {}
                None => self.leading.extend([(header.producer_id, header.base_offset)]),
            }
        }
    }
}
