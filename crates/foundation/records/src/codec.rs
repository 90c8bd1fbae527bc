//! The four compression codecs for record batches, with a limit on the decompressed size.
//!
//! Decompression does not trust the size that a frame declares. The output buffer grows with the data
//! actually produced, up to the caller's limit. A decompression bomb fails with [`CodecError::TooLarge`] and
//! uses no more memory than the limit.
//!
//! Produced batches are accepted only in frame formats that Kafka's consumers can read
//! ([`check_frame_format`]). Other formats that earlier versions accepted can still be read from existing
//! logs.

mod gzip;
mod lz4;
mod snappy;
mod zstandard;

use std::fmt;
use std::io::Read;

use model::ErrorCode;

/// The compression codec of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Codec {
    /// No compression.
    None,
    /// Gzip (RFC 1952).
    Gzip,
    /// Snappy with the framing of the xerial snappy-java library.
    Snappy,
    /// The LZ4 frame format.
    Lz4,
    /// Zstandard (RFC 8878, KIP-110).
    Zstd,
}

/// The reason data cannot be decompressed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The codec id is unknown.
    #[error("unknown compression codec {0}")]
    Unknown(i16),
    /// The data is not valid for the codec.
    #[error("corrupt {codec} data: {reason}")]
    Corrupt {
        /// The codec.
        codec: Codec,
        /// The decoder's error message.
        reason: String,
    },
    /// The content of a message of format 0 or 1 is invalid.
    #[error("invalid message of format 0 or 1: {0}")]
    Legacy(&'static str),
    /// The decompressed data exceeds the limit.
    #[error("the {codec} data decompresses to more than {output_max} bytes")]
    TooLarge {
        /// The codec.
        codec: Codec,
        /// The limit in bytes.
        output_max: usize,
    },
}

impl CodecError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Unknown(_) => ErrorCode::UnsupportedCompressionType,
            Self::Corrupt { .. } | Self::Legacy(_) => ErrorCode::CorruptMessage,
            Self::TooLarge { .. } => ErrorCode::MessageTooLarge,
        }
    }
}

/// A codec-specific compression level, from the topic's `compression.*.level`.
pub type Level = Option<i32>;

impl Codec {
    /// All codecs, ordered by id.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// Returns the codec for a batch's attribute bits.
    pub fn from_bits(bits: i16) -> Option<Self> {
        Self::ALL.get(usize::try_from(bits).ok()?).copied()
    }

    /// Returns the attribute bits.
    pub const fn bits(self) -> i16 {
        self as i16
    }

    /// Returns the name used in `compression.type`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// Looks up a codec by name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.name() == name)
    }
}

impl fmt::Display for Codec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Checks that Kafka's consumers can read this frame format. [`decompress`] is more lenient, because earlier
/// versions accepted and stored other formats.
pub fn check_frame_format(codec: Codec, input: &[u8]) -> Result<(), CodecError> {
    match codec {
        Codec::None | Codec::Gzip | Codec::Snappy => Ok(()),
        Codec::Lz4 => lz4::check(input),
        Codec::Zstd => zstandard::check(input),
    }
}

/// Decompresses `input` into at most `output_max` bytes.
pub fn decompress(codec: Codec, input: &[u8], output_max: usize) -> Result<Vec<u8>, CodecError> {
    match codec {
        Codec::None if input.len() <= output_max => Ok(input.to_vec()),
        Codec::None => Err(CodecError::TooLarge { codec, output_max }),
        Codec::Gzip => gzip::decompress(input, output_max),
        Codec::Snappy => snappy::decompress(input, output_max),
        Codec::Lz4 => lz4::decompress(input, output_max),
        Codec::Zstd => zstandard::decompress(input, output_max),
    }
}

/// Compresses `input` and appends it to `out`. A `level` of `None` selects Kafka's default. Snappy has no
/// levels.
pub fn compress(codec: Codec, level: Level, input: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError> {
    match codec {
        Codec::None => out.extend_from_slice(input),
        Codec::Gzip => gzip::compress(level, input, out)?,
        Codec::Snappy => snappy::compress(input, out)?,
        Codec::Lz4 => lz4::compress(level, input, out)?,
        Codec::Zstd => zstandard::compress(level, input, out)?,
    }
    Ok(())
}

/// Decompresses the value of a message of format 0 or 1 into at most `output_max` bytes.
pub(crate) fn decompress_legacy(
    codec: Codec,
    input: &[u8],
    output_max: usize,
) -> Result<Vec<u8>, CodecError> {
    if codec != Codec::Lz4 {
        return decompress(codec, input, output_max);
    }
    let mut frame = input.to_vec();
    lz4::set_header_checksum(&mut frame, false);
    decompress(codec, &frame, output_max)
}

/// Compresses the value of a message of format `magic`, which is 0 or 1.
pub(crate) fn compress_legacy(codec: Codec, magic: i8, input: &[u8]) -> Result<Vec<u8>, CodecError> {
    let mut out = Vec::new();
    compress(codec, None, input, &mut out)?;
    if codec == Codec::Lz4 {
        lz4::set_header_checksum(&mut out, magic == 0);
    }
    Ok(out)
}

/// The initial output capacity, as a multiple of the input size.
const EXPANSION_ESTIMATE: usize = 4;

fn read_bounded(
    codec: Codec,
    decoder: impl Read,
    input_len: usize,
    output_max: usize,
) -> Result<Vec<u8>, CodecError> {
    let mut out = Vec::with_capacity(input_len.saturating_mul(EXPANSION_ESTIMATE).min(output_max));
    // Read one byte past the limit to distinguish output that fits exactly from output that exceeds it.
    let limit = u64::try_from(output_max).unwrap_or(u64::MAX).saturating_add(1);
    match decoder.take(limit).read_to_end(&mut out) {
        Ok(_) if out.len() > output_max => Err(CodecError::TooLarge { codec, output_max }),
        Ok(_) => Ok(out),
        Err(error) => Err(CodecError::Corrupt { codec, reason: error.to_string() }),
    }
}

#[cfg(test)]
mod tests {
    use super::{Codec, CodecError, check_frame_format, compress, decompress};

    fn compressed(codec: Codec, input: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        compress(codec, None, input, &mut out).expect("compresses");
        out
    }

    fn sample(len: usize) -> Vec<u8> {
        let mut random = fastrand::Rng::with_seed(7);
        (0..len).map(|index| if index % 3 == 0 { random.u8(..) } else { b'a' }).collect()
    }

    #[test]
    fn data_round_trips_with_every_codec() {
        for codec in Codec::ALL {
            for len in [0, 1, 100, 32 << 10, 200_000] {
                let input = sample(len);
                assert_eq!(decompress(codec, &compressed(codec, &input), len), Ok(input), "{codec} of {len}");
            }
        }
    }

    #[test]
    fn decompression_bomb_stops_at_the_limit() {
        let zeroes = vec![0; 20 << 20];
        for codec in Codec::ALL.into_iter().skip(1) {
            let bomb = compressed(codec, &zeroes);
            let output_max = 1 << 20;
            assert_eq!(decompress(codec, &bomb, output_max), Err(CodecError::TooLarge { codec, output_max }));
        }
    }

    #[test]
    fn truncated_or_corrupt_data_fails_or_stays_within_bounds() {
        let input = sample(5_000);
        for codec in Codec::ALL.into_iter().skip(1) {
            let complete = compressed(codec, &input);
            for length in 0..complete.len() {
                // A decoder may treat a block boundary as the end of the data, but must not invent bytes.
                if let Ok(got) = decompress(codec, &complete[..length], 1 << 20) {
                    assert!(input.starts_with(&got), "{codec} truncated to {length} bytes");
                }
            }
            for position in 0..complete.len() {
                let mut changed = complete.clone();
                changed[position] ^= 0x55;
                if let Ok(got) = decompress(codec, &changed, 1 << 20) {
                    assert!(got.len() <= 1 << 20, "{codec} changed at {position}");
                }
            }
        }
    }

    /// Three records in about a hundred valid and invalid frame formats, with the result of producing each to
    /// Kafka 4.4.0. `accepted` means that Kafka's consumers could read it.
    const KAFKA_FRAME_FORMATS: &str = include_str!("codec/kafka_frame_formats.tsv");

    /// Formats that Kafka accepts and Kastle rejects: truncated data, and headers that violate the
    /// specification.
    const KNOWN_DIFFERENCES: [(Codec, &str); 4] = [
        (Codec::Gzip, "reserved flag"),
        (Codec::Zstd, "skippable cut behind"),
        (Codec::Zstd, "magic cut behind"),
        (Codec::Zstd, "second frame unfinished"),
    ];

    fn decode_hex(hex: &str) -> Vec<u8> {
        let digits = hex.trim_matches('-').as_bytes().chunks(2);
        digits.map(|pair| u8::from_str_radix(str::from_utf8(pair).expect("hex"), 16).expect("hex")).collect()
    }

    #[test]
    fn accepted_frame_formats_match_kafka() {
        let rows: Vec<(bool, Codec, &str, Vec<u8>)> = KAFKA_FRAME_FORMATS
            .lines()
            .map(|line| {
                let cells: Vec<&str> = line.split('\t').collect();
                let codec = Codec::from_name(cells[1]).expect("a codec");
                (cells[0] == "accepted", codec, cells[2], decode_hex(cells[3]))
            })
            .collect();
        let (_, _, _, plain) =
            rows.iter().find(|row| row.1 == Codec::Gzip && row.2 == "plain").expect("it exists");
        let records = decompress(Codec::Gzip, plain, 1 << 20).expect("complete");
        assert_eq!(records.len(), 42);
        let differences = rows.iter().filter(|(kafka_accepts, codec, _, sent)| {
            let read = check_frame_format(*codec, sent).and_then(|()| decompress(*codec, sent, 1 << 20));
            (read.as_ref() == Ok(&records)) != *kafka_accepts
        });
        let differences: Vec<(Codec, &str)> =
            differences.map(|&(_, codec, format, _)| (codec, format)).collect();
        assert_eq!(differences, KNOWN_DIFFERENCES);
    }

    #[test]
    fn stored_frames_in_a_rejected_format_are_still_readable() {
        let mut linked = Vec::new();
        let info = lz4_flex::frame::FrameInfo::new().block_mode(lz4_flex::frame::BlockMode::Linked);
        let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, &mut linked);
        std::io::Write::write_all(&mut encoder, &sample(200_000)).expect("in memory");
        encoder.finish().expect("in memory");
        let error = check_frame_format(Codec::Lz4, &linked).expect_err("the blocks are linked").to_string();
        assert!(error.contains("independent"), "{error}");
        assert_eq!(decompress(Codec::Lz4, &linked, 200_000), Ok(sample(200_000)));
    }

    #[test]
    fn every_level_round_trips_and_the_highest_compresses_better() {
        let text: Vec<u8> = (0..20_000u32).flat_map(|n| (n * n % 9_973).to_string().into_bytes()).collect();
        for (codec, levels) in [(Codec::Gzip, -1..=9), (Codec::Lz4, 1..=17), (Codec::Zstd, -5..=19)] {
            let sizes: Vec<usize> = levels
                .map(|level| {
                    let mut out = Vec::new();
                    compress(codec, Some(level), &text, &mut out).expect("compresses");
                    check_frame_format(codec, &out).expect("readable by Kafka's consumers");
                    assert_eq!(decompress(codec, &out, text.len()).as_ref(), Ok(&text), "{codec} {level}");
                    out.len()
                })
                .collect();
            let highest_level_size = sizes.last().expect("a level");
            assert!(sizes.iter().max() > Some(highest_level_size), "{codec}: {sizes:?}");
        }
    }
}
