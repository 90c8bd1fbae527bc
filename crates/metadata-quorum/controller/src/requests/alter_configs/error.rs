//! Errors for config changes, with Kafka's messages and error codes.

use config::alter::AlterError;
use model::{ErrorCode, TopicNameError};

/// The maximum length of a value. Older record versions store the length in 16 bits.
pub(super) const VALUE_BYTES_MAX: usize = i16::MAX as usize;

/// The reason a resource's configs cannot be changed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum AlterConfigsError {
    /// The resource appears twice in the request.
    #[error("Each resource must appear at most once.")]
    DuplicateResource,
    /// A key appears twice for the resource.
    #[error("Error due to duplicate config keys")]
    DuplicateKey,
    /// The resource type is unknown or is not handled by the controller.
    #[error("Unexpected resource type {0}.")]
    UnknownResourceType(i8),
    /// The operation is not SET, DELETE, APPEND or SUBTRACT.
    #[error("Unknown operations type {0}")]
    Operation(i8),
    /// The value is null.
    #[error("Null value not supported for : {0}")]
    Null(String),
    /// APPEND or SUBTRACT was used on a key that is not a list.
    #[error("Can't {operation} to key {key} because its type is not LIST.")]
    NotList {
        /// `APPEND` or `SUBTRACT`.
        operation: &'static str,
        /// The key.
        key: String,
    },
    /// The value is too long for a config record.
    #[error(
        "The configuration value cannot be added because it exceeds the maximum value size of {VALUE_BYTES_MAX} bytes."
    )]
    TooLong,
    /// The resource name is empty.
    #[error("Default {0} resources are not allowed.")]
    EmptyName(&'static str),
    /// The topic name is invalid.
    #[error("Topic name is invalid: {0}")]
    TopicName(#[from] TopicNameError),
    /// The topic does not exist.
    #[error("The topic '{0}' does not exist.")]
    UnknownTopic(String),
    /// No broker or controller has this id.
    #[error("No node with id {0} found.")]
    UnknownNode(i32),
    /// A per-broker `min.insync.replicas` would let brokers disagree.
    #[error("Broker-level min.insync.replicas cannot be altered while ELR is enabled.")]
    BrokerMinIsr,
    /// Without the cluster-wide `min.insync.replicas`, each broker would use its own static value.
    #[error("Cluster-level min.insync.replicas cannot be removed while ELR is enabled.")]
    ClusterMinIsr,
    /// The config follows that of a mirror's source.
    #[error(
        "Mirror '{mirror}' copies {key} from its source. Change it there, or first run `kastle mirrors alter {mirror} --local-configs {key}`."
    )]
    Mirrored {
        /// The config's key.
        key: &'static str,
        /// The mirror's name.
        mirror: String,
    },
    /// A key or value is invalid for the resource.
    #[error(transparent)]
    Invalid(#[from] AlterError),
}

impl AlterConfigsError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::DuplicateResource
            | Self::DuplicateKey
            | Self::UnknownResourceType(_)
            | Self::Operation(_)
            | Self::Null(_) => ErrorCode::InvalidRequest,
            Self::EmptyName(_) => ErrorCode::InvalidRequest,
            Self::NotList { .. } | Self::TooLong | Self::BrokerMinIsr | Self::ClusterMinIsr => {
                ErrorCode::InvalidConfig
            }
            Self::Mirrored { .. } => ErrorCode::PolicyViolation,
            Self::TopicName(_) => ErrorCode::InvalidTopicException,
            Self::UnknownTopic(_) => ErrorCode::UnknownTopicOrPartition,
            Self::UnknownNode(_) => ErrorCode::BrokerIdNotRegistered,
            Self::Invalid(error) => error.code(),
        }
    }
}
