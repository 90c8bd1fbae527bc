//! Decides from the controller's heartbeat responses whether the published metadata is current.
//!
//! A response names the end of the committed metadata, and confirms the broker's metadata once that reaches it. A response
//! can overtake the metadata, so a broker is not stale while it has the end in a recent previous response.
//! Without a controller it cannot catch up, so its metadata becomes unconfirmed like that of any other broker.

use std::time::Duration;

use model::{MetadataStatus, Offset};
use tokio::time::Instant;

/// The time without a controller after which the metadata is unconfirmed. Longer than a controller failover.
const FAILOVER_MAX: Duration = Duration::from_secs(10);
/// The delay of a heartbeat from which the controller may be the reason why the metadata does not advance.
const HEARTBEAT_DELAY_MAX: Duration = Duration::from_secs(3);

/// The last two confirmations.
#[derive(Clone, Copy, Debug)]
pub(super) struct Confirmations {
    heartbeat_interval: Duration,
    /// The latest one first.
    last: Option<[Confirmation; 2]>,
}

#[derive(Clone, Copy, Debug)]
struct Confirmation {
    /// The time of the request. That of the response could be after a pause of this process.
    requested_at: Instant,
    /// `None` from Kafka, earlier releases and ZooKeeper mode. The request is then the last metadata fetch or ZooKeeper
    /// sync whose result is published. A voter under an earlier release has only its heartbeat.
    committed: Option<Offset>,
}

impl Confirmations {
    pub(super) fn new(heartbeat_interval: Duration) -> Self {
        Self { heartbeat_interval, last: None }
    }

    pub(super) fn add(&mut self, requested_at: Instant, committed: Option<Offset>) {
        let latest = Confirmation { requested_at, committed };
        self.last = Some([latest, self.last.map_or(latest, |[previous, _]| previous)]);
    }

    /// Returns the status of metadata that ends at `published`.
    pub(super) fn status(&self, published: Offset, now: Instant) -> MetadataStatus {
        let Some(last) = &self.last else { return MetadataStatus::Unconfirmed };
        match self.reached(published) {
            Some(reached) if self.is_recent(reached, now) => MetadataStatus::Current,
            _ if self.is_recent(&last[0], now) => MetadataStatus::Stale,
            _ => MetadataStatus::Unconfirmed,
        }
    }

    /// Returns the time of the last confirmation of metadata that ends at `published`.
    pub(super) fn confirmed_at(&self, published: Offset) -> Option<Instant> {
        self.reached(published).map(|it| it.requested_at)
    }

    /// Returns the end of the committed metadata, if a controller has named it recently.
    pub(super) fn committed(&self, now: Instant) -> Option<Offset> {
        let [latest, _] = self.last?;
        latest.committed.filter(|_| {
            now.duration_since(latest.requested_at) <= self.heartbeat_interval + HEARTBEAT_DELAY_MAX
        })
    }

    /// Whether the last controller that responded ignores health reports.
    pub(super) fn ignores_health(&self) -> bool {
        self.last.is_some_and(|[latest, _]| latest.committed.is_none())
    }

    fn reached(&self, published: Offset) -> Option<&Confirmation> {
        self.last.as_ref()?.iter().find(|it| it.committed.is_none_or(|committed| committed <= published))
    }

    fn is_recent(&self, confirmation: &Confirmation, now: Instant) -> bool {
        now.duration_since(confirmation.requested_at) <= FAILOVER_MAX + 2 * self.heartbeat_interval
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::MetadataStatus::{self, Current, Stale, Unconfirmed};
    use model::Offset;
    use tokio::time::Instant;

    use super::Confirmations;

    /// Returns the status at second 100 of metadata that ends at offset 50. A response is a second and an offset.
    fn status(responses: &[(u64, i64)]) -> MetadataStatus {
        let (start, mut confirmations) = (Instant::now(), Confirmations::new(Duration::from_secs(2)));
        for &(second, committed) in responses {
            confirmations.add(start + Duration::from_secs(second), Offset::from_wire(committed));
        }
        confirmations.status(Offset::new(50), start + Duration::from_secs(100))
    }

    #[test]
    fn metadata_stays_current_during_traffic_and_failovers_and_under_kafka() {
        assert_eq!(status(&[(98, 40), (100, 51)]), Current);
        assert_eq!(status(&[(88, 50), (90, 50)]), Current);
        assert_eq!(status(&[(99, -1)]), Current);
    }

    #[test]
    fn an_offset_that_a_lost_quorum_named_is_not_awaited() {
        assert_eq!(status(&[(78, 51), (80, 51)]), Unconfirmed);
        assert_eq!(status(&[(10, 90), (100, 50)]), Current);

        let (start, mut confirmations) = (Instant::now(), Confirmations::new(Duration::from_secs(2)));
        confirmations.add(start, Some(Offset::new(51)));
        let is_awaited = |second| confirmations.committed(start + Duration::from_secs(second)).is_some();
        assert_eq!([5, 6].map(is_awaited), [true, false]);
    }

    #[test]
    fn a_response_confirms_only_metadata_that_reaches_it() {
        assert_eq!(status(&[(78, 50), (80, 50)]), Unconfirmed);
        assert_eq!(status(&[(10, 50), (100, 51)]), Stale);
        assert_eq!(status(&[(98, 51), (100, 51)]), Stale);
    }
}
