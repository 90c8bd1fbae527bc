//! Jute, the encoding of ZooKeeper's protocol and files: big-endian numbers, and length-prefixed strings and
//! bytes.

use std::io::{self, ErrorKind, Read};

/// The limit on one value, which a compressed file could make huge. ZooKeeper's default limit is 1 MiB.
pub(crate) const VALUE_BYTES_MAX: u64 = 128 << 20;

/// Decodes Jute values.
pub struct JuteReader<R> {
    input: R,
}

impl<R: Read> JuteReader<R> {
    pub fn new(input: R) -> Self {
        Self { input }
    }

    pub fn input(&self) -> &R {
        &self.input
    }

    /// Appends the next `length` bytes to `bytes`, or fewer at the end of the input. Returns their number.
    pub(crate) fn up_to(&mut self, length: u64, bytes: &mut Vec<u8>) -> io::Result<usize> {
        self.input.by_ref().take(length).read_to_end(bytes)
    }

    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.input.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    pub fn byte(&mut self) -> io::Result<u8> {
        Ok(self.array::<1>()?[0])
    }

    pub fn int(&mut self) -> io::Result<i32> {
        Ok(i32::from_be_bytes(self.array()?))
    }

    pub fn long(&mut self) -> io::Result<i64> {
        Ok(i64::from_be_bytes(self.array()?))
    }

    /// Reads length-prefixed bytes; a length of -1 means null. Memory grows with the bytes read, not the
    /// declared length.
    pub fn optional_bytes(&mut self) -> io::Result<Option<Vec<u8>>> {
        let length = match self.int()? {
            -1 => return Ok(None),
            length => u64::try_from(length)
                .ok()
                .filter(|it| *it <= VALUE_BYTES_MAX)
                .ok_or_else(|| invalid(format!("invalid length {length}")))?,
        };
        let mut bytes = Vec::new();
        self.up_to(length, &mut bytes)?;
        if bytes.len() as u64 != length {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        Ok(Some(bytes))
    }

    pub fn bytes(&mut self) -> io::Result<Vec<u8>> {
        Ok(self.optional_bytes()?.unwrap_or_default())
    }

    pub fn text(&mut self) -> io::Result<String> {
        String::from_utf8(self.bytes()?).map_err(|_| invalid("a string is not valid UTF-8"))
    }

    /// Skips an ACL. The migration does not need ZooKeeper's ACLs.
    pub fn skip_acls(&mut self) -> io::Result<()> {
        for _ in 0..self.int()? {
            self.int()?;
            self.bytes()?;
            self.bytes()?;
        }
        Ok(())
    }
}

pub(crate) fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, message.into())
}

/// A builder that appends Jute values to a buffer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JuteWriter(pub Vec<u8>);

impl JuteWriter {
    pub fn byte(mut self, value: u8) -> Self {
        self.0.push(value);
        self
    }

    pub fn int(mut self, value: i32) -> Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    pub fn long(mut self, value: i64) -> Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    pub fn bytes(mut self, bytes: &[u8]) -> Self {
        self = self.int(i32::try_from(bytes.len()).expect("a znode is smaller than 2 GiB"));
        self.0.extend(bytes);
        self
    }

    pub fn text(self, text: &str) -> Self {
        self.bytes(text.as_bytes())
    }

    pub fn append(mut self, other: &Self) -> Self {
        self.0.extend(&other.0);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::{JuteReader, JuteWriter};

    #[test]
    fn values_round_trip_and_truncated_input_is_rejected() {
        let written = JuteWriter::default().byte(1).int(-2).long(1 << 40).text("é").bytes(&[0, 255]).int(-1);
        let read = |bytes: &[u8]| {
            let mut jute = JuteReader::new(bytes);
            let numbers = (jute.byte()?, jute.int()?, jute.long()?);
            std::io::Result::Ok((numbers, jute.text()?, jute.bytes()?, jute.optional_bytes()?))
        };
        let expected = ((1, -2, 1 << 40), "é".to_owned(), vec![0, 255], None);
        assert_eq!(read(&written.0).expect("whole"), expected);
        for length in 0..written.0.len() {
            assert!(read(&written.0[..length]).is_err(), "{length}");
        }
    }

    #[test]
    fn a_huge_or_negative_length_is_rejected() {
        let huge = JuteWriter::default().int(i32::MAX);
        assert!(JuteReader::new(huge.0.as_slice()).bytes().is_err());
        assert!(JuteReader::new(JuteWriter::default().int(-2).0.as_slice()).bytes().is_err());
    }
}
