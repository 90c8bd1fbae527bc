//! The state of one partition that this broker copies, in one local leader epoch.

use std::ops::Range;
use std::time::Duration;

use client::offsets::NamedPartition;
use data_plane::LeaderHandle;
use model::{Offset, TopicId};
use private_rpc::diagnosis::{MirrorReport, report_kind};
use tokio::time::Instant;

use crate::context::{MirrorContext, PartitionKey};
use crate::source::Route;

/// The delay after a first failure, and after failures that have lasted for [`PERSISTENT`].
const BACKOFFS: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(2)];
/// The time after which a failure is not explained by an election or by the propagation of metadata.
const PERSISTENT: Duration = Duration::from_secs(5);

/// A partition that is being copied.
pub(crate) struct CopiedPartition {
    pub(crate) key: PartitionKey,
    pub(crate) handle: LeaderHandle,
    /// The ID that the source's topic must have, or zero.
    pub(crate) source_topic_id: TopicId,
    /// Whether the log had records of its own, which must be compared before any is added.
    pub(crate) needs_comparison: bool,
    /// The offset of a truncation that the controller does not know to be complete.
    pub(crate) pending_truncation: Option<i64>,
    /// A time at which the source had no tombstone yet that the local log needs and lacks.
    pub(crate) complete_at: i64,
    /// The time of the last success, or the end of the backoff after a failure.
    pub(crate) retry_at: Instant,
    /// Whether the source is known to continue the local log.
    pub(super) is_verified: bool,
    /// The route of the last response, and the number of its connection.
    origin: Option<(Route, u64)>,
    /// The source's log start offset, while it is above the local log end offset.
    pub(super) skip_to: Option<Offset>,
    /// The offset of the last fetch.
    pub(super) fetch_offset: Offset,
    /// The log end offset before the last append.
    pub(super) previous_end: Offset,
    failing_since: Option<Instant>,
    suspect_since: Option<Instant>,
}

impl CopiedPartition {
    pub(crate) fn new(topic: TopicId, handle: LeaderHandle) -> Self {
        Self {
            key: (topic, handle.index().get()),
            handle,
            source_topic_id: TopicId::ZERO,
            needs_comparison: false,
            pending_truncation: None,
            complete_at: 0,
            retry_at: Instant::now(),
            is_verified: false,
            origin: None,
            skip_to: None,
            fetch_offset: Offset::ZERO,
            previous_end: Offset::ZERO,
            failing_since: None,
            suspect_since: None,
        }
    }

    /// Whether the followers lack more than the last append. A faster source would push them out of the ISR.
    pub(crate) fn is_replicating(&self) -> bool {
        self.handle.offsets().is_some_and(|it| it.high_watermark < self.previous_end)
            && self.handle.mirrored_log().is_some_and(|it| it.has_min_isr)
    }

    /// Whether the partition has been failing for longer than new metadata takes.
    pub(crate) fn has_waited(&self) -> bool {
        self.failing_since.is_some_and(|it| it.elapsed() >= PERSISTENT)
    }

    /// Delays the next attempt, which compares the logs again.
    pub(crate) fn fail(&mut self, context: &MirrorContext, error: &str) {
        self.failing_since.get_or_insert_with(Instant::now);
        self.retry_at = Instant::now() + BACKOFFS[usize::from(self.has_waited())];
        (self.is_verified, self.skip_to) = (false, None);
        // Elections at the source are routine.
        if self.has_waited() || error.is_empty() {
            context.set_error(self.key, error);
        }
    }

    /// Returns false if a response relies on a comparison with what may have been another log. The next fetch repeats that.
    pub(super) fn accepts_response_from(&mut self, route: &Route, connection: u64) -> bool {
        if self.origin.as_ref().is_some_and(|it| (&it.0, it.1) == (route, connection)) {
            return true;
        }
        (self.origin, self.skip_to) = (Some((route.clone(), connection)), None);
        !std::mem::take(&mut self.is_verified)
    }

    pub(super) fn succeed(&mut self) {
        self.retry_at = Instant::now();
        (self.is_verified, self.skip_to, self.failing_since, self.suspect_since) = (true, None, None, None);
    }

    /// Continues at the source's log start offset. Nothing below it can be compared.
    pub(super) fn continue_at(&mut self, start: Offset) {
        (self.is_verified, self.skip_to) = (true, Some(start));
    }

    /// Notes a sign that the source has lost the log. Returns whether there has been no success for a while since the first.
    pub(super) fn is_persistently_suspect(&mut self) -> bool {
        self.suspect_since.get_or_insert_with(Instant::now).elapsed() >= PERSISTENT
    }

    pub(super) fn truncation_report(&self) -> Option<MirrorReport> {
        let offsets = Offset::new(self.pending_truncation?)..self.handle.offsets()?.high_watermark;
        (!offsets.is_empty()).then(|| self.report(report_kind::TRUNCATED, offsets))
    }

    pub(super) fn name(&self) -> NamedPartition {
        self.handle.name().into()
    }

    pub(super) fn report(&self, kind: i8, offsets: Range<Offset>) -> MirrorReport {
        let ((topic_id, partition), leader_epoch) = (self.key, self.handle.epoch().get());
        MirrorReport {
            topic_id,
            partition,
            leader_epoch,
            kind,
            from: offsets.start.get(),
            to: offsets.end.get(),
        }
    }
}
