//! Runs the schema registry on a broker. The rules are in the `registry` crate.
//!
//! ```text
//!   rest ---- reads ----> catch_up <---- validation (Produce)
//!     |                      |  waits for
//!     | writes               v
//!     v                   follower ----> leader: the committed log, and its confirmed end
//!   writer (on the leader) -> `_schemas`
//! ```
//!
//! Each broker replays the committed records of `_schemas` into an image, whether or not it has a replica. Nothing runs
//! until the registry is used, so a broker without the listener pays only if it leads the topic or validates records.
//!
//! Invariant: no response says that something is missing unless the image has every write acknowledged before the request.

mod caller;
mod catch_up;
mod follower;
mod leader;
mod peers;
mod reserved_ids;
mod rest;
mod state;
mod status;
mod takeover;
mod topic;
mod unusable_topic;
mod validation;
mod writer;

pub use caller::{AuditOutcome, AuditedAction, Caller, RestCall};
pub use registry::{Access, ClientFields, HttpResponse, Permission, RegistryError, Resource, subject_topic};
pub use state::{RegistryOptions, SchemaRegistry};
pub use status::RegistryInspection;
