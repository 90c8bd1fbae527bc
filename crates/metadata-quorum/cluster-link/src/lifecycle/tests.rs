//! Tests for the lifecycle of a broker without a reachable controller, in virtual time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use locks::watch;
use model::{BrokerEpoch, ErrorCode, NodeId, Offset, Uuid};
use net::ConnectOptions;
use net::pipe::PipeNetwork;
use quorum::{Blocking, ControllerSource, Observer, ObserverOptions, QuorumTuning};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wire::broker_damage::DamageReport;
use wire::broker_health::HealthReport;
use wire::messages::{BrokerHeartbeatRequest, BrokerRegistrationResponse};

use super::{BrokerDescription, BrokerLifecycle, BrokerState, HeartbeatLoopExit, LifecycleTimeouts};
use crate::{ControllerLink, ControllerLocation, MetadataLoader};

/// Returns a broker, and the senders that keep its channels open.
fn new_broker(shutdown_timeout: Option<Duration>) -> (BrokerLifecycle, BrokerState, impl Sized) {
    let (location, location_rx) = watch::channel(ControllerLocation::Unknown);
    let network = Arc::new(PipeNetwork::new().host("n1"));
    let link = ControllerLink::new(network, ConnectOptions::default(), location_rx, None);
    let description = BrokerDescription {
        node: NodeId::new(1),
        cluster: Uuid::from_u128(1).into(),
        incarnation: Uuid::from_u128(2),
        listeners: Vec::new(),
        features: BTreeMap::new(),
        rack: None,
        log_dirs: Vec::new(),
        previous_epoch: None,
        settings: BTreeMap::new(),
    };
    let second = Duration::from_secs(1);
    let timeouts = LifecycleTimeouts {
        heartbeat_interval: second,
        registration_timeout: second,
        shutdown_timeout,
        dir_failure_timeout: second,
    };
    let (applied, applied_rx) = watch::channel(Offset::ZERO);
    let (dirs, no_dirs) = watch::channel(BTreeSet::new());
    let shutdown = CancellationToken::new();
    let (lifecycle, broker) =
        BrokerLifecycle::new(description, link, applied_rx, no_dirs.clone(), no_dirs, timeouts, shutdown);
    (lifecycle, broker, (location, applied, dirs))
}

/// Returns the time that a registered broker takes to shut down.
async fn shutdown_duration(shutdown_timeout: Option<Duration>) -> Duration {
    let (mut lifecycle, _broker, _senders) = new_broker(shutdown_timeout);
    lifecycle.shutdown.cancel();
    let started = Instant::now();
    assert_eq!(lifecycle.heartbeat_loop(BrokerEpoch::new(7)).await, HeartbeatLoopExit::Shutdown);
    started.elapsed()
}

#[tokio::test(start_paused = true)]
async fn shutdown_waits_for_the_controller_only_if_controlled() {
    assert_eq!(shutdown_duration(None).await, Duration::ZERO);
    assert!(shutdown_duration(Some(Duration::from_secs(60))).await >= Duration::from_secs(3));
}

#[tokio::test(start_paused = true)]
async fn a_lasting_duplicate_registration_is_not_blamed_on_the_controllers() {
    let (lifecycle, _broker, _senders) = new_broker(None);
    let (started, mut reason) = (Instant::now(), super::RetryReason::NotAccepted);
    tokio::time::sleep(super::PREVIOUS_SESSION_WAIT).await;
    let code = ErrorCode::DuplicateBrokerRegistration.code();
    let response =
        super::ResponseKind::BrokerRegistration(BrokerRegistrationResponse::default().with_error_code(code));
    assert!(matches!(lifecycle.handle_registration_response(Ok(response), started, &mut reason), Ok(None)));
    let message = lifecycle.timeout_error(&reason).to_string();
    assert!(message.contains("disk is a copy") && !message.contains("quorum recover"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn only_a_controller_that_cannot_demote_is_asked_to_fence() {
    let (mut lifecycle, broker, _senders) = new_broker(None);
    for (committed, accepts_fencing, expected) in
        [(None, true, true), (None, false, false), (Some(Offset::ZERO), true, false)]
    {
        lifecycle.confirmations.send_modify(|it| it.add(Instant::now(), committed));
        broker.report_health(HealthReport::default(), accepts_fencing);
        assert_eq!(lifecycle.add_health(BrokerHeartbeatRequest::default()).want_fence, expected);
        assert_eq!(lifecycle.reporter().wants_fencing(), accepts_fencing);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_change_of_the_damage_causes_a_heartbeat() {
    let (mut lifecycle, broker, _senders) = new_broker(None);
    let key = (Uuid::from_u128(7), model::PartitionIndex::new(0));
    for (is_damaged, is_prompt) in [(false, false), (true, true), (true, false), (false, true)] {
        broker.report_damage(key, is_damaged);
        broker.report_health(HealthReport::default(), false);
        let changed = tokio::time::timeout(Duration::from_secs(1), lifecycle.health.changed()).await;
        assert_eq!(changed.is_ok(), is_prompt);
        let request = lifecycle.add_health(BrokerHeartbeatRequest::default());
        assert_eq!(DamageReport::of(&request).is_intact(key), !is_damaged);
    }
}

/// Opens an observer that reaches no controller.
async fn isolated_observer() -> Observer {
    let options = ObserverOptions {
        node: NodeId::new(1),
        is_anonymous: false,
        directory: Uuid::from_u128(9),
        cluster: Uuid::from_u128(77).into(),
        log_dir: "/data".into(),
        controllers: ControllerSource::Bootstrap(vec![("n2".to_owned(), 9093)]),
        listener: "CONTROLLER".to_owned(),
        disk: Arc::new(disk::MemDisk::new()),
        network: Arc::new(PipeNetwork::new().host("n1")),
        clock: Arc::new(net::SystemClock::new()),
        blocking: Blocking::Inline,
        faults: net::Faults::default(),
        tuning: QuorumTuning::default(),
    };
    Observer::open(options, MetadataLoader::new().0).await.expect("the disk is empty")
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_without_an_offset_confirms_nothing_while_the_observer_is_behind() {
    let tasks = tokio::task::LocalSet::new();
    let behind = Arc::new(OnceLock::from(tasks.run_until(isolated_observer()).await));
    let of_voter = Arc::new(OnceLock::<Observer>::new());
    for (observer, committed, is_confirmed) in
        [(&behind, None, false), (&behind, Some(Offset::ZERO), true), (&of_voter, None, true)]
    {
        let (mut lifecycle, broker, _senders) = new_broker(None);
        lifecycle.set_observer(observer);
        let requested_at = Instant::now();
        lifecycle.confirm_metadata(requested_at, committed);
        assert_eq!(broker.metadata_confirmed_at(Offset::ZERO), is_confirmed.then_some(requested_at));
    }
}
