//! The layout of a message in one version, derived from its shape on first use.
//!
//! A layout holds only the fields of its version, so validation needs no version checks.

use std::sync::OnceLock;

use super::shape::{self, Shape, Type};
use crate::messages::ApiKey;

/// An upper bound on API keys.
const KEYS: usize = 128;

/// The layouts of each message, by API key, starting at its lowest version.
static REQUESTS: [OnceLock<Vec<Layout>>; KEYS] = [const { OnceLock::new() }; KEYS];
static RESPONSES: [OnceLock<Vec<Layout>>; KEYS] = [const { OnceLock::new() }; KEYS];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Request,
    Response,
}

/// A struct in one version.
#[derive(Debug)]
pub(super) struct Layout {
    /// The untagged fields, in encoding order.
    pub fields: Vec<Field>,
    pub tagged: Vec<(u32, Field)>,
    pub flexible: bool,
    /// The minimum encoded size.
    wire_min: usize,
    /// The size of the Rust type.
    memory: usize,
}

#[derive(Debug)]
pub(super) struct Field {
    pub name: &'static str,
    pub kind: Kind,
    pub nullable: bool,
}

#[derive(Debug)]
pub(super) enum Kind {
    /// A value of this many bytes, both encoded and in memory.
    Fixed(usize),
    Text,
    Bytes,
    Array(Box<Kind>),
    Struct(Layout),
}

impl Kind {
    /// The minimum encoded size.
    pub fn wire_min(&self, flexible: bool) -> usize {
        match self {
            Self::Fixed(size) => *size,
            Self::Struct(layout) => layout.wire_min,
            Self::Text | Self::Bytes | Self::Array(_) if flexible => 1,
            Self::Text => 2,
            Self::Bytes | Self::Array(_) => 4,
        }
    }

    /// The size in memory, excluding heap data.
    pub fn memory(&self) -> usize {
        match self {
            Self::Fixed(size) => *size,
            Self::Text | Self::Bytes => size_of::<bytes::Bytes>(),
            Self::Array(_) => size_of::<Vec<u8>>(),
            Self::Struct(layout) => layout.memory,
        }
    }
}

/// The layout of a message, or `None` if it does not have this version.
pub(super) fn of(direction: Direction, api: ApiKey, version: i16) -> Option<&'static Layout> {
    let cache = match direction {
        Direction::Request => &REQUESTS,
        Direction::Response => &RESPONSES,
    };
    let layouts = cache.get(api as usize)?.get_or_init(|| {
        let (request, response) = shape::of(api);
        let shape = if direction == Direction::Request { request } else { response };
        api.versions().map(|version| build(shape, version, api.is_flexible(version))).collect()
    });
    layouts.get(usize::try_from(version.checked_sub(*api.versions().start())?).ok()?)
}

fn build(shape: &Shape, version: i16, flexible: bool) -> Layout {
    // A flexible struct always has the count of its tagged fields.
    let wire_min = usize::from(flexible);
    let mut layout =
        Layout { fields: Vec::new(), tagged: Vec::new(), flexible, wire_min, memory: shape.memory };
    for source in shape.fields.iter().filter(|field| field.is_in(version)) {
        let element = match source.element {
            Type::Fixed(size) => Kind::Fixed(size),
            Type::Text => Kind::Text,
            Type::Bytes => Kind::Bytes,
            Type::Struct(nested) => Kind::Struct(build(nested, version, flexible)),
        };
        let kind = if source.is_array { Kind::Array(Box::new(element)) } else { element };
        let field = Field { name: source.name, kind, nullable: source.is_nullable_in(version) };
        if let Some(tag) = source.tag {
            layout.tagged.push((tag, field));
            continue;
        }
        // A null struct is only its presence byte.
        let may_be_absent = field.nullable && matches!(field.kind, Kind::Struct(_));
        layout.wire_min += if may_be_absent { 1 } else { field.kind.wire_min(flexible) };
        push(&mut layout.fields, field);
    }
    layout
}

/// Merges adjacent fixed-size fields under the name of the first, which saves validation steps.
fn push(fields: &mut Vec<Field>, field: Field) {
    match (fields.last_mut(), &field.kind) {
        (Some(Field { kind: Kind::Fixed(before), .. }), Kind::Fixed(size)) => *before += size,
        _ => fields.push(field),
    }
}

#[cfg(test)]
mod tests {
    use super::{Direction, of};
    use crate::messages::ApiKey;

    #[test]
    fn every_message_has_a_layout_in_exactly_its_versions() {
        for api in ApiKey::iter() {
            for direction in [Direction::Request, Direction::Response] {
                for version in -1..=api.versions().end() + 1 {
                    let expected = api.versions().contains(&version);
                    assert_eq!(
                        of(direction, api, version).is_some(),
                        expected,
                        "{direction:?} {api:?} {version}"
                    );
                }
            }
        }
    }
}
