//! Record batches: the format used in produce requests, log segments and fetch responses.
//!
//! Message format v2 (KIP-98) has a 61-byte header followed by the records, which may be compressed:
//!
//! ```text
//!  0  base offset             i64   set by the leader, outside the CRC
//!  8  length                  i32   of what follows: size - 12
//! 12  partition leader epoch  i32   set by the leader, outside the CRC
//! 16  magic                   i8    2
//! 17  crc                     u32   CRC-32C of everything from 21 on
//! 21  attributes              i16   codec, timestamp type, transactional, control, delete horizon
//! 23  last offset delta       i32
//! 27  base timestamp          i64
//! 35  max timestamp           i64
//! 43  producer id             i64
//! 51  producer epoch          i16
//! 53  base sequence           i32
//! 57  records count           i32
//! 61  records
//! ```
//!
//! A producer's bytes are not re-encoded: [`patch`] overwrites the two fields that the leader assigns in
//! place. All parsers borrow their input and check every length against the available bytes before using it.
//!
//! Logs may also contain messages of formats 0 and 1 (`legacy.rs`). The same types read them, except those
//! that validate a produce request.

mod build;
mod header;
mod legacy;
mod marker;
mod records;
mod retain;
mod split;
mod validate;

pub mod patch;

pub use build::{BatchBuilder, NewRecord};
pub use header::{BatchError, BatchHeader, BatchProducer, HEADER_BYTES, TimestampType};
pub use marker::{EndMarker, producer_reset};
pub use records::{
    DECOMPRESSED_BYTES_MAX, Header, Headers, Record, RecordError, RecordIter, Records, control_key,
    control_type,
};
pub use retain::{RetainError, write_empty_batch};
pub use split::{BatchRef, Batches, starts_with_complete_batch};
pub use validate::{
    RECORD_ERRORS_MAX, ValidBatch, ValidationError, ValidationRules, single_batch, validate,
    validate_and_visit, validate_internal,
};

#[cfg(test)]
mod tests;
