//! The errors of a node on ZooKeeper.

use zookeeper::ZkError;

/// The reason why a node cannot start or continue on ZooKeeper.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ZooKeeperModeError(pub String);

/// The reason why an operation did not complete.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Interruption {
    /// A request failed. The outcome of a write is unknown if the connection was lost.
    #[error("cannot access {path} in ZooKeeper: {source}")]
    ZooKeeper { path: String, source: ZkError },
    /// A write was based on a znode that has changed since, and had no effect.
    #[error("{0} was changed concurrently")]
    Conflict(String),
    /// ZooKeeper mode cannot store a decision.
    #[error("{0}")]
    Unsupported(String),
    /// The node must stop.
    #[error("{0}")]
    Fatal(String),
}

/// Returns a function that adds the path to a request's error.
pub(crate) fn at(path: &str) -> impl Fn(ZkError) -> Interruption + use<'_> {
    move |source| Interruption::ZooKeeper { path: path.to_owned(), source }
}

impl From<Interruption> for ZooKeeperModeError {
    fn from(interruption: Interruption) -> Self {
        match interruption {
            Interruption::ZooKeeper { path, source: ZkError::NoAuth } => Self(format!(
                "cannot access {path} in ZooKeeper: denied by its ACL; give this node the JAAS file and the \
                 zookeeper.* settings of the Kafka broker"
            )),
            other => Self(other.to_string()),
        }
    }
}
