//! A pair of nodes under comparison, and the context that the rules for JSON Schema share.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use regex::bytes::{Regex, RegexBuilder};

use super::model::{ALL_TYPES, ANYTHING, JsonSchema, Node, NodeId, Types};
use crate::Policy;
use crate::comparison::{Checked, Requirements};

/// The largest compiled pattern. With the steps below, it bounds the time that patterns take.
const PATTERN_BYTES_MAX: usize = 64 << 10;
const PATTERN_COMPILE_STEPS: usize = 10_000;
/// The steps for each byte of a pattern that is compiled, and of a name that is matched.
const PATTERN_STEPS_PER_BYTE: usize = 50;

/// The claim that the reader's node accepts all values of `types` that the writer's node accepts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pair {
    pub reader: NodeId,
    pub writer: NodeId,
    pub types: Types,
    /// Below a `not`, the schemas trade their roles.
    pub is_swapped: bool,
}

pub struct Context<'a, 'o, 'b> {
    pub reader: &'a JsonSchema,
    pub writer: &'a JsonSchema,
    pub is_swapped: bool,
    pub policy: Policy,
    pub patterns: &'o mut BTreeMap<&'a str, Option<Regex>>,
    pub out: &'o mut Requirements<'b, Pair>,
}

impl Pair {
    /// Returns the claim that the writer's node accepts all values of the reader's.
    pub fn swapped(self, reader: NodeId, writer: NodeId) -> Self {
        Self { reader: writer, writer: reader, is_swapped: !self.is_swapped, ..self }
    }
}

impl<'a> Context<'a, '_, '_> {
    pub fn pair(&self, reader: NodeId, writer: NodeId, types: Types) -> Pair {
        Pair { reader, writer, types, is_swapped: self.is_swapped }
    }

    /// Requires that the reader's subschema accepts all values of the writer's.
    pub fn require(&mut self, segment: impl Display, reader: NodeId, writer: NodeId) -> Checked {
        if reader == ANYTHING {
            Ok(())
        } else {
            self.out.require(segment, self.pair(reader, writer, ALL_TYPES))
        }
    }

    /// Like [`Self::require`], with a message that replaces those about the subschemas.
    pub fn require_or(
        &mut self,
        segment: impl Display,
        (reader, writer): (NodeId, NodeId),
        rule: &'static str,
        message: impl Display,
    ) -> Checked {
        self.out.reject_unless(segment, vec![self.pair(reader, writer, ALL_TYPES)], rule, message)
    }

    /// Returns the nodes that a value must all satisfy, with each [`Node::All`] replaced by its parts.
    pub fn conjuncts(&mut self, schema: &JsonSchema, id: NodeId) -> Checked<Vec<NodeId>> {
        let (mut pending, mut visited, mut conjuncts) = (vec![id], BTreeSet::new(), Vec::new());
        while let Some(id) = pending.pop() {
            self.out.spend(1)?;
            match schema.node(id) {
                _ if !visited.insert(id) => {}
                Node::All(parts) => pending.extend(parts.iter().rev()),
                _ => conjuncts.push(id),
            }
        }
        Ok(conjuncts)
    }

    /// Whether a key of `patternProperties` matches a name. A pattern that is too large or has look-around matches none.
    pub fn matches(&mut self, pattern: &'a str, name: &str) -> Checked<bool> {
        self.out.spend(1 + name.len() * PATTERN_STEPS_PER_BYTE + pattern.len() / 64)?;
        if !self.patterns.contains_key(pattern) {
            self.out.spend(PATTERN_COMPILE_STEPS + pattern.len() * PATTERN_STEPS_PER_BYTE)?;
            // As in ECMA-262, classes such as `\w` are ASCII.
            let mut builder = RegexBuilder::new(pattern);
            builder.unicode(false).size_limit(PATTERN_BYTES_MAX).dfa_size_limit(PATTERN_BYTES_MAX);
            self.patterns.insert(pattern, builder.build().ok());
        }
        Ok(self.patterns[pattern].as_ref().is_some_and(|regex| regex.is_match(name.as_bytes())))
    }
}
