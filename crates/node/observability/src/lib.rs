//! Metrics, health checks and traces of a node.
//!
//! An HTTP server provides `/metrics` for Prometheus, `/livez` and `/readyz` for liveness and readiness
//! probes, and passes the web console's paths to an [`HttpApplication`]. An [`Exporter`] sends the same metrics,
//! and traces, to an OpenTelemetry collector.
//!
//! The endpoints of this crate are read-only. Each response is built on demand from the node's in-memory state.
//! Only consumer lag takes requests to the partitions' leaders.

mod application;
mod connection;
mod endpoints;
mod export;
mod health;
mod listener;
mod metrics;
mod os;
mod otlp;
mod server;

pub use application::{HttpApplication, HttpBody, HttpPeer};
pub use endpoints::Endpoints;
pub use export::Exporter;
pub use listener::{HttpAcceptor, bind, listen};
pub use server::serve;
