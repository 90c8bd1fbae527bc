//! Writes a decoded value as JSON, within limits on its size and nesting.

use serde::Serialize;

use crate::{FormatError, FormatResult};

/// The largest text. Field names and defaults come from the schema, so a short value can have a long text.
const TEXT_BYTES_MAX: usize = 16 << 20;
/// The deepest nesting of objects and arrays. The decoders recurse once per level, so this protects the stack.
pub const DEPTH_MAX: usize = 500;

/// Returns the text that `write` produces.
pub fn write(write: impl FnOnce(&mut JsonWriter) -> FormatResult) -> FormatResult<String> {
    let text = JsonWriter::default().capture(write)?;
    String::from_utf8(text).map_err(FormatError::new)
}

/// Writes compact JSON, and adds the commas.
#[derive(Default)]
pub struct JsonWriter {
    text: Vec<u8>,
    /// The bytes written so far, including those of captured values.
    size_bytes: usize,
    depth: usize,
}

impl JsonWriter {
    /// Writes nothing if `value` cannot be serialized.
    pub fn value(&mut self, value: impl Serialize) -> FormatResult {
        let start = self.text.len();
        self.separate();
        if let Err(error) = serde_json::to_writer(&mut self.text, &value) {
            self.text.truncate(start);
            return Err(FormatError::new(error));
        }
        self.count(self.text.len() - start)
    }

    /// Starts a member of an object. Its value must follow.
    pub fn key(&mut self, name: &str) -> FormatResult<&mut Self> {
        self.value(name)?;
        self.text.push(b':');
        self.count(1).map(|()| self)
    }

    pub fn object(&mut self, members: impl FnOnce(&mut Self) -> FormatResult) -> FormatResult {
        self.nest(*b"{}", members)
    }

    pub fn array(&mut self, items: impl FnOnce(&mut Self) -> FormatResult) -> FormatResult {
        self.nest(*b"[]", items)
    }

    /// Returns the text of a value instead of appending it, so that values can be reordered.
    pub fn capture(&mut self, value: impl FnOnce(&mut Self) -> FormatResult) -> FormatResult<Vec<u8>> {
        let outer = std::mem::take(&mut self.text);
        value(self)?;
        Ok(std::mem::replace(&mut self.text, outer))
    }

    /// Appends a result of [`Self::capture`] after a key.
    pub fn append(&mut self, captured: &[u8]) {
        self.text.extend_from_slice(captured);
    }

    fn nest(
        &mut self,
        [open, close]: [u8; 2],
        content: impl FnOnce(&mut Self) -> FormatResult,
    ) -> FormatResult {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(FormatError::new(format!("it is nested more than {DEPTH_MAX} levels deep")));
        }
        self.separate();
        self.text.push(open);
        content(self)?;
        self.text.push(close);
        self.depth -= 1;
        self.count(3)
    }

    fn separate(&mut self) {
        if self.text.last().is_some_and(|last| !matches!(last, b'{' | b'[' | b':')) {
            self.text.push(b',');
        }
    }

    fn count(&mut self, bytes: usize) -> FormatResult {
        self.size_bytes += bytes;
        if self.size_bytes > TEXT_BYTES_MAX {
            return Err(FormatError::new(format!("its text is larger than {} MiB", TEXT_BYTES_MAX >> 20)));
        }
        Ok(())
    }
}
