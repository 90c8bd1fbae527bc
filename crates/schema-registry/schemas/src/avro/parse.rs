//! Parses an Avro schema and its references. Names and defaults are left to `validate`.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::{IndexMap, IndexSet};

use super::model::{AvroSchema, Body, Definition, Field, PRIMITIVES, Type};
use crate::Reference;
use crate::error::{Result, check_limit, malformed};
use crate::json::{Json, Object};
use crate::limits::NAME_BYTES_MAX;
use crate::names::{Qualifier, split};

/// The keys that are not custom properties. Java drops those that do not apply to a type.
const TYPE_KEYS: &[&str] =
    &["type", "name", "namespace", "doc", "aliases", "fields", "items", "values", "size", "symbols"];
const FIELD_KEYS: &[&str] = &["name", "type", "doc", "default", "order", "aliases"];

#[derive(Default)]
struct Parser {
    definitions: BTreeMap<String, Definition>,
    /// The names whose definition has begun.
    declared: BTreeSet<String>,
    /// The names that were used before their definition.
    forward: BTreeSet<String>,
    qualifier: Qualifier,
    is_in_reference: bool,
}

pub fn parse(text: &str, references: &[Reference]) -> Result<AvroSchema> {
    let mut parser = Parser { is_in_reference: true, ..Parser::default() };
    for reference in references {
        parser.document(reference.text).map_err(|error| reference.locate(error))?;
    }
    parser.is_in_reference = false;
    let root = parser.document(text)?;
    if let Some(name) = parser.forward.difference(&parser.declared).next() {
        return malformed(format_args!(
            "type '{name}' is not defined; define it, or add a reference to its schema"
        ));
    }
    Ok(AvroSchema { root, definitions: parser.definitions })
}

impl Parser {
    fn document(&mut self, text: &str) -> Result<Type> {
        let mut json = Json::parse(text)?;
        json.visit_mut(&|value| {
            if let Json::Number(text) = value {
                match text.as_str() {
                    "-0" => *text = "0".to_owned(),
                    _ if text.contains(['.', 'e', 'E']) => {
                        *value = java_double(text.parse().unwrap_or(f64::NAN))
                    }
                    _ => {}
                }
            }
        });
        self.any_type(&json, "")
    }

    fn any_type(&mut self, json: &Json, namespace: &str) -> Result<Type> {
        let kind = match json {
            Json::Array(branches) => return self.union(branches, namespace),
            Json::String(name) => return self.by_name(name, json, namespace),
            Json::Object(_) => required(json, "type", "a string", Json::as_str)?,
            _ => {
                return malformed(format_args!("a type must be a string, an object or an array, not {json}"));
            }
        };
        let mut element = |key| self.any_type(required(json, key, "a type", Some)?, namespace).map(Box::new);
        match kind {
            "array" => Ok(Type::Array(element("items")?, properties(json, TYPE_KEYS))),
            "map" => Ok(Type::Map(element("values")?, properties(json, TYPE_KEYS))),
            "record" | "error" | "enum" | "fixed" => self.definition(kind, json, namespace),
            name => self.by_name(name, json, namespace),
        }
    }

    fn by_name(&mut self, name: &str, json: &Json, namespace: &str) -> Result<Type> {
        if let Some(primitive) = PRIMITIVES.iter().find(|&&it| it == name) {
            return Ok(Type::Primitive(primitive, properties(json, TYPE_KEYS)));
        }
        let full_name = self.full_name(name, namespace)?;
        if !self.declared.contains(&full_name) {
            // A type without a namespace is visible in all namespaces.
            if self.declared.contains(name) {
                return Ok(Type::Named(name.to_owned()));
            }
            self.forward.insert(full_name.clone());
        }
        Ok(Type::Named(full_name))
    }

    fn union(&mut self, items: &[Json], namespace: &str) -> Result<Type> {
        let mut branches = Vec::new();
        for item in items {
            if matches!(item, Json::Array(_)) {
                return malformed("a union cannot contain another union");
            }
            branches.push(self.any_type(item, namespace)?);
        }
        let mut names = BTreeSet::new();
        match branches.iter().find(|branch| !names.insert(branch.name())) {
            Some(branch) => malformed(format_args!("a union has two branches of type '{}'", branch.name())),
            None => Ok(Type::Union(branches)),
        }
    }

    fn definition(&mut self, kind: &str, json: &Json, namespace: &str) -> Result<Type> {
        let namespace = text(json, "namespace").unwrap_or(namespace);
        let name = self.full_name(required(json, "name", "a string", Json::as_str)?, namespace)?;
        if PRIMITIVES.contains(&&*name) {
            return malformed(format_args!("a {kind} cannot have the name of the primitive type '{name}'"));
        }
        self.declared.insert(name.clone());
        let body = match kind {
            "record" | "error" => {
                self.fields(json, &name).map(|fields| Body::Record { is_error: kind == "error", fields })
            }
            "enum" => enum_body(json),
            _ => required(json, "size", "an integer from 0", |it| it.as_number().filter(|size| *size >= 0))
                .map(|size| Body::Fixed { size }),
        };
        let defined = body.and_then(|body| self.define(&name, body, json));
        defined.map_err(|error| error.within(format_args!("{kind} '{}'", split(&name).1)))?;
        Ok(Type::Named(name))
    }

    fn define(&mut self, name: &str, body: Body, json: &Json) -> Result {
        let mut properties = properties(json, TYPE_KEYS);
        if matches!(body, Body::Enum { .. }) {
            properties.shift_remove("default");
        }
        let aliases =
            aliases(json)?.iter().map(|it| self.full_name(it, split(name).0)).collect::<Result<_>>()?;
        let doc = text(json, "doc").map(str::to_owned);
        let definition =
            Definition { body, doc, aliases, properties, is_from_reference: self.is_in_reference };
        // Two references may both contain a type that they share.
        match self.definitions.get(name) {
            None => _ = self.definitions.insert(name.to_owned(), definition),
            Some(existing) if *existing == definition => {}
            Some(_) => return malformed(format_args!("'{name}' already has a different definition")),
        }
        Ok(())
    }

    fn fields(&mut self, record: &Json, record_name: &str) -> Result<IndexMap<String, Field>> {
        let mut fields = IndexMap::new();
        for json in required(record, "fields", "an array", Json::as_array)? {
            let name = checked_name(required(json, "name", "a string in each field", Json::as_str)?)?;
            let field = required(json, "type", "a type", Some)
                .and_then(|field_type| self.any_type(field_type, split(record_name).0))
                .and_then(|field_type| field(json, field_type))
                .map_err(|error| error.within(format_args!("field '{name}'")))?;
            if fields.insert(name.to_owned(), field).is_some() {
                return malformed(format_args!("two fields have the name '{name}'"));
            }
        }
        Ok(fields)
    }

    fn full_name(&mut self, name: &str, namespace: &str) -> Result<String> {
        let (namespace, name) = name.rsplit_once('.').unwrap_or((namespace, name));
        self.qualifier.qualify(namespace, name)
    }
}

fn field(json: &Json, field_type: Type) -> Result<Field> {
    let order = match json.get("order").map(|order| order.as_str().map(str::to_ascii_lowercase)) {
        None => None,
        Some(Some(order)) if order == "ascending" => None,
        Some(Some(order)) if order == "descending" || order == "ignore" => Some(order),
        Some(_) => return malformed("'order' must be ascending, descending or ignore"),
    };
    // JSON has no NaN, so Java reads the default of a floating-point field from a string too.
    let number =
        text(json, "default").filter(|_| matches!(field_type, Type::Primitive("float" | "double", _)));
    let number = number.and_then(|text| text.trim().parse().ok()).map(java_double);
    Ok(Field {
        field_type,
        doc: text(json, "doc").map(str::to_owned),
        default: number.or_else(|| json.get("default").cloned()),
        order,
        aliases: aliases(json)?,
        properties: properties(json, FIELD_KEYS),
    })
}

fn enum_body(json: &Json) -> Result<Body> {
    let mut symbols = IndexSet::new();
    for symbol in required(json, "symbols", "an array of strings", strings)? {
        if !symbols.insert(checked_name(symbol)?.to_owned()) {
            return malformed(format_args!("the symbol '{symbol}' is listed twice"));
        }
    }
    match text(json, "default") {
        Some(default) if !symbols.contains(default) => {
            malformed(format_args!("the default '{default}' is not one of the symbols"))
        }
        default => Ok(Body::Enum { symbols, default: default.map(str::to_owned) }),
    }
}

fn aliases(json: &Json) -> Result<IndexSet<String>> {
    if json.get("aliases").is_none() {
        return Ok(IndexSet::new());
    }
    let aliases = required(json, "aliases", "an array of strings", strings)?;
    aliases.into_iter().map(|alias| checked_name(alias).map(str::to_owned)).collect()
}

fn properties(json: &Json, reserved: &[&str]) -> Object {
    let custom = json.as_object().into_iter().flatten().filter(|(key, _)| !reserved.contains(&key.as_str()));
    custom.map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn required<'a, T>(
    json: &'a Json,
    key: &str,
    expected: &str,
    read: impl Fn(&'a Json) -> Option<T>,
) -> Result<T> {
    json.get(key).and_then(read).map_or_else(|| malformed(format_args!("'{key}' must be {expected}")), Ok)
}

fn text<'a>(json: &'a Json, key: &str) -> Option<&'a str> {
    json.get(key)?.as_str()
}

fn strings(json: &Json) -> Option<Vec<&str>> {
    json.as_array()?.iter().map(Json::as_str).collect()
}

fn checked_name(name: &str) -> Result<&str> {
    check_limit(name.len(), NAME_BYTES_MAX, "bytes in a name").map(|()| name)
}

/// Returns a number as Java's `Double.toString` and Jackson write it.
fn java_double(number: f64) -> Json {
    if !number.is_finite() {
        Json::String(number.to_string().replace("inf", "Infinity"))
    } else if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        Json::Number(format!("{number:?}"))
    } else {
        let text = format!("{number:E}");
        Json::Number(if text.contains('.') { text } else { text.replace('E', ".0E") })
    }
}
