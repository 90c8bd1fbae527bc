//! Dotted names of Avro and Protobuf, and the accounting that bounds the work of qualifying names.

use crate::error::{Result, check_limit};
use crate::limits::{NAME_BYTES_MAX, QUALIFIED_BYTES_MAX};

/// Counts the bytes of the qualified names of one schema and its references.
#[derive(Debug, Default)]
pub struct Qualifier {
    bytes: usize,
}

impl Qualifier {
    /// Returns the full name of `name` in `scope`.
    pub fn qualify(&mut self, scope: &str, name: &str) -> Result<String> {
        self.count(join(scope, name))
    }

    /// Counts a name that the caller has qualified.
    pub fn count(&mut self, full_name: String) -> Result<String> {
        self.bytes += full_name.len();
        check_limit(full_name.len(), NAME_BYTES_MAX, "bytes in a name")?;
        check_limit(self.bytes, QUALIFIED_BYTES_MAX, "bytes in all qualified names")?;
        Ok(full_name)
    }
}

pub fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { [scope, ".", name].concat() }
}

/// Returns the scope, which may be empty, and the last part of a full name.
pub fn split(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or(("", full_name))
}
