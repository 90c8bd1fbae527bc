//! Corrects the time of the topic deletions that a controller decides before it has compared its clock.
//!
//! Otherwise a clock that is behind would shorten their time in the trash, also under later controllers.

use std::collections::BTreeSet;

use controller::Decision;
use metadata::Image;
use model::{AgreedTime, TopicId};
use net::Clock;
use record_schemas::metadata::{DeletedTopic, MetadataRecord};

/// The state at the start of a term in which the cluster's time is not known yet.
pub(super) struct EarlyDeletions {
    /// The topics that earlier controllers deleted.
    inherited: BTreeSet<TopicId>,
    /// The stamp minus the monotonic time.
    offset_ms: i64,
}

impl EarlyDeletions {
    /// Returns `None` if the node has compared its clock.
    pub(super) fn begin(image: &Image, clock: &dyn Clock) -> Option<Self> {
        let time = clock.agreed();
        (!time.is_known()).then(|| Self {
            offset_ms: time.stamp.get().saturating_sub_unsigned(clock.now().get()),
            inherited: image.deleted_topics().map(|it| it.topic_id).collect(),
        })
    }

    /// Moves the deletions of this term forward by the clock's error, but not into the future.
    pub(super) fn correct(&self, image: &Image, clock: &dyn Clock) -> Decision<()> {
        let stamp = clock.agreed().stamp.get();
        let error_ms = stamp.saturating_sub_unsigned(clock.now().get()).saturating_sub(self.offset_ms);
        if error_ms <= AgreedTime::TOLERANCE_MS {
            return Decision::without_records(());
        }
        let records = image
            .deleted_topics()
            .filter(|it| it.is_restorable() && !self.inherited.contains(&it.topic_id))
            .map(|it| DeletedTopic { time: it.time.saturating_add(error_ms).min(stamp), ..it.clone() })
            .map(MetadataRecord::from);
        Decision::new(records.collect(), ()).divisible()
    }
}
