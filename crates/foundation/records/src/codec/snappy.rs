//! Snappy compression with the xerial framing that Kafka's clients use.
//!
//! ```text
//! 0x82 "SNAPPY" 0x00 | version i32 | compatible version i32 | { length i32 | raw snappy block }*
//! ```
//!
//! Some clients send a single raw block instead; both forms are accepted. As in the Java library, streams may
//! be concatenated, and trailing bytes that are too few for a length field are ignored.

use crate::codec::{Codec, CodecError};

const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const VERSION: i32 = 1;
const HEADER_BYTES: usize = 16;
/// The uncompressed size of each written block, the same as in the Java library.
const BLOCK_BYTES: usize = 32 << 10;

pub(super) fn compress(input: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError> {
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&VERSION.to_be_bytes());
    out.extend_from_slice(&VERSION.to_be_bytes());
    let mut encoder = snap::raw::Encoder::new();
    for block in input.chunks(BLOCK_BYTES) {
        let compressed = encoder.compress_vec(block).map_err(|error| corrupt(error.to_string()))?;
        let length = i32::try_from(compressed.len()).expect("a 32 KiB block fits in an i32");
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(&compressed);
    }
    Ok(())
}

pub(super) fn decompress(input: &[u8], output_max: usize) -> Result<Vec<u8>, CodecError> {
    let mut out = Vec::new();
    if !input.starts_with(&MAGIC) {
        append_block(input, output_max, &mut out)?;
        return Ok(out);
    }
    let mut rest = skip_header(input)?;
    while let Some((length, after)) = rest.split_first_chunk() {
        if rest.starts_with(&MAGIC) {
            rest = skip_header(rest)?;
            continue;
        }
        let length =
            usize::try_from(i32::from_be_bytes(*length)).map_err(|_| corrupt("negative block length"))?;
        let (block, after) = after.split_at_checked(length).ok_or_else(|| corrupt("a block is truncated"))?;
        append_block(block, output_max, &mut out)?;
        rest = after;
    }
    Ok(out)
}

/// Returns the bytes after the stream header.
fn skip_header(stream: &[u8]) -> Result<&[u8], CodecError> {
    stream.get(HEADER_BYTES..).ok_or_else(|| corrupt("the stream header is truncated"))
}

/// Bounds the size that a block may declare before memory is allocated for it. Snappy compresses at most
/// about 21:1 (a 3-byte copy yields 64 bytes).
const EXPANSION_MAX: usize = 22;

fn append_block(block: &[u8], output_max: usize, out: &mut Vec<u8>) -> Result<(), CodecError> {
    let declared = snap::raw::decompress_len(block).map_err(|error| corrupt(error.to_string()))?;
    if declared > output_max - out.len() {
        return Err(CodecError::TooLarge { codec: Codec::Snappy, output_max });
    }
    if declared > block.len().saturating_mul(EXPANSION_MAX) {
        return Err(corrupt("a block declares an impossible uncompressed size"));
    }
    let start = out.len();
    out.resize(start + declared, 0);
    snap::raw::Decoder::new()
        .decompress(block, &mut out[start..])
        .map_err(|error| corrupt(error.to_string()))?;
    Ok(())
}

fn corrupt(reason: impl Into<String>) -> CodecError {
    CodecError::Corrupt { codec: Codec::Snappy, reason: reason.into() }
}
