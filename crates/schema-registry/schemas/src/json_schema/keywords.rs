//! The rules for the keywords of types, values, bounds, numbers, strings and arrays.

use super::model::{
    ANYTHING, ARRAY, BOUNDS, Bound, Constraints, FRACTION, NOTHING, NUMBER, OBJECT, STRING, Types, describe,
};
use super::objects;
use super::pair::Context;
use crate::comparison::Checked;

/// Compares two subschemas for the `written` types, which are those that the writer can accept.
pub fn compare<'a>(
    context: &mut Context<'a, '_, '_>,
    reader: &'a Constraints,
    writer: &'a Constraints,
    written: Types,
) -> Checked {
    context.out.spend(reader.steps + writer.steps)?;
    if written & !reader.types != 0 {
        reject_types(context, written & !reader.types)?;
    }
    let types = written & reader.types;
    compare_values(context, reader, writer, types)?;
    compare_bounds(context, reader, writer, types)?;
    if let Some(read) = reader.multiple_of.filter(|_| types & NUMBER != 0) {
        let written = writer.multiple_of.into_iter().chain((types & FRACTION == 0).then_some(1.0));
        // The tolerance makes 0.3 a multiple of 0.1.
        if !written.map(|it| it / read).any(|ratio| (ratio - ratio.round()).abs() <= ratio * 1e-12) {
            let message = format_args!(
                "the reader accepts only multiples of {read}; use a divisor of the writer's multipleOf"
            );
            context.out.reject("", "MULTIPLE_OF_CHANGED", message)?;
        }
    }
    if let Some(pattern) =
        reader.pattern.as_ref().filter(|_| types & STRING != 0 && reader.pattern != writer.pattern)
    {
        let message = format_args!(
            "the reader has a pattern that the writer lacks; keep the writer's, or remove {pattern}"
        );
        context.out.reject("", "PATTERN_CHANGED", message)?;
    }
    if types & ARRAY != 0 {
        compare_arrays(context, reader, writer)?;
    }
    if types & OBJECT != 0 { objects::compare(context, reader, writer) } else { Ok(()) }
}

pub fn reject_types(context: &mut Context, missing: Types) -> Checked {
    let missing = describe(missing);
    let message = format_args!(
        "the writer accepts values of type {missing}, and the reader does not; keep the writer's types"
    );
    context.out.reject("", "TYPE_NARROWED", message)
}

fn compare_values(
    context: &mut Context,
    reader: &Constraints,
    writer: &Constraints,
    types: Types,
) -> Checked {
    let Some(read) = reader.values.as_ref().filter(|_| types != 0) else { return Ok(()) };
    let Some(written) = &writer.values else {
        let message = "the reader lists its values, and the writer accepts others; remove the enum or const";
        return context.out.reject("", "ENUM_ADDED", message);
    };
    let missing = written.iter().filter(|&(value, of)| of & types != 0 && !read.contains_key(value));
    let missing = missing.map(|(value, _)| value.as_str()).collect::<Vec<_>>().join(", ");
    if missing.is_empty() {
        return Ok(());
    }
    context.out.reject(
        "",
        "ENUM_ARRAY_NARROWED",
        format_args!("the reader lacks values of the writer; add {missing}"),
    )
}

fn compare_bounds(
    context: &mut Context,
    reader: &Constraints,
    writer: &Constraints,
    types: Types,
) -> Checked {
    let show =
        |bound: Bound| format!("{}{}", bound.value, if bound.is_exclusive { " (exclusive)" } else { "" });
    for (keyword, applies_to, rule) in BOUNDS {
        let Some(&read) = reader.bounds.get(keyword).filter(|_| types & applies_to != 0) else { continue };
        let written = writer.bounds.get(keyword).copied();
        // A length or count is never negative.
        let zero = (keyword.starts_with("min") && applies_to != NUMBER)
            .then_some(Bound { value: 0.0, is_exclusive: false });
        if written.or(zero).is_none_or(|written| read.is_tighter(written, keyword)) {
            let (read, written) = (show(read), written.map_or("not set".to_owned(), show));
            let message = format_args!(
                "the reader's {keyword} is {read} and the writer's is {written}; relax the reader's"
            );
            context.out.reject("", rule, message)?;
        }
    }
    Ok(())
}

fn compare_arrays(context: &mut Context, reader: &Constraints, writer: &Constraints) -> Checked {
    if reader.has_unique_items && !writer.has_unique_items {
        let message = "the reader requires unique items, and the writer does not; remove uniqueItems";
        context.out.reject("", "UNIQUE_ITEMS_ADDED", message)?;
    }
    let length = reader.prefix_items.len().max(writer.prefix_items.len());
    for index in 0..length {
        let (read, written) = (reader.prefix_items.get(index), writer.prefix_items.get(index));
        let (segment, pair) =
            (format_args!("[{index}]"), (*read.unwrap_or(&reader.items), *written.unwrap_or(&writer.items)));
        match (read, written) {
            (Some(_), None) if writer.items == ANYTHING => {
                let message = "the reader constrains this item, and the writer accepts any value for it; remove the item";
                context.require_or(segment, pair, "ITEM_ADDED_TO_OPEN_CONTENT_MODEL", message)?;
            }
            (None, Some(_)) if reader.items == NOTHING => {
                let message =
                    "the writer has this item, and the reader accepts no additional items; keep the item";
                context.require_or(segment, pair, "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", message)?;
            }
            _ => context.require(segment, pair.0, pair.1)?,
        }
    }
    context.require("[]", reader.items, writer.items)?;
    context.require("[]", reader.contains, writer.contains)
}
