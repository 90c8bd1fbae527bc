//! Binds a cluster to its remote storage location, and checks that this broker uses that location.
//!
//! Before the first upload a broker writes a marker, `CLUSTER/ID.location`, and stores its random id in the cluster
//! metadata. A mistyped folder, an unmounted directory and the location of another cluster with the same cluster id
//! all lack that marker.
//!
//! A copy of the location has the marker too, so brokers also register the location's text. Different texts may be mount
//! points of one storage. So each broker writes an alias for its own text, and acknowledges each other text whose alias
//! it finds with a further alias. An acknowledgment shows that writes are visible in both directions, which is not true
//! of a copy, even of one that is refreshed.
//!
//! Invariant: in a bound cluster, nothing is committed to or deleted from a location without the marker.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use config::alter::LOCATION_ID;
use config::uniform::LOCATION_KEY;
use metadata::{ConfigResource, Image, ResourceKind};
use model::{NodeId, Offset, is_planted, java_hash};
use net::Chunk;
use tokio::time::{Instant, sleep, timeout_at};
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{IncrementalAlterConfigsRequest, ResponseKind, text};

use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;
use crate::partitions::remote::RemoteLogManager;

/// Interval between checks of a location that works.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Interval between checks of a failing location, and between checks for a changed binding.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Retries before a missing alias is reported. A broker registers before it writes its aliases.
const ALIAS_RETRIES: usize = 5;
/// Time for the controller to commit the binding.
const BIND_TIMEOUT: Duration = Duration::from_secs(10);
/// Partitions whose folders are listed to recognize the location of a cluster that has no marker yet.
const SAMPLES_MAX: usize = 16;

/// The reason why a location cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LocationError {
    /// A request failed.
    #[error(transparent)]
    Store(#[from] io::Error),
    /// The location is not the one that the cluster is bound to.
    #[error(
        "this cluster's marker {marker} was not found ({source}); check remote.log.storage.location and that the \
         storage is mounted"
    )]
    NoMarker {
        /// The marker's path.
        marker: String,
        /// The store's response.
        source: io::Error,
    },
    /// The cluster has uploaded segments, but not to this location.
    #[error(
        "it has no manifest of {0}, whose older records are not on this broker; check remote.log.storage.location \
         and that the storage is mounted"
    )]
    NoManifests(String),
    /// At least half of the brokers use another storage.
    #[error(
        "{own} is not shared by a majority of the brokers ({others}); set remote.log.storage.location to the same \
         storage on all brokers"
    )]
    NotShared {
        /// This broker's location.
        own: String,
        /// The brokers that use another storage, with their locations.
        others: String,
        /// Whether they are exactly half.
        is_tie: bool,
    },
    /// The controller did not store the binding.
    #[error("cannot set {LOCATION_ID}: {0}")]
    NotBound(String),
}

/// The locations that the brokers have registered, fenced or not.
#[derive(PartialEq, Eq)]
struct Locations {
    own: String,
    broker_count: usize,
    /// The brokers of each other text, and whether they are live.
    others: BTreeMap<String, Vec<(NodeId, bool)>>,
}

/// Checks the location and the credentials at startup, and the marker from then on. It only reports: a broker must
/// serve its local records without the remote storage.
pub async fn watch(plane: &PlaneState, remote_logs: &RemoteLogManager) {
    let (node, mut is_probed) = (plane.options.node, false);
    loop {
        let (checked_id, due) = (bound_id(plane), Instant::now() + CHECK_INTERVAL);
        let locations = registered_locations(plane);
        let mut checked = verify(plane, remote_logs).await;
        if checked.is_ok() && !is_probed {
            checked = probe(plane, remote_logs).await.map_err(LocationError::from);
        }
        is_probed = checked.is_ok();
        if checked.is_ok() {
            checked = announce_and_compare(plane, remote_logs).await;
        }
        let has_passed = checked.is_ok();
        let (warning, error) = match checked {
            Ok(()) => (None, None),
            Err(tie @ LocationError::NotShared { is_tie: true, .. }) => (Some(tie.to_string()), None),
            Err(error) => (None, Some(error.to_string())),
        };
        if let (None, Some(warning)) = (plane.stalls.set_location_warning(warning.clone()), warning) {
            tracing::warn!(%node, %warning, "half of the brokers use another remote storage");
        }
        match (plane.stalls.set_location_error(error.clone()), &error) {
            (None, Some(error)) => tracing::error!(%node, %error, "the remote storage cannot be used"),
            (Some(_), None) => tracing::info!(%node, "the remote storage passes its check again"),
            _ => {}
        }
        sleep(RETRY_INTERVAL).await;
        while has_passed
            && Instant::now() < due
            && bound_id(plane) == checked_id
            && registered_locations(plane) == locations
        {
            sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Checks that the location has the marker, if the cluster is bound.
pub async fn verify(plane: &PlaneState, remote_logs: &RemoteLogManager) -> Result<(), LocationError> {
    match bound_id(plane).filter(|_| !is_planted!(LocationUnchecked)) {
        Some(id) => find_marker(remote_logs, &id).await,
        None => Ok(()),
    }
}

/// Checks the location before writing for `partition`, and binds the cluster to it if the cluster is not bound yet.
pub async fn require(
    plane: &PlaneState,
    remote_logs: &RemoteLogManager,
    partition: &Partition,
) -> Result<(), LocationError> {
    if bound_id(plane).is_none() {
        let _guard = remote_logs.binding_lock.lock().await;
        if bound_id(plane).is_none() {
            check_history(plane, remote_logs, partition).await?;
            bind(plane, remote_logs).await?;
        }
    }
    verify(plane, remote_logs).await
}

/// Fails if a majority of the brokers use another storage. A tie is only a warning of [`watch`]: the other half may have
/// a mistyped location, which must not stop this broker's uploads.
pub async fn verify_shared(plane: &PlaneState, remote_logs: &RemoteLogManager) -> Result<(), LocationError> {
    match compare(plane, remote_logs).await {
        Err(LocationError::NotShared { is_tie: true, .. }) => Ok(()),
        compared => compared,
    }
}

/// Exchanges aliases with the other brokers, and then compares the locations.
async fn announce_and_compare(
    plane: &PlaneState,
    remote_logs: &RemoteLogManager,
) -> Result<(), LocationError> {
    for _ in 0..ALIAS_RETRIES {
        if announce(plane, remote_logs).await? && compare(plane, remote_logs).await.is_ok() {
            return Ok(());
        }
        sleep(RETRY_INTERVAL).await;
    }
    compare(plane, remote_logs).await
}

/// Writes this broker's aliases, once the location is in use or the texts differ. Returns whether it found all texts.
async fn announce(plane: &PlaneState, remote_logs: &RemoteLogManager) -> io::Result<bool> {
    let locations =
        registered_locations(plane).filter(|it| bound_id(plane).is_some() || !it.others.is_empty());
    let Some(Locations { own, others, .. }) = locations else { return Ok(true) };
    let mut found = vec![&own];
    for (location, brokers) in &others {
        let paths = brokers.iter().map(|it| alias(remote_logs, it.0, location, location)).collect();
        if any_exists(remote_logs, paths).await? {
            found.push(location);
        }
    }
    for location in &found {
        let path = alias(remote_logs, plane.options.node, &own, location);
        if !any_exists(remote_logs, vec![path.clone()]).await? {
            let content = Bytes::from(format!("{own}\n{location}\n"));
            remote_logs.store.put(&path, vec![Chunk::Bytes(content)]).await?;
        }
    }
    Ok(found.len() > others.len())
}

async fn any_exists(remote_logs: &RemoteLogManager, paths: Vec<String>) -> io::Result<bool> {
    for path in paths {
        match remote_logs.store.read_all(&path).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            read => return read.map(|_| true),
        }
    }
    Ok(false)
}

/// Checks that a majority of the brokers use this broker's storage. Sends no request if a majority have its text.
async fn compare(plane: &PlaneState, remote_logs: &RemoteLogManager) -> Result<(), LocationError> {
    let Some(Locations { own, broker_count, others }) = registered_locations(plane) else { return Ok(()) };
    if others.values().map(Vec::len).sum::<usize>() * 2 < broker_count {
        return Ok(());
    }
    let mut unshared = Vec::new();
    for (location, brokers) in &others {
        // Brokers that are all down cannot acknowledge a new text, so their own alias is sufficient.
        let found = if brokers.iter().any(|(_, is_live)| *is_live) { &own } else { location };
        let paths = brokers.iter().map(|it| alias(remote_logs, it.0, location, found)).collect();
        if !any_exists(remote_logs, paths).await? {
            unshared.extend(brokers.iter().map(|(broker, _)| format!("broker {broker} uses {location}")));
        }
    }
    if unshared.len() * 2 < broker_count {
        return Ok(());
    }
    let is_tie = unshared.len() * 2 == broker_count;
    Err(LocationError::NotShared { own, others: unshared.join(", "), is_tie })
}

/// Returns `None` until this broker has registered a location.
fn registered_locations(plane: &PlaneState) -> Option<Locations> {
    let metadata = plane.options.published.get();
    let own = metadata.image.broker(plane.options.node)?.settings.get(LOCATION_KEY)?.clone();
    let mut locations = Locations { own, broker_count: 0, others: BTreeMap::new() };
    for broker in metadata.image.brokers() {
        let Some(location) = broker.settings.get(LOCATION_KEY) else { continue };
        locations.broker_count += 1;
        if *location != locations.own {
            locations.others.entry(location.clone()).or_default().push((broker.id, !broker.fenced));
        }
    }
    Some(locations)
}

/// Returns the path of the object that shows that `broker` has reached this storage as `location`, and has found the
/// alias of the text `found` in it. In a broker's own alias, the two are equal.
fn alias(remote_logs: &RemoteLogManager, broker: NodeId, location: &str, found: &str) -> String {
    let folder = remote_logs.cluster_folder();
    format!("{folder}/broker-{broker}-{:08x}-{:08x}.alias", java_hash(location), java_hash(found))
}

fn bound_id(plane: &PlaneState) -> Option<String> {
    id_in(&plane.options.published.get().image).cloned()
}

fn id_in(image: &Image) -> Option<&String> {
    image.configs(&ConfigResource::all_brokers())?.get(LOCATION_ID)
}

async fn find_marker(remote_logs: &RemoteLogManager, id: &str) -> Result<(), LocationError> {
    let marker = remote_logs.marker(id);
    match remote_logs.store.read_all(&marker).await {
        Ok(_) => Ok(()),
        Err(source) if source.kind() == io::ErrorKind::NotFound => {
            Err(LocationError::NoMarker { marker, source })
        }
        Err(error) => Err(error.into()),
    }
}

/// Writes, lists, reads and deletes an object, which needs every permission that tiering needs.
async fn probe(plane: &PlaneState, remote_logs: &RemoteLogManager) -> io::Result<()> {
    let (folder, name) = (remote_logs.cluster_folder(), format!("broker-{}.probe", plane.options.node));
    let path = format!("{folder}/{name}");
    remote_logs.store.put(&path, vec![Chunk::Bytes(Bytes::from_static(b"probe\n"))]).await?;
    if !remote_logs.store.list(&folder).await?.contains(&name) {
        return Err(io::Error::other(tiering::IncompleteListing(path)));
    }
    remote_logs.store.read_all(&path).await?;
    remote_logs.store.remove(&path).await
}

/// A cluster can have remote segments and no binding: earlier versions wrote no marker. Then only a location that has
/// manifests of this broker's partitions may be bound.
async fn check_history(
    plane: &PlaneState,
    remote_logs: &RemoteLogManager,
    partition: &Partition,
) -> Result<(), LocationError> {
    let local_start =
        |partition: &Partition| partition.peek().log.as_ref().map_or(Offset::ZERO, log::Log::start_offset);
    let (start, deleted_below) = (local_start(partition), partition.peek().remote.start());
    let has_missing_records = |partition: &Partition| {
        let start = local_start(partition);
        let state = partition.peek();
        state.settings.topic.remote.is_enabled
            && start > state.remote.start().max(state.remote.start_when_enabled())
    };
    let hosted = plane.partitions();
    let samples: Vec<_> = hosted.iter().filter(|it| has_missing_records(it)).take(SAMPLES_MAX).collect();
    let Some(first) = samples.first() else { return Ok(()) };
    for sample in samples.iter().map(|it| it.as_ref()).chain([partition]) {
        let listing = sample.remote_objects(remote_logs).listing().await?;
        if listing.newest().is_some() || !listing.segments().is_empty() {
            return Ok(());
        }
    }
    // An operator's DeleteRecords overrides the check, for the case that the segments are lost or never existed.
    let is_overridden = start > Offset::ZERO && deleted_below >= start;
    if is_overridden { Ok(()) } else { Err(LocationError::NoManifests(first.name.to_string())) }
}

async fn bind(plane: &PlaneState, remote_logs: &RemoteLogManager) -> Result<(), LocationError> {
    // The same in every attempt of this process, so that retries leave one marker.
    let id = format!("{:016x}", plane.options.seed);
    let note = Bytes::from_static(b"Binds a Kastle cluster to this location. Do not delete it.\n");
    remote_logs.store.put(&remote_logs.marker(&id), vec![Chunk::Bytes(note)]).await?;
    find_marker(remote_logs, &id).await?;
    let change = AlterableConfig::default().with_name(text(LOCATION_ID)).with_value(Some(text(&id)));
    let resource =
        AlterConfigsResource::default().with_resource_type(ResourceKind::BROKER.0).with_configs(vec![change]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let deadline = Instant::now() + BIND_TIMEOUT;
    let failure = match plane.options.controllers.request(1, request, deadline).await {
        Ok(ResponseKind::IncrementalAlterConfigs(response)) => {
            let rejected = response.responses.iter().find(|result| result.error_code != 0);
            rejected.map(|result| model::ErrorCode::from_code(result.error_code).name().to_owned())
        }
        Ok(_) => None,
        Err(error) => Some(error.to_string()),
    };
    // A rejection may mean that another broker was first.
    let mut published = plane.options.published.clone();
    let _ = timeout_at(deadline, published.wait_for(|it| id_in(&it.image).is_some())).await;
    match bound_id(plane) {
        Some(bound) if bound == id => tracing::info!(id, "bound the cluster to its remote storage location"),
        Some(_) => {}
        None => {
            return Err(LocationError::NotBound(
                failure.unwrap_or_else(|| "the request timed out".to_owned()),
            ));
        }
    }
    Ok(())
}
