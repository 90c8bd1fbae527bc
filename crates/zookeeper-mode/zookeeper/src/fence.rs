//! Prevents Kafka's brokers from becoming the controller, and allows it again.
//!
//! The fence is the one that Kafka's own migration sets (KIP-866): a persistent `/controller` znode that
//! names a KRaft controller. A broker that is started by mistake waits for that controller and receives no
//! metadata, so it leads no partition and serves no client. The incremented `/controller_epoch` fails the
//! writes of an old controller that was paused while the fence was set.

use serde::Deserialize;
use serde_json::json;

use crate::client::{EnsembleError, acls, open};
use crate::options::ClientOptions;
use crate::tree::ZnodeTree;
use crate::wire::{Error, Stat, ZkClient};

const CONTROLLER: &str = "/controller";
pub(crate) const EPOCH: &str = "/controller_epoch";
/// Identifies the fence as Kastle's. Kafka ignores unknown JSON keys.
const OWNER: &str = "kastle";
/// The controller ID in the fence. A broker with this ID would act as the controller.
const PLACEHOLDER_CONTROLLER_ID: i32 = i32::MAX;

/// The outcome of [`fence`] or [`unfence`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FenceOutcome {
    /// This call made the change.
    Changed,
    /// ZooKeeper was already in the requested state.
    Unchanged,
}

/// An error in setting or removing the fence.
#[derive(Debug, thiserror::Error)]
pub enum FenceError {
    #[error(transparent)]
    Ensemble(#[from] EnsembleError),
    #[error(
        "Kafka brokers are still running: {}; stop them, or wait until their ZooKeeper sessions expire",
        brokers.join(", ")
    )]
    BrokersRunning { brokers: Vec<String> },
    #[error("broker {0} is the controller; stop it, or wait until its ZooKeeper session expires")]
    Controller(i32),
    #[error(
        "the controller belongs to Kafka's own migration to KRaft; finish or roll back that migration first"
    )]
    KafkaMigration,
    #[error("{EPOCH} is missing or not a number: no Kafka controller has used this chroot")]
    Epoch,
    #[error("another client changed the controller znodes concurrently; find out which, and retry")]
    ConcurrentChange,
}

#[derive(Deserialize)]
struct ControllerZnode {
    brokerid: i32,
    #[serde(rename = "kraftControllerEpoch", default)]
    kraft_epoch: Option<i32>,
    #[serde(default)]
    by: Option<String>,
}

/// Whether the fence was set when `tree` was read.
pub fn is_fenced(tree: &ZnodeTree) -> bool {
    let controller = tree.get(CONTROLLER).and_then(|znode| serde_json::from_slice(&znode.data).ok());
    controller.is_some_and(|controller| check_ours(&controller).is_ok())
}

/// Returns the epoch of the last controller or fence.
pub fn controller_epoch(tree: &ZnodeTree) -> Option<i32> {
    std::str::from_utf8(&tree.get(EPOCH)?.data).ok()?.trim().parse().ok()
}

/// Sets the fence. Fails if a broker is running.
pub async fn fence(connect: &str, options: &ClientOptions) -> Result<FenceOutcome, FenceError> {
    let client = open(connect, options).await?;
    let result = set_fence(&client, options).await;
    client.close().await;
    result
}

/// Fails if the znodes are in a state in which [`fence`] would fail. Changes nothing.
pub async fn check_fence(connect: &str, options: &ClientOptions) -> Result<(), FenceError> {
    let client = open(connect, options).await?;
    let result = epoch_to_fence(&client).await;
    client.close().await;
    result.map(drop)
}

/// Returns the controller epoch and the status of its znode, or `None` if the fence is set.
async fn epoch_to_fence(client: &ZkClient) -> Result<Option<(i32, Stat)>, FenceError> {
    if let Some((controller, _)) = controller(client).await? {
        return check_ours(&controller).map(|()| None);
    }
    check_no_brokers(client).await?;
    let (data, stat) = match client.get_data(EPOCH).await {
        Err(Error::NoNode) => return Err(FenceError::Epoch),
        read => read.map_err(|source| EnsembleError::for_path(EPOCH, source))?,
    };
    let epoch: i32 =
        std::str::from_utf8(&data).ok().and_then(|text| text.trim().parse().ok()).ok_or(FenceError::Epoch)?;
    Ok(Some((epoch, stat)))
}

async fn set_fence(client: &ZkClient, options: &ClientOptions) -> Result<FenceOutcome, FenceError> {
    let Some((epoch, stat)) = epoch_to_fence(client).await? else { return Ok(FenceOutcome::Unchanged) };
    let fence_data = json!({
        "version": 2,
        "brokerid": PLACEHOLDER_CONTROLLER_ID,
        "timestamp": stat.mtime.to_string(),
        "kraftControllerEpoch": 1,
        "by": OWNER,
    });
    let (epoch, fence_data) = ((epoch + 1).to_string(), fence_data.to_string());
    let create = (CONTROLLER, fence_data.as_bytes(), acls(options, CONTROLLER));
    let source = match client.set_and_create((EPOCH, epoch.as_bytes(), stat.version), create).await {
        Ok(()) => return Ok(FenceOutcome::Changed),
        Err(Error::BadVersion | Error::NodeExists | Error::NoNode) => {
            return Err(FenceError::ConcurrentChange);
        }
        Err(source) => source,
    };
    match (&source, controller(client).await?) {
        // The write may have succeeded although its response was lost.
        (Error::ConnectionLoss(_), Some((controller, _))) => {
            check_ours(&controller).map(|()| FenceOutcome::Changed)
        }
        _ => Err(EnsembleError::for_path(CONTROLLER, source).into()),
    }
}

/// Removes the fence, so that Kafka's brokers can elect a controller. The controller epoch stays incremented.
pub async fn unfence(connect: &str, options: &ClientOptions) -> Result<FenceOutcome, FenceError> {
    let client = open(connect, options).await?;
    let result = remove_fence(&client).await;
    client.close().await;
    result
}

async fn remove_fence(client: &ZkClient) -> Result<FenceOutcome, FenceError> {
    let Some((current, version)) = controller(client).await? else { return Ok(FenceOutcome::Unchanged) };
    match check_ours(&current) {
        // The fence is already gone, and a broker has been elected.
        Err(FenceError::Controller(0..)) => return Ok(FenceOutcome::Unchanged),
        ours => ours?,
    }
    let source = match client.delete_version(CONTROLLER, version).await {
        Ok(()) => return Ok(FenceOutcome::Changed),
        Err(Error::NoNode) => return Ok(FenceOutcome::Unchanged),
        Err(Error::BadVersion) => return Err(FenceError::ConcurrentChange),
        Err(source) => source,
    };
    let is_still_ours = controller(client).await?.is_some_and(|(current, _)| check_ours(&current).is_ok());
    match source {
        // The delete succeeded but its response was lost. A broker may already be the controller.
        Error::ConnectionLoss(_) if !is_still_ours => Ok(FenceOutcome::Changed),
        source => Err(EnsembleError::for_path(CONTROLLER, source).into()),
    }
}

/// Reads `/controller` and its znode version.
async fn controller(client: &ZkClient) -> Result<Option<(ControllerZnode, i32)>, FenceError> {
    let (data, stat) = match client.get_data(CONTROLLER).await {
        Err(Error::NoNode) => return Ok(None),
        read => read.map_err(|source| EnsembleError::for_path(CONTROLLER, source))?,
    };
    // Data that cannot be parsed is not Kastle's fence, so it counts as an unknown controller.
    let controller = serde_json::from_slice(&data).map_err(|_| FenceError::Controller(-1))?;
    Ok(Some((controller, stat.version)))
}

fn check_ours(controller: &ControllerZnode) -> Result<(), FenceError> {
    match (controller.by.as_deref(), controller.kraft_epoch) {
        (Some(OWNER), _) => Ok(()),
        (_, Some(epoch)) if epoch > 0 => Err(FenceError::KafkaMigration),
        _ => Err(FenceError::Controller(controller.brokerid)),
    }
}

async fn check_no_brokers(client: &ZkClient) -> Result<(), FenceError> {
    const IDS: &str = "/brokers/ids";
    let registered = match client.get_children(IDS).await {
        Err(Error::NoNode) => Vec::new(),
        listed => listed.map_err(|source| EnsembleError::for_path(IDS, source))?,
    };
    let mut brokers = Vec::new();
    for id in registered {
        let stat = client
            .stat(&format!("{IDS}/{id}"))
            .await
            .map_err(|source| EnsembleError::for_path(IDS, source))?;
        // A registration without a session was restored from a backup or created by hand.
        if stat.is_some_and(|stat| stat.ephemeral_owner != 0) {
            brokers.push(id);
        }
    }
    if brokers.is_empty() { Ok(()) } else { Err(FenceError::BrokersRunning { brokers }) }
}
