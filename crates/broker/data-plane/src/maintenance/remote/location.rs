//! Binds a cluster to its remote storage location, and checks that this broker uses that location.
//!
//! Before the first upload a broker writes a marker, `CLUSTER/ID.location`, and stores its random id in the cluster
//! metadata. A mistyped folder, an unmounted directory and the location of another cluster with the same cluster id
//! all lack that marker.
//!
//! A copy of the location has the marker too. [`presence`] detects it.
//!
//! Each partition's folder has the ID too. A backup from before the first upload takes it from there, so that all copies of a
//! cluster have one ID.
//!
//! Invariant: nothing is written to or deleted from a folder with another ID.
//! Invariant: in a bound cluster, nothing is committed to or deleted from a location without the marker.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use config::alter::LOCATION_ID;
use futures_util::future::try_join_all;
use metadata::{ConfigResource, Image, ResourceKind};
use model::{MetadataStatus, NodeId, Offset, PartitionIndex, TopicPartition, is_planted};
use net::Chunk;
use removal::DetailFlag;
use tiering::Listing;
use tokio::time::{Instant, sleep, timeout_at};
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{IncrementalAlterConfigsRequest, ResponseKind, text};

use crate::maintenance::remote::presence::{self, Participant, PresenceExchange, Sharing};
use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;
use crate::partitions::remote::{Ownership, PartitionObjects, RemoteLogManager};
use crate::partitions::stalls::REPORTED_MAX;

/// Interval between checks of a location that works, on a broker with a presence object or a binding.
const EXCHANGE_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between those checks of a working location whose failure is reported.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Interval between checks of a failing location.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Backoff between checks while the presence objects differ.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(4);
/// The partitions whose folders a cluster without a binding searches for that of a copy.
const FOLDERS_MAX: usize = 1_000;
/// Folders that it lists concurrently.
const LISTINGS_MAX: usize = 16;
/// Time for the controller to commit the binding.
const BIND_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a starting broker to rule out a copy of the cluster, after which the wait is reported.
const ESTABLISH_TIMEOUT: Duration = Duration::from_secs(30);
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
    /// These brokers do not see this broker's writes.
    #[error(
        "this broker's remote storage is not shared by a majority of the brokers (its writes are not seen by {}); \
         check remote.log.storage.location, the endpoint, the mount and the credentials on all brokers, and \
         unregister brokers that no longer exist. Before you retire a wrong storage, copy its segments to the right one",
        broker_list(.0)
    )]
    NotShared(Vec<NodeId>),
    /// A running broker that this cluster has not registered uses the same location.
    #[error(
        "this cluster and a copy of it, such as a restored backup, use the same remote storage; this broker neither \
         uploads nor deletes segments. Stop the copy, or give it a copy of the storage. Restart this broker if the error remains"
    )]
    RunningCopy,
    /// A copy of this cluster that has another location ID has bound the folder, with the object at this path.
    #[error(
        "a copy of this cluster, such as a restored backup or its original, has bound the folder; nothing was written or \
         deleted. If this is the backup and the original is in use, give this cluster a copy of the storage. Once no \
         other cluster uses this storage, remove the empty object {0}"
    )]
    BoundByCopy(String),
    /// The controller did not store the binding.
    #[error("cannot set {LOCATION_ID}: {0}")]
    NotBound(String),
}

fn broker_list(brokers: &[NodeId]) -> String {
    brokers.iter().map(|id| format!("broker {id}")).collect::<Vec<_>>().join(", ")
}

/// Checks the credentials at startup, and the marker and the presence objects from then on. A failure does not stop the
/// broker, which must serve its local records without the remote storage.
pub async fn watch(plane: &PlaneState, remote_logs: &RemoteLogManager) {
    let (node, mut published) = (plane.options.node, plane.options.published.clone());
    let (mut exchange, mut backoff, mut is_probed) = (PresenceExchange::default(), BACKOFF_MIN, false);
    let mut report_at = Instant::now();
    loop {
        let checked_id = bound_id(plane);
        let brokers = presence::participants(&published.get().image, node);
        let mut checked = check(plane, remote_logs, &mut exchange, &brokers).await;
        if checked.is_err() {
            exchange.record_failure();
        } else if !is_probed && let Err(error) = probe(plane, remote_logs).await {
            checked = Err(error.into());
        }
        let (delay, next_backoff) = match checked {
            Ok(true) if !brokers.is_empty() || checked_id.is_some() => (EXCHANGE_INTERVAL, BACKOFF_MIN),
            Ok(true) => (CHECK_INTERVAL, BACKOFF_MIN),
            Ok(false) => (backoff, (backoff * 2).min(BACKOFF_MAX)),
            Err(_) => (RETRY_INTERVAL, BACKOFF_MIN),
        };
        let is_due = report_at <= Instant::now();
        if is_due && checked.is_ok() {
            report_at = Instant::now() + CHECK_INTERVAL;
        }
        let failure = checked.err().filter(|_| is_due);
        is_probed = failure.is_none();
        report(plane, failure.or(require_sole_cluster(remote_logs).err()));
        let due = Instant::now() + delay;
        sleep(BACKOFF_MIN).await;
        let changed = published.wait_for(|it| {
            id_in(&it.image) != checked_id.as_ref() || presence::participants(&it.image, node) != brokers
        });
        backoff = next_backoff;
        if timeout_at(due, changed).await.is_ok() {
            (backoff, report_at) = (BACKOFF_MIN, Instant::now());
        }
    }
}

/// Checks the location once. Returns whether the presence objects of all live brokers agree.
async fn check(
    plane: &PlaneState,
    remote_logs: &RemoteLogManager,
    exchange: &mut PresenceExchange,
    brokers: &[Participant],
) -> Result<bool, LocationError> {
    if is_replaced(plane, remote_logs).await? {
        tracing::warn!(
            node = %plane.options.node,
            "the remote storage lacks this broker's last write, and may be a copy; it is checked again as at startup"
        );
        for partition in plane.partitions() {
            partition.peek().remote.unload_manifest();
        }
        exchange.reset(remote_logs);
    }
    verify(plane, remote_logs).await?;
    let location = bound_id(plane).filter(|_| plane.metadata_status(None) != MetadataStatus::Unconfirmed);
    Ok(exchange.run(remote_logs, plane.options.node, brokers, location.as_deref()).await?)
}

/// Checks whether another storage with the marker has replaced the one that this broker used. Until [`watch`] has
/// handled that, the loaded manifests are invalid.
pub async fn is_replaced(plane: &PlaneState, remote_logs: &RemoteLogManager) -> Result<bool, LocationError> {
    if !is_planted!(LocationUnchecked) && presence::lacks_own_object(remote_logs).await? {
        verify(plane, remote_logs).await?;
        remote_logs.presence().is_replaced = true;
    }
    Ok(remote_logs.presence().is_replaced)
}

/// Returns the partitions whose unconfirmed uploads a report concerns: all if peers do not share the storage, and
/// otherwise those that are stalled without a manifest.
fn doubted_uploads(plane: &PlaneState, sharing: &Sharing) -> BTreeSet<TopicPartition> {
    if matches!(sharing, Sharing::Contradicted(it) | Sharing::Unconfirmed(it) if !it.is_empty()) {
        return unconfirmed_uploads(plane);
    }
    let stalled = plane.stalls.all().into_keys().filter_map(|key| plane.partition(key));
    stalled.filter(|it| !it.peek().is_log_start_known()).map(|it| it.name.clone()).collect()
}

/// Returns the partitions that have local copies of unconfirmed uploads in the trash.
fn unconfirmed_uploads(plane: &PlaneState) -> BTreeSet<TopicPartition> {
    let dirs = plane.trash.dirs.iter();
    let entries =
        dirs.flat_map(|dir| dir.entries(|it| it.reason.detail.flag == Some(DetailFlag::UploadUnknown)));
    entries.map(|it| it.partition).collect()
}

/// Publishes the result of a check, and logs changes.
fn report(plane: &PlaneState, failure: Option<LocationError>) {
    let node = plane.options.node;
    let describe = |brokers| describe_unshared(plane, brokers);
    let sharing = presence::sharing(plane);
    plane.trash.set_doubted_uploads(doubted_uploads(plane, &sharing));
    let (warning, error) = match (failure, sharing) {
        (Some(error), _) => (None, Some(error.to_string())),
        (None, Sharing::Contradicted(brokers)) => (None, Some(describe(brokers))),
        (None, Sharing::Unconfirmed(brokers)) if !brokers.is_empty() => (Some(describe(brokers)), None),
        (None, _) => (None, None),
    };
    if let (None, Some(warning)) = (plane.stalls.set_location_warning(warning.clone()), warning) {
        tracing::warn!(%node, %warning, "some brokers use another remote storage");
    }
    match (plane.stalls.set_location_error(error.clone()), &error) {
        (None, Some(error)) => tracing::error!(%node, %error, "the remote storage cannot be used"),
        (Some(_), None) => tracing::info!(%node, "the remote storage passes its check again"),
        _ => {}
    }
}

/// Describes a storage that `brokers` do not share, and names the partitions whose segments it alone may have received.
fn describe_unshared(plane: &PlaneState, brokers: Vec<NodeId>) -> String {
    let (error, partitions) = (LocationError::NotShared(brokers), unconfirmed_uploads(plane));
    if partitions.is_empty() {
        return error.to_string();
    }
    let more = if partitions.len() > REPORTED_MAX { " and more" } else { "" };
    let names = partitions.iter().take(REPORTED_MAX).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    format!(
        "{error}. The right storage may lack segments of {names}{more}; their local copies are `unconfirmed` entries in \
         this broker's trash, and expire as `kastle trash list` shows"
    )
}

/// Checks that the location has the marker, if the cluster is bound.
pub async fn verify(plane: &PlaneState, remote_logs: &RemoteLogManager) -> Result<(), LocationError> {
    match bound_id(plane).filter(|_| !is_planted!(LocationUnchecked)) {
        Some(id) => find_marker(remote_logs, &id).await,
        None => Ok(()),
    }
}

/// Fails while a copy of this cluster uses the location, because each would delete segments that the other needs.
pub fn require_sole_cluster(remote_logs: &RemoteLogManager) -> Result<(), LocationError> {
    if presence::has_running_copy(&remote_logs.presence()) { Err(LocationError::RunningCopy) } else { Ok(()) }
}

/// Waits until this process has ruled out that it belongs to a copy of a running cluster, if the cluster is bound.
async fn wait_until_established(
    plane: &PlaneState,
    remote_logs: &RemoteLogManager,
) -> Result<(), LocationError> {
    let deadline = Instant::now() + ESTABLISH_TIMEOUT;
    let is_established = || {
        let (metadata, state) = (plane.options.published.get(), remote_logs.presence());
        let Some(id) = id_in(&metadata.image) else { return true };
        (state.ownership == Ownership::Established && state.location.as_ref() == Some(id))
            || presence::participants(&metadata.image, plane.options.node).is_empty()
    };
    while !is_established() {
        require_sole_cluster(remote_logs)?;
        if Instant::now() >= deadline {
            return Err(
                io::Error::new(io::ErrorKind::TimedOut, "cannot check for a copy of this cluster").into()
            );
        }
        sleep(BACKOFF_MIN).await;
    }
    Ok(())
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
            let folders = topic_folders(&plane.options.published.get().image, remote_logs);
            // The same in every attempt of this process, so that retries leave one marker.
            let new = || format!("{:016x}", plane.options.seed);
            bind(plane, remote_logs, &find_binding(&folders).await?.unwrap_or_else(new)).await?;
        }
    }
    verify(plane, remote_logs).await?;
    wait_until_established(plane, remote_logs).await
}

/// Checks the location before the folders of a deleted topic are cleared.
pub async fn require_for_deletion(
    plane: &PlaneState,
    remote_logs: &RemoteLogManager,
    folders: &[PartitionObjects],
) -> Result<(), LocationError> {
    if bound_id(plane).is_none()
        && let Some(id) = find_binding(folders).await?
    {
        bind(plane, remote_logs, &id).await?;
    }
    verify(plane, remote_logs).await?;
    wait_until_established(plane, remote_logs).await?;
    require_sole_cluster(remote_logs)?;
    for objects in folders {
        require_own_folder(plane, objects, &objects.complete_listing().await?)?;
    }
    Ok(())
}

/// Binds a partition's folder to this cluster, unless a copy has done so. Call it after [`require`], and before any other write.
pub async fn bind_partition(
    plane: &PlaneState,
    remote_logs: &RemoteLogManager,
    partition: &Partition,
) -> Result<(), LocationError> {
    let first = PartitionIndex::new(0);
    // A copy may know fewer partitions, but would clear the folder of the whole topic.
    if partition.key.1 != first {
        let objects = remote_logs.objects(partition.peek().remote.folder(), first);
        bind_folder(plane, &objects).await?;
    }
    bind_folder(plane, &partition.remote_objects(remote_logs)).await
}

async fn bind_folder(plane: &PlaneState, objects: &PartitionObjects) -> Result<(), LocationError> {
    let listing = objects.listing().await?;
    require_own_folder(plane, objects, &listing)?;
    let Some(id) = bound_id(plane).filter(|_| listing.bindings().is_empty()) else { return Ok(()) };
    objects.put_binding(&id).await?;
    // Of two clusters that bind it at once, at least one finds the other's object.
    let checked = require_own_folder(plane, objects, &objects.listing().await?);
    if checked.is_err() {
        objects.remove_binding(&id).await?;
    }
    checked
}

/// Fails if the `listing` of a partition's folder shows that a cluster with another location ID has bound it.
pub fn require_own_folder(
    plane: &PlaneState,
    objects: &PartitionObjects,
    listing: &Listing,
) -> Result<(), LocationError> {
    let own = bound_id(plane);
    match listing.bindings().iter().find(|it| own.as_ref() != Some(it)) {
        Some(other) => Err(LocationError::BoundByCopy(objects.binding_path(other))),
        None => Ok(()),
    }
}

/// Whether segments may be uploaded now. Fails if a majority of the brokers use another storage. Fewer may have a
/// mistyped location, which must not stop this broker's uploads.
pub fn may_upload(plane: &PlaneState) -> Result<bool, LocationError> {
    match presence::sharing(plane) {
        Sharing::Contradicted(brokers) => Err(LocationError::NotShared(brokers)),
        sharing => Ok(sharing != Sharing::Pending),
    }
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
        state.settings.topic.remote.is_enabled && start > state.remote.start().max(state.untiered_start())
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

/// Returns the location ID in the first of `folders` that has one.
async fn find_binding(folders: &[PartitionObjects]) -> io::Result<Option<String>> {
    for batch in folders.chunks(LISTINGS_MAX) {
        let listings = try_join_all(batch.iter().map(PartitionObjects::complete_listing)).await?;
        if let Some(id) = listings.iter().find_map(|it| it.bindings().first()) {
            return Ok(Some(id.clone()));
        }
    }
    Ok(None)
}

/// Returns the folders of up to [`FOLDERS_MAX`] partitions. Those of tiered topics come first.
fn topic_folders(image: &Image, remote_logs: &RemoteLogManager) -> Vec<PartitionObjects> {
    let deleted = image.deleted_topics().filter(|it| !it.remote_folder.is_empty());
    let mut topics: Vec<_> = image.topics().collect();
    topics.sort_by_key(|it| !image.is_tiered(it.name.as_str()));
    let folders = deleted
        .map(|it| (it.remote_folder.clone(), it.partitions.len()))
        .chain(topics.iter().map(|it| (it.remote_folder(), it.partitions().count())));
    let mut all = Vec::new();
    for (folder, count) in folders {
        let indexes = (0..).map(PartitionIndex::new).take(count.min(FOLDERS_MAX - all.len()));
        all.extend(indexes.map(|index| remote_logs.objects(&folder, index)));
    }
    all
}

async fn bind(plane: &PlaneState, remote_logs: &RemoteLogManager, id: &str) -> Result<(), LocationError> {
    let note = Bytes::from_static(b"Binds a Kastle cluster to this location. Do not delete it.\n");
    remote_logs.store.put(&remote_logs.marker(id), vec![Chunk::Bytes(note)]).await?;
    find_marker(remote_logs, id).await?;
    let change = AlterableConfig::default().with_name(text(LOCATION_ID)).with_value(Some(text(id)));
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
