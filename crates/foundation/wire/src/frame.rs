//! Kafka's framing: a four-byte length, followed by that many bytes.
//!
//! The length is untrusted, so it is validated before anything is allocated. The caller does the socket IO.

/// The size of the length prefix.
pub const LENGTH_BYTES: usize = 4;

/// The largest request frame: Kafka's default for `socket.request.max.bytes`.
pub const FRAME_BYTES_MAX: usize = 100 << 20;

/// The largest request frame before authentication. It fits any SASL token, and a thousand unauthenticated clients
/// cannot exhaust memory with it.
pub const FRAME_BYTES_MAX_UNAUTHENTICATED: usize = 512 << 10;

/// An invalid frame length.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The length is negative.
    #[error("the frame length {0} is negative")]
    Negative(i32),
    /// The length exceeds the limit of this connection.
    #[error("the frame length {length} exceeds the limit of {max} bytes")]
    TooLong {
        /// The declared length.
        length: usize,
        /// The limit.
        max: usize,
    },
}

/// Decodes a length prefix and checks it against `max`.
pub fn length(length: [u8; LENGTH_BYTES], max: usize) -> Result<usize, FrameError> {
    let length = i32::from_be_bytes(length);
    let length = usize::try_from(length).map_err(|_| FrameError::Negative(length))?;
    if length > max {
        return Err(FrameError::TooLong { length, max });
    }
    Ok(length)
}

/// A frame that is being written at the end of a buffer. Its length is filled in when it ends.
#[derive(Debug)]
#[must_use = "a frame that does not end has no length"]
pub struct OpenFrame {
    start: usize,
}

impl OpenFrame {
    /// Begins a frame at the end of `out`.
    pub fn begin(out: &mut Vec<u8>) -> Self {
        let start = out.len();
        out.extend_from_slice(&[0; LENGTH_BYTES]);
        Self { start }
    }

    /// Fills in the length: everything written so far, plus `more_bytes` that are sent separately (file ranges).
    /// If that overflows the length prefix, removes the frame from `out` and returns `None`.
    pub fn end(self, out: &mut Vec<u8>, more_bytes: usize) -> Option<usize> {
        let body = out.len() - self.start - LENGTH_BYTES;
        let total = body.checked_add(more_bytes).and_then(|total| i32::try_from(total).ok());
        match total {
            Some(total) => {
                out[self.start..self.start + LENGTH_BYTES].copy_from_slice(&total.to_be_bytes());
                Some(body + more_bytes)
            }
            None => {
                out.truncate(self.start);
                None
            }
        }
    }

    /// Removes the frame from `out`.
    pub fn abandon(self, out: &mut Vec<u8>) {
        out.truncate(self.start);
    }
}

#[cfg(test)]
mod tests {
    use super::{FrameError, OpenFrame, length};

    #[test]
    fn negative_and_oversized_lengths_are_rejected() {
        assert_eq!(length([0, 0, 0, 0], 10), Ok(0));
        assert_eq!(length([0, 0, 0, 10], 10), Ok(10));
        assert_eq!(length([0, 0, 0, 11], 10), Err(FrameError::TooLong { length: 11, max: 10 }));
        assert_eq!(length([0xff; 4], 10), Err(FrameError::Negative(-1)));
        assert_eq!(length([0x80, 0, 0, 0], usize::MAX), Err(FrameError::Negative(i32::MIN)));
        // The first bytes of an HTTP request and of a TLS ClientHello, which port scanners send.
        assert!(length(*b"GET ", 100 << 20).is_err());
        assert!(length([0x16, 3, 1, 2], 100 << 20).is_err());
    }

    #[test]
    fn ending_a_frame_fills_in_its_length() {
        let mut out = vec![7];
        let frame = OpenFrame::begin(&mut out);
        out.extend_from_slice(b"abc");
        assert_eq!(frame.end(&mut out, 2), Some(5));
        assert_eq!(out, [7, 0, 0, 0, 5, b'a', b'b', b'c']);
    }

    #[test]
    fn an_oversized_frame_is_removed_from_the_buffer() {
        let mut out = vec![7];
        let frame = OpenFrame::begin(&mut out);
        out.push(1);
        assert_eq!(frame.end(&mut out, i32::MAX as usize), None);
        assert_eq!(out, [7]);
    }
}
