//! Tests of the registry through its HTTP mapping and its log.

mod authorization;
mod compaction;
mod compatibility;
mod contracts;
mod deletes;
mod faults;
mod http;
mod meanings;
mod registration;
mod settings;
mod storage;
mod support;
mod validation;
