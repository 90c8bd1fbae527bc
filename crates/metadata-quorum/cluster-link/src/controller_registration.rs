//! Registers this controller with the active controller (KIP-919).
//!
//! Brokers and tools read the controllers' addresses and supported features from the registrations. A request
//! is sent whenever the image lacks a registration for this incarnation.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{ErrorCode, IncarnationId, NodeId};
use record_schemas::metadata::PRIVATE_RECORDS_FEATURE;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wire::messages::controller_registration_request::{Feature, Listener};
use wire::messages::{ControllerRegistrationRequest, ResponseKind, text, to_wire_uuid};

use crate::{AdvertisedListener, ControllerLink, PublishedMetadata, VersionedImage};

const VERSION: i16 = 0;
/// The timeout of one attempt, within which the link retries.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The backoff after a failed attempt.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// The contents of a controller's registration.
#[derive(Clone, Debug)]
pub struct ControllerDescription {
    /// The node id.
    pub node: NodeId,
    /// The incarnation id of this process.
    pub incarnation: IncarnationId,
    /// The controller listeners.
    pub listeners: Vec<AdvertisedListener>,
    /// The supported features, each with its lowest and highest level.
    pub features: BTreeMap<String, (i16, i16)>,
}

/// Keeps this controller registered until `stop` is canceled.
pub async fn run(
    description: ControllerDescription,
    link: ControllerLink,
    mut published: PublishedMetadata,
    stop: CancellationToken,
) {
    let is_registered = |versioned: &VersionedImage| {
        let registered = versioned.image.controllers().find(|registered| registered.id == description.node);
        registered.is_some_and(|registered| registered.incarnation == description.incarnation)
    };
    let registering = async {
        let mut last_error = None;
        while published.wait_for(|versioned| !is_registered(versioned)).await.is_some() {
            let accepted = register(&description, &link, &mut last_error).await;
            // An accepted registration soon appears in the image. After a rejection, this wait is the
            // backoff.
            let visible = tokio::time::timeout(RETRY_BACKOFF, published.wait_for(is_registered)).await;
            if accepted && visible.is_err() {
                tracing::debug!(node = %description.node, "this controller's registration is not yet in the local metadata");
            }
        }
    };
    tokio::select! {
        () = registering => {}
        () = stop.cancelled() => {}
    }
}

/// Sends one registration, and returns whether it was accepted. The response means that it is committed, but
/// not necessarily replayed here. `last_error` suppresses repeated warnings.
async fn register(
    description: &ControllerDescription,
    link: &ControllerLink,
    last_error: &mut Option<ErrorCode>,
) -> bool {
    let result = link.request(VERSION, request(description), Instant::now() + TIMEOUT).await;
    let code = match result {
        Ok(ResponseKind::ControllerRegistration(response)) => ErrorCode::from_code(response.error_code),
        Ok(_) => return false,
        Err(error) => {
            tracing::debug!(node = %description.node, %error, "this controller is not registered yet");
            return false;
        }
    };
    if code.is_error() && last_error.replace(code) != Some(code) {
        tracing::warn!(node = %description.node, %code, "the active controller rejected this controller's registration");
    }
    !code.is_error()
}

fn request(description: &ControllerDescription) -> ControllerRegistrationRequest {
    let listener = |advertised: &AdvertisedListener| {
        Listener::default()
            .with_name(text(&advertised.listener))
            .with_host(text(&advertised.host))
            .with_port(advertised.port)
            .with_security_protocol(advertised.security_protocol)
    };
    let feature = |(name, &(min, max)): (&String, &(i16, i16))| {
        Feature::default()
            .with_name(text(name))
            .with_min_supported_version(min)
            .with_max_supported_version(max)
    };
    let mirroring = Feature::default().with_name(text(PRIVATE_RECORDS_FEATURE)).with_max_supported_version(1);
    ControllerRegistrationRequest::default()
        .with_controller_id(description.node.get())
        .with_incarnation_id(to_wire_uuid(description.incarnation))
        .with_listeners(description.listeners.iter().map(listener).collect())
        .with_features(description.features.iter().map(feature).chain([mirroring]).collect())
}
