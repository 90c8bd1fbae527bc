//! `/delegation_token/tokens/ID`. The token's HMAC is not stored: brokers compute it from their secret key.

use record_schemas::metadata::DelegationTokenRecord;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::names::sanitize;

/// Versions 1 to 3. Principals are sanitized `Type:name` strings.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TokenZnode {
    pub owner: String,
    /// Since version 3. In earlier versions, the owner is the requester.
    pub token_requester: Option<String>,
    #[serde(default)]
    pub renewers: Vec<String>,
    pub issue_timestamp: i64,
    pub max_timestamp: i64,
    pub expiry_timestamp: i64,
    pub token_id: String,
}

/// Encodes a token in version 3.
pub(crate) fn write(record: &DelegationTokenRecord) -> Value {
    json!({
        "version": 3,
        "owner": sanitize(&record.owner),
        "tokenRequester": sanitize(&record.requester),
        "renewers": record.renewers.iter().map(|renewer| sanitize(renewer)).collect::<Vec<_>>(),
        "issueTimestamp": record.issue_timestamp,
        "maxTimestamp": record.max_timestamp,
        "expiryTimestamp": record.expiration_timestamp,
        "tokenId": record.token_id,
    })
}
