//! Binds a cluster to its remote storage location, and checks that this broker uses that location.
//!
//! Before the first upload a broker writes a marker, `CLUSTER/ID.location`, and stores its random id in the cluster
//! metadata. A mistyped folder, an unmounted directory and the location of another cluster with the same cluster id
//! all lack that marker.
//!
//! A copy of the location has the marker too, so brokers also register the location's text. Different texts may be mount
//! points of one storage. So each broker writes an alias, `CLUSTER/broker-ID-HASH.alias`, for its text, and looks for the others.
//! A copy inherits the aliases of the old texts, so after a move only a broker in the old location misses any.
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
        let error = checked.err().map(|error| error.to_string());
        match (plane.stalls.set_location_error(error.clone()), &error) {
            (None, Some(error)) => tracing::error!(%node, %error, "the remote storage cannot be used"),
            (Some(_), None) => tracing::info!(%node, "the remote storage passes its check again"),
            _ => {}
        }
        sleep(RETRY_INTERVAL).await;
        while error.is_none()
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

/// Fails if a majority of the brokers use another storage. A tie is only reported, by [`watch`]: the other half may have
/// a mistyped location, which must not stop this broker's uploads.
pub async fn verify_shared(plane: &PlaneState, remote_logs: &RemoteLogManager) -> Result<(), LocationError> {
    match compare(plane, remote_logs).await {
        Err(LocationError::NotShared { is_tie: true, .. }) => Ok(()),
        compared => compared,
    }
}

/// Writes this broker's alias, once the location is in use or the texts differ, and looks for those of the others.
async fn announce_and_compare(
    plane: &PlaneState,
    remote_logs: &RemoteLogManager,
) -> Result<(), LocationError> {
    let locations = registered_locations(plane);
    let Some(own) = locations.get(&plane.options.node) else { return Ok(()) };
    if bound_id(plane).is_none() && locations.values().all(|it| it == own) {
        return Ok(());
    }
    let path = alias(remote_logs, plane.options.node, own);
    if !exists(remote_logs, &path).await? {
        remote_logs.store.put(&path, vec![Chunk::Bytes(Bytes::from(format!("{own}\n")))]).await?;
    }
    if compare(plane, remote_logs).await.is_ok() {
        return Ok(());
    }
    // A broker registers before it writes its alias.
    sleep(2 * RETRY_INTERVAL).await;
    compare(plane, remote_logs).await
}

async fn exists(remote_logs: &RemoteLogManager, path: &str) -> io::Result<bool> {
    match remote_logs.store.read_all(path).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        read => read.map(|_| true),
    }
}

/// Checks that a majority of the brokers use this broker's storage. Sends no request if all have the same text.
async fn compare(plane: &PlaneState, remote_logs: &RemoteLogManager) -> Result<(), LocationError> {
    let locations = registered_locations(plane);
    let Some(own) = locations.get(&plane.options.node) else { return Ok(()) };
    let mut others = Vec::new();
    for (broker, location) in &locations {
        if location != own && !exists(remote_logs, &alias(remote_logs, *broker, location)).await? {
            others.push(format!("broker {broker} uses {location}"));
        }
    }
    if others.len() * 2 < locations.len() {
        return Ok(());
    }
    let is_tie = others.len() * 2 == locations.len();
    Err(LocationError::NotShared { own: own.clone(), others: others.join(", "), is_tie })
}

/// Returns the locations of all brokers that have registered one, fenced or not.
fn registered_locations(plane: &PlaneState) -> BTreeMap<NodeId, String> {
    let metadata = plane.options.published.get();
    metadata.image.brokers().filter_map(|it| Some((it.id, it.settings.get(LOCATION_KEY)?.clone()))).collect()
}

/// Returns the path of the object that shows that `broker` has reached this storage as `location`.
fn alias(remote_logs: &RemoteLogManager, broker: NodeId, location: &str) -> String {
    format!("{}/broker-{broker}-{:08x}.alias", remote_logs.cluster_folder(), java_hash(location))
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
