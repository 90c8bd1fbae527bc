//! Splits a byte stream into length-prefixed frames.

use std::io;

use bytes::{Buf, Bytes, BytesMut};

use crate::jute::invalid;

/// The size limit of a response. The names of 500,000 topics take about 50 MiB, and servers do not limit what
/// they send.
pub(super) const RESPONSE_BYTES_MAX: usize = 128 << 20;
/// The size limit of the connect response, which normally has 41 bytes.
pub(super) const CONNECT_RESPONSE_BYTES_MAX: usize = 1 << 10;

/// The space reserved for each read. The buffer grows with the bytes received, not with a declared length.
const READ_BYTES: usize = 64 << 10;

/// A buffer of received bytes that have not been returned as frames yet.
#[derive(Default)]
pub(super) struct FrameBuffer {
    received: BytesMut,
}

impl FrameBuffer {
    /// Returns the buffer to read into, with spare capacity.
    pub fn read_buffer(&mut self) -> &mut BytesMut {
        self.received.reserve(READ_BYTES);
        &mut self.received
    }

    /// Returns the next frame if it is complete.
    pub fn next(&mut self, bytes_max: usize) -> io::Result<Option<Bytes>> {
        let Some(&head) = self.received.first_chunk::<4>() else { return Ok(None) };
        let length = i32::from_be_bytes(head);
        let length = usize::try_from(length).ok().filter(|&length| length <= bytes_max).ok_or_else(|| {
            let limit = bytes_max >> 10;
            invalid(format!("the frame has a length of {length}, but at most {limit} KiB are allowed"))
        })?;
        if self.received.len() < 4 + length {
            return Ok(None);
        }
        self.received.advance(4);
        Ok(Some(self.received.split_to(length).freeze()))
    }

    /// Returns the buffered bytes, for error messages.
    pub fn received(&self) -> &[u8] {
        &self.received
    }
}

#[cfg(test)]
mod tests {
    use super::FrameBuffer;
    use crate::jute::JuteWriter;

    #[test]
    fn frames_are_reassembled_from_chunks_of_any_size() {
        let bytes = JuteWriter::default().bytes(b"first").bytes(b"").bytes(b"third").0;
        for size in 1..=bytes.len() {
            let (mut frames, mut decoded) = (FrameBuffer::default(), Vec::new());
            for part in bytes.chunks(size) {
                frames.read_buffer().extend_from_slice(part);
                while let Some(frame) = frames.next(5).expect("in bounds") {
                    decoded.push(frame);
                }
            }
            assert_eq!(decoded, ["first", "", "third"], "{size}");
        }
    }

    #[test]
    fn an_invalid_length_is_rejected_before_the_body_arrives() {
        for length in [6, i32::MAX, -1] {
            let mut frames = FrameBuffer::default();
            frames.read_buffer().extend_from_slice(&length.to_be_bytes());
            assert!(frames.next(5).is_err(), "{length}");
        }
    }
}
