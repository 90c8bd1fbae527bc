//! Single-shot Zstandard compression with thread-local contexts.
//!
//! A streaming decoder allocates the window that a frame declares, up to 128 MiB, and the Java client at
//! level 22 declares the maximum even for a tiny batch. Single-shot decompression needs no window, so memory
//! use depends only on the output size.

use std::cell::RefCell;

use zstd::zstd_safe::{CCtx, DCtx, find_frame_compressed_size, get_error_name, get_frame_content_size};

use crate::codec::{Codec, CodecError, EXPANSION_ESTIMATE, Level};

const LEVEL: i32 = 3;
/// `ZSTD_error_dstSize_tooSmall`. zstd guarantees that this value is stable.
const OUTPUT_TOO_SMALL: usize = 0usize.wrapping_sub(70);
/// A declared content size is trusted up to this multiple of the input size. Otherwise the buffer grows as
/// needed.
const EXPANSION_TRUSTED: usize = 32;
/// The minimum estimate of the output size, which avoids retries for small inputs.
const INITIAL_OUTPUT_BYTES: usize = 4 << 10;

/// The largest window that Kafka's consumers can decode. zstd uses a larger one only if configured to.
const WINDOW_BYTES_MAX: u64 = 1 << 27;
const MAGIC: [u8; 4] = 0xFD2F_B528_u32.to_le_bytes();

thread_local! {
    // The contexts only cache buffers; no state carries over between calls.
    static DECODER: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
    static ENCODER: RefCell<CCtx<'static>> = RefCell::new(CCtx::create());
}

/// Checks that Kafka's consumers can read the frames, without decompressing them.
pub(super) fn check(input: &[u8]) -> Result<(), CodecError> {
    let mut rest = input;
    while !rest.is_empty() {
        if window_bytes(rest).is_some_and(|window| window > WINDOW_BYTES_MAX) {
            let reason = "the window size exceeds 128 MiB, which Kafka's consumers do not support".to_owned();
            return Err(CodecError::Corrupt { codec: Codec::Zstd, reason });
        }
        rest = &rest[find_frame_compressed_size(rest).map_err(corrupt)?..];
    }
    Ok(())
}

/// Returns the window size of the first frame, or `None` if there is no frame or it is a skippable one.
fn window_bytes(frame: &[u8]) -> Option<u64> {
    const IS_SINGLE_SEGMENT: u8 = 0b0010_0000;
    let &[descriptor, window, ..] = frame.strip_prefix(&MAGIC)? else { return None };
    if descriptor & IS_SINGLE_SEGMENT != 0 {
        return get_frame_content_size(frame).ok().flatten();
    }
    let base = 1u64 << (10 + (window >> 3));
    Some(base + base / 8 * u64::from(window & 7))
}

pub(super) fn decompress(input: &[u8], output_max: usize) -> Result<Vec<u8>, CodecError> {
    let mut capacity = initial_capacity(input).min(output_max);
    loop {
        // Allocate a new buffer instead of growing the old one, whose contents need not be copied.
        let mut out = Vec::with_capacity(capacity);
        match DECODER.with_borrow_mut(|context| context.decompress(&mut out, input)) {
            Ok(_) if out.len() > output_max => return Err(too_large(output_max)),
            Ok(_) => return Ok(out),
            Err(OUTPUT_TOO_SMALL) if capacity >= output_max => return Err(too_large(output_max)),
            Err(OUTPUT_TOO_SMALL) => capacity = capacity.saturating_mul(2).min(output_max),
            Err(code) => return Err(corrupt(code)),
        }
    }
}

pub(super) fn compress(level: Level, input: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError> {
    let mut compressed = Vec::with_capacity(zstd::zstd_safe::compress_bound(input.len()));
    ENCODER
        .with_borrow_mut(|context| context.compress(&mut compressed, input, level.unwrap_or(LEVEL)))
        .map_err(corrupt)?;
    out.extend_from_slice(&compressed);
    Ok(())
}

/// Returns the declared content size if it is plausible, and otherwise an estimate. The Java client declares
/// none.
fn initial_capacity(input: &[u8]) -> usize {
    let estimate = input.len().saturating_mul(EXPANSION_ESTIMATE).max(INITIAL_OUTPUT_BYTES);
    let trusted_max = input.len().saturating_mul(EXPANSION_TRUSTED).max(INITIAL_OUTPUT_BYTES);
    let declared = get_frame_content_size(input).ok().flatten();
    let declared = declared.and_then(|declared| usize::try_from(declared).ok());
    // A skippable frame declares size 0 but may be followed by other frames, and doubling 0 would never grow.
    declared.filter(|declared| (1..=trusted_max).contains(declared)).unwrap_or(estimate)
}

fn too_large(output_max: usize) -> CodecError {
    CodecError::TooLarge { codec: Codec::Zstd, output_max }
}

fn corrupt(code: usize) -> CodecError {
    CodecError::Corrupt { codec: Codec::Zstd, reason: get_error_name(code).to_owned() }
}

#[cfg(test)]
mod tests {
    use super::decompress;
    use crate::codec::CodecError;

    /// Builds a frame with a 128 MiB window, no content size, and one RLE block of `size` zeros.
    fn frame_with_the_largest_window(size: u32) -> Vec<u8> {
        let block = (size << 3) | 0b011;
        let mut frame = vec![0x28, 0xb5, 0x2f, 0xfd, 0x00, (27 - 10) << 3];
        frame.extend_from_slice(&block.to_le_bytes()[..3]);
        frame.push(0);
        frame
    }

    #[test]
    fn frame_with_the_largest_window_allocates_only_its_output() {
        let frame = frame_with_the_largest_window(5_000);
        let out = decompress(&frame, 1 << 20).expect("the Java client writes such frames at level 22");
        assert_eq!(out, [0; 5_000]);
        assert!(out.capacity() <= 10_000, "{} bytes were allocated", out.capacity());
    }

    #[test]
    fn output_limit_is_exact() {
        let frame = frame_with_the_largest_window(5_000);
        assert!(decompress(&frame, 5_000).is_ok());
        let error = decompress(&frame, 4_999);
        assert!(matches!(error, Err(CodecError::TooLarge { output_max: 4_999, .. })), "{error:?}");
    }

    #[test]
    fn frames_after_a_skippable_frame_are_read() {
        // A skippable frame reports a content size of 0.
        let skipped = [0x50, 0x2a, 0x4d, 0x18, 3, 0, 0, 0, b'a', b'b', b'c'];
        let frames = [&skipped, frame_with_the_largest_window(5_000).as_slice()].concat();
        assert_eq!(decompress(&frames, 1 << 20), Ok(vec![0; 5_000]));
    }

    #[test]
    fn implausible_content_size_is_not_allocated() {
        // A single-segment frame that declares 64 GiB in an 8-byte content size and has one empty block.
        let mut frame = vec![0x28, 0xb5, 0x2f, 0xfd, 0xe0];
        frame.extend_from_slice(&(64u64 << 30).to_le_bytes());
        frame.extend_from_slice(&[1, 0, 0]);
        assert!(super::initial_capacity(&frame) <= super::INITIAL_OUTPUT_BYTES);
        assert!(decompress(&frame, 1 << 20).is_err());
    }
}
