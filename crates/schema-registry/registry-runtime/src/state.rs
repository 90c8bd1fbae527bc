//! The state that the parts of the registry share.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError};

use cluster_link::{BrokerConnections, ControllerLink, PublishedMetadata};
use config::NodeConfig;
use coordinator_runtime::groups::GroupCoordinator;
use data_plane::DataPlane;
use locks::{Mutex, watch};
use metrics::Counter;
use model::{ClusterId, Offset, TopicId};
use net::task::Tasks;
use net::{Blocking, Clock};
use private_rpc::diagnosis::RegistryResponse;
use registry::{CompatibilityLevel, Image, RegistryError};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// The requests that parse or compare schemas at once. It bounds their memory, and their share of the blocking threads.
const COMPUTATIONS_MAX: usize = 8;

pub(crate) type Result<T = (), E = RegistryError> = std::result::Result<T, E>;

/// The dependencies of the registry.
pub struct RegistryOptions {
    pub config: Arc<NodeConfig>,
    pub cluster: ClusterId,
    /// The release that `/v1/metadata/version` reports.
    pub release: &'static str,
    pub published: PublishedMetadata,
    pub controllers: ControllerLink,
    pub data: Arc<DataPlane>,
    pub groups: Arc<GroupCoordinator>,
    pub blocking: Blocking,
    pub clock: Arc<dyn Clock>,
}

/// The schema registry of one broker.
pub struct SchemaRegistry {
    pub(crate) options: RegistryOptions,
    pub(crate) connections: Connections,
    /// `None` until the log is loaded.
    pub(crate) replayed: watch::Sender<Option<Arc<Replayed>>>,
    /// The reason why the last read of the log failed.
    follow_error: Mutex<Option<String>>,
    /// The last image before the log lost records.
    pub(crate) before_loss: Mutex<Option<Arc<Replayed>>>,
    /// Whether a wait for a current image has failed since the last read of the log.
    pub(crate) is_lagging: AtomicBool,
    /// The number of requests for the confirmed end that this broker has started.
    pub(crate) confirmations: AtomicU64,
    /// The number and the result of the last of them. The lock is held during the next one.
    pub(crate) confirmed: tokio::sync::Mutex<Option<(u64, Result<Position>)>>,
    /// The log end after this broker's last write. The lock is held during the next one.
    pub(crate) written: tokio::sync::Mutex<Position>,
    /// The responses with the status 2xx, 4xx and 5xx.
    pub(crate) responses: [Counter; 3],
    pub(crate) invalid_batches: Counter,
    computations: Arc<Semaphore>,
    pub(crate) is_started: AtomicBool,
    pub(crate) tasks: Tasks,
    pub(crate) stop: CancellationToken,
}

/// Connections to other brokers. A connection handles one request at a time, so requests that wait have their own.
pub(crate) struct Connections {
    pub(crate) log: BrokerConnections,
    pub(crate) writes: BrokerConnections,
    pub(crate) ends: BrokerConnections,
    pub(crate) queries: BrokerConnections,
}

/// The image of the log up to a position.
#[derive(Clone)]
pub(crate) struct Replayed {
    pub(crate) image: Image,
    pub(crate) position: Position,
    /// The log start offset, which compaction does not change.
    pub(crate) start_offset: i64,
}

/// A position in `_schemas`. The offset alone is ambiguous once the topic is recreated or has lost records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) topic: TopicId,
    pub(crate) offset: Offset,
    /// The leader epoch of the record before `offset`, or -1.
    pub(crate) last_epoch: i32,
}

impl SchemaRegistry {
    /// Creates the registry without starting it. `connections` creates a pool for a purpose.
    pub fn new(options: RegistryOptions, connections: impl Fn(&str) -> BrokerConnections) -> Arc<Self> {
        Arc::new(Self {
            tasks: Tasks::new(options.data.faults().clone()),
            options,
            connections: Connections {
                log: connections("schema-log"),
                writes: connections("schema-writes"),
                ends: connections("schema-ends"),
                queries: connections("schema-queries"),
            },
            replayed: watch::Sender::new(None),
            follow_error: Mutex::default(),
            before_loss: Mutex::default(),
            is_lagging: AtomicBool::new(false),
            confirmations: AtomicU64::new(0),
            confirmed: tokio::sync::Mutex::default(),
            written: tokio::sync::Mutex::default(),
            responses: Default::default(),
            invalid_batches: Counter::default(),
            computations: Arc::new(Semaphore::new(COMPUTATIONS_MAX)),
            is_started: AtomicBool::new(false),
            stop: CancellationToken::new(),
        })
    }

    /// Whether this broker serves clients.
    pub fn is_enabled(&self) -> bool {
        self.options.config.schema_registry.listener.is_some()
    }

    /// Fails the requests in progress, and ends the tasks.
    pub async fn stop(&self) {
        self.stop.cancel();
        if self.is_started.load(Ordering::Relaxed) {
            self.tasks.join_all().await;
        }
    }

    /// Returns the current image, which may lag.
    pub(crate) fn loaded(&self) -> Option<Arc<Replayed>> {
        self.replayed.borrow().clone()
    }

    pub(crate) fn empty_image(&self) -> Image {
        let level = CompatibilityLevel::from_name(&self.options.config.schema_registry.compatibility_level);
        Image::new(level.expect("the config has a valid level"))
    }

    pub(crate) fn follow_error(&self) -> Option<String> {
        self.follow_error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_follow_error(&self, error: Option<String>) {
        *self.follow_error.lock().unwrap_or_else(PoisonError::into_inner) = error;
    }

    /// Runs work that parses or compares schemas on a blocking thread.
    pub(crate) async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let permit = self.computations.clone().acquire_owned().await;
        let work = move || {
            let _permit = permit;
            work()
        };
        self.options.blocking.run(work).await
    }
}

impl Replayed {
    /// Returns the state before the first record.
    pub(crate) fn new(image: Image) -> Self {
        Self { image, position: Position::default(), start_offset: 0 }
    }
}

impl Position {
    /// Whether an image at this position has all records before `other`.
    pub(crate) fn covers(self, other: Self) -> bool {
        self.topic == other.topic && self.offset >= other.offset && self.last_epoch >= other.last_epoch
    }

    pub(crate) fn of(response: &RegistryResponse) -> Self {
        Self {
            topic: response.topic_id,
            offset: Offset::new(response.offset),
            last_epoch: response.leader_epoch,
        }
    }

    pub(crate) fn to_response(self) -> RegistryResponse {
        let Self { topic, offset, last_epoch } = self;
        RegistryResponse {
            topic_id: topic,
            offset: offset.get(),
            leader_epoch: last_epoch,
            ..Default::default()
        }
    }
}
