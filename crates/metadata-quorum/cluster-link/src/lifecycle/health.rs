//! Carries the broker's health to the controller, and the status of its metadata back.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use model::{MetadataStatus, Offset, PartitionEpoch, PartitionIndex, TopicId};
use quorum::Observer;
use tokio::time::Instant;
use wire::broker_damage::{DamageReport, VerificationReport};
use wire::broker_health::{self, HealthReport};
use wire::messages::BrokerHeartbeatRequest;

use super::{BrokerLifecycle, BrokerState};

/// The health that the heartbeats report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ReportedHealth {
    report: HealthReport,
    damage: DamageReport,
    verified: VerificationReport,
    write_latency: Duration,
    pub(super) accepts_fencing: bool,
}

impl BrokerState {
    /// Reports the broker's health. If it `accepts_fencing`, a controller that cannot demote it is asked to fence it.
    pub fn report_health(&self, report: HealthReport, accepts_fencing: bool) {
        self.health.send_if_modified(|current| {
            let has_changed = current.report != report || current.accepts_fencing != accepts_fencing;
            (current.report, current.accepts_fencing) = (report, accepts_fencing);
            has_changed
        });
    }

    /// Reports whether this broker's replica of a partition is damaged. A change causes a heartbeat at once.
    pub fn report_damage(&self, partition: (TopicId, PartitionIndex), is_damaged: bool) {
        self.health.send_if_modified(|current| {
            let damaged = &mut current.damage.partitions;
            if is_damaged { damaged.insert(partition) } else { damaged.remove(&partition) }
        });
    }

    /// Reports at once that a replica is verified for the reassignment in `epoch`. `None` ends the report.
    pub fn report_verified(&self, partition: (TopicId, PartitionIndex), epoch: Option<PartitionEpoch>) {
        self.health.send_if_modified(|current| {
            let verified = &mut current.verified.partitions;
            let earlier = verified.remove(&partition);
            verified.extend(epoch.map(|it| (partition, it)));
            epoch.is_some() && epoch != earlier
        });
    }

    /// Sets the write latency for the next regular heartbeat.
    pub fn report_write_latency(&self, latency: Duration) {
        self.health.send_if_modified(|current| {
            current.write_latency = latency;
            false
        });
    }

    /// Returns the median write latency of the other brokers, or zero if the controller has named none.
    pub fn peer_write_latency(&self) -> Duration {
        *self.peer_latency.borrow()
    }

    /// Returns the reason in the last report, if the broker is degraded.
    pub fn degraded_reason(&self) -> Option<String> {
        Some(self.health.borrow().report.reason.clone()).filter(|reason| !reason.is_empty())
    }

    /// Returns the status of the metadata up to `published`, by the controller's recent responses.
    pub fn metadata_status(&self, published: Offset) -> MetadataStatus {
        self.confirmations.borrow().status(published, Instant::now())
    }

    /// Returns the last time at which the metadata up to `published` was complete, according to a controller.
    pub fn metadata_confirmed_at(&self, published: Offset) -> Option<Instant> {
        self.confirmations.borrow().confirmed_at(published)
    }

    /// Returns the end of the committed metadata, if a controller has named it recently.
    pub fn committed_metadata(&self) -> Option<Offset> {
        self.confirmations.borrow().committed(Instant::now())
    }

    /// Whether the controller is Kafka or an earlier release, so that nothing updates the health in the metadata.
    pub fn controller_ignores_health(&self) -> bool {
        self.confirmations.borrow().ignores_health()
    }
}

impl BrokerLifecycle {
    /// Sets the observer whose fetches confirm the metadata under controllers that do not name its end.
    pub fn set_observer(&mut self, observer: &Arc<OnceLock<Observer>>) {
        self.observer = Arc::downgrade(observer);
    }

    /// Adds the confirmation of a heartbeat.
    pub(super) fn confirm_metadata(&self, requested_at: Instant, committed: Option<Offset>) {
        let observer = self.observer.upgrade().filter(|_| committed.is_none());
        let observer = observer.as_deref().and_then(OnceLock::get);
        if let Some(at) = observer.map_or(Some(requested_at), Observer::caught_up_at) {
            self.confirmations.send_modify(|it| it.add(at.min(requested_at), committed));
        }
    }

    pub(super) fn add_health(&mut self, request: BrokerHeartbeatRequest) -> BrokerHeartbeatRequest {
        let is_ignored = self.confirmations.borrow().ignores_health();
        let health = self.health.borrow_and_update();
        let request = broker_health::with_write_latency(request, health.write_latency);
        health
            .report
            .add_to(health.damage.add_to(health.verified.add_to(request)))
            .with_want_fence(is_ignored && health.accepts_fencing)
    }
}
