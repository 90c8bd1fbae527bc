//! Caches the SCRAM credentials of recently used delegation tokens, because deriving one takes thousands of
//! hashes.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use auth::sasl::{Credential, Scram};
use locks::{Mutex, MutexGuard};

/// The capacity of the cache.
const CREDENTIALS_MAX: usize = 1_000;

/// The cached credentials, by mechanism and token id.
#[derive(Default)]
pub(super) struct TokenCredentials(Mutex<BTreeMap<(Scram, String), Credential>>);

impl TokenCredentials {
    /// Returns the credential of token `id`. `make` runs without the lock, so that it blocks no other
    /// authentication.
    pub(super) fn get(&self, scram: Scram, id: &str, make: impl FnOnce() -> Credential) -> Credential {
        let key = (scram, id.to_owned());
        if let Some(cached) = self.lock().get(&key) {
            return cached.clone();
        }
        let computed = make();
        let mut cached = self.lock();
        if cached.len() >= CREDENTIALS_MAX {
            cached.clear();
        }
        cached.insert(key, computed.clone());
        computed
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(Scram, String), Credential>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use auth::delegation::TokenSecret;
    use auth::sasl::Scram;

    use super::{CREDENTIALS_MAX, TokenCredentials};

    #[test]
    fn cache_keeps_entries_up_to_capacity_and_computes_without_the_lock() {
        let credential = TokenSecret::new("secret").credential(Scram::Sha256, "t");
        let credentials = TokenCredentials::default();
        let id = |number: usize| format!("t{number}");
        for number in 0..CREDENTIALS_MAX {
            credentials.get(Scram::Sha256, &id(number), || {
                // This would deadlock if the lock were held.
                credentials.get(Scram::Sha256, &id(0), || credential.clone())
            });
        }
        for number in 0..CREDENTIALS_MAX {
            credentials.get(Scram::Sha256, &id(number), || panic!("{number} must be cached"));
        }
        let mut computed = 0;
        for scram in [Scram::Sha512, Scram::Sha512] {
            credentials.get(scram, &id(0), || {
                computed += 1;
                credential.clone()
            });
        }
        assert_eq!(computed, 1);
    }
}
