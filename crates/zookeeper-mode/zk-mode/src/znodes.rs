//! The JSON formats of the znodes that a node reads and writes while it runs on ZooKeeper. Unknown keys are ignored.

pub(crate) mod cluster;
pub(crate) mod kastle;
pub(crate) mod topic_ids;
pub(crate) mod topics;

/// The reason why a znode's data cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidZnode(pub String);

/// Implements `parse` and `to_bytes`.
macro_rules! json_znode {
    ($($name:ident),*) => {$(
        impl $name {
            /// Parses the JSON text.
            pub fn parse(data: &[u8]) -> Result<Self, $crate::znodes::InvalidZnode> {
                serde_json::from_slice(data).map_err(|error| $crate::znodes::InvalidZnode(error.to_string()))
            }

            /// Returns the JSON text.
            pub fn to_bytes(&self) -> Vec<u8> {
                serde_json::to_vec(self).expect("all keys are strings or numbers")
            }
        }
    )*};
}
use json_znode;
