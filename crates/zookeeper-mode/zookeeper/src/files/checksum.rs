//! A reader that tracks its position and checksum.

use std::io::{self, Read};

use adler2::Adler32;

/// Wraps a reader, and counts and checksums (Adler-32) the bytes that pass through.
pub(super) struct Adler32Reader<R> {
    input: R,
    checksum: Adler32,
    position: u64,
}

impl<R> Adler32Reader<R> {
    pub fn new(input: R) -> Self {
        Self { input, checksum: Adler32::new(), position: 0 }
    }

    /// Returns the number of bytes read.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the checksum of the bytes read.
    pub fn checksum(&self) -> i64 {
        i64::from(self.checksum.checksum())
    }
}

impl<R: Read> Read for Adler32Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        self.checksum.write_slice(&buffer[..length]);
        self.position += length as u64;
        Ok(length)
    }
}
