//! Replays one copy of the metadata log page by page: first the snapshot, if one is needed, and then the segments.
//!
//! The caller reads the page that [`Replay::next_page`] names, and passes it to [`Replay::apply`]. Damage is recorded
//! in the extent, and skipped.

use std::ops::ControlFlow;

use private_rpc::diagnosis::{MetadataFile, MetadataListing, MetadataPage};
use record_schemas::control::ControlRecord;

use crate::history::{Event, History, ReadPlan, ResourceFilter};

/// The position in a log, and the history up to it.
pub struct Replay {
    filter: ResourceFilter,
    plan: ReadPlan,
    history: History,
    extent: LogExtent,
    stage: Stage,
    /// The base offset of the current segment.
    segment: i64,
    /// The position in the snapshot or in the current segment.
    position: i64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Snapshot { needs_footer: bool },
    Segment,
    EndOfSegment,
}

/// The part of the history that a log holds, as far as it has been read.
#[derive(Clone, Debug, Default)]
pub struct LogExtent {
    /// The offset of the first record.
    pub start_offset: i64,
    /// The time of the first record.
    pub start_time: Option<i64>,
    /// The offset after the last record that was read.
    pub end_offset: i64,
    /// The number of records that the principal may not describe.
    pub hidden_records: u64,
    /// The number of records that this release cannot decode.
    pub unreadable_records: u64,
    /// The last segment that ends in an incomplete batch.
    pub torn_file: Option<String>,
    /// The corrupt and missing parts.
    pub damage: Vec<String>,
}

impl LogExtent {
    /// Whether every retained record was seen.
    pub fn is_complete(&self) -> bool {
        self.damage.is_empty() && self.hidden_records == 0 && self.unreadable_records == 0
    }

    /// A resumed replay reads the end of a segment again.
    fn add_damage(&mut self, damage: String) {
        if !self.damage.contains(&damage) {
            self.damage.push(damage);
        }
    }
}

impl Replay {
    /// Starts at the beginning. A snapshot that is read from a directory `needs_footer`. A node has validated its
    /// snapshots, and may not pass on their control records.
    pub fn new(filter: ResourceFilter, listing: &MetadataListing, needs_footer: bool) -> Self {
        let plan = ReadPlan::new(listing);
        let start = plan.start_offset;
        Self {
            history: History::new(filter.clone(), &plan),
            extent: LogExtent { start_offset: start, end_offset: start, ..LogExtent::default() },
            stage: if plan.snapshot.is_some() { Stage::Snapshot { needs_footer } } else { Stage::Segment },
            segment: start,
            position: 0,
            filter,
            plan,
        }
    }

    /// Returns the extent so far.
    pub fn extent(&self) -> &LogExtent {
        &self.extent
    }

    /// Returns the snapshot that the history uses. Before its offset, a deleted topic may be known only by its ID.
    pub fn snapshot(&self) -> Option<&MetadataFile> {
        self.plan.snapshot.as_ref()
    }

    /// Continues with a later listing of the same node. Returns `false` if that lacks the current position.
    pub fn resume(&mut self, listing: &MetadataListing) -> bool {
        let can_resume = !matches!(self.stage, Stage::Snapshot { .. })
            && listing.segments.iter().any(|file| file.offset == self.segment);
        if can_resume {
            self.stage = Stage::Segment;
        }
        can_resume
    }

    /// Returns the file and the position of the next page, or `None` at the end of the last segment.
    pub fn next_page(&self, listing: &MetadataListing) -> Option<(MetadataFile, i64)> {
        let mut segments = listing.segments.iter();
        let (file, position) = match self.stage {
            Stage::Snapshot { .. } => (self.snapshot(), self.position),
            Stage::Segment => (segments.find(|file| file.offset == self.segment), self.position),
            Stage::EndOfSegment => (segments.find(|file| file.offset > self.segment), 0),
        };
        Some((file?.clone(), position))
    }

    /// Passes the events of the next page to `on_event`. After a break, the replay cannot continue.
    pub fn apply<B>(
        &mut self,
        file: &MetadataFile,
        page: &MetadataPage,
        on_event: impl FnMut(Event) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        self.position = page.next_position;
        let flow = match self.stage {
            Stage::Snapshot { needs_footer } => {
                self.load_snapshot(file, page, needs_footer);
                ControlFlow::Continue(())
            }
            Stage::Segment | Stage::EndOfSegment => self.replay_segment(file, page, on_event),
        };
        self.extent.unreadable_records = self.history.unreadable_records();
        flow
    }

    fn load_snapshot(&mut self, file: &MetadataFile, page: &MetadataPage, needs_footer: bool) {
        page.batches.iter().for_each(|batch| self.history.load_snapshot(batch));
        let mut controls =
            page.batches.iter().flat_map(|batch| &batch.records).filter(|it| !it.key.is_empty());
        let needs_footer = needs_footer
            && !controls.any(|it| {
                matches!(
                    ControlRecord::from_key_value(&it.key, &it.value),
                    Ok(ControlRecord::SnapshotFooter(_))
                )
            });
        if !page.is_last {
            self.stage = Stage::Snapshot { needs_footer };
            return;
        }
        (self.stage, self.position) = (Stage::Segment, 0);
        let corruption = Some(page.corruption.as_str()).filter(|it| !it.is_empty());
        if let Some(damage) = corruption.or(needs_footer.then_some("it has no footer")) {
            self.extent.add_damage(format!("{} is corrupt: {damage}", file.name()));
            self.plan.snapshot = None;
            self.history = History::new(self.filter.clone(), &self.plan);
        }
    }

    fn replay_segment<B>(
        &mut self,
        file: &MetadataFile,
        page: &MetadataPage,
        mut on_event: impl FnMut(Event) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        self.segment = file.offset;
        self.stage = if page.is_last { Stage::EndOfSegment } else { Stage::Segment };
        let (extent, first, mut events) = (&mut self.extent, page.first_offset, Vec::new());
        if first >= 0 {
            if first != extent.end_offset {
                let expected = extent.end_offset;
                extent.add_damage(format!("the records from offset {expected} up to {first} are missing"));
                self.history.skip_to(first);
            }
            extent.end_offset = page.next_offset;
        }
        extent.hidden_records += u64::from(page.hidden_records.unsigned_abs());
        for batch in &page.batches {
            extent.start_time = extent.start_time.or(Some(batch.timestamp).filter(|time| *time > 0));
            self.history.replay(batch, &mut events);
            events.drain(..).try_for_each(&mut on_event)?;
        }
        if !page.corruption.is_empty() {
            extent.add_damage(format!(
                "{} is corrupt at byte {}: {}",
                file.name(),
                self.position,
                page.corruption
            ));
        } else if page.is_torn {
            extent.torn_file = Some(file.name());
        }
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use private_rpc::diagnosis::{MetadataFile, MetadataListing, MetadataPage};

    use super::Replay;
    use crate::history::ResourceFilter;

    fn listing(snapshots: &[i64], segments: &[i64]) -> MetadataListing {
        let files = |offsets: &[i64]| {
            offsets.iter().map(|&offset| MetadataFile { offset, ..MetadataFile::default() }).collect()
        };
        MetadataListing {
            snapshots: files(snapshots),
            segments: files(segments),
            ..MetadataListing::default()
        }
    }

    /// Applies a file's last page, which has the offsets `first..next`. Returns the file and the position read.
    fn read(replay: &mut Replay, listing: &MetadataListing, first: i64, next: i64) -> Option<(i64, i64)> {
        let (file, position) = replay.next_page(listing)?;
        let page = MetadataPage {
            first_offset: first,
            next_offset: next,
            next_position: position + 100,
            is_last: true,
            ..MetadataPage::default()
        };
        assert!(replay.apply(&file, &page, |_| ControlFlow::Break(())).is_continue());
        Some((file.offset, position))
    }

    #[test]
    fn a_resumed_replay_continues_in_its_segment_and_reports_a_gap() {
        let (before, after) = (listing(&[], &[0]), listing(&[], &[0, 12]));
        let mut replay = Replay::new(ResourceFilter::default(), &before, false);
        assert_eq!(read(&mut replay, &before, 0, 5), Some((0, 0)));
        assert!(replay.next_page(&before).is_none());
        assert!(!replay.resume(&listing(&[12], &[12])));
        assert!(replay.resume(&after));
        assert_eq!(read(&mut replay, &after, 5, 10), Some((0, 100)));
        assert_eq!(read(&mut replay, &after, 12, 20), Some((12, 0)));
        assert_eq!(replay.extent().damage, ["the records from offset 10 up to 12 are missing"]);
    }

    #[test]
    fn only_a_snapshot_from_a_directory_needs_its_footer() {
        let files = listing(&[15], &[10]);
        for needs_footer in [false, true] {
            let mut replay = Replay::new(ResourceFilter::default(), &files, needs_footer);
            assert!(!replay.resume(&files), "the snapshot may be deleted meanwhile");
            assert_eq!(read(&mut replay, &files, 0, 3), Some((15, 0)));
            assert_eq!(read(&mut replay, &files, 10, 20), Some((10, 0)));
            assert_eq!(replay.snapshot().is_none(), needs_footer);
            assert_eq!(replay.extent().is_complete(), !needs_footer);
        }
    }
}
