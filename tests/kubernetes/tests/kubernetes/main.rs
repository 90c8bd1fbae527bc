//! Tests on a real Kubernetes cluster. They are one binary, so that they share the cluster.

mod chart;
mod entities;
mod mistakes;
mod page;
mod rules;
mod scenarios;
