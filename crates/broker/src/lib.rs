//! The node: listeners, handlers, the controller loop, the broker's lifecycle, the data plane.
//!
//! ```text
//!   server -> dispatch -> handlers -> controller_link -> controller_loop -> quorum
//!                  \                                                          |
//!                   -> data  <----------------- publish <---------------------+
//! ```
//!
//! Requests come in through `server`, records that the quorum commits come back
//! through `publish`, and `node` wires it all together from what it is given:
//! network, disk, clock, seed. Nothing here knows a command line.

mod access;
mod audit;
mod client_metrics;
mod context;
mod controller_loop;
mod dispatch;
mod first_users;
mod handlers;
mod inspect;
pub mod loggers;
mod node;
mod quotas;
mod server;

pub use client_metrics::{ClientMetrics, PushesInspection};
pub use data::{
    CleanerInspection, Deed, Deeds, Dirt, Flow, Flows, LogInspection, LogWorkInspection, Part,
    PartitionInspection, RemoteInspection, SharesInspection, Stall, StallCause, TrafficByTopic,
};
pub use data::{Journey, JourneyEvent, Receiver, Stage, Written};
pub use inspect::{CommittedOffset, GroupsInspection, Inspection, News, ReplicationInspection};
pub use membership::{Registration, VersionedImage};
pub use node::{Failure, Node, NodeOptions, StartError};
pub use quorum::{QuorumDescription, VoterHealth};
pub use server::RequestInspection;
