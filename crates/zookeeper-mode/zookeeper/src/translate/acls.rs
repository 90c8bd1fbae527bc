//! Translates literal ACLs, and the prefixed ACLs of Kafka 2.0 and later.

use record_schemas::metadata::AccessControlEntryRecord;

use super::Translator;
use crate::finding::Finding;
use crate::ids::derive_id;
use crate::znode::acl::{AclZnode, Entry, OPERATIONS, PERMISSIONS, RESOURCE_TYPES, code_of};

const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

impl Translator<'_> {
    pub(super) fn acls(&mut self) {
        self.acls_below("/kafka-acl", LITERAL);
        self.acls_below("/kafka-acl-extended/prefixed", PREFIXED);
    }

    fn acls_below(&mut self, root: &str, pattern_type: i8) {
        for (relative, _) in self.tree.descendants(root) {
            let Some((kind, resource)) = relative.split_once('/') else { continue };
            let path = format!("{root}/{relative}");
            let Some(resource_type) = code_of(RESOURCE_TYPES, kind) else {
                self.findings.push(Finding::blocker(
                    format!("znode {path}"),
                    format!("'{kind}' is not an ACL resource type of Kafka 3"),
                    "delete it; access that it denies will be allowed after the migration",
                ));
                continue;
            };
            let mut entries = self.read::<AclZnode>(&path).unwrap_or_default().acls;
            entries.sort();
            entries.dedup();
            for entry in entries {
                match self.acl(&path, &entry) {
                    Some(codes) => self.records.push(
                        AccessControlEntryRecord {
                            resource_type,
                            resource_name: resource.to_owned(),
                            pattern_type,
                            ..codes
                        }
                        .into(),
                    ),
                    None => self.report_invalid(&path, format!("{entry:?} is not an ACL")),
                }
            }
        }
    }

    /// Builds the record for an entry, without the resource fields.
    fn acl(&self, path: &str, entry: &Entry) -> Option<AccessControlEntryRecord> {
        let Entry { principal, permission_type, operation, host } = entry;
        let parts = ["acl", path, principal, permission_type, operation, host];
        Some(AccessControlEntryRecord {
            id: derive_id(&self.cluster, &parts),
            principal: principal.clone(),
            host: host.clone(),
            operation: code_of(OPERATIONS, operation)?,
            permission_type: code_of(PERMISSIONS, permission_type)?,
            ..AccessControlEntryRecord::default()
        })
    }
}
