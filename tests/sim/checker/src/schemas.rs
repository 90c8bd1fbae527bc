//! Checker of the schema registry's responses. Each schema has a number that is unique in its run.
//!
//! - **reused**: an ID, or a version of a subject that is never deleted, was acknowledged for two schemas.
//! - **changed**: a schema that is never deleted got a second ID, or an ID resolved to another schema.
//! - **unresolved**: a broker reported the ID of such a schema as missing after it was acknowledged.
//!
//! The rules have no exceptions, so runs with the registry have only faults that `_schemas` must survive.

use std::collections::BTreeMap;

/// The acknowledged registrations, and the violations so far.
#[derive(Clone, Debug, Default)]
pub struct SchemaHistory {
    /// The schema of each ID.
    ids: BTreeMap<i64, u64>,
    /// The ID of each schema that is never deleted.
    kept: BTreeMap<u64, i64>,
    /// The schema of each of their versions.
    versions: BTreeMap<(String, i64), u64>,
    violations: Vec<String>,
}

impl SchemaHistory {
    /// Records an acknowledged registration. `kept_as` is its subject and version, unless it will be deleted.
    pub fn registered(&mut self, schema: u64, id: i64, kept_as: Option<(String, i64)>) {
        if let Some(other) = self.ids.insert(id, schema).filter(|other| *other != schema) {
            self.violations
                .push(format!("schemas: reused: ID {id} was given to schema {other}, and to {schema}"));
        }
        let Some(version) = kept_as else { return };
        if let Some(other) = self.kept.insert(schema, id).filter(|other| *other != id) {
            self.violations.push(format!("schemas: changed: schema {schema} got ID {other}, and ID {id}"));
        }
        if let Some(other) = self.versions.insert(version.clone(), schema).filter(|other| *other != schema) {
            self.violations
                .push(format!("schemas: reused: {version:?} was given to schema {other}, and to {schema}"));
        }
    }

    /// Records a lookup of an ID that was acknowledged before. `found` is `None` if `broker` reported it as missing.
    pub fn looked_up(&mut self, broker: &str, id: i64, found: Option<u64>) {
        let schema = self.ids[&id];
        match found {
            Some(other) if other != schema => {
                self.violations.push(format!(
                    "schemas: changed: {broker} resolves ID {id} to schema {other}, not {schema}"
                ));
            }
            None if self.kept.contains_key(&schema) => {
                self.violations.push(format!("schemas: unresolved: {broker} does not know ID {id}"));
            }
            _ => {}
        }
    }

    /// Returns the acknowledged IDs in ascending order.
    pub fn ids(&self) -> Vec<i64> {
        self.ids.keys().copied().collect()
    }

    /// Returns the violations.
    pub fn violations(&self) -> &[String] {
        &self.violations
    }
}
