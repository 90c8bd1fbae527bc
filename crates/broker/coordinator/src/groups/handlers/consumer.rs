//! The request and timer handlers of consumer groups (KIP-848).

pub(crate) mod classic;
pub(crate) mod describe;
pub(crate) mod downgrade;
pub(crate) mod heartbeat;
pub(crate) mod leave;
pub(crate) mod regex_subscription;
pub(crate) mod target;
pub(crate) mod timers;
pub(crate) mod upgrade;
