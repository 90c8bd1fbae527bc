//! Converts UTF-16 input, which Windows PowerShell writes by default, to UTF-8.

use std::io::{self, BufRead, Read};

/// The number of characters converted at once.
const CHARACTERS_PER_FILL: usize = 4_096;

/// A reader of UTF-8 on top of one of UTF-16.
pub struct Utf16Reader<R> {
    input: R,
    from_bytes: fn([u8; 2]) -> u16,
    converted: io::Cursor<Vec<u8>>,
}

impl<R: BufRead> Utf16Reader<R> {
    /// `input` is positioned after the byte order mark.
    pub fn new(input: R, is_little_endian: bool) -> Self {
        let from_bytes = if is_little_endian { u16::from_le_bytes } else { u16::from_be_bytes };
        Self { input, from_bytes, converted: io::Cursor::default() }
    }

    /// Converts characters up to the end of a line, so that an error does not discard earlier lines.
    fn fill(&mut self) -> io::Result<()> {
        let mut text = String::new();
        while text.len() < CHARACTERS_PER_FILL && !text.ends_with('\n') && !self.input.fill_buf()?.is_empty()
        {
            let first = self.code_unit()?;
            let second = if (0xd800..0xdc00).contains(&first) { Some(self.code_unit()?) } else { None };
            let decoded = char::decode_utf16([first].into_iter().chain(second)).next().and_then(Result::ok);
            text.push(decoded.ok_or_else(invalid)?);
        }
        self.converted = io::Cursor::new(text.into_bytes());
        Ok(())
    }

    fn code_unit(&mut self) -> io::Result<u16> {
        let mut bytes = [0; 2];
        match self.input.read_exact(&mut bytes) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(invalid()),
            read => read.map(|()| (self.from_bytes)(bytes)),
        }
    }
}

impl<R: BufRead> Read for Utf16Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.converted.fill_buf()?.is_empty() {
            self.fill()?;
        }
        self.converted.read(buffer)
    }
}

fn invalid() -> io::Error {
    io::Error::other("the input starts with a UTF-16 byte order mark, but is not valid UTF-16")
}
