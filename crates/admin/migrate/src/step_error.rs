//! The error of the steps that need more than the nodes' files: a running cluster, ZooKeeper, or file ownership.

/// The result of such a step.
pub type StepResult<T = ()> = Result<T, StepError>;

/// The reason why a step failed.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// A request to a node failed.
    #[error(transparent)]
    Client(#[from] client::Error),
    /// A node's configuration is unusable.
    #[error(transparent)]
    Config(#[from] node_setup::Error),
    /// ZooKeeper is unreachable.
    #[error("cannot continue the migration: {0}")]
    ZooKeeperUnreachable(String),
    /// The state of the cluster or of the machine does not allow the step.
    #[error("cannot migrate the cluster: {0}")]
    Failed(String),
}

pub(crate) fn migration_error(cause: impl std::fmt::Display) -> StepError {
    StepError::Failed(cause.to_string())
}
