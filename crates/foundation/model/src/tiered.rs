//! The topic config that enables tiered storage. It has no broker default, so a topic's own value decides.

/// The name of the config.
pub const TIERED_KEY: &str = "remote.storage.enable";

/// Whether this value of [`TIERED_KEY`] enables tiered storage. Kafka stores a value as it was written.
pub fn enables_tiering(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}
