//! Splits the bytes of a connection into Produce responses, many per read.

use std::io::Read;

use anyhow::{Context, Result, ensure};

/// Larger than any Produce response of the scenarios.
const BUFFER_BYTES: usize = 64 << 10;

/// The bytes that were read and not yet returned.
pub struct ResponseBuffer {
    bytes: Vec<u8>,
    start: usize,
    end: usize,
}

impl ResponseBuffer {
    /// Creates an empty buffer.
    pub fn new() -> Self {
        Self { bytes: vec![0; BUFFER_BYTES], start: 0, end: 0 }
    }

    /// Reads once from `stream`.
    pub fn fill(&mut self, mut stream: impl Read) -> Result<()> {
        self.bytes.copy_within(self.start..self.end, 0);
        (self.start, self.end) = (0, self.end - self.start);
        let read = stream.read(&mut self.bytes[self.end..]).context("no response")?;
        ensure!(read > 0, "the server closed a connection");
        self.end += read;
        Ok(())
    }

    /// Removes the next frame, including its length prefix, if it is complete.
    pub fn pop(&mut self) -> Option<&[u8]> {
        let unread = &self.bytes[self.start..self.end];
        let frame = unread.get(..4 + u32::from_be_bytes(*unread.first_chunk()?) as usize)?;
        self.start += frame.len();
        Some(frame)
    }
}

#[cfg(test)]
mod tests {
    use super::ResponseBuffer;

    #[test]
    fn frames_are_found_wherever_a_read_ends() {
        let bytes = [0, 0, 0, 1, 7, 0, 0, 0, 2, 8, 9];
        for size in 1..=bytes.len() {
            let (mut buffer, mut frames) = (ResponseBuffer::new(), Vec::new());
            for chunk in bytes.chunks(size) {
                buffer.fill(chunk).expect("a read");
                frames.extend(std::iter::from_fn(|| buffer.pop().map(<[u8]>::to_vec)));
            }
            assert_eq!(frames, [&bytes[..5], &bytes[5..]]);
        }
    }
}
