//! Parses an Avro schema into the types that decoding and encoding need.
//!
//! Registries accept schemas that the specification forbids, and the `apache-avro` crate rejects them: names with any
//! characters, invalid defaults, and repeated definitions. So this parser validates only what affects the encoding.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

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

/// The definitions of the named types by full name, each with its index in [`AvroSchema::named`].
#[derive(Default)]
struct Definitions<'a>(BTreeMap<Arc<str>, (usize, &'a Value)>);

impl AvroSchema {
    pub fn compile(source: &str, references: &[Reference]) -> FormatResult<Self> {
        let parse = |source: &str| serde_json::from_str::<Value>(source).map_err(FormatError::new);
        let root = parse(source)?;
        let references = references.iter().map(|it| parse(&it.source)).collect::<FormatResult<Vec<_>>>()?;
        // Names are collected first, because a type can be used before its definition.
        let mut definitions = Definitions::default();
        [&root].into_iter().chain(&references).try_for_each(|schema| definitions.collect(schema, ""))?;
        let mut ordered = Vec::from_iter(&definitions.0);
        ordered.sort_by_key(|(_, (index, _))| *index);
        let named = ordered.into_iter().map(|(name, (_, schema))| definitions.define(schema, name));
        Ok(Self { named: named.collect::<FormatResult<_>>()?, root: definitions.resolve(&root, "")?.1 })
    }
}

impl<'a> Definitions<'a> {
    fn collect(&mut self, schema: &'a Value, namespace: &str) -> FormatResult {
        if let Some(name) = defined_name(schema, namespace) {
            check_name(&name)?;
            let index = self.0.len();
            self.0.entry(name.as_str().into()).or_insert((index, schema));
            return items(&schema["fields"])
                .try_for_each(|it| self.collect(&it["type"], namespace_of(&name)));
        }
        let inner = ["type", "items", "values"].into_iter().filter_map(|key| schema.get(key));
        inner.chain(items(schema)).try_for_each(|inner| self.collect(inner, namespace))
    }

    fn define(&self, schema: &Value, name: &str) -> FormatResult<Type> {
        let invalid = |attribute| FormatError::new(format!("{name} has invalid {attribute}"));
        Ok(match schema["type"].as_str() {
            Some("fixed") => {
                let size = integer(&schema["size"]).and_then(|size| size.try_into().ok());
                Type::Fixed(size.ok_or_else(|| invalid("size"))?, logical(schema))
            }
            Some("enum") => {
                let symbols = items(&schema["symbols"]).map(|symbol| symbol.as_str().map(str::to_owned));
                Type::Enum(symbols.collect::<Option<_>>().ok_or_else(|| invalid("symbols"))?)
            }
            _ => {
                let field = |field: &Value| {
                    let field_name = field["name"].as_str().ok_or_else(|| invalid("fields"))?;
                    let of = self.resolve(&field["type"], namespace_of(name))?.1;
                    Ok(Field {
                        name: field_name.to_owned(),
                        of,
                        default: field.get("default").map(Value::to_string),
                    })
                };
                Type::Record(items(&schema["fields"]).map(field).collect::<FormatResult<_>>()?)
            }
        })
    }

    /// Returns a type with the name that it has as a branch of a union.
    fn resolve(&self, schema: &Value, namespace: &str) -> FormatResult<(Arc<str>, Type)> {
        if let Some(name) = defined_name(schema, namespace) {
            return self.find(&name, "");
        }
        let inner = |key| self.resolve(&schema[key], namespace).map(|(_, inner)| Box::new(inner));
        let name = match (schema, &schema["type"]) {
            (Value::Array(branches), _) => return Ok(("union".into(), self.union(branches, namespace)?)),
            (Value::String(name), _) | (_, Value::String(name)) => name.as_str(),
            (_, Value::Null) => return Err(FormatError::new("a type is missing")),
            (_, wrapped) => return self.resolve(wrapped, namespace),
        };
        let unnamed = match name {
            "null" => Type::Null,
            "boolean" => Type::Boolean,
            "int" | "long" => Type::Integer { is_long: name == "long", logical: logical(schema) },
            "float" => Type::Float,
            "double" => Type::Double,
            "string" => Type::String,
            "bytes" => Type::Bytes(logical(schema)),
            "array" if schema.is_object() => Type::Array(inner("items")?),
            "map" if schema.is_object() => Type::Map(inner("values")?),
            _ => return self.find(name, namespace),
        };
        Ok((name.into(), unnamed))
    }

    fn union(&self, branches: &[Value], namespace: &str) -> FormatResult<Type> {
        let branches: Vec<_> =
            branches.iter().map(|it| self.resolve(it, namespace)).collect::<FormatResult<_>>()?;
        if branches.iter().any(|(_, branch)| matches!(branch, Type::Union(_))) {
            return Err(FormatError::new("a union contains a union"));
        }
        let has_value = |branch: &Type| !matches!(branch, Type::Null);
        let is_ambiguous = branches.iter().filter(|(_, branch)| has_value(branch)).count() > 1;
        let label = |(name, branch)| ((is_ambiguous && has_value(&branch)).then_some(name), branch);
        Ok(Type::Union(branches.into_iter().map(label).collect()))
    }

    /// Looks in the enclosing namespace, and then among the names without one, as Java's parser does.
    fn find(&self, name: &str, namespace: &str) -> FormatResult<(Arc<str>, Type)> {
        let get = |namespace| self.0.get_key_value(full_name(name, namespace).as_str());
        let found = get(namespace).or_else(|| get(""));
        let (name, (index, _)) = found.ok_or_else(|| FormatError::new(format!("{name} is not defined")))?;
        Ok((name.clone(), Type::Named(*index)))
    }
}

/// Returns the full name of the record, enum or fixed type that `schema` defines.
fn defined_name(schema: &Value, namespace: &str) -> Option<String> {
    schema["type"].as_str().filter(|kind| ["record", "error", "enum", "fixed"].contains(kind))?;
    Some(full_name(schema["name"].as_str()?, schema["namespace"].as_str().unwrap_or(namespace)))
}

fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.trim_start_matches('.').to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

fn namespace_of(full_name: &str) -> &str {
    full_name.rsplit_once('.').map_or("", |(namespace, _)| namespace)
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn integer(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.parse().ok())
}

fn logical(schema: &Value) -> Logical {
    let name = schema["logicalType"].as_str().unwrap_or_default();
    let per_second = match name.rsplit_once('-') {
        Some((_, "millis")) => 1_000,
        Some((_, "micros")) => 1_000_000,
        _ => 1_000_000_000,
    };
    match (name, schema["type"].as_str().unwrap_or_default()) {
        ("decimal", _) => Logical::Decimal {
            precision: integer(&schema["precision"]),
            scale: integer(&schema["scale"]).unwrap_or(0),
        },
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
