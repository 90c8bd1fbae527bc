//! `/latest_producer_id_block`: the last block of producer IDs allocated to a broker. Its bounds are decimal
//! strings.

use serde::Deserialize;

#[derive(Debug, Deserialize)]
pub(crate) struct ProducerIdBlockZnode {
    pub broker: i32,
    /// The last ID in the block, inclusive.
    pub block_end: String,
}
