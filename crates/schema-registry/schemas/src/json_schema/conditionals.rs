//! The rules for `if`, `then` and `else`.
//!
//! Schemas often have one condition for each value of a discriminating property, and add one with each new value.

use super::model::{Conditional, Constraints, JsonSchema, Node, NodeId, OBJECT};
use super::pair::{Context, Pair};
use crate::comparison::Checked;

/// Compares a conditional with the writer's conjuncts.
pub fn compare(context: &mut Context, pair: Pair, reader: &Conditional, writers: &[NodeId]) -> Checked {
    let schema = context.writer;
    let conditional =
        |&id: &NodeId| if let Node::Conditional(it) = schema.node(id) { Some((id, it)) } else { None };
    let written: Vec<(NodeId, &Conditional)> = writers.iter().filter_map(conditional).collect();
    context.out.spend(written.len() * (reader.label.len() / 256))?;
    let same: Vec<_> = written.iter().filter(|(_, it)| it.label == reader.label).collect();
    if same.len() > 1 {
        return context
            .out
            .require_any("", same.iter().map(|&&(writer, _)| Pair { writer, ..pair }).collect());
    }
    if same.is_empty() && pair.types == OBJECT && is_never_met(context, reader, writers)? {
        return context.out.require("", Pair { reader: reader.otherwise, ..pair });
    }
    let message = "the reader has an `if` that the writer lacks, and that the writer's values may meet; \
        keep the conditions";
    let Some((_, writer)) = same.first().copied().or(written.first()) else {
        return context.out.reject("", "CONDITION_CHANGED", message);
    };
    let (read, written) = (reader.condition, writer.condition);
    for conditions in [Pair { reader: read, writer: written, ..pair }, pair.swapped(read, written)] {
        context.out.reject_unless("", vec![conditions], "CONDITION_CHANGED", message)?;
    }
    context.out.require("", Pair { reader: reader.then, writer: writer.then, ..pair })?;
    context.out.require("", Pair { reader: reader.otherwise, writer: writer.otherwise, ..pair })
}

/// Whether the condition needs a value of a required property that the writer's `enum` or `const` does not have.
fn is_never_met(context: &mut Context, reader: &Conditional, writers: &[NodeId]) -> Checked<bool> {
    let (reader_schema, writer_schema) = (context.reader, context.writer);
    let Some(condition) = constraints(reader_schema, reader.condition) else { return Ok(false) };
    for writer in writers.iter().filter_map(|&id| constraints(writer_schema, id)) {
        context.out.spend(condition.steps)?;
        for (name, &read) in &condition.properties {
            let is_required = condition.required.contains(name) || writer.required.contains(name);
            let Some(&written) = writer.properties.get(name).filter(|_| is_required) else { continue };
            let Some(needed) = constraints(reader_schema, read) else { continue };
            for id in context.conjuncts(writer_schema, written)? {
                context.out.spend(needed.steps)?;
                let values = needed
                    .values
                    .as_ref()
                    .zip(constraints(writer_schema, id).and_then(|it| it.values.as_ref()));
                if values
                    .is_some_and(|(needed, written)| needed.keys().all(|value| !written.contains_key(value)))
                {
                    return Ok(true);
                }
            }
        }
    }
    Ok(false)
}

fn constraints(schema: &JsonSchema, id: NodeId) -> Option<&Constraints> {
    if let Node::Constraints(constraints) = schema.node(id) { Some(constraints) } else { None }
}
