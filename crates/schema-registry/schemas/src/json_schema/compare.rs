//! The rules for the nodes that combine subschemas: `allOf`, `anyOf`, `oneOf`, `not` and `$ref`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::model::{ALL_TYPES, ANYTHING, Constraints, JsonSchema, Node, NodeId, Types};
use super::pair::{Context, Pair};
use super::{conditionals, keywords};
use crate::comparison::{self, Checked};
use crate::{Budget, Incompatibility, Policy};

pub fn compare(
    reader: &JsonSchema,
    writer: &JsonSchema,
    policy: Policy,
    budget: &mut Budget,
) -> Checked<Vec<Incompatibility>> {
    let root = Pair { reader: reader.root, writer: writer.root, types: ALL_TYPES, is_swapped: false };
    let (mut patterns, unconstrained) = (BTreeMap::new(), Constraints::default());
    comparison::compare(root, "$", budget, |pair, out| {
        let (reader, writer) = if pair.is_swapped { (writer, reader) } else { (reader, writer) };
        let mut context =
            Context { reader, writer, is_swapped: pair.is_swapped, policy, patterns: &mut patterns, out };
        compare_nodes(&mut context, pair, &unconstrained)
    })
}

fn compare_nodes<'a>(
    context: &mut Context<'a, '_, '_>,
    pair: Pair,
    unconstrained: &'a Constraints,
) -> Checked {
    let writers = context.conjuncts(context.writer, pair.writer)?;
    let pair = Pair { types: pair.types & possible_types(context.writer, &writers), ..pair };
    let single = context.writer.node(writers.first().copied().unwrap_or(ANYTHING));
    match (context.reader.node(pair.reader), single) {
        _ if pair.types == 0 => Ok(()),
        (Node::All(parts), _) => {
            parts.iter().try_for_each(|&reader| context.out.require("", Pair { reader, ..pair }))
        }
        (reader, Node::Any(written)) if writers.len() == 1 => {
            require_each_alternative(context, pair, reader, written)
        }
        (Node::Any(alternatives), _) => require_an_alternative(context, pair, alternatives, &writers),
        (Node::Conditional(reader), _) => conditionals::compare(context, pair, reader, &writers),
        (reader, _) if writers.len() > 1 => require_a_conjunct(context, pair, reader, &writers),
        (Node::Constraints(reader), Node::Constraints(writer)) => {
            keywords::compare(context, reader, writer, pair.types)
        }
        (Node::Constraints(reader), _) => keywords::compare(context, reader, unconstrained, pair.types),
        (&Node::Not(reader), writer) => {
            let excluded = context.conjuncts(context.reader, reader)?;
            if possible_types(context.reader, &excluded) & pair.types == 0 {
                return Ok(());
            }
            let candidates =
                if let &Node::Not(writer) = writer { vec![pair.swapped(reader, writer)] } else { Vec::new() };
            let message = "the reader's `not` excludes values that the writer accepts; narrow or remove it";
            context.out.reject_unless("", candidates, "NOT_TYPE_EXTENDED", message)
        }
        (Node::Unresolved(reader), Node::Unresolved(writer)) if reader == writer => Ok(()),
        (Node::Unresolved(url), _) => {
            let message =
                format_args!("the reader's $ref '{url}' cannot be resolved; add a reference with that name");
            context.out.reject("", "REFERENCE_UNRESOLVED", message)
        }
    }
}

/// Requires that the reader accepts each of the writer's alternatives.
fn require_each_alternative(
    context: &mut Context,
    pair: Pair,
    reader: &Node,
    written: &[(String, NodeId)],
) -> Checked {
    let read = if let Node::Any(alternatives) = reader { &alternatives[..] } else { &[] };
    context.out.spend(read.iter().chain(written).map(|(label, _)| 1 + label.len() / 64).sum())?;
    let counterparts: BTreeMap<&String, NodeId> = read.iter().map(|(label, id)| (label, *id)).collect();
    for &(ref label, writer) in written {
        // The counterpart avoids a comparison with every alternative, and gives a precise explanation.
        let readers = counterparts.get(label).copied().into_iter().chain([pair.reader]);
        context.out.require_any("", readers.map(|reader| Pair { reader, writer, ..pair }).collect())?;
    }
    Ok(())
}

/// Requires one of the reader's alternatives for each of the writer's types.
fn require_an_alternative(
    context: &mut Context,
    pair: Pair,
    alternatives: &[(String, NodeId)],
    writers: &[NodeId],
) -> Checked {
    let mut readers = Vec::new();
    for &(_, id) in alternatives {
        let conjuncts = context.conjuncts(context.reader, id)?;
        readers.push((id, possible_types(context.reader, &conjuncts)));
    }
    let unions: Vec<NodeId> =
        writers.iter().copied().filter(|&id| matches!(context.writer.node(id), Node::Any(_))).collect();
    let mut missing = 0;
    for types in (0..Types::BITS).map(|bit| 1 << bit).filter(|types| pair.types & types != 0) {
        let by_union = unions.iter().map(|&writer| Pair { writer, types, ..pair });
        let by_alternative =
            readers.iter().filter(|it| it.1 & types != 0).map(|it| Pair { reader: it.0, types, ..pair });
        let candidates: Vec<Pair> = by_union.chain(by_alternative).collect();
        if candidates.is_empty() {
            missing |= types;
        } else if candidates.len() == 1 || !unions.is_empty() {
            context.out.require_any("", candidates)?;
        } else {
            let message =
                "none of the reader's alternatives accepts all values of one of the writer's; add that one";
            context.out.reject_unless("", candidates, "SUM_TYPE_NARROWED", message)?;
        }
    }
    if missing == 0 { Ok(()) } else { keywords::reject_types(context, missing) }
}

/// Requires that one of the writer's conjuncts implies the reader.
fn require_a_conjunct(context: &mut Context, pair: Pair, reader: &Node, writers: &[NodeId]) -> Checked {
    let mut ranked = Vec::new();
    for &id in writers {
        let rank = match (reader, context.writer.node(id)) {
            (Node::Constraints(reader), Node::Constraints(writer)) => {
                context.out.spend(reader.steps)?;
                let shared = reader.properties.keys().filter(|name| writer.properties.contains_key(*name));
                (shared.count(), (reader.keywords & writer.keywords).count_ones())
            }
            (reader, writer) => {
                (0, u32::from(std::mem::discriminant(reader) == std::mem::discriminant(writer)))
            }
        };
        ranked.push((Reverse(rank), id));
    }
    ranked.sort_unstable();
    // With the lenient policy, a conjunct without the reader's properties would pass and hide their changes.
    let shares_properties = |(Reverse((shared, _)), _): &(Reverse<(usize, u32)>, NodeId)| *shared > 0;
    if ranked.iter().any(shares_properties) {
        ranked.retain(shares_properties);
    }
    context.out.require_any("", ranked.into_iter().map(|(_, writer)| Pair { writer, ..pair }).collect())
}

/// Returns a superset of the types that satisfy all conjuncts.
fn possible_types(schema: &JsonSchema, conjuncts: &[NodeId]) -> Types {
    conjuncts.iter().fold(ALL_TYPES, |types, &id| match schema.node(id) {
        Node::Constraints(constraints) => types & constraints.types,
        Node::Any(alternatives) if alternatives.is_empty() => 0,
        _ => types,
    })
}
