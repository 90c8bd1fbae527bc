//! Client metrics subscriptions and validation of telemetry requests (KIP-714).
//!
//! ```text
//!   GetTelemetrySubscriptions -> PushTelemetry once per interval -> terminating PushTelemetry
//! ```
//!
//! Each broker matches its own clients against the cluster's subscriptions. Client state is in memory only,
//! so a client that switches brokers is registered again there. The metrics themselves do not pass through
//! this crate.

mod client;
mod registry;
mod subscription;

pub use client::TelemetryClient;
pub use registry::{ClientMetricsRegistry, ClientSubscription, PushInfo, TelemetryError};
pub use subscription::RequestedMetrics;
