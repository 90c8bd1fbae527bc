//! Turns a JSON schema and its references into nodes. Keywords with an invalid value are ignored, and left to `validate`.
//!
//! The keywords of all drafts are recognized in each, because generators write newer ones without a `$schema`.

use std::collections::{BTreeMap, BTreeSet};

use jsonschema::Draft;

use super::draft::draft_at;
use super::model::{
    ALL_TYPES, ANYTHING, ARRAY, BOOLEAN, BOUNDS, Bound, Conditional, Constraints, FRACTION, INTEGER,
    JsonSchema, NOTHING, NULL, Node, NodeId, OBJECT, STRING, TYPE_NAMES, Types,
};
use super::resolve::{Resolver, Scope};
use crate::Reference;
use crate::comparison::ByAddress;
use crate::error::{Result, check_limit, malformed};
use crate::json::Json;
use crate::limits::{SUBSCHEMAS_MAX, TOTAL_BYTES_MAX, abbreviate};

/// The keywords of [`Constraints`], besides those of [`BOUNDS`].
const CONSTRAINT_KEYWORDS: &str = "type enum const exclusiveMinimum exclusiveMaximum multipleOf pattern uniqueItems \
    prefixItems items additionalItems unevaluatedItems contains properties patternProperties additionalProperties \
    unevaluatedProperties propertyNames required dependencies dependentRequired dependentSchemas";

struct Compiler<'a> {
    resolver: Resolver<'a>,
    nodes: Vec<Node>,
    ids: BTreeMap<ByAddress<'a, Json>, NodeId>,
    /// The subschemas that have an ID but no node yet.
    pending: Vec<(NodeId, &'a Json, Scope<'a>)>,
    /// The scope of the subschema that is being compiled.
    scope: Scope<'a>,
    /// The length of the `enum` and `const` values so far. A `$ref` into such a value makes it count again.
    value_bytes: usize,
}

pub fn parse(text: &str, references: &[Reference]) -> Result<JsonSchema> {
    let document = parse_document(text)?;
    let references =
        references.iter().map(|it| Ok((it.name, parse_document(it.text).map_err(|error| it.locate(error))?)));
    let references = references.collect::<Result<Vec<_>>>()?;
    let resolver = Resolver::new(&document, &references)?;
    let scope = resolver.scope(&document).expect("a document has a scope").clone();
    let nodes = vec![Node::All(Vec::new()), Node::Any(Vec::new())];
    let mut compiler =
        Compiler { resolver, nodes, ids: BTreeMap::new(), pending: Vec::new(), scope, value_bytes: 0 };
    let root = compiler.id(Some(&document));
    while let Some((id, schema, scope)) = compiler.pending.pop() {
        compiler.scope = scope;
        compiler.nodes[id as usize] = compiler.node(schema)?;
        check_limit(compiler.nodes.len(), SUBSCHEMAS_MAX, "subschemas")?;
        check_limit(compiler.value_bytes, TOTAL_BYTES_MAX, "bytes in enum and const values")?;
    }
    let nodes = compiler.nodes;
    Ok(JsonSchema { document, nodes, root })
}

fn parse_document(text: &str) -> Result<Json> {
    match Json::parse(text)? {
        document @ (Json::Object(_) | Json::Bool(_)) => Ok(document),
        _ => malformed("a JSON schema must be an object or a boolean"),
    }
}

impl<'a> Compiler<'a> {
    /// Returns the ID of a subschema of the current one, and queues it if it is new.
    fn id(&mut self, schema: Option<&'a Json>) -> NodeId {
        self.id_in(schema, self.scope.clone())
    }

    fn id_in(&mut self, schema: Option<&'a Json>, inherited: Scope<'a>) -> NodeId {
        let schema = match schema {
            Some(schema @ Json::Object(members)) if !members.is_empty() => schema,
            Some(Json::Bool(false)) => return NOTHING,
            _ => return ANYTHING,
        };
        if let Some(&id) = self.ids.get(&ByAddress(schema)) {
            return id;
        }
        let id = self.add(Node::All(Vec::new()));
        self.ids.insert(ByAddress(schema), id);
        self.pending.push((id, schema, self.resolver.scope(schema).cloned().unwrap_or(inherited)));
        id
    }

    fn add(&mut self, node: Node) -> NodeId {
        self.nodes.push(node);
        NodeId::try_from(self.nodes.len() - 1).expect("the text is too short for so many nodes")
    }

    fn node(&mut self, schema: &'a Json) -> Result<Node> {
        let mut parts = Vec::new();
        for keyword in ["$ref", "$recursiveRef", "$dynamicRef"] {
            let Some(reference) = schema.get(keyword).and_then(Json::as_str) else { continue };
            parts.push(match self.resolver.resolve(&self.scope, reference)? {
                Some((target, scope)) => Node::All(vec![self.id_in(Some(target), scope)]),
                None if reference.split('#').next().and_then(draft_at).is_some() => Node::All(Vec::new()),
                None => Node::Unresolved(abbreviate(reference)),
            });
        }
        // Up to draft 7, the siblings of a `$ref` have no effect.
        if parts.is_empty() || matches!(self.scope.draft, Draft::Draft201909 | Draft::Draft202012) {
            parts.extend(self.constraints(schema).map(|it| Node::Constraints(Box::new(it))));
            parts.extend(self.combinations(schema));
        }
        Ok(match <[Node; 1]>::try_from(parts) {
            Ok([part]) => part,
            Err(parts) => Node::All(parts.into_iter().map(|part| self.add(part)).collect()),
        })
    }

    fn combinations(&mut self, schema: &'a Json) -> Vec<Node> {
        let mut parts = Vec::new();
        for keyword in ["allOf", "anyOf", "oneOf"] {
            let Some(items) = schema.get(keyword).and_then(Json::as_array) else { continue };
            let ids = self.list(items);
            parts.push(match keyword == "allOf" || items.len() == 1 {
                true => Node::All(ids),
                false => Node::Any(labels(items).zip(ids).collect()),
            });
        }
        if schema.get("not").is_some() {
            parts.push(Node::Not(self.id(schema.get("not"))));
        }
        if let Some(label) = schema.get("if").map(abbreviate) {
            let [condition, then, otherwise] =
                ["if", "then", "else"].map(|keyword| self.id(schema.get(keyword)));
            parts.push(Node::Conditional(Conditional { condition, then, otherwise, label }));
        }
        parts
    }

    fn constraints(&mut self, schema: &'a Json) -> Option<Constraints> {
        let known = || CONSTRAINT_KEYWORDS.split(' ').chain(BOUNDS.map(|(keyword, ..)| keyword));
        let positions =
            schema.as_object()?.keys().filter_map(|key| known().position(|keyword| keyword == key));
        let keywords = positions.map(|position| 1 << position).reduce(|all, bit| all | bit)?;
        let values = schema.get("const").map(std::slice::from_ref).or_else(|| schema.get("enum")?.as_array());
        let values: Option<BTreeMap<_, _>> = values.map(|values| values.iter().map(value_key).collect());
        self.value_bytes += values.iter().flat_map(BTreeMap::keys).map(String::len).sum::<usize>();
        let value_types =
            values.as_ref().map_or(ALL_TYPES, |it| it.values().fold(0, |all, types| all | types));
        let tuple = ["prefixItems", "items"].iter().find_map(|keyword| schema.get(keyword)?.as_array());
        let first = |keywords: &[&str]| {
            keywords.iter().find_map(|it| schema.get(it).filter(|it| it.as_array().is_none()))
        };
        let with_default =
            members(schema, "properties").filter(|(_, property)| property.get("default").is_some());
        let dependencies = members(schema, "dependencies").chain(members(schema, "dependentRequired"));
        let mut constraints = Constraints {
            keywords,
            steps: 0,
            types: declared_types(schema) & value_types,
            values,
            bounds: BOUNDS
                .iter()
                .filter_map(|&(keyword, ..)| Some((keyword, bound(schema, keyword)?)))
                .collect(),
            multiple_of: schema.get("multipleOf").and_then(Json::as_number),
            pattern: schema.get("pattern").and_then(Json::as_str).map(str::to_owned),
            has_unique_items: schema.get("uniqueItems") == Some(&Json::Bool(true)),
            prefix_items: self.list(tuple.unwrap_or_default()),
            items: self.id(first(&["items", "additionalItems", "unevaluatedItems"])),
            contains: self.id(schema.get("contains")),
            properties: self.map(schema, &["properties"]),
            properties_with_default: with_default.map(|(name, _)| name.clone()).collect(),
            pattern_properties: self.map(schema, &["patternProperties"]),
            additional_properties: self.id(first(&["additionalProperties", "unevaluatedProperties"])),
            property_names: self.id(schema.get("propertyNames")),
            required: names(schema.get("required")),
            dependent_required: dependencies
                .map(|(name, required)| (name.clone(), names(Some(required))))
                .collect(),
            dependent_schemas: self.map(schema, &["dependencies", "dependentSchemas"]),
        };
        constraints.steps = steps(&constraints);
        Some(constraints)
    }

    fn list(&mut self, schemas: &'a [Json]) -> Vec<NodeId> {
        schemas.iter().map(|schema| self.id(Some(schema))).collect()
    }

    fn map(&mut self, schema: &'a Json, keywords: &[&str]) -> BTreeMap<String, NodeId> {
        let members = keywords.iter().flat_map(|keyword| members(schema, keyword));
        members.map(|(name, member)| (name.clone(), self.id(Some(member)))).collect()
    }
}

/// Labels each alternative with its `$ref`, constant, discriminating property, title or type.
fn labels(alternatives: &[Json]) -> impl Iterator<Item = String> {
    let mut counts = BTreeMap::new();
    alternatives.iter().map(move |alternative| {
        let discriminator =
            || members(alternative, "properties").find_map(|(_, property)| property.get("const"));
        let first = |keywords: [&str; 2]| keywords.iter().find_map(|keyword| alternative.get(keyword));
        let label = first(["$ref", "const"]).or_else(discriminator).or_else(|| first(["title", "type"]));
        let label = label.map(abbreviate).unwrap_or_default();
        let count = counts.entry(label.clone()).and_modify(|count| *count += 1).or_insert(0);
        format!("{label}{count}")
    })
}

fn declared_types(schema: &Json) -> Types {
    let Some(declared) = schema.get("type") else { return ALL_TYPES };
    let names = declared.as_array().unwrap_or(std::slice::from_ref(declared)).iter().map(Json::as_str);
    let types =
        names.map(|name| TYPE_NAMES.iter().find(|it| Some(it.0) == name).map_or(ALL_TYPES, |it| it.1));
    types.fold(0, |all, types| all | types)
}

/// Returns a text that is the same for equal values, such as `1` and `1.0`, and the value's type.
fn value_key(value: &Json) -> (String, Types) {
    let mut normalized = value.sorted();
    normalized.visit_mut(&|part| match part {
        Json::Number(text) if text.contains(['.', 'e', 'E']) => {
            let number = format!("{:?}", text.parse().unwrap_or(f64::NAN));
            number.trim_end_matches(".0").clone_into(text);
        }
        _ => {}
    });
    let types = match value {
        Json::Null => NULL,
        Json::Bool(_) => BOOLEAN,
        Json::Number(_) if value.as_number().is_some_and(|number: f64| number.fract() == 0.0) => INTEGER,
        Json::Number(_) => FRACTION,
        Json::String(_) => STRING,
        Json::Array(_) => ARRAY,
        Json::Object(_) => OBJECT,
    };
    (normalized.to_string(), types)
}

fn bound(schema: &Json, keyword: &str) -> Option<Bound> {
    let exclusive = match keyword {
        "minimum" => schema.get("exclusiveMinimum"),
        "maximum" => schema.get("exclusiveMaximum"),
        "minContains" | "maxContains" if schema.get("contains").is_none() => return None,
        _ => None,
    };
    // In draft 4, the exclusive keyword is a flag. Later it is a bound of its own.
    let plain = schema.get(keyword).and_then(Json::as_number).or((keyword == "minContains").then_some(1.0));
    let plain = plain.map(|value| Bound { value, is_exclusive: exclusive == Some(&Json::Bool(true)) });
    let exclusive = exclusive.and_then(Json::as_number).map(|value| Bound { value, is_exclusive: true });
    plain.into_iter().chain(exclusive).reduce(|a, b| if a.is_tighter(b, keyword) { a } else { b })
}

fn steps(of: &Constraints) -> usize {
    let texts = (of.values.iter().flat_map(BTreeMap::keys).chain(&of.pattern).chain(&of.required))
        .chain(
            [&of.properties, &of.pattern_properties, &of.dependent_schemas]
                .into_iter()
                .flat_map(BTreeMap::keys),
        )
        .chain(of.dependent_required.iter().flat_map(|(name, required)| required.iter().chain([name])));
    of.prefix_items.len() + texts.map(|text| 1 + text.len() / 64).sum::<usize>()
}

fn members<'a>(schema: &'a Json, keyword: &str) -> impl Iterator<Item = (&'a String, &'a Json)> + use<'a> {
    schema.get(keyword).and_then(Json::as_object).into_iter().flatten()
}

fn names(list: Option<&Json>) -> BTreeSet<String> {
    list.and_then(Json::as_array).into_iter().flatten().filter_map(Json::as_str).map(str::to_owned).collect()
}
