//! Prints an Avro schema as Java's `Schema.toString` does: a named type is defined where it is first used.

use std::collections::BTreeSet;

use indexmap::IndexSet;

use super::model::{AvroSchema, Body, Definition, Field, PRIMITIVES, Type};
use crate::error::{Result, check_limit};
use crate::json::{Json, Object};
use crate::limits::JSON_DEPTH_MAX;
use crate::names::split;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// The types of references stay names.
    Canonical,
    /// Also sorts properties, aliases and the keys in values.
    Normalized,
    /// Defines the types of references too.
    Resolved,
}

struct Printer<'a> {
    schema: &'a AvroSchema,
    form: Form,
    defined: BTreeSet<&'a str>,
}

/// Fails if the text would be nested too deeply. Forward references and references can make it deeper than the input.
pub fn print(schema: &AvroSchema, form: Form) -> Result<String> {
    let json = Printer { schema, form, defined: BTreeSet::new() }.any_type(&schema.root, "", 0)?;
    check_limit(json.depth(), JSON_DEPTH_MAX, "levels of nesting")?;
    Ok(json.to_string())
}

impl<'a> Printer<'a> {
    /// `depth` is the number of objects and arrays around the type.
    fn any_type(&mut self, printed: &'a Type, namespace: &str, depth: usize) -> Result<Json> {
        check_limit(depth, JSON_DEPTH_MAX, "levels of nesting")?;
        let mut object = Object::new();
        let (element, properties) = match printed {
            Type::Primitive(name, properties) if properties.is_empty() => return Ok(string(name)),
            Type::Primitive(_, properties) => (None, properties),
            Type::Array(items, properties) => (Some(("items", items)), properties),
            Type::Map(values, properties) => (Some(("values", values)), properties),
            Type::Named(name) => return self.named(name, namespace, depth),
            Type::Union(branches) => {
                let mut items = Vec::new();
                for branch in branches {
                    items.push(self.any_type(branch, namespace, depth + 1)?);
                }
                return Ok(Json::Array(items));
            }
        };
        set(&mut object, "type", Some(string(printed.name())));
        if let Some((key, element)) = element {
            set(&mut object, key, Some(self.any_type(element, namespace, depth + 1)?));
        }
        self.add_properties(&mut object, properties);
        Ok(Json::Object(Box::new(object)))
    }

    fn named(&mut self, name: &'a str, enclosing: &str, depth: usize) -> Result<Json> {
        let definition = &self.schema.definitions[name];
        if (definition.is_from_reference && self.form != Form::Resolved) || !self.defined.insert(name) {
            return Ok(string(relative_name(name, enclosing)));
        }
        let mut printed = Vec::new();
        if let Body::Record { fields, .. } = &definition.body {
            for (field_name, field) in fields {
                let field_type = self.any_type(&field.field_type, split(name).0, depth + 3)?;
                printed.push(self.field(field_name, field_type, field));
            }
        }
        Ok(self.definition(name, enclosing, definition, printed))
    }

    fn definition(&self, name: &str, enclosing: &str, definition: &Definition, fields: Vec<Json>) -> Json {
        let (namespace, short_name) = split(name);
        let is_error = matches!(definition.body, Body::Record { is_error: true, .. });
        let mut object = Object::new();
        set(&mut object, "type", Some(string(if is_error { "error" } else { definition.body.kind() })));
        set(&mut object, "name", Some(string(short_name)));
        set(&mut object, "namespace", (namespace != enclosing).then(|| string(namespace)));
        set(&mut object, "doc", definition.doc.as_deref().map(string));
        match &definition.body {
            Body::Record { .. } => set(&mut object, "fields", Some(Json::Array(fields))),
            Body::Fixed { size } => set(&mut object, "size", Some(Json::Number(size.to_string()))),
            Body::Enum { symbols, default } => {
                set(&mut object, "symbols", Some(Json::Array(symbols.iter().map(|it| string(it)).collect())));
                set(&mut object, "default", default.as_deref().map(string));
            }
        }
        self.add_properties(&mut object, &definition.properties);
        // Java omits the dot before an alias without a namespace, which moves the alias into the type's namespace.
        let aliases =
            self.aliases(&definition.aliases, |alias| match alias.contains('.') || namespace.is_empty() {
                true => string(relative_name(alias, namespace)),
                false => Json::String(format!(".{alias}")),
            });
        set(&mut object, "aliases", aliases);
        Json::Object(Box::new(object))
    }

    fn field(&self, name: &str, field_type: Json, field: &Field) -> Json {
        let mut object = Object::new();
        set(&mut object, "name", Some(string(name)));
        set(&mut object, "type", Some(field_type));
        set(&mut object, "doc", field.doc.as_deref().map(string));
        set(&mut object, "default", field.default.as_ref().map(|default| self.value(default)));
        set(&mut object, "order", field.order.as_deref().map(string));
        set(&mut object, "aliases", self.aliases(&field.aliases, string));
        self.add_properties(&mut object, &field.properties);
        Json::Object(Box::new(object))
    }

    fn aliases(&self, aliases: &IndexSet<String>, print: impl Fn(&str) -> Json) -> Option<Json> {
        let mut aliases: Vec<&str> = aliases.iter().map(String::as_str).collect();
        if self.form == Form::Normalized {
            aliases.sort_unstable();
        }
        (!aliases.is_empty()).then(|| Json::Array(aliases.into_iter().map(print).collect()))
    }

    fn add_properties(&self, object: &mut Object, properties: &Object) {
        let mut properties: Vec<_> = properties.iter().collect();
        if self.form == Form::Normalized {
            properties.sort_unstable_by_key(|(key, _)| *key);
        }
        object.extend(properties.into_iter().map(|(key, value)| (key.clone(), self.value(value))));
    }

    fn value(&self, value: &Json) -> Json {
        if self.form == Form::Normalized { value.sorted() } else { value.clone() }
    }
}

/// Omits the namespace if it is `enclosing`, unless the rest would be the name of a built-in type.
fn relative_name<'a>(full_name: &'a str, enclosing: &str) -> &'a str {
    let (namespace, name) = split(full_name);
    let is_built_in =
        PRIMITIVES.contains(&name) || ["record", "enum", "array", "map", "union", "fixed"].contains(&name);
    if namespace == enclosing && !is_built_in { name } else { full_name }
}

fn set(object: &mut Object, key: &str, value: Option<Json>) {
    object.extend(value.map(|value| (key.to_owned(), value)));
}

fn string(text: &str) -> Json {
    Json::String(text.to_owned())
}
