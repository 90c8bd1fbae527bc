//! All integration tests of this package in one binary, so that it is linked once.

mod commands;
mod container;
mod conventions;
mod dev;
mod external_config;
mod migrate;
mod security;
mod support;
