//! Decisions: pure functions from an image and a request to records and a response.
//!
//! One file a decision, `decide(&View, &Request) -> Decision<Response>`. A decision
//! changes nothing: its records change the image once replayed, its contact the
//! [`Sessions`]. The caller replays the records into its working image before it
//! asks for the next decision, and lets the response go when they are committed.
//!
//! Time, offsets and chance come in with the [`View`]; no clock, log or socket is
//! known here, so that a test can run a year of a cluster in a second.

mod admit;
pub mod batches;
pub mod bootstrap;
mod chance;
pub mod decision;
mod dispatch;
pub mod elect;
pub mod fence;
mod mutations;
pub mod partition_change;
mod passwords;
pub mod placement;
#[cfg(test)]
mod random;
pub mod requests;
pub mod sessions;
pub mod settings;
#[cfg(test)]
mod testing;
pub mod topics;
pub mod view;

pub use admit::secured;
pub use decision::{Atomicity, Decision, Refusal};
pub use dispatch::decide;
pub use fence::{expire_one, gone, resume};
pub use mutations::Mutations;
pub use passwords::Passwords;
pub use sessions::{Contact, Sessions};
pub use settings::{DelegationSettings, Settings};
pub use view::View;
