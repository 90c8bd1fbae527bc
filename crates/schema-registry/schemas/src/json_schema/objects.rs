//! The rules for the keywords of objects.
//!
//! An object is *open* if it accepts any value for a property that it does not declare, and *closed* if it accepts none.

use super::model::{ALL_TYPES, ANYTHING, Constraints, NOTHING, NodeId, STRING};
use super::pair::Context;
use crate::Policy;
use crate::comparison::Checked;

pub fn compare<'a>(
    context: &mut Context<'a, '_, '_>,
    reader: &'a Constraints,
    writer: &'a Constraints,
) -> Checked {
    let is_open = context.conjuncts(context.writer, writer.additional_properties)?.is_empty();
    let removed = writer.properties.keys().filter(|name| !reader.properties.contains_key(*name));
    for name in reader.properties.keys().chain(removed) {
        compare_property(context, name, reader, writer, is_open)?;
    }
    compare_undeclared(context, reader, writer, is_open)?;
    compare_required(context, reader, writer)?;
    if reader.property_names != ANYTHING {
        let names = context.pair(reader.property_names, writer.property_names, STRING);
        context.out.require(".(property names)", names)?;
    }
    for (name, &read) in &reader.dependent_schemas {
        context.require("", read, writer.dependent_schemas.get(name).copied().unwrap_or(ANYTHING))?;
    }
    Ok(())
}

fn compare_property<'a>(
    context: &mut Context<'a, '_, '_>,
    name: &str,
    reader: &'a Constraints,
    writer: &'a Constraints,
    is_open: bool,
) -> Checked {
    let segment = format_args!(".{name}");
    let is_strict = context.policy == Policy::Strict;
    let (readers, writers) = (schemas_of(context, name, reader)?, schemas_of(context, name, writer)?);
    match (&readers[..], &writers[..]) {
        ([], &[written, ..]) if reader.additional_properties == NOTHING => {
            let message = "the writer has this property, and the reader's object is closed and lacks it; \
                keep the property, or set compatibilityPolicy to LENIENT";
            let rule = "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL";
            if is_strict { context.require_or(segment, (NOTHING, written), rule, message) } else { Ok(()) }
        }
        (_, []) if is_open => {
            let message = "the reader declares this property, and the writer's object is open, so its data may have any \
                value there; set compatibilityPolicy to LENIENT, or use \"additionalProperties\": false \
                from the first version";
            let rule = "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL";
            let mut checked = readers.iter().filter(|_| is_strict);
            checked.try_for_each(|&read| context.require_or(segment, (read, ANYTHING), rule, message))
        }
        _ => {
            let or_additional = |ids: Vec<NodeId>, of: &Constraints| {
                if ids.is_empty() { vec![of.additional_properties] } else { ids }
            };
            let writers = or_additional(writers, writer);
            for read in or_additional(readers, reader) {
                let candidates =
                    writers.iter().map(|&written| context.pair(read, written, ALL_TYPES)).collect();
                context.out.require_any(segment, candidates)?;
            }
            Ok(())
        }
    }
}

/// Returns the subschemas of `properties` and `patternProperties` that apply to a name.
fn schemas_of<'a>(
    context: &mut Context<'a, '_, '_>,
    name: &str,
    object: &'a Constraints,
) -> Checked<Vec<NodeId>> {
    let mut schemas = Vec::from_iter(object.properties.get(name).copied());
    for (pattern, &schema) in &object.pattern_properties {
        if context.matches(pattern, name)? {
            schemas.push(schema);
        }
    }
    Ok(schemas)
}

/// Compares the properties that neither object declares. Different patterns are assumed to match different names.
fn compare_undeclared(
    context: &mut Context,
    reader: &Constraints,
    writer: &Constraints,
    is_open: bool,
) -> Checked {
    let is_lenient = context.policy == Policy::Lenient;
    let is_unchecked = |read: NodeId| is_lenient && (is_open || read == NOTHING);
    for (pattern, &read) in &reader.pattern_properties {
        match writer.pattern_properties.get(pattern) {
            None if is_unchecked(read) => {}
            written => context.require(
                format_args!("./{pattern}/"),
                read,
                *written.unwrap_or(&writer.additional_properties),
            )?,
        }
    }
    let read = reader.additional_properties;
    for (pattern, &written) in &writer.pattern_properties {
        let is_removal_permitted = is_lenient && read == NOTHING;
        if !reader.pattern_properties.contains_key(pattern) && !is_removal_permitted {
            context.require(format_args!("./{pattern}/"), read, written)?;
        }
    }
    let pair = (read, writer.additional_properties);
    if read == ANYTHING || is_unchecked(read) {
        Ok(())
    } else if read == NOTHING || is_open {
        let message = "the reader restricts additionalProperties more than the writer; \
            keep the writer's, or set compatibilityPolicy to LENIENT";
        let rule =
            if read == NOTHING { "ADDITIONAL_PROPERTIES_REMOVED" } else { "ADDITIONAL_PROPERTIES_NARROWED" };
        context.require_or("", pair, rule, message)
    } else {
        context.require(".*", pair.0, pair.1)
    }
}

fn compare_required(context: &mut Context, reader: &Constraints, writer: &Constraints) -> Checked {
    for name in reader.required.difference(&writer.required) {
        // Confluent's registry accepts both: a default, and a name that the object's properties do not include.
        let is_undeclared = !reader.properties.is_empty() && !reader.properties.contains_key(name);
        if !is_undeclared && !reader.properties_with_default.contains(name) {
            let message = "the reader requires this property, and the writer does not; make it optional, or \
                give it a default";
            context.out.reject(format_args!(".{name}"), "REQUIRED_ATTRIBUTE_ADDED", message)?;
        }
    }
    for (present, required) in &reader.dependent_required {
        let written = writer.dependent_required.get(present);
        for name in
            required.difference(&writer.required).filter(|name| written.is_none_or(|it| !it.contains(*name)))
        {
            let message = format_args!(
                "the reader requires this property with {present}, and the writer does not; remove the dependency"
            );
            context.out.reject(format_args!(".{name}"), "DEPENDENCY_ARRAY_EXTENDED", message)?;
        }
    }
    Ok(())
}
