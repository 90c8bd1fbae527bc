//! All tests share one binary, so that one test can run while another waits for its clients.

mod authentication;
mod enable_security;
mod groups;
mod kcat;
mod manual;
mod mirrors;
mod python;
mod quotas;
mod racks;
mod rebalances;
mod serializers;
mod transactions;
