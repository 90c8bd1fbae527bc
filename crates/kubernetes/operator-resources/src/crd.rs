//! The CustomResourceDefinitions, with the CEL rules by which the API server rejects an invalid cluster or change.
//! Changes of storage are checked in [`storage`](crate::storage).
//!
//! The chart's templates and the field reference are generated from them.

use kube::CustomResourceExt;
use serde_json::{Value, json};

use crate::cluster::Kastle;
use crate::mirror::KastleMirror;
use crate::topic::KastleTopic;
use crate::user::KastleUser;

/// Fields with types of Kubernetes itself. Their long descriptions are left out.
pub const EMBEDDED_FIELDS: [&str; 7] = [
    "affinity",
    "conditions",
    "env",
    "resources",
    "securityContext",
    "tolerations",
    "topologySpreadConstraints",
];

const SCHEMA: &str = "/spec/versions/0/schema/openAPIV3Schema";

/// The path of a field, a rule for it, and the message for a violation.
type Rule = (&'static str, &'static str, &'static str);

const RULES: [Rule; 22] = [
    (
        "",
        "self.metadata.name.size() <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
        "the name is part of host names: use at most 40 lowercase letters, digits and hyphens, and start with a letter",
    ),
    ("spec.tieredStorage", "has(self.location) != has(self.claimName)", "set either location or claimName"),
    (
        "spec.certificates",
        "self.renewBeforeDays < self.validityDays",
        "renewBeforeDays must be less than validityDays",
    ),
    (
        "spec.pools",
        "self.exists(pool, pool.replicas > 0 && 'controller' in pool.roles)",
        "a cluster needs a controller: add a pool with that role, or set stopped to true to stop the cluster",
    ),
    (
        "spec.pools",
        "self.exists(pool, pool.replicas > 0 && 'broker' in pool.roles)",
        "a cluster needs a broker: add a pool with that role, or set stopped to true to stop the cluster",
    ),
    (
        "spec.pools[].roles",
        "self.size() == oldSelf.size() && self.all(role, role in oldSelf)",
        "roles cannot be changed: add a pool with the new roles, and remove this one",
    ),
    (
        "spec.pools[].storage.size",
        "self.matches('^[0-9]+([.][0-9]+)?[MGTP]i?$') && quantity(self).isGreaterThan(quantity('0'))",
        "write a size with a unit, such as 100Gi",
    ),
    (
        "spec.pools[].podTemplate.mounts[]",
        "has(self.secret) != has(self.configMap)",
        "set either secret or configMap",
    ),
    (
        "spec.listeners",
        "self.all(one, self.exists_one(other, other.port == one.port))",
        "give each listener its own port",
    ),
    reserved_ports("spec.listeners[].port"),
    (
        "spec.listeners[].name",
        "!(self in ['controller', 'replication'])",
        "the nodes use the names controller and replication: choose another name",
    ),
    (
        "spec.listeners[]",
        "self.tls || self.authentication != 'mTLS' && !has(self.certificateSecret)",
        "mTLS and certificateSecret need encryption: set tls to true",
    ),
    (
        "spec.listeners[]",
        "has(self.oauth) == (self.authentication == 'OAuth')",
        "set oauth together with authentication: OAuth",
    ),
    (
        "spec.listeners[]",
        "!has(self.clientCaSecret) || self.authentication == 'mTLS'",
        "clientCaSecret needs authentication: mTLS",
    ),
    node_port_type("spec.listeners[]"),
    load_balancer_type("spec.listeners[]"),
    (
        "spec",
        "!has(self.schemaRegistry) || self.listeners.all(listener, listener.port != self.schemaRegistry.port)",
        "a listener has the port of the schema registry: choose another schemaRegistry.port",
    ),
    reserved_ports("spec.schemaRegistry.port"),
    (
        "spec.schemaRegistry",
        "self.tls || !has(self.certificateSecret)",
        "certificateSecret needs encryption: set tls to true",
    ),
    (
        "spec.schemaRegistry",
        "self.type != 'NodePort' || has(self.host)",
        "type: NodePort needs host: write the name or address at which clients reach a Kubernetes node",
    ),
    node_port_type("spec.schemaRegistry"),
    load_balancer_type("spec.schemaRegistry"),
];

/// The name, type and path of each column of `kubectl get`, and whether only `--output wide` shows it.
const COLUMNS: [(&str, &str, &str, bool); 9] = [
    ("Ready", "string", ".status.conditions[?(@.type==\"Ready\")].status", false),
    ("Phase", "string", ".status.phase", false),
    ("Nodes", "string", ".status.readyNodes", false),
    ("Bootstrap", "string", ".status.listeners[0].bootstrapServers", false),
    ("Age", "date", ".metadata.creationTimestamp", false),
    ("Image", "string", ".status.image", true),
    ("Metadata", "string", ".status.metadataVersion", true),
    ("Next", "integer", ".status.rollout.nextNode", true),
    ("Message", "string", ".status.conditions[?(@.type==\"Ready\")].message", true),
];

/// Returns the definitions of all resources, as JSON.
pub fn definitions() -> Vec<Value> {
    let mut definitions = vec![
        cluster(),
        json!(KastleTopic::definition()),
        json!(KastleUser::crd()),
        json!(KastleMirror::crd()),
    ];
    for definition in &mut definitions {
        tidy(schema_of(definition), true);
    }
    definitions
}

fn cluster() -> Value {
    let mut definition = json!(Kastle::crd());
    let column = |(name, kind, path, is_wide): (&str, &str, &str, bool)| json!({"name": name, "type": kind, "jsonPath": path, "priority": i32::from(is_wide)});
    definition["spec"]["versions"][0]["additionalPrinterColumns"] = COLUMNS.map(column).to_vec().into();
    let root = schema_of(&mut definition);
    // A resource without `spec` is valid too.
    root.as_object_mut().expect("a schema is an object").remove("required");
    field(root, "spec")["default"] = json!({});
    // The API server compares an item with its old value only if the list has a key.
    for (path, key) in [("spec.pools", "name"), ("spec.listeners", "name"), ("status.conditions", "type")] {
        let list = field(root, path);
        list["x-kubernetes-list-type"] = "map".into();
        list["x-kubernetes-list-map-keys"] = json!([key]);
    }
    field(root, "spec.pools[].roles")["x-kubernetes-list-type"] = "set".into();
    // The API server rejects a rule whose cost has no bound.
    let size = field(root, "spec.pools[].storage.size");
    *size = json!({"type": "string", "maxLength": 20, "default": size["default"], "description": size["description"]});
    for (path, rule, message) in RULES {
        let rules = &mut field(root, path)["x-kubernetes-validations"];
        let mut all = rules.as_array().cloned().unwrap_or_default();
        all.push(json!({"rule": rule, "message": message}));
        *rules = all.into();
    }
    definition
}

const fn reserved_ports(path: &'static str) -> Rule {
    (path, "!(self in [9090, 9091, 9644])", "the nodes use 9090, 9091 and 9644: choose another port")
}

const fn node_port_type(path: &'static str) -> Rule {
    (path, "!has(self.nodePort) || self.type == 'NodePort'", "nodePort needs type: NodePort")
}

const fn load_balancer_type(path: &'static str) -> Rule {
    (
        path,
        "!has(self.loadBalancerClass) && !has(self.loadBalancerSourceRanges) || self.type == 'LoadBalancer'",
        "loadBalancerClass and loadBalancerSourceRanges need type: LoadBalancer",
    )
}

fn schema_of(definition: &mut Value) -> &mut Value {
    definition.pointer_mut(SCHEMA).expect("a definition has a schema")
}

/// Finds the schema of a field by a path such as `spec.pools[].name`.
fn field<'a>(root: &'a mut Value, path: &str) -> &'a mut Value {
    let steps = path.split('.').filter(|step| !step.is_empty());
    let pointer: String = steps.map(|step| format!("/properties/{}", step.replace("[]", "/items"))).collect();
    root.pointer_mut(&pointer).unwrap_or_else(|| panic!("the schema has no field {path}"))
}

/// Unwraps or removes descriptions, bounds integers, and replaces formats that the API server would warn of.
fn tidy(schema: &mut Value, is_described: bool) {
    let Some(fields) = schema.as_object_mut() else { return };
    match fields.get_mut("description") {
        Some(Value::String(text)) if is_described => *text = text.replace('\n', " "),
        _ => drop(fields.remove("description")),
    }
    // The API server does not enforce this format, and the operator could not read a larger number.
    if fields.get("format").is_some_and(|format| format == "int32") {
        fields.entry("minimum").or_insert(i32::MIN.into());
        fields.entry("maximum").or_insert(i32::MAX.into());
    }
    if fields.get("format").and_then(Value::as_str).is_some_and(|format| format.starts_with("uint")) {
        fields.insert("format".to_owned(), "int64".into());
    }
    for (key, child) in fields {
        match key.as_str() {
            "items" | "additionalProperties" => tidy(child, is_described),
            "properties" => {
                for (name, property) in child.as_object_mut().into_iter().flatten() {
                    let own = property["description"].as_str().map(|text| text.replace('\n', " "));
                    tidy(property, is_described && !EMBEDDED_FIELDS.contains(&name.as_str()));
                    if let Some(own) = own.filter(|_| is_described) {
                        property["description"] = own.into();
                    }
                }
            }
            _ => {}
        }
    }
}
