//! A bounds-checked reader over a byte slice.

use super::{ARRAY_ELEMENTS_MAX, DecodeError, Form, TAGS_MAX};

/// A byte slice and a read position.
#[derive(Debug)]
pub struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    /// The current position.
    pub fn at(&self) -> usize {
        self.at
    }

    /// The number of remaining bytes.
    pub fn left(&self) -> usize {
        self.bytes.len() - self.at
    }

    /// The bytes not yet read.
    pub fn rest(&self) -> &'a [u8] {
        &self.bytes[self.at..]
    }

    /// Consumes the next `count` bytes.
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], DecodeError> {
        let Some(taken) = self.rest().get(..count) else {
            return Err(DecodeError::Truncated { at: self.at, needed: count, left: self.left() });
        };
        self.at += count;
        Ok(taken)
    }

    /// Consumes the next `N` bytes.
    pub fn take_array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        Ok(self.take(N)?.try_into().expect("take returns exactly N bytes"))
    }

    /// Consumes an unsigned varint: seven bits per byte, least significant first.
    pub fn varint(&mut self) -> Result<u32, DecodeError> {
        let start = self.at;
        let mut value: u64 = 0;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.take_array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return u32::try_from(value).map_err(|_| DecodeError::Varint { at: start });
            }
        }
        Err(DecodeError::Varint { at: start })
    }

    /// Checks that no bytes remain.
    pub fn finish(&self) -> Result<(), DecodeError> {
        match self.left() {
            0 => Ok(()),
            left => Err(DecodeError::Trailing { at: self.at, left }),
        }
    }

    /// Reads the length of a string, bytes or array, or `None` for null. Flexible versions store a varint of the length
    /// plus one. In other versions, `fixed` reads it.
    pub(crate) fn length(
        &mut self,
        form: Form,
        fixed: impl FnOnce(&mut Self) -> Result<i32, DecodeError>,
    ) -> Result<Option<usize>, DecodeError> {
        let at = self.at;
        let length = if form.flexible { i64::from(self.varint()?) - 1 } else { i64::from(fixed(self)?) };
        match length {
            -1 => Ok(None),
            length => usize::try_from(length).map(Some).map_err(|_| DecodeError::Negative { at, length }),
        }
    }

    /// Reads the count of an array whose elements take at least `size_min` bytes each.
    pub(crate) fn count(&mut self, form: Form, size_min: usize) -> Result<Option<usize>, DecodeError> {
        let at = self.at;
        let fixed = |reader: &mut Self| Ok(i32::from_be_bytes(reader.take_array()?));
        let Some(count) = self.length(form, fixed)? else { return Ok(None) };
        let max = ARRAY_ELEMENTS_MAX.min(self.left() / size_min.max(1));
        if count > max { Err(DecodeError::Count { at, count, max }) } else { Ok(Some(count)) }
    }

    /// Consumes the tagged fields. `known` decodes a field and returns `true`, or returns `false` for a tag from a newer
    /// writer, which is skipped (KIP-482).
    pub fn tags(
        &mut self,
        form: Form,
        mut known: impl FnMut(u32, &mut Reader<'_>) -> Result<bool, DecodeError>,
    ) -> Result<(), DecodeError> {
        if !form.flexible {
            return Ok(());
        }
        let at = self.at;
        let count = self.varint()? as usize;
        // A tagged field takes two bytes at least: its tag and its size.
        let max = TAGS_MAX.min(self.left() / 2);
        if count > max {
            return Err(DecodeError::Count { at, count, max });
        }
        for _ in 0..count {
            let tag = self.varint()?;
            let size = self.varint()? as usize;
            let start = self.at;
            self.take(size)?;
            // Keep error positions relative to the whole record.
            let mut field = Reader { bytes: &self.bytes[..self.at], at: start };
            if known(tag, &mut field)? {
                field.finish()?;
            }
        }
        Ok(())
    }
}
