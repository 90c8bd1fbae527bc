//! The static configuration that controller decisions use.
//!
//! The values are copied here so that decisions do not depend on how they are loaded. Cluster-wide dynamic
//! configs are in the image and take precedence.

use std::collections::BTreeMap;
use std::time::Duration;

use auth::delegation::TokenSecret;
use config::Overrides;
use model::NodeId;

use crate::batches::BatchSize;

/// The newest supported `metadata.version`: 4.4-IV2.
pub const METADATA_VERSION_MAX: i16 = 33;
/// The oldest supported `metadata.version`: 3.9-IV0. Older versions do not fully support directories and
/// controller registrations, so a Kafka cluster must be upgraded before it is migrated.
pub const METADATA_VERSION_MIN: i16 = 21;
/// The first `metadata.version` with eligible leader replicas (4.0-IV1).
pub const METADATA_VERSION_ELR: i16 = 23;

/// The feature that determines which record versions may be written.
pub const METADATA_VERSION: &str = "metadata.version";
/// The feature that enables eligible leader replicas (KIP-966).
pub const ELIGIBLE_LEADER_REPLICAS_VERSION: &str = "eligible.leader.replicas.version";

/// The range of supported levels of a feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SupportedRange {
    /// The lowest level. 0 means that the feature may be disabled.
    pub min: i16,
    /// The highest level.
    pub max: i16,
}

/// The controller's static configuration.
#[derive(Clone, Debug)]
pub struct ControllerSettings {
    /// This controller's node id.
    pub node: NodeId,
    /// The voters of the metadata quorum, which the caller keeps current. Empty in ZooKeeper mode.
    pub voters: Vec<NodeId>,
    /// The cluster id, as it appears in requests.
    pub cluster_id: String,
    /// `broker.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `default.replication.factor`.
    pub default_replication_factor: i16,
    /// `delete.topic.enable`.
    pub may_delete_topics: bool,
    /// Whether this node's file system ignores case. Those of the brokers are assumed to be alike.
    pub ignores_case: bool,
    /// `leader.imbalance.per.broker.percentage`.
    pub leader_imbalance_percent: u32,
    /// The size at which a new batch of records starts.
    pub batch_limit: BatchSize,
    /// The delegation token settings, or `None` if tokens are disabled.
    pub delegation: Option<DelegationSettings>,
    /// The controller's `server.properties`, from which topics inherit defaults.
    pub static_configs: Overrides,
    /// The feature levels that this controller supports.
    pub features: BTreeMap<String, SupportedRange>,
}

/// The delegation token settings.
#[derive(Clone, Debug)]
pub struct DelegationSettings {
    /// `delegation.token.secret.key`.
    pub secret: TokenSecret,
    /// `delegation.token.max.lifetime.ms`.
    pub lifetime_max: Duration,
    /// `delegation.token.expiry.time.ms`.
    pub renewal_max: Duration,
}

impl Default for ControllerSettings {
    /// Returns Kafka's defaults.
    fn default() -> Self {
        Self {
            node: NodeId::new(0),
            voters: Vec::new(),
            cluster_id: String::new(),
            session_timeout: Duration::from_millis(9_000),
            num_partitions: 1,
            default_replication_factor: 1,
            may_delete_topics: true,
            ignores_case: false,
            leader_imbalance_percent: 10,
            batch_limit: BatchSize::LIMIT,
            delegation: None,
            static_configs: Overrides::new(),
            features: supported_features(),
        }
    }
}

/// Returns the feature levels that this release supports. Brokers register with the same ones.
pub fn supported_features() -> BTreeMap<String, SupportedRange> {
    let metadata =
        (METADATA_VERSION, SupportedRange { min: METADATA_VERSION_MIN, max: METADATA_VERSION_MAX });
    let others = [
        (ELIGIBLE_LEADER_REPLICAS_VERSION, 1),
        ("group.version", 1),
        ("kraft.version", 1),
        ("share.version", 2),
        ("streams.version", 1),
        ("transaction.version", 2),
    ];
    let others = others.into_iter().map(|(name, max)| (name, SupportedRange { min: 0, max }));
    others.chain([metadata]).map(|(name, range)| (name.to_owned(), range)).collect()
}
