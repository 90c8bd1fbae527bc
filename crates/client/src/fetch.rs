//! Reads records from the leaders of partitions, without a group.
//!
//! To read a topic, create a [`Fetcher::for_topic`], and pass each result of [`Fetcher::poll`] to
//! [`Fetcher::advance`]. A [`TopicReader`] is for a user who waits for a page: it reads ranges of offsets with bounded
//! memory, and continues without a partition that is unavailable.

mod aborted;
mod batches;
mod epochs;
mod fetcher;
pub mod request;
mod topic_reader;

pub use batches::{CorruptBatch, FetchedBatch, batches, for_each_record};
pub use fetcher::{FetchResult, Fetcher};
pub use topic_reader::{Bounds, Fetched, TopicError, TopicReader};
