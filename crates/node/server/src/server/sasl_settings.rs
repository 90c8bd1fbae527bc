//! The SASL settings of an open listener, which dynamic configs can replace.

use std::sync::{Arc, PoisonError};

use config::SaslConfig;
use locks::RwLock;

/// The current SASL settings of one listener, shared by its connections.
pub struct SaslSettings(RwLock<Arc<SaslConfig>>);

impl SaslSettings {
    /// Starts with `config`.
    pub fn new(config: SaslConfig) -> Self {
        Self(RwLock::new(Arc::new(config)))
    }

    /// Returns the current settings.
    pub fn get(&self) -> Arc<SaslConfig> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces the settings, and returns whether they differ from the old ones.
    pub fn replace(&self, config: &SaslConfig) -> bool {
        let mut current = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let differs = **current != *config;
        *current = Arc::new(config.clone());
        differs
    }
}
