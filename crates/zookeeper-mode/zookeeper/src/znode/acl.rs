//! `/kafka-acl/TYPE/NAME` and `/kafka-acl-extended/prefixed/TYPE/NAME`: the ACLs of one resource.

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Deserialize)]
pub(crate) struct AclZnode {
    #[serde(default)]
    pub acls: Vec<Entry>,
}

#[derive(Clone, Debug, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Entry {
    pub principal: String,
    pub permission_type: String,
    pub operation: String,
    pub host: String,
}

/// Names in ZooKeeper, each with its code in the metadata records.
type CodeTable = &'static [(&'static str, i8)];

pub(crate) const RESOURCE_TYPES: CodeTable = &[
    ("Topic", 2),
    ("Group", 3),
    ("Cluster", 4),
    ("TransactionalId", 5),
    ("DelegationToken", 6),
    ("User", 7),
];

pub(crate) const OPERATIONS: CodeTable = &[
    ("All", 2),
    ("Read", 3),
    ("Write", 4),
    ("Create", 5),
    ("Delete", 6),
    ("Alter", 7),
    ("Describe", 8),
    ("ClusterAction", 9),
    ("DescribeConfigs", 10),
    ("AlterConfigs", 11),
    ("IdempotentWrite", 12),
    ("CreateTokens", 13),
    ("DescribeTokens", 14),
];

pub(crate) const PERMISSIONS: CodeTable = &[("Deny", 2), ("Allow", 3)];

/// Returns the code of a name, ignoring case and the underscores in the protocol's spelling.
pub(crate) fn code_of(names: CodeTable, name: &str) -> Option<i8> {
    let normalized = name.replace('_', "");
    names.iter().find(|(candidate, _)| candidate.eq_ignore_ascii_case(&normalized)).map(|&(_, code)| code)
}

pub(crate) fn name_of(names: CodeTable, code: i8) -> Option<&'static str> {
    names.iter().find(|&&(_, candidate)| candidate == code).map(|&(name, _)| name)
}
