//! The error for key stores, truststores and revocation lists.

/// A store or revocation list that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot use {place}: {cause}")]
pub struct StoreError {
    place: String,
    cause: String,
}

impl StoreError {
    pub(crate) fn new(place: String, cause: String) -> Self {
        Self { place, cause }
    }

    /// Names the setting with `prefix`, for a client whose `ssl.*` keys have one.
    pub fn with_key_prefix(self, prefix: &str) -> Self {
        Self { place: format!("{prefix}{}", self.place), ..self }
    }
}
