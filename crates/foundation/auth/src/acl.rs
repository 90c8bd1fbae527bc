//! Access control lists (ACLs) and their evaluation, as in Kafka's StandardAuthorizer.
//!
//! Deny overrides Allow. If a resource has ACLs and none allows the operation, it is denied. If a resource
//! has no ACLs, `allow.everyone.if.no.acl.found` decides.

mod filter;
mod host;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use core::net::IpAddr;
use model::Uuid;
use record_schemas::metadata::AccessControlEntryRecord;

use crate::operation::{Operation, Resource, ResourceType};
use crate::principal::Principal;
pub use filter::Filter;
pub use host::{Host, InvalidCidr, Network};

/// The wildcard for a resource name, a host or a principal name.
pub const ANY: &str = "*";

/// The pattern type of an ACL's resource name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Pattern {
    /// Matches the exact name; `*` matches every name.
    Literal = 3,
    /// Matches every name with this prefix.
    Prefixed = 4,
}

/// The permission type of an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Permission {
    /// Denies the operation.
    Deny = 2,
    /// Allows the operation.
    Allow = 3,
}

/// One ACL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acl {
    /// The resource type.
    pub kind: ResourceType,
    /// The resource name.
    pub name: String,
    /// The pattern type of the name.
    pub pattern: Pattern,
    /// The principal; `User:*` matches every principal.
    pub principal: Principal,
    /// The client hosts.
    pub host: Host,
    /// The operation; `None` for all operations.
    pub operation: Option<Operation>,
    /// Whether the operation is allowed or denied.
    pub permission: Permission,
}

impl Acl {
    /// Converts a metadata record. Returns `None` if it has an unknown code or a malformed principal, and so
    /// cannot match any request.
    pub fn from_record(record: &AccessControlEntryRecord) -> Option<Self> {
        let pattern = [Pattern::Literal, Pattern::Prefixed];
        let permission = [Permission::Deny, Permission::Allow];
        let operation = match record.operation {
            Operation::ALL => None,
            number => Some(Operation::from_code(number)?),
        };
        Some(Self {
            kind: ResourceType::from_code(record.resource_type)?,
            name: record.resource_name.clone(),
            pattern: pattern.into_iter().find(|it| *it as i8 == record.pattern_type)?,
            principal: record.principal.parse().ok()?,
            host: Host::parse(&record.host),
            operation,
            permission: permission.into_iter().find(|it| *it as i8 == record.permission_type)?,
        })
    }

    fn applies_to(&self, principal: &Principal, address: IpAddr) -> bool {
        (principal.is_named(&self.principal) || self.principal.is_wildcard()) && self.host.includes(address)
    }

    /// Whether the ACL applies to `operation`. Allowing Read, Write, Delete or Alter implies Describe, and
    /// allowing AlterConfigs implies DescribeConfigs. A Deny implies nothing.
    fn covers(&self, operation: Operation) -> bool {
        use Operation as O;
        let Some(own) = self.operation.filter(|own| *own != operation) else { return true };
        self.permission == Permission::Allow
            && match operation {
                O::Describe => matches!(own, O::Read | O::Write | O::Delete | O::Alter),
                O::DescribeConfigs => own == O::AlterConfigs,
                _ => false,
            }
    }
}

/// Formats the ACL on one line, with the terms of `kafka-acls`.
impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, name, pattern, principal, host, operation, permission } = self;
        let operation = operation.map_or_else(|| "All".to_owned(), |operation| format!("{operation:?}"));
        write!(f, "{permission:?} {principal} from {host}: {operation} of {kind:?} {name} ({pattern:?})")
    }
}

/// All ACLs of a cluster, indexed by resource. Cloning copies the indexes.
#[derive(Clone, Debug, Default)]
pub struct Acls {
    by_id: BTreeMap<Uuid, Arc<Acl>>,
    by_kind: BTreeMap<ResourceType, NameIndex>,
}

#[derive(Clone, Debug, Default)]
struct NameIndex {
    literal: BTreeMap<String, AclsById>,
    prefixed: BTreeMap<String, AclsById>,
}

/// The ACLs of one resource name by id, so that a removal does not scan them.
type AclsById = BTreeMap<Uuid, Arc<Acl>>;

/// The result of evaluating ACLs for one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclDecision<'a> {
    /// This ACL denies the operation.
    Denied(&'a Acl),
    /// This ACL allows the operation.
    Allowed(&'a Acl),
    /// The resource has ACLs, and none allows the operation.
    NotAllowed,
    /// The resource has no ACLs.
    NoAcl,
}

impl Acls {
    /// Adds an ACL, replacing any ACL with the same id.
    pub fn insert(&mut self, id: Uuid, acl: Acl) {
        self.remove(id);
        let acl = Arc::new(acl);
        let names = self.by_kind.entry(acl.kind).or_default().index_mut(acl.pattern);
        names.entry(acl.name.clone()).or_default().insert(id, acl.clone());
        self.by_id.insert(id, acl);
    }

    /// Removes an ACL, if it exists.
    pub fn remove(&mut self, id: Uuid) {
        let Some(acl) = self.by_id.remove(&id) else { return };
        let names = self.by_kind.get_mut(&acl.kind).expect("an ACL is in both maps").index_mut(acl.pattern);
        let same = names.get_mut(&acl.name).expect("an ACL is in both maps");
        same.remove(&id);
        if same.is_empty() {
            names.remove(&acl.name);
        }
    }

    /// Returns the number of ACLs.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether there are no ACLs.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Returns the ACLs whose resource pattern matches `resource`.
    pub fn matching<'a, 'b>(
        &'a self,
        resource: Resource<'b>,
    ) -> impl Iterator<Item = &'a Arc<Acl>> + use<'a, 'b> {
        self.by_kind.get(&resource.kind).into_iter().flat_map(move |names| names.matching(resource.name))
    }

    /// Evaluates the ACLs for an operation by a principal at an address.
    pub fn authorize(
        &self,
        principal: &Principal,
        address: IpAddr,
        operation: Operation,
        resource: Resource<'_>,
    ) -> AclDecision<'_> {
        authorize(self.matching(resource), principal, address, operation)
    }

    /// Whether the principal may perform the operation on at least one resource of this type: an ACL allows
    /// it, and no Deny ACL covers that ACL's whole pattern.
    pub fn allow_any(
        &self,
        principal: &Principal,
        address: IpAddr,
        operation: Operation,
        kind: ResourceType,
    ) -> bool {
        let Some(names) = self.by_kind.get(&kind) else { return false };
        let address = address.to_canonical();
        let matches = |acl: &Arc<Acl>, permission| {
            let matches_operation = acl.operation.is_none_or(|own| own == operation);
            acl.permission == permission && matches_operation && acl.applies_to(principal, address)
        };
        let denies = |acls: Option<&AclsById>| {
            acls.is_some_and(|acls| acls.values().any(|acl| matches(acl, Permission::Deny)))
        };
        if denies(names.literal.get(ANY)) {
            return false;
        }
        let is_denied = |acl: &Acl| {
            let same = acl.pattern == Pattern::Literal && denies(names.literal.get(&acl.name));
            same || names.prefixes(&acl.name).any(|acls| denies(Some(acls)))
        };
        let allowing = names.literal.values().chain(names.prefixed.values()).flat_map(AclsById::values);
        allowing.filter(|acl| matches(acl, Permission::Allow)).any(|acl| acl.name == ANY || !is_denied(acl))
    }
}

/// Evaluates the ACLs of one resource for an operation by a principal at an address.
pub fn authorize<'a>(
    acls: impl IntoIterator<Item = &'a Arc<Acl>>,
    principal: &Principal,
    address: IpAddr,
    operation: Operation,
) -> AclDecision<'a> {
    let (mut decision, address) = (AclDecision::NoAcl, address.to_canonical());
    for acl in acls {
        if !(acl.covers(operation) && acl.applies_to(principal, address)) {
            if decision == AclDecision::NoAcl {
                decision = AclDecision::NotAllowed;
            }
            continue;
        }
        if acl.permission == Permission::Deny {
            return AclDecision::Denied(acl);
        }
        if !matches!(decision, AclDecision::Allowed(_)) {
            decision = AclDecision::Allowed(acl);
        }
    }
    decision
}

impl NameIndex {
    fn index_mut(&mut self, pattern: Pattern) -> &mut BTreeMap<String, AclsById> {
        match pattern {
            Pattern::Literal => &mut self.literal,
            Pattern::Prefixed => &mut self.prefixed,
        }
    }

    /// Returns the ACLs whose pattern matches `name`.
    fn matching<'a, 'b>(&'a self, name: &'b str) -> impl Iterator<Item = &'a Arc<Acl>> + use<'a, 'b> {
        let own = self.literal.get(name).filter(|_| name != ANY);
        own.into_iter().chain(self.literal.get(ANY)).chain(self.prefixes(name)).flat_map(AclsById::values)
    }

    /// Returns the prefixed ACLs for each prefix of `name`, longest first.
    fn prefixes<'a, 'b>(&'a self, name: &'b str) -> impl Iterator<Item = &'a AclsById> + use<'a, 'b> {
        // The greatest key up to `remaining` is either a prefix of it, or bounds the length of the next
        // candidate.
        let mut remaining = Some(name);
        std::iter::from_fn(move || {
            loop {
                let (found, acls) = self
                    .prefixed
                    .range::<str, _>((Bound::Unbounded, Bound::Included(remaining?)))
                    .next_back()?;
                let common = common_prefix(found, remaining?);
                if common.len() < found.len() {
                    remaining = Some(common);
                    continue;
                }
                remaining = common.char_indices().next_back().map(|(end, _)| &common[..end]);
                return Some(acls);
            }
        })
    }
}

fn common_prefix<'a>(one: &str, other: &'a str) -> &'a str {
    let same = one.chars().zip(other.chars()).take_while(|(one, other)| one == other);
    &other[..same.map(|(one, _)| one.len_utf8()).sum()]
}

#[cfg(test)]
mod tests;
