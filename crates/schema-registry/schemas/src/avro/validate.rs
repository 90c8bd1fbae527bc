//! Validates the names and defaults of a new Avro schema, as Java's parser does. References are not validated again.

use super::model::{AvroSchema, Body, Type};
use crate::error::{Result, check_limit, malformed};
use crate::json::Json;
use crate::limits::{DEFAULT_STEPS_MAX, JSON_DEPTH_MAX};

struct Defaults<'a> {
    schema: &'a AvroSchema,
    steps: usize,
}

pub fn validate(schema: &AvroSchema) -> Result {
    let mut defaults = Defaults { schema, steps: 0 };
    for (name, definition) in schema.definitions.iter().filter(|(_, it)| !it.is_from_reference) {
        let members = definition.body.member_names();
        let mut names = name.split('.').chain(members.into_iter().map(String::as_str));
        let checked = names.try_for_each(check_name).and_then(|()| defaults.check(&definition.body));
        checked.map_err(|error| error.within(format_args!("{} '{name}'", definition.body.kind())))?;
    }
    Ok(())
}

fn check_name(name: &str) -> Result {
    let is_valid = name.starts_with(|first: char| !first.is_numeric())
        && name.chars().all(|it| it.is_alphanumeric() || it == '_');
    if is_valid {
        return Ok(());
    }
    malformed(format_args!(
        "invalid name '{name}': use letters, digits and '_', and do not start with a digit"
    ))
}

impl Defaults<'_> {
    fn check(&mut self, body: &Body) -> Result {
        let Body::Record { fields, .. } = body else { return Ok(()) };
        for (name, field) in fields {
            let Some(default) = &field.default else { continue };
            if !self.is_valid(default, &field.field_type, 0)? {
                let types: Vec<&str> = field.field_type.branches().iter().map(Type::name).collect();
                let types = types.join(" or ");
                return malformed(format_args!(
                    "field '{name}': the default is not a valid {types}: {default}"
                ));
            }
        }
        Ok(())
    }

    fn is_valid(&mut self, value: &Json, expected: &Type, depth: usize) -> Result<bool> {
        self.steps += 1 + expected.name().len() / 64;
        check_limit(self.steps, DEFAULT_STEPS_MAX, "steps to validate its defaults")?;
        // A record's default includes those of the fields that it omits, which can be recursive.
        check_limit(depth, JSON_DEPTH_MAX, "levels of nesting in a default")?;
        let mut parts: Vec<(Option<&Json>, &Type)> = Vec::new();
        match (expected, self.schema.body(expected), value) {
            (Type::Primitive(name, _), ..) => return Ok(is_primitive(value, name)),
            (Type::Union(branches), ..) => {
                for branch in branches {
                    if self.is_valid(value, branch, depth + 1)? {
                        return Ok(true);
                    }
                }
                return Ok(false);
            }
            // Java checks neither the symbol nor the length, so schemas with such defaults are in use.
            (_, Some(Body::Enum { .. } | Body::Fixed { .. }), Json::String(_)) => {}
            (Type::Array(item, _), _, Json::Array(items)) => {
                parts.extend(items.iter().map(|it| (Some(it), &**item)))
            }
            (Type::Map(item, _), _, Json::Object(map)) => {
                parts.extend(map.values().map(|it| (Some(it), &**item)))
            }
            (_, Some(Body::Record { fields, .. }), Json::Object(given)) => {
                for (name, field) in fields {
                    self.steps += name.len() / 64;
                    parts.push((given.get(name).or(field.default.as_ref()), &field.field_type));
                }
            }
            _ => return Ok(false),
        }
        self.steps += parts.len();
        for (part, expected) in parts {
            let Some(part) = part else { return Ok(false) };
            if !self.is_valid(part, expected, depth + 1)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn is_primitive(value: &Json, name: &str) -> bool {
    match (name, value) {
        ("int", _) => value.as_number::<i32>().is_some(),
        ("long", _) => value.as_number::<i64>().is_some(),
        ("float" | "double", Json::String(text)) => ["NaN", "Infinity", "-Infinity"].contains(&text.as_str()),
        ("float" | "double", Json::Number(_))
        | ("string" | "bytes", Json::String(_))
        | ("boolean", Json::Bool(_))
        | ("null", Json::Null) => true,
        _ => false,
    }
}
