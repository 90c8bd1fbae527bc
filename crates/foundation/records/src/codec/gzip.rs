//! Gzip compression, with support for concatenated members and trailing bytes.
//!
//! Kafka uses Java's decoder, which treats the bytes after a member as another member only if they start with
//! a complete header, and ignores them otherwise. Some clients rely on this and leave zero padding in their
//! buffers.

use std::io::{Read, Write};

use flate2::bufread::GzDecoder;

use crate::codec::{Codec, CodecError, EXPANSION_ESTIMATE, Level};

const LEVEL: u32 = 6;
/// The size of a member's header (10 bytes) and trailer (8 bytes). Trailing data up to this size is ignored.
const TRAILING_BYTES_MAX: usize = 18;

pub(super) fn decompress(input: &[u8], output_max: usize) -> Result<Vec<u8>, CodecError> {
    let mut out = Vec::with_capacity(input.len().saturating_mul(EXPANSION_ESTIMATE).min(output_max));
    let mut member = GzDecoder::new(input);
    loop {
        // Read one byte past the limit to distinguish output that fits exactly from output that exceeds it.
        let limit = u64::try_from(output_max - out.len()).unwrap_or(u64::MAX).saturating_add(1);
        (&mut member).take(limit).read_to_end(&mut out).map_err(corrupt)?;
        if out.len() > output_max {
            return Err(CodecError::TooLarge { codec: Codec::Gzip, output_max });
        }
        let rest = member.into_inner();
        member = GzDecoder::new(rest);
        if rest.len() <= TRAILING_BYTES_MAX || member.header().is_none() {
            return Ok(out);
        }
    }
}

pub(super) fn compress(level: Level, input: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError> {
    let level = level.and_then(|level| u32::try_from(level).ok()).unwrap_or(LEVEL);
    let mut encoder = flate2::write::GzEncoder::new(out, flate2::Compression::new(level.min(9)));
    encoder.write_all(input).map_err(corrupt)?;
    encoder.finish().map_err(corrupt)?;
    Ok(())
}

fn corrupt(error: std::io::Error) -> CodecError {
    CodecError::Corrupt { codec: Codec::Gzip, reason: error.to_string() }
}
