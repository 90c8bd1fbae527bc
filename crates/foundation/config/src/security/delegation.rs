//! Settings of delegation tokens (KIP-48): temporary credentials that a user can pass to other clients
//! instead of a password.

use std::collections::BTreeMap;
use std::time::Duration;

use config_types::Secret;

use crate::reader::Reader;

/// `delegation.token.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationConfig {
    /// `delegation.token.secret.key`: the key from which the tokens' HMACs are computed.
    pub secret: Secret,
    /// `delegation.token.max.lifetime.ms`.
    pub lifetime_max: Duration,
    /// `delegation.token.expiry.time.ms`: the time within which a token must be renewed.
    pub renewal_max: Duration,
    /// `delegation.token.expiry.check.interval.ms`.
    pub check_interval: Duration,
}

pub(super) fn read(reader: &Reader<'_>) -> Option<DelegationConfig> {
    let secret = reader.text("delegation.token.secret.key")?;
    Some(DelegationConfig {
        secret: Secret::new(secret),
        lifetime_max: reader.millis("delegation.token.max.lifetime.ms"),
        renewal_max: reader.millis("delegation.token.expiry.time.ms"),
        check_interval: reader.millis("delegation.token.expiry.check.interval.ms"),
    })
}

/// Whether a JAAS entry has the credentials of a delegation token (`tokenauth=true`).
pub(super) fn is_token_auth(options: &BTreeMap<String, String>) -> bool {
    options.get("tokenauth").is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
}
