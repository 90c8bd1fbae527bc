//! The retention of a broker's trash, in a tagged field of BrokerRegistration. Kafka ignores it.

use crate::messages::BrokerRegistrationRequest;

model::private_tags! {
    /// The retention of the broker's trash in milliseconds, eight bytes.
    TRASH_RETENTION: i32 = 0x4b54 in ["BrokerRegistrationRequest"];
}

/// Adds the retention to `request`, if there is one.
pub fn with(request: BrokerRegistrationRequest, retention_ms: Option<i64>) -> BrokerRegistrationRequest {
    match retention_ms {
        Some(ms) => request.with_unknown_tagged_field(TRASH_RETENTION, ms.to_be_bytes().to_vec().into()),
        None => request,
    }
}

/// The retention in milliseconds that `request` reports.
pub fn of(request: &BrokerRegistrationRequest) -> Option<i64> {
    let field: &[u8] = request.unknown_tagged_fields.get(&TRASH_RETENTION)?;
    field.try_into().ok().map(i64::from_be_bytes)
}
