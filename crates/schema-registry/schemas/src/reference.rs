//! A schema that another schema refers to.

use crate::InvalidSchema;

/// A resolved reference. Its schema has the format of the schema that refers to it.
#[derive(Clone, Copy, Debug)]
pub struct Reference<'a> {
    /// An Avro full name, an import path or a `$ref` URL.
    pub name: &'a str,
    pub text: &'a str,
}

impl Reference<'_> {
    /// Adds this reference's name to an error in its text.
    pub(crate) fn locate(&self, error: InvalidSchema) -> InvalidSchema {
        error.within(format_args!("reference '{}'", self.name))
    }
}
