//! Writes records to a topic.
//!
//! To write a list of records, push them to a [`Batch`], and pass it to [`Sender::send`]. They are written once
//! [`Sender::finish`] has returned. [`write_record`] is for a user who waits for the offset of a single record.

mod partitioner;
mod request;
mod sender;
mod sequences;
mod single;

pub use partitioner::partition_for_key;
pub use request::Acks;
pub use sender::{Acknowledged, Batch, Sender, SenderOptions};
pub use sequences::init_producer;
pub use single::{WriteOutcome, write_record};
