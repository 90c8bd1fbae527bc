//! Compiles a parsed Avro schema into the types that decoding and encoding need.
//!
//! Names and logical types are resolved once here, so that a value needs no lookups.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemas::avro::{self as parsed, Body, Definition};
use schemas::{Json, Object};

use crate::{FormatError, FormatResult, Reference, check_name};

/// A type. Those with a name are in [`AvroSchema::named`], so that they can be recursive.
pub enum Type {
    Null,
    Boolean,
    /// `int` and `long` have the same encoding.
    Integer {
        is_long: bool,
        logical: Logical,
    },
    Float,
    Double,
    String,
    Bytes(Logical),
    Fixed(usize, Logical),
    Enum(Vec<String>),
    Array(Box<Type>),
    Map(Box<Type>),
    Record(Vec<Field>),
    /// Each branch has its name, unless only one is not null.
    Union(Vec<(Option<Arc<str>>, Type)>),
    Named(usize),
}

pub struct Field {
    pub name: String,
    pub of: Type,
    /// As JSON text.
    pub default: Option<String>,
}

/// A logical type. One that does not fit its underlying type is ignored, as the specification requires.
#[derive(Clone, Copy)]
pub enum Logical {
    None,
    Decimal { precision: Option<i64>, scale: i64 },
    BigDecimal,
    Uuid,
    Duration,
    Date,
    Time { per_second: i64 },
    Timestamp { per_second: i64, is_local: bool },
}

pub struct AvroSchema {
    pub root: Type,
    pub named: Vec<Type>,
}

/// The index of each named type in [`AvroSchema::named`], by full name.
struct Indexes(BTreeMap<Arc<str>, usize>);

impl AvroSchema {
    pub fn compile(source: &str, references: &[Reference]) -> FormatResult<Self> {
        let references = Vec::from_iter(references.iter().map(Reference::borrowed));
        let schema = parsed::parse_lenient(source, &references).map_err(FormatError::new)?;
        schema.definitions.keys().try_for_each(|name| check_name(name))?;
        let indexes = Indexes(schema.definitions.keys().map(|name| name.as_str().into()).zip(0..).collect());
        let named = schema.definitions.values().map(|definition| indexes.define(definition));
        Ok(Self { named: named.collect(), root: indexes.resolve(&schema.root) })
    }
}

impl Indexes {
    fn define(&self, Definition { body, properties, repeated, .. }: &Definition) -> Type {
        match body {
            Body::Fixed { size } => Type::Fixed(size.unsigned_abs() as usize, logical("fixed", properties)),
            Body::Enum { symbols, .. } => {
                Type::Enum(all_members(symbols.iter(), |at| repeated.symbols.get(&at)).cloned().collect())
            }
            Body::Record { fields, .. } => {
                let repeated = |at| repeated.fields.get(&at).map(|(name, field)| (name, field));
                let fields = all_members(fields.iter(), repeated).map(|(name, field)| Field {
                    name: name.clone(),
                    of: self.resolve(&field.field_type),
                    default: field.default.as_ref().map(Json::to_string),
                });
                Type::Record(fields.collect())
            }
        }
    }

    fn resolve(&self, of: &parsed::Type) -> Type {
        match of {
            parsed::Type::Primitive(name, properties) => primitive(name, properties),
            parsed::Type::Array(items, _) => Type::Array(Box::new(self.resolve(items))),
            parsed::Type::Map(values, _) => Type::Map(Box::new(self.resolve(values))),
            parsed::Type::Union(branches) => self.union(branches),
            parsed::Type::Named(name) => Type::Named(self.0[name.as_str()]),
        }
    }

    fn union(&self, branches: &[parsed::Type]) -> Type {
        let has_value = |branch: &parsed::Type| !matches!(branch, parsed::Type::Primitive("null", _));
        let is_ambiguous = branches.iter().filter(|branch| has_value(branch)).count() > 1;
        // A full name can be much longer than its use in the text, so all uses share it.
        let shared =
            |name: &str| self.0.get_key_value(name).map_or_else(|| name.into(), |(name, _)| name.clone());
        let label =
            |branch: &parsed::Type| (is_ambiguous && has_value(branch)).then(|| shared(branch.name()));
        Type::Union(branches.iter().map(|branch| (label(branch), self.resolve(branch))).collect())
    }
}

/// Returns fields or symbols in the order of the text. `repeated` returns the one at a position, if `unique` lacks it.
fn all_members<T>(
    mut unique: impl Iterator<Item = T>,
    repeated: impl Fn(usize) -> Option<T>,
) -> impl Iterator<Item = T> {
    (0..).map_while(move |position| repeated(position).or_else(|| unique.next()))
}

fn primitive(name: &str, properties: &Object) -> Type {
    match name {
        "null" => Type::Null,
        "boolean" => Type::Boolean,
        "int" | "long" => Type::Integer { is_long: name == "long", logical: logical(name, properties) },
        "float" => Type::Float,
        "double" => Type::Double,
        "string" => Type::String,
        "bytes" => Type::Bytes(logical(name, properties)),
        _ => unreachable!("{name} is not a primitive type"),
    }
}

fn logical(underlying: &str, properties: &Object) -> Logical {
    let integer = |key: &str| {
        let value = properties.get(key)?;
        value.as_number::<i64>().or_else(|| value.as_str()?.parse().ok())
    };
    let name = properties.get("logicalType").and_then(Json::as_str).unwrap_or_default();
    let per_second = match name.rsplit_once('-') {
        Some((_, "millis")) => 1_000,
        Some((_, "micros")) => 1_000_000,
        _ => 1_000_000_000,
    };
    match (name, underlying) {
        ("decimal", _) => {
            Logical::Decimal { precision: integer("precision"), scale: integer("scale").unwrap_or(0) }
        }
        ("big-decimal", "bytes") => Logical::BigDecimal,
        ("uuid", _) => Logical::Uuid,
        ("duration", "fixed") => Logical::Duration,
        ("date", "int") => Logical::Date,
        ("time-millis", "int") | ("time-micros", "long") => Logical::Time { per_second },
        ("timestamp-millis" | "timestamp-micros" | "timestamp-nanos", "long") => {
            Logical::Timestamp { per_second, is_local: false }
        }
        ("local-timestamp-millis" | "local-timestamp-micros" | "local-timestamp-nanos", "long") => {
            Logical::Timestamp { per_second, is_local: true }
        }
        _ => Logical::None,
    }
}
