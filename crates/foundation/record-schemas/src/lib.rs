//! Generated codecs for metadata records, control records, and the records of `__consumer_offsets`, `__transaction_state`
//! and `__share_group_state`.
//!
//! `kastle-codegen` generates `src/generated` from `proto/*.schema`. [`codec`] holds the code that all records share.
//! This crate does not interpret records.
//!
//! Decoding trusts no length: memory use is proportional to the input, never to a count that the input declares.

pub mod codec;
pub mod control;
pub mod metadata;
pub mod offsets;
pub mod shares;
pub mod transactions;

pub use codec::{DecodeError, EncodeError, Float64, Message};
