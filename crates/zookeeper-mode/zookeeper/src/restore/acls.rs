//! Restores ACLs, with one znode per resource.

use std::collections::{BTreeMap, BTreeSet};

use record_schemas::metadata::MetadataRecord;
use serde_json::json;

use super::{DesiredZnode, Restorer};
use crate::finding::Finding;
use crate::release::KafkaRelease;
use crate::znode::acl::{AclZnode, Entry, OPERATIONS, PERMISSIONS, RESOURCE_TYPES, name_of};

/// The `PatternType` codes, each with the znode that holds its ACLs.
const PATTERNS: &[(i8, &str)] = &[(3, "/kafka-acl"), (4, "/kafka-acl-extended/prefixed")];

impl Restorer<'_> {
    pub(super) fn acls(&mut self, records: &[MetadataRecord]) {
        let mut desired: BTreeMap<String, BTreeSet<Entry>> = BTreeMap::new();
        for record in records {
            let MetadataRecord::AccessControlEntry(record) = record else { continue };
            let root = PATTERNS.iter().find(|(pattern, _)| *pattern == record.pattern_type);
            let entry =
                name_of(OPERATIONS, record.operation).zip(name_of(PERMISSIONS, record.permission_type));
            let kind = name_of(RESOURCE_TYPES, record.resource_type);
            let is_too_new = self.release < KafkaRelease::new(3, 3)
                && (kind == Some("User") || matches!(entry, Some(("CreateTokens" | "DescribeTokens", _))));
            // A slash in the name would split it into two znodes. One in the host marks a CIDR range.
            let is_unsupported =
                is_too_new || record.resource_name.contains('/') || record.host.contains('/');
            let (Some((_, root)), Some((operation, permission)), Some(kind), false) =
                (root, entry, kind, is_unsupported)
            else {
                self.findings.push(Finding::warning(
                    format!("ACL of {} on {} {}", record.principal, kind.unwrap_or("resource"), record.resource_name),
                    format!(
                        "Kafka {} has no form in ZooKeeper for its name, resource type, operation or host {}, so it \
                         is dropped",
                        self.release, record.host
                    ),
                    "review the access that it allows or denies",
                ));
                continue;
            };
            desired.entry(format!("{root}/{kind}/{}", record.resource_name)).or_default().insert(Entry {
                principal: record.principal.clone(),
                permission_type: permission.to_owned(),
                operation: operation.to_owned(),
                host: record.host.clone(),
            });
        }
        for (_, root) in PATTERNS {
            for (relative, znode) in
                self.tree.descendants(root).filter(|(relative, _)| relative.contains('/'))
            {
                let path = format!("{root}/{relative}");
                let existing = serde_json::from_slice::<AclZnode>(&znode.data).unwrap_or_default();
                match desired.get(&path) {
                    None => _ = self.desired.insert(path, DesiredZnode::Absent),
                    Some(entries) if existing.acls.iter().cloned().collect::<BTreeSet<_>>() == *entries => {
                        desired.remove(&path);
                    }
                    Some(_) => {}
                }
            }
        }
        for (path, entries) in desired {
            if let Some((parent, _)) = path.rsplit_once('/') {
                self.ensure_path(parent);
            }
            self.set_json(path, json!({"version": 1, "acls": entries}));
        }
    }
}
