//! A JSON schema as a graph of nodes, in which all drafts look the same and each `$ref` is an edge.

use std::collections::{BTreeMap, BTreeSet};

use crate::json::Json;

/// An index into [`JsonSchema::nodes`].
pub type NodeId = u32;
/// The schema `true`.
pub const ANYTHING: NodeId = 0;
/// The schema `false`.
pub const NOTHING: NodeId = 1;

/// A set of JSON types, one bit for each.
pub type Types = u8;
pub const NULL: Types = 1;
pub const BOOLEAN: Types = 2;
pub const INTEGER: Types = 4;
/// The numbers that are not integers.
pub const FRACTION: Types = 8;
pub const NUMBER: Types = INTEGER | FRACTION;
pub const STRING: Types = 16;
pub const ARRAY: Types = 32;
pub const OBJECT: Types = 64;
pub const ALL_TYPES: Types = 127;
pub const TYPE_NAMES: [(&str, Types); 7] = [
    ("null", NULL),
    ("boolean", BOOLEAN),
    ("number", NUMBER),
    ("integer", INTEGER),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
];

/// Each keyword for a bound, the types that it applies to, and the rule against tightening it.
pub const BOUNDS: [(&str, Types, &str); 10] = [
    ("minimum", NUMBER, "MINIMUM_INCREASED"),
    ("maximum", NUMBER, "MAXIMUM_DECREASED"),
    ("minLength", STRING, "MIN_LENGTH_INCREASED"),
    ("maxLength", STRING, "MAX_LENGTH_DECREASED"),
    ("minItems", ARRAY, "MIN_ITEMS_INCREASED"),
    ("maxItems", ARRAY, "MAX_ITEMS_DECREASED"),
    ("minContains", ARRAY, "MIN_CONTAINS_INCREASED"),
    ("maxContains", ARRAY, "MAX_CONTAINS_DECREASED"),
    ("minProperties", OBJECT, "MIN_PROPERTIES_INCREASED"),
    ("maxProperties", OBJECT, "MAX_PROPERTIES_DECREASED"),
];

#[derive(Debug)]
pub struct JsonSchema {
    pub(super) document: Json,
    pub(super) nodes: Vec<Node>,
    pub(super) root: NodeId,
}

#[derive(Debug)]
pub enum Node {
    Constraints(Box<Constraints>),
    /// `allOf`, a `$ref`, or the parts of one subschema.
    All(Vec<NodeId>),
    /// `anyOf` or `oneOf`. Each alternative has a label, by which its counterpart in another version is found first.
    Any(Vec<(String, NodeId)>),
    Not(NodeId),
    Conditional(Conditional),
    /// A `$ref` whose target is unknown.
    Unresolved(String),
}

/// `if`, `then` and `else`.
#[derive(Debug)]
pub struct Conditional {
    pub condition: NodeId,
    pub then: NodeId,
    pub otherwise: NodeId,
    /// The condition's text, by which its counterpart in another version is found first.
    pub label: String,
}

/// The keywords of one subschema that do not combine subschemas. An absent subschema is [`ANYTHING`].
#[derive(Debug, Default)]
pub struct Constraints {
    /// One bit for each keyword that is present.
    pub keywords: u32,
    /// The steps that it takes to read all of this.
    pub steps: usize,
    pub types: Types,
    /// `enum` or `const`: each value in normalized form, with its type.
    pub values: Option<BTreeMap<String, Types>>,
    /// By keyword of [`BOUNDS`].
    pub bounds: BTreeMap<&'static str, Bound>,
    pub multiple_of: Option<f64>,
    pub pattern: Option<String>,
    pub has_unique_items: bool,
    pub prefix_items: Vec<NodeId>,
    /// The items after the prefix.
    pub items: NodeId,
    pub contains: NodeId,
    pub properties: BTreeMap<String, NodeId>,
    pub properties_with_default: BTreeSet<String>,
    pub pattern_properties: BTreeMap<String, NodeId>,
    pub additional_properties: NodeId,
    pub property_names: NodeId,
    pub required: BTreeSet<String>,
    pub dependent_required: BTreeMap<String, BTreeSet<String>>,
    pub dependent_schemas: BTreeMap<String, NodeId>,
}

#[derive(Clone, Copy, Debug)]
pub struct Bound {
    pub value: f64,
    pub is_exclusive: bool,
}

impl JsonSchema {
    pub fn document(&self) -> &Json {
        &self.document
    }

    pub fn title(&self) -> Option<&str> {
        self.document.get("title")?.as_str()
    }

    pub(super) fn node(&self, id: NodeId) -> &Node {
        &self.nodes[id as usize]
    }
}

impl Bound {
    /// Whether this bound rejects values that `other` accepts. Both belong to `keyword`.
    pub fn is_tighter(self, other: Self, keyword: &str) -> bool {
        let sign = if keyword.starts_with("min") { 1.0 } else { -1.0 };
        (self.value * sign, self.is_exclusive) > (other.value * sign, other.is_exclusive)
    }
}

/// Returns the names of `types`, such as `null, number`.
pub fn describe(mut types: Types) -> String {
    let mut names = Vec::new();
    for (name, named) in TYPE_NAMES {
        if types & named == named || (named == NUMBER && types & FRACTION != 0) {
            names.push(name);
            types &= !named;
        }
    }
    names.join(", ")
}
