//! The JSON formats of Kafka's znodes, in all versions since Kafka 0.8.
//!
//! Later versions only added keys, so one struct parses all versions of a znode. Missing keys become `None`
//! or empty. Unknown keys and the version number are ignored.

pub(crate) mod acl;
pub(crate) mod config;
pub(crate) mod partition;
pub(crate) mod producer_ids;
pub mod registration;
pub(crate) mod scram;
pub(crate) mod token;
pub(crate) mod topic;

use serde::Deserialize;
use serde::de::DeserializeOwned;

/// Parses a znode's data. Returns `None` if it is empty.
pub(crate) fn read<T: DeserializeOwned>(data: &[u8]) -> Result<Option<T>, serde_json::Error> {
    if data.is_empty() { Ok(None) } else { serde_json::from_slice(data).map(Some) }
}

/// `/cluster/id`.
#[derive(Debug, Deserialize)]
pub(crate) struct ClusterIdZnode {
    pub id: String,
}
