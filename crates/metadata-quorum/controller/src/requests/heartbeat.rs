//! BrokerHeartbeat: renews a broker's session, and moves it between the fenced, unfenced and shutdown states.
//!
//! ```text
//!              caught up                 wants to shut down, is a leader
//!   Fenced ----------------> Unfenced ----------------------------------> ControlledShutdown
//!     ^  ^                    |   |                                              |
//!     |  +-- wants a fence, --+   | wants to shut down,     leads nothing, and   |
//!     |      session expired      | leads nothing           all others caught up |
//!     +---------------------------+----------------------------------------------+
//!                      ShutdownNow (the broker is fenced)
//! ```

use std::collections::BTreeSet;

use metadata::BrokerRegistration;
use model::{BrokerEpoch, DirectoryId, ErrorCode, NodeId, Offset};
use record_schemas::metadata::{ChangeCause, MetadataRecord};
use wire::broker_damage::DamageReport;
use wire::broker_health::{self, HealthReport};
use wire::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse, from_wire_uuid};

use crate::cause::set_cause;
use crate::decision::Decision;
use crate::demote;
use crate::fence::{
    fence, handle_offline_dirs, registration_change, registration_offset, shut_down, unfence,
};
use crate::sessions::SessionUpdate;
use crate::view::ControllerView;

/// An error for a request whose broker id and epoch do not match the current registration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StaleBroker {
    /// The broker is not registered.
    #[error("No broker registration found for broker id {0}")]
    Unknown(i32),
    /// The broker is registered with a different epoch.
    #[error("Expected broker epoch {expected}, but got broker epoch {got}")]
    Epoch {
        /// The epoch of the registration.
        expected: BrokerEpoch,
        /// The epoch in the request.
        got: i64,
    },
}

impl StaleBroker {
    /// Returns STALE_BROKER_EPOCH, on which the broker registers again.
    pub fn code(&self) -> ErrorCode {
        ErrorCode::StaleBrokerEpoch
    }
}

/// Returns the registration of broker `id`, if it has this `epoch`.
pub fn check_broker_epoch<'a>(
    view: &ControllerView<'a>,
    id: i32,
    epoch: i64,
) -> Result<&'a BrokerRegistration, StaleBroker> {
    let broker = view.image.broker(NodeId::new(id)).ok_or(StaleBroker::Unknown(id))?;
    if broker.epoch.get() != epoch {
        return Err(StaleBroker::Epoch { expected: broker.epoch, got: epoch });
    }
    Ok(broker)
}

/// The state of a broker, like Kafka's `BrokerControlState`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BrokerControlState {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutdownNow,
}

impl BrokerControlState {
    /// Returns the cause of the changes that a heartbeat makes when it leads to this state.
    fn cause(self) -> ChangeCause {
        match self {
            Self::Fenced => ChangeCause::FenceRequested,
            Self::Unfenced => ChangeCause::BrokerUnfenced,
            Self::ControlledShutdown | Self::ShutdownNow => ChangeCause::ControlledShutdown,
        }
    }
}

/// Handles a heartbeat and applies the resulting state transition.
pub fn decide(
    view: &ControllerView<'_>,
    request: &BrokerHeartbeatRequest,
) -> Result<Decision<BrokerHeartbeatResponse>, StaleBroker> {
    let broker = check_broker_epoch(view, *request.broker_id, request.broker_epoch)?;
    let (node, epoch) = (broker.id, broker.epoch);
    let needed = view.sessions.fenced_at(node, epoch).max(Some(registration_offset(epoch)));
    let caught_up = Offset::from_wire(request.current_metadata_offset) >= needed;
    let (previous, target) = (current_state(broker), next_state(view, broker, request, caught_up));

    let mut records = Vec::new();
    if previous != target {
        match target {
            BrokerControlState::Fenced | BrokerControlState::ShutdownNow => fence(view, node, &mut records),
            BrokerControlState::Unfenced => unfence(view, node, &mut records),
            BrokerControlState::ControlledShutdown => shut_down(view, node, &mut records),
        }
        set_cause(&mut records, target.cause(), Some(node));
    }
    let starts_shutdown = previous != target && target == BrokerControlState::ControlledShutdown;
    let offline: Vec<DirectoryId> = request.offline_log_dirs.iter().copied().map(from_wire_uuid).collect();
    if !offline.is_empty() {
        handle_offline_dirs(view, node, &offline, &mut records);
    }
    update_cordoned_dirs(view, broker, request, &mut records);
    records.extend(crate::agreed_settings::complete_registration(broker, request));
    demote::handle_report(view, broker, HealthReport::of(request), &mut records);
    demote::damage::handle_report(view, broker, &DamageReport::of(request), &mut records);
    demote::damage::handle_verifications(view, broker, request, &mut records);
    let session_update = if starts_shutdown {
        let last = i64::try_from(records.len()).expect("the record count fits in an i64") - 1;
        SessionUpdate::ControlledShutdown {
            broker: node,
            epoch,
            offset: view.next_offset.plus(last),
            time: view.now,
        }
    } else {
        let metadata_offset = Offset::from_wire(request.current_metadata_offset);
        let write_latency = broker_health::write_latency(request);
        SessionUpdate::Heartbeat { broker: node, epoch, metadata_offset, write_latency, time: view.now }
    };
    let response = BrokerHeartbeatResponse::default()
        .with_is_caught_up(caught_up)
        .with_is_fenced(matches!(target, BrokerControlState::Fenced | BrokerControlState::ShutdownNow))
        .with_should_shut_down(target == BrokerControlState::ShutdownNow);
    // The response is sent only after all earlier decisions are committed.
    let response = broker_health::with_committed(response, view.next_offset);
    let response = broker_health::with_peer_write_latency(response, demote::peer_write_latency(view, node));
    Ok(Decision::new(records, response).divisible().with_session_update(session_update))
}

/// Updates the broker's cordoned log directories if they changed (KIP-1066).
fn update_cordoned_dirs(
    view: &ControllerView<'_>,
    broker: &BrokerRegistration,
    request: &BrokerHeartbeatRequest,
    records: &mut Vec<MetadataRecord>,
) {
    let requested = request.cordoned_log_dirs.iter().flatten();
    let requested: BTreeSet<DirectoryId> = requested.copied().map(from_wire_uuid).collect();
    let existing = broker.cordoned_log_dirs.iter().flatten().copied().collect();
    if requested != existing && view.image.metadata_version().has_cordoned_log_dirs() {
        let requested = requested.into_iter().collect();
        records.push(registration_change(broker.id, broker.epoch.get(), |record| {
            record.cordoned_log_dirs = Some(requested);
        }));
    }
}

/// Builds the error response for a stale broker epoch.
pub fn error_response(error: &StaleBroker) -> BrokerHeartbeatResponse {
    BrokerHeartbeatResponse::default().with_error_code(error.code().code()).with_is_fenced(true)
}

fn current_state(broker: &BrokerRegistration) -> BrokerControlState {
    match (broker.fenced, broker.in_controlled_shutdown) {
        (true, _) => BrokerControlState::Fenced,
        (false, true) => BrokerControlState::ControlledShutdown,
        (false, false) => BrokerControlState::Unfenced,
    }
}

fn next_state(
    view: &ControllerView<'_>,
    broker: &BrokerRegistration,
    request: &BrokerHeartbeatRequest,
    caught_up: bool,
) -> BrokerControlState {
    let leads = || view.leads_any(broker.id);
    match current_state(broker) {
        // A controlled shutdown is irreversible. Only a new registration clears it.
        BrokerControlState::Fenced if request.want_shut_down || broker.in_controlled_shutdown => {
            BrokerControlState::ShutdownNow
        }
        BrokerControlState::Fenced if request.want_fence || !caught_up => BrokerControlState::Fenced,
        BrokerControlState::Fenced => BrokerControlState::Unfenced,
        BrokerControlState::Unfenced if request.want_fence && request.want_shut_down => {
            BrokerControlState::ShutdownNow
        }
        BrokerControlState::Unfenced if request.want_fence => BrokerControlState::Fenced,
        BrokerControlState::Unfenced if request.want_shut_down && leads() => {
            BrokerControlState::ControlledShutdown
        }
        BrokerControlState::Unfenced if request.want_shut_down => BrokerControlState::ShutdownNow,
        BrokerControlState::Unfenced => BrokerControlState::Unfenced,
        BrokerControlState::ControlledShutdown if leads() || !others_caught_up(view, broker) => {
            BrokerControlState::ControlledShutdown
        }
        BrokerControlState::ControlledShutdown | BrokerControlState::ShutdownNow => {
            BrokerControlState::ShutdownNow
        }
    }
}

/// Whether every healthy broker has replayed this broker's leadership changes. Until then, clients may still
/// be directed to it.
fn others_caught_up(view: &ControllerView<'_>, broker: &BrokerRegistration) -> bool {
    let needed = view.sessions.shutdown_offset(broker.id, broker.epoch);
    let mut healthy = view.image.brokers().filter(|other| view.is_healthy(other.id));
    healthy.all(|other| view.sessions.metadata_offset(other.id, other.epoch) >= needed)
}

#[cfg(test)]
mod tests;
