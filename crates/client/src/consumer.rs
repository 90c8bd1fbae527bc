//! Consumes topics alone, in a consumer group, or in a share group.
//!
//! The caller drives each consumer, and declares which records it has processed. No other record is committed or
//! accepted.

mod assignor;
mod classic;
mod coordinator;
mod member;
mod share;
mod start;
mod subscription;

pub use classic::{Consumer, ConsumerOptions};
pub use coordinator::Notify;
pub use share::{AcknowledgeType, Delivery, Round, ShareConsumer};
pub use start::Start;
pub use subscription::{Routes, Subscription};
