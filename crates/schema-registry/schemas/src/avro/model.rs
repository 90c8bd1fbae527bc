//! The types of a parsed Avro schema.
//!
//! Invariant: every [`Type::Named`] has a definition.

use std::collections::BTreeMap;

use indexmap::{IndexMap, IndexSet};

use crate::json::{Json, Object};

pub const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

#[derive(Debug)]
pub struct AvroSchema {
    pub root: Type,
    /// The named types of the schema and its references, by full name.
    pub definitions: BTreeMap<String, Definition>,
}

/// A use of a type. An `Object` holds its custom properties, including those of a logical type.
#[derive(Debug, PartialEq)]
pub enum Type {
    Primitive(&'static str, Object),
    Array(Box<Type>, Object),
    Map(Box<Type>, Object),
    Union(Vec<Type>),
    Named(String),
}

#[derive(Debug)]
pub struct Definition {
    pub body: Body,
    pub doc: Option<String>,
    /// Full names.
    pub aliases: IndexSet<String>,
    pub properties: Object,
    pub is_from_reference: bool,
    pub repeated: Repeated,
}

/// The members that a [`Body`] lacks because an earlier one has their name, each with its position among all members. Only
/// lenient parsing accepts them.
#[derive(Debug, Default)]
pub struct Repeated {
    pub fields: BTreeMap<usize, (String, Field)>,
    pub symbols: BTreeMap<usize, String>,
}

#[derive(Debug, PartialEq)]
pub enum Body {
    Record { is_error: bool, fields: IndexMap<String, Field> },
    Enum { symbols: IndexSet<String>, default: Option<String> },
    Fixed { size: i32 },
}

#[derive(Debug)]
pub struct Field {
    pub field_type: Type,
    pub doc: Option<String>,
    pub default: Option<Json>,
    /// `None` is ascending.
    pub order: Option<String>,
    pub aliases: IndexSet<String>,
    pub properties: Object,
}

impl AvroSchema {
    pub fn record_names(&self) -> Vec<String> {
        let records =
            self.root.branches().iter().filter(|it| matches!(self.body(it), Some(Body::Record { .. })));
        records.map(|it| it.name().to_owned()).collect()
    }

    pub(super) fn body(&self, of: &Type) -> Option<&Body> {
        if let Type::Named(name) = of { Some(&self.definitions[name].body) } else { None }
    }
}

impl Type {
    /// Returns the name that identifies this type in a union.
    pub fn name(&self) -> &str {
        match self {
            Self::Primitive(name, _) => name,
            Self::Array(..) => "array",
            Self::Map(..) => "map",
            Self::Union(_) => "union",
            Self::Named(name) => name,
        }
    }

    /// Returns the branches of a union, or any other type itself.
    pub fn branches(&self) -> &[Self] {
        if let Self::Union(branches) = self { branches } else { std::slice::from_ref(self) }
    }
}

impl Body {
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Record { .. } => "record",
            Self::Enum { .. } => "enum",
            Self::Fixed { .. } => "fixed",
        }
    }

    /// Returns the names of the fields or the symbols, in order.
    pub fn member_names(&self) -> Vec<&String> {
        match self {
            Self::Record { fields, .. } => fields.keys().collect(),
            Self::Enum { symbols, .. } => symbols.iter().collect(),
            Self::Fixed { .. } => Vec::new(),
        }
    }
}

/// As in Java, docs and aliases do not make two definitions of one name different.
impl PartialEq for Definition {
    fn eq(&self, other: &Self) -> bool {
        (&self.body, self.body.member_names(), &self.properties)
            == (&other.body, other.body.member_names(), &other.properties)
    }
}

impl PartialEq for Field {
    fn eq(&self, other: &Self) -> bool {
        (&self.field_type, &self.default, &self.order, &self.properties)
            == (&other.field_type, &other.default, &other.order, &other.properties)
    }
}
