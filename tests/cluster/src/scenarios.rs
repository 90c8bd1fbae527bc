//! Test scenarios, one per file. The binary runs each at full size, and a test runs it in short form.

pub mod chaos;
pub mod codecs;
pub mod copier;
pub mod exactly_once;
pub mod failover;
pub mod faults;
pub mod metadata_disk;
pub mod pipelining;
pub mod quorum_lost;
pub mod reader;
pub mod scale;
pub mod startup;
pub mod unauthenticated;
pub mod unresponsive;
pub mod upgrade;
