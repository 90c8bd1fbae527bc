//! The roles of a node: broker, controller or both.

/// `process.roles`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Roles {
    /// Hosts partitions.
    Broker,
    /// Votes on metadata.
    Controller,
    /// Both roles (combined mode).
    Both,
}

impl Roles {
    /// Whether the node hosts partitions.
    pub fn is_broker(self) -> bool {
        self != Self::Controller
    }

    /// Whether the node votes on metadata.
    pub fn is_controller(self) -> bool {
        self != Self::Broker
    }
}
