//! The fields of every message across all its versions, generated from the API schemas.

use crate::messages::ApiKey;

/// The open end of a version range.
const LATEST: i16 = i16::MAX;

/// A message or a nested struct.
pub(super) struct Shape {
    /// The size of the Rust type, which holds the fields of all versions.
    pub memory: usize,
    pub fields: &'static [Field],
}

pub(super) struct Field {
    pub name: &'static str,
    /// The type of the field, or of its elements if it is an array.
    pub element: Type,
    pub is_array: bool,
    pub tag: Option<u32>,
    versions: (i16, i16),
    nullable: Option<(i16, i16)>,
}

#[derive(Clone, Copy)]
pub(super) enum Type {
    /// A value of this many bytes, both encoded and in memory.
    Fixed(usize),
    Text,
    Bytes,
    Struct(&'static Shape),
}

impl Field {
    pub fn is_in(&self, version: i16) -> bool {
        (self.versions.0..=self.versions.1).contains(&version)
    }

    pub fn is_nullable_in(&self, version: i16) -> bool {
        self.nullable.is_some_and(|(first, last)| (first..=last).contains(&version))
    }

    const fn array(self) -> Self {
        Self { is_array: true, ..self }
    }

    const fn tag(self, tag: u32) -> Self {
        Self { tag: Some(tag), ..self }
    }

    const fn versions(self, first: i16, last: i16) -> Self {
        Self { versions: (first, last), ..self }
    }

    const fn nullable(self, first: i16, last: i16) -> Self {
        Self { nullable: Some((first, last)), ..self }
    }
}

const fn field(name: &'static str, element: Type) -> Field {
    Field { name, element, is_array: false, tag: None, versions: (0, LATEST), nullable: None }
}

/// The shapes of an API's request and response.
pub(super) fn of(api: ApiKey) -> (&'static Shape, &'static Shape) {
    generated::shapes(api)
}

#[allow(unused_qualifications, reason = "generated code")]
mod generated {
    use super::{LATEST, Shape, Type, field};
    use crate::messages::*;

    include!("../generated/shapes.rs");
}
