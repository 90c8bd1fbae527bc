//! Validates a new Protobuf schema: the rules without which clients cannot build a descriptor from it.
//!
//! Like other registries, it accepts undefined options, missing imports whose types are not used, and fields with the
//! same JSON name, such as Debezium's `deleted` and `__deleted`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::ast::{Enum, FIELD_NUMBER_MAX, Field, File, Label, Message, Syntax, Target, TypeName};
use crate::error::{Result, malformed};

/// The field numbers that Protobuf reserves for itself.
const IMPLEMENTATION_NUMBERS: RangeInclusive<i32> = 19_000..=19_999;

pub fn validate(file: &File) -> Result {
    let methods = file.services.iter().flat_map(|service| &service.methods);
    methods.flat_map(|method| &method.messages).try_for_each(|(name, _)| check_defined(name))?;
    check_body(&file.body, &file.syntax)
}

fn check_body(body: &Message, syntax: &Syntax) -> Result {
    check_names(body)?;
    check_numbers(body)?;
    let outside_oneofs = body.fields.iter().chain(body.extends.iter().flat_map(|extend| &extend.fields));
    let in_oneofs = body.oneofs.iter().flat_map(|oneof| &oneof.fields);
    for (field, is_in_oneof) in outside_oneofs.map(|it| (it, false)).chain(in_oneofs.map(|it| (it, true))) {
        check_field(field, is_in_oneof, syntax)
            .map_err(|error| error.within(format_args!("field '{}'", field.name)))?;
    }
    if let Some(oneof) = body.oneofs.iter().find(|oneof| oneof.fields.is_empty()) {
        return malformed(format_args!("oneof '{}' has no fields", oneof.name));
    }
    body.extends.iter().try_for_each(|extend| check_defined(&extend.extendee))?;
    for declared in &body.enums {
        check_enum(declared, syntax)
            .map_err(|error| error.within(format_args!("enum '{}'", declared.name)))?;
    }
    for nested in &body.messages {
        check_body(nested, syntax)
            .map_err(|error| error.within(format_args!("message '{}'", nested.name)))?;
    }
    Ok(())
}

fn check_names(body: &Message) -> Result {
    let entries: Vec<String> =
        body.fields.iter().filter(|it| it.map_key.is_some()).map(Field::entry_name).collect();
    let types =
        body.messages.iter().map(|it| &it.name).chain(body.enums.iter().map(|it| &it.name)).chain(&entries);
    let fields = body.declared_fields().map(|it| &it.name).chain(body.oneofs.iter().map(|it| &it.name));
    check_unique(
        types.chain(fields),
        &body.reserved.names.iter().collect::<BTreeSet<_>>(),
        body.all_fields().map(|it| &it.0.name),
    )
}

/// Checks that `names` are unique identifiers, and that none of `members` is reserved.
fn check_unique<'a>(
    names: impl Iterator<Item = &'a String>,
    reserved: &BTreeSet<&String>,
    mut members: impl Iterator<Item = &'a String>,
) -> Result {
    let mut seen = BTreeSet::new();
    for name in names {
        if name.starts_with(|first: char| first.is_ascii_digit()) || name.contains(['-', '+']) {
            return malformed(format_args!(
                "invalid name '{name}': use letters, digits and '_', and do not start with a digit"
            ));
        }
        if !seen.insert(name) {
            return malformed(format_args!("the name '{name}' is defined twice"));
        }
    }
    members
        .find(|name| reserved.contains(name))
        .map_or(Ok(()), |name| malformed(format_args!("the name '{name}' is reserved")))
}

fn check_numbers(body: &Message) -> Result {
    let mut names = BTreeMap::new();
    for (Field { name, number, .. }, _) in body.all_fields() {
        if let Some(other) = names.insert(*number, name) {
            return malformed(format_args!(
                "the fields '{other}' and '{name}' both have the number {number}"
            ));
        }
    }
    for range in body.reserved.ranges.iter().chain(&body.extension_ranges) {
        if range.is_empty() {
            return malformed(format_args!(
                "the range {} to {} ends before it starts",
                range.start(),
                range.end()
            ));
        }
        if let Some((number, name)) = names.range(range.clone()).next() {
            return malformed(format_args!("field '{name}': the number {number} is reserved"));
        }
    }
    Ok(())
}

fn check_field(field: &Field, is_in_oneof: bool, syntax: &Syntax) -> Result {
    check_defined(&field.field_type)?;
    if !(1..=FIELD_NUMBER_MAX).contains(&field.number) || IMPLEMENTATION_NUMBERS.contains(&field.number) {
        return malformed(format_args!(
            "the number must be from 1 to {FIELD_NUMBER_MAX}, and not from 19000 to 19999"
        ));
    }
    let is_key = |key: &TypeName| matches!(key.target, Target::Scalar(it) if !["float", "double", "bytes"].contains(&it));
    let takes_label = !is_in_oneof && field.map_key.is_none();
    let problem = match (field.label, syntax) {
        _ if !field.map_key.iter().all(is_key) => "the key of a map must be an integer, a bool or a string",
        _ if is_in_oneof && field.map_key.is_some() => "a map cannot be in a oneof",
        (label, _) if label != Label::None && !takes_label => {
            "a map or a field in a oneof cannot have a label"
        }
        (Label::None, Syntax::Proto2) if takes_label => {
            "proto2 needs the label optional, required or repeated; add one, or start with syntax = \"proto3\";"
        }
        (label, _) if *syntax != Syntax::Proto2 && (label == Label::Required || field.is_group) => {
            "only proto2 has required fields and groups"
        }
        _ => return Ok(()),
    };
    malformed(problem)
}

fn check_enum(declared: &Enum, syntax: &Syntax) -> Result {
    let names = || declared.values.iter().map(|value| &value.name);
    check_unique(names(), &declared.reserved.names.iter().collect(), names())?;
    match declared.values.first() {
        None => malformed("an enum needs at least one value"),
        Some(first) if first.number != 0 && *syntax == Syntax::Proto3 => {
            malformed("in proto3, the first value must be 0")
        }
        Some(_) => Ok(()),
    }
}

fn check_defined(name: &TypeName) -> Result {
    if name.target != Target::Undefined {
        return Ok(());
    }
    malformed(format_args!(
        "type '{}' is not defined; define it, or import its file and add a reference whose name is the import path",
        name.written
    ))
}
