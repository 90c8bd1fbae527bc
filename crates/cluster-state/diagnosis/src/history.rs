//! Turns the batches of the metadata log into events: a resource, its changed fields, and the cause.
//!
//! A record holds only new values, so [`History`] tracks the current ones. The beginning of a log may be deleted,
//! and its oldest snapshot may be much later than its first record:
//!
//! ```text
//!   deleted | old values are known only once a record sets them | all old values are known
//!           ^ log start                                         ^ oldest snapshot
//! ```
//!
//! Invariants: memory is proportional to the selected resources that exist, not to the length of the log. No
//! event contains a secret.

mod access;
mod cause;
mod diff;
mod event;
mod filter;
mod record;
mod secrets;
mod state;
#[cfg(test)]
mod tests;
mod update;

use private_rpc::diagnosis::{MetadataFile, MetadataListing, PageBatch};

use crate::history::cause::BatchFacts;
use crate::history::record::LogRecord;
use crate::history::state::TrackedState;
pub use access::{LogReader, restrict_page};
pub use diff::MetadataDiff;
pub use event::{Action, Cause, Change, Event, FieldChange, FieldValue, Resource, ResourceKind};
pub use filter::ResourceFilter;
pub use secrets::is_sensitive;

/// Replays a metadata log and reports its events.
pub struct History {
    filter: ResourceFilter,
    state: TrackedState,
    /// The end offset and the state of a snapshot that the log has not reached yet.
    snapshot: Option<(i64, TrackedState)>,
    unreadable_records: u64,
}

/// The files from which a history is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadPlan {
    /// The first offset in the log.
    pub start_offset: i64,
    /// The snapshot to load first, if the log lacks its beginning.
    pub snapshot: Option<MetadataFile>,
}

impl ReadPlan {
    /// Chooses the oldest snapshot that the log continues.
    pub fn new(listing: &MetadataListing) -> Self {
        let first = listing.segments.first().or(listing.snapshots.last());
        let start_offset = first.map_or(0, |file| file.offset);
        let snapshot = listing.snapshots.iter().find(|file| start_offset > 0 && file.offset >= start_offset);
        Self { start_offset, snapshot: snapshot.cloned() }
    }
}

impl History {
    /// Starts a history of the resources that `filter` selects.
    pub fn new(filter: ResourceFilter, plan: &ReadPlan) -> Self {
        let snapshot = plan.snapshot.as_ref().map(|file| (file.offset, TrackedState::from_snapshot()));
        let state = if plan.start_offset == 0 { TrackedState::empty() } else { TrackedState::unknown() };
        Self { filter, state, snapshot, unreadable_records: 0 }
    }

    /// Loads the next batch of the plan's snapshot. All of them precede the log's.
    pub fn load_snapshot(&mut self, batch: &PageBatch) {
        let (_, state) = self.snapshot.as_mut().expect("the plan has a snapshot");
        for record in &batch.records {
            let Some(record) = LogRecord::decode(&record.key, &record.value) else {
                self.unreadable_records += 1;
                continue;
            };
            state.apply(record, None, &self.filter, &BatchFacts::default(), &mut |_, _| {});
        }
    }

    /// Replays the next batch of the log, and appends its events.
    pub fn replay(&mut self, batch: &PageBatch, events: &mut Vec<Event>) {
        let decoded =
            batch.records.iter().map(|it| Some((it.offset, LogRecord::decode(&it.key, &it.value)?)));
        let records: Vec<(i64, LogRecord)> = decoded.flatten().collect();
        self.unreadable_records += (batch.records.len() - records.len()) as u64;
        let facts = BatchFacts::new(records.iter().filter_map(|(_, record)| record.metadata()));
        for (offset, record) in records {
            if let Some((_, loaded)) = self.snapshot.take_if(|(end, _)| *end <= offset) {
                self.state.replace_with(loaded);
            }
            let names = self.snapshot.as_ref().map(|(_, state)| state);
            self.state.apply(record, names, &self.filter, &facts, &mut |change, cause| {
                events.push(Event { offset, time: batch.timestamp, change, cause });
            });
        }
    }

    /// Continues at `offset` after a corrupt or missing part of the log, which may have changed anything.
    pub fn skip_to(&mut self, offset: i64) {
        if let Some((_, loaded)) = self.snapshot.take_if(|(end, _)| *end < offset) {
            self.state.replace_with(loaded);
        }
        self.state.forget_values();
    }

    /// The number of records so far that this release cannot decode.
    pub fn unreadable_records(&self) -> u64 {
        self.unreadable_records
    }
}
