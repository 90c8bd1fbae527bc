//! Splits a buffer into its record batches.

use crate::batch::header::{BatchError, BatchHeader, CRC_START, HEADER_BYTES};
use crate::batch::legacy;

/// A batch borrowed from a buffer.
#[derive(Clone, Copy, Debug)]
pub struct BatchRef<'a> {
    /// The parsed header.
    pub header: BatchHeader,
    bytes: &'a [u8],
}

impl<'a> BatchRef<'a> {
    /// Parses the batch at the start of `bytes`. Trailing bytes are ignored.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, BatchError> {
        Self::with_header(BatchHeader::parse(bytes)?, bytes)
    }

    /// Like [`parse`](Self::parse), but uses [`BatchHeader::parse_unchecked`].
    pub fn parse_unchecked(bytes: &'a [u8]) -> Result<Self, BatchError> {
        Self::with_header(BatchHeader::parse_unchecked(bytes)?, bytes)
    }

    fn with_header(header: BatchHeader, bytes: &'a [u8]) -> Result<Self, BatchError> {
        match bytes.get(..header.size_bytes) {
            Some(bytes) => Ok(Self { header, bytes }),
            None => Err(BatchError::Partial { needed: header.size_bytes, got: bytes.len() }),
        }
    }

    /// Returns the bytes of the batch, including the header.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Verifies the CRC.
    pub fn check_crc(&self) -> Result<(), BatchError> {
        let computed = match self.header.is_legacy() {
            true => legacy::crc(self.bytes),
            false => crc_fast::crc32_iscsi(&self.bytes[CRC_START..]),
        };
        if computed == self.header.crc {
            return Ok(());
        }
        let base_offset = self.header.base_offset.get();
        Err(BatchError::Crc { base_offset, got: self.header.crc, computed })
    }
}

/// Whether `bytes` start with a complete batch, whatever its length field says. The CRC omits that field.
///
/// The batch may end with the buffer, or where the base offset of the next batch follows.
pub fn starts_with_complete_batch(bytes: &[u8]) -> bool {
    let Ok(header) = BatchHeader::parse(bytes) else { return false };
    if header.is_legacy() {
        return false;
    }
    let next_offset = header.next_offset().get().to_be_bytes();
    let may_end_at = |end: &usize| bytes[*end..].iter().zip(&next_offset).all(|(one, other)| one == other);
    let (mut crc, mut covered) = (crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi), CRC_START);
    (HEADER_BYTES..=bytes.len()).filter(may_end_at).any(|end| {
        crc.update(&bytes[covered..end]);
        covered = end;
        crc.finalize() == u64::from(header.crc)
    })
}

/// An iterator over the batches in a buffer. Stops after the first error.
#[derive(Clone, Debug)]
pub struct Batches<'a> {
    rest: &'a [u8],
}

impl<'a> Batches<'a> {
    /// Creates an iterator over the batches in `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<BatchRef<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let next = BatchRef::parse(self.rest);
        self.rest = match &next {
            Ok(batch) => &self.rest[batch.bytes.len()..],
            Err(_) => &[],
        };
        Some(next)
    }
}
