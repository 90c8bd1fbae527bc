//! Parses an Avro schema and its references. Names and defaults are left to `validate`.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::{IndexMap, IndexSet};

use super::model::{AvroSchema, Body, Definition, Field, PRIMITIVES, Repeated, Type};
use crate::Reference;
use crate::error::{Result, check_limit, malformed};
use crate::json::{Json, Object};
use crate::limits::{LENIENT_JSON_DEPTH_MAX, NAME_BYTES_MAX};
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
    is_lenient: bool,
    /// The names that the first pass of lenient parsing has found.
    predeclared: BTreeSet<String>,
}

pub fn parse(text: &str, references: &[Reference]) -> Result<AvroSchema> {
    let mut parser = Parser { is_in_reference: true, ..Parser::default() };
    for reference in references {
        parser.document(reference.text).map_err(|error| reference.locate(error))?;
    }
    parser.is_in_reference = false;
    let root = parser.document(text)?;
    parser.finish(root)
}

/// Parses a schema for decoding or encoding records. Of several definitions of a name, the schema's own or the first applies.
pub fn parse_lenient(text: &str, references: &[Reference]) -> Result<AvroSchema> {
    let read = |text| {
        let json = Json::parse(text)?;
        check_limit(json.depth(), LENIENT_JSON_DEPTH_MAX, "levels of nesting").map(|()| json)
    };
    let (json, mut referenced) = (read(text)?, Vec::new());
    for reference in references {
        let json = read(reference.text).map_err(|error| reference.locate(error))?;
        // Any other JSON defines no type.
        if json.as_array().is_some() || json.get("type").is_some() {
            referenced.push((reference, json));
        }
    }
    let pass = |predeclared| -> Result<(Parser, Type)> {
        let mut parser = Parser { is_lenient: true, predeclared, ..Parser::default() };
        let root = parser.any_type(&json, "")?;
        parser.is_in_reference = true;
        for (reference, json) in &referenced {
            parser.any_type(json, "").map_err(|error| reference.locate(error))?;
        }
        Ok((parser, root))
    };
    // The namespace of a name can depend on a definition that follows its use.
    let declared = pass(BTreeSet::new())?.0.declared;
    let (parser, root) = pass(declared)?;
    parser.finish(root)
}

impl Parser {
    fn finish(self, root: Type) -> Result<AvroSchema> {
        if let Some(name) = self.forward.difference(&self.declared).next() {
            return malformed(format_args!(
                "type '{name}' is not defined; define it, or add a reference to its schema"
            ));
        }
        Ok(AvroSchema { root, definitions: self.definitions })
    }

    /// Ignores the violation of a rule, if the parser is lenient.
    fn tolerate<T: Default>(&self, result: Result<T>) -> Result<T> {
        if self.is_lenient { Ok(result.unwrap_or_default()) } else { result }
    }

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
            Json::Object(_) => match json.get("type") {
                Some(wrapped @ (Json::Array(_) | Json::Object(_))) if self.is_lenient => {
                    return self.any_type(wrapped, namespace);
                }
                _ => required(json, "type", "a string", Json::as_str)?,
            },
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
        let is_declared = |name: &str| self.declared.contains(name) || self.predeclared.contains(name);
        if !is_declared(&full_name) {
            // A type without a namespace is visible in all namespaces.
            if is_declared(name) {
                return Ok(Type::Named(name.to_owned()));
            }
            self.forward.insert(full_name.clone());
        }
        Ok(Type::Named(full_name))
    }

    fn union(&mut self, items: &[Json], namespace: &str) -> Result<Type> {
        let mut branches = Vec::new();
        for item in items {
            match self.any_type(item, namespace)? {
                Type::Union(_) => return malformed("a union cannot contain another union"),
                branch => branches.push(branch),
            }
        }
        let mut names = BTreeSet::new();
        match branches.iter().find(|branch| !names.insert(branch.name())) {
            Some(branch) if !self.is_lenient => {
                malformed(format_args!("a union has two branches of type '{}'", branch.name()))
            }
            _ => Ok(Type::Union(branches)),
        }
    }

    fn definition(&mut self, kind: &str, json: &Json, namespace: &str) -> Result<Type> {
        let namespace = text(json, "namespace").unwrap_or(namespace);
        let name = self.full_name(required(json, "name", "a string", Json::as_str)?, namespace)?;
        if PRIMITIVES.contains(&&*name) && !self.is_lenient {
            return malformed(format_args!("a {kind} cannot have the name of the primitive type '{name}'"));
        }
        let is_ignored = !self.declared.insert(name.clone()) && self.is_lenient;
        let mut repeated = Repeated::default();
        let body = match kind {
            "record" | "error" => self
                .fields(json, &name, &mut repeated)
                .map(|fields| Body::Record { is_error: kind == "error", fields }),
            "enum" => self.enum_body(json, &mut repeated),
            _ => self.fixed_body(json),
        };
        let defined =
            body.and_then(|body| if is_ignored { Ok(()) } else { self.define(&name, body, repeated, json) });
        defined.map_err(|error| error.within(format_args!("{kind} '{}'", split(&name).1)))?;
        Ok(Type::Named(name))
    }

    fn define(&mut self, name: &str, body: Body, repeated: Repeated, json: &Json) -> Result {
        let mut properties = properties(json, TYPE_KEYS);
        if matches!(body, Body::Enum { .. }) {
            properties.shift_remove("default");
        }
        let aliases = self
            .tolerate(aliases(json))?
            .iter()
            .map(|it| self.full_name(it, split(name).0))
            .collect::<Result<_>>()?;
        let doc = text(json, "doc").map(str::to_owned);
        let definition =
            Definition { body, doc, aliases, properties, is_from_reference: self.is_in_reference, repeated };
        // Two references may both contain a type that they share.
        match self.definitions.get(name) {
            None => _ = self.definitions.insert(name.to_owned(), definition),
            Some(existing) if *existing == definition => {}
            Some(_) => return malformed(format_args!("'{name}' already has a different definition")),
        }
        Ok(())
    }

    fn fields(
        &mut self,
        record: &Json,
        record_name: &str,
        repeated: &mut Repeated,
    ) -> Result<IndexMap<String, Field>> {
        let mut fields = IndexMap::new();
        let listed = self.tolerate(required(record, "fields", "an array", Json::as_array))?;
        for (position, json) in listed.iter().enumerate() {
            let name = checked_name(required(json, "name", "a string in each field", Json::as_str)?)?;
            let field = required(json, "type", "a type", Some)
                .and_then(|field_type| self.any_type(field_type, split(record_name).0))
                .and_then(|field_type| self.field(json, field_type))
                .map_err(|error| error.within(format_args!("field '{name}'")))?;
            if fields.contains_key(name) {
                self.tolerate::<()>(malformed(format_args!("two fields have the name '{name}'")))?;
                repeated.fields.insert(position, (name.to_owned(), field));
            } else {
                fields.insert(name.to_owned(), field);
            }
        }
        Ok(fields)
    }

    fn field(&self, json: &Json, field_type: Type) -> Result<Field> {
        // JSON has no NaN, so Java reads the default of a floating-point field from a string too.
        let number =
            text(json, "default").filter(|_| matches!(field_type, Type::Primitive("float" | "double", _)));
        let number = number.and_then(|text| text.trim().parse().ok()).map(java_double);
        Ok(Field {
            field_type,
            doc: text(json, "doc").map(str::to_owned),
            default: number.or_else(|| json.get("default").cloned()),
            order: self.tolerate(order(json))?,
            aliases: self.tolerate(aliases(json))?,
            properties: properties(json, FIELD_KEYS),
        })
    }

    fn enum_body(&self, json: &Json, repeated: &mut Repeated) -> Result<Body> {
        let mut symbols = IndexSet::new();
        let listed = self.tolerate(required(json, "symbols", "an array of strings", strings))?;
        for (position, symbol) in listed.into_iter().enumerate() {
            if !symbols.insert(checked_name(symbol)?.to_owned()) {
                self.tolerate::<()>(malformed(format_args!("the symbol '{symbol}' is listed twice")))?;
                repeated.symbols.insert(position, symbol.to_owned());
            }
        }
        match text(json, "default") {
            Some(default) if !symbols.contains(default) && !self.is_lenient => {
                malformed(format_args!("the default '{default}' is not one of the symbols"))
            }
            default => Ok(Body::Enum { symbols, default: default.map(str::to_owned) }),
        }
    }

    fn fixed_body(&self, json: &Json) -> Result<Body> {
        let number = |size: &Json| match size {
            Json::String(digits) if self.is_lenient => digits.parse::<i32>().ok(),
            _ => size.as_number(),
        };
        let size = required(json, "size", "an integer from 0", |it| number(it).filter(|size| *size >= 0))?;
        Ok(Body::Fixed { size })
    }

    fn full_name(&mut self, name: &str, namespace: &str) -> Result<String> {
        let (namespace, name) = name.rsplit_once('.').unwrap_or((namespace, name));
        self.qualifier.qualify(namespace, name)
    }
}

fn order(field: &Json) -> Result<Option<String>> {
    match field.get("order").map(|order| order.as_str().map(str::to_ascii_lowercase)) {
        None => Ok(None),
        Some(Some(order)) if order == "ascending" => Ok(None),
        Some(Some(order)) if order == "descending" || order == "ignore" => Ok(Some(order)),
        Some(_) => malformed("'order' must be ascending, descending or ignore"),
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
