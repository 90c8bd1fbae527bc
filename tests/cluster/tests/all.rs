//! All cluster tests in one binary, so that one test can run while another waits for its nodes.

mod balancer;
mod damage_matrix;
mod monitoring;
mod records;
mod short;
mod threads;
mod tiered_trash;
mod trash;
