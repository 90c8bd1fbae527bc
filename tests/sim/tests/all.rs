//! All simulation tests in one binary, so that a test that runs its seeds sequentially does not leave the
//! other cores idle.

mod balancer;
mod damage;
mod invariants;
mod kinds;
mod migration;
mod mirrors;
mod mutants;
mod odd_node;
mod operator;
mod regions;
mod replay;
mod schemas;
mod seeds;
mod short;
mod unresponsive;
mod workload;
