//! The ACLs of the image, indexed by id, by resource name and by principal.
//!
//! A lookup visits only the matching ACLs, so its cost does not depend on the total number.
//!
//! Invariant: all three collections hold the same records.

use std::cmp::Ordering;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::Uuid;
use record_schemas::metadata::AccessControlEntryRecord;

type Acl = AccessControlEntryRecord;

/// All ACLs. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AclTable {
    pub(crate) by_id: OrdMap<Uuid, Arc<Acl>>,
    by_name: OrdSet<AclIndexEntry<false>>,
    by_principal: OrdSet<AclIndexEntry<true>>,
}

/// An index entry, ordered by resource name and principal (or the reverse), then by host and id.
#[derive(Clone, Debug)]
struct AclIndexEntry<const PRINCIPAL_FIRST: bool>(Arc<Acl>);

impl AclTable {
    /// Returns the ACLs with this resource name, principal and host, of any resource type and pattern type.
    /// `host` is applied only if `principal` is given.
    pub(crate) fn with_name<'a>(
        &'a self,
        name: &'a str,
        principal: Option<&'a str>,
        host: Option<&'a str>,
    ) -> impl Iterator<Item = &'a Acl> {
        let host = host.filter(|_| principal.is_some());
        let first = AclIndexEntry::lowest(name, principal.unwrap_or_default(), host.unwrap_or_default());
        self.by_name.range(first..).map(|entry| entry.0.as_ref()).take_while(move |acl| {
            acl.resource_name == name
                && principal.is_none_or(|principal| acl.principal == principal)
                && host.is_none_or(|host| acl.host == host)
        })
    }

    /// Returns the ACLs of this principal.
    pub(crate) fn with_principal<'a>(&'a self, principal: &'a str) -> impl Iterator<Item = &'a Acl> {
        let from = self.by_principal.range(AclIndexEntry::lowest("", principal, "")..);
        from.map(|entry| entry.0.as_ref()).take_while(move |acl| acl.principal == principal)
    }

    /// Returns the resource names in use that are prefixes of `name`, longest first.
    pub(crate) fn names_prefixing<'a>(&self, name: &'a str) -> Vec<&'a str> {
        let mut names = Vec::new();
        let mut rest = Some(name);
        // The greatest name up to `candidate` is either a prefix of it or bounds the length of the next prefix.
        while let Some(candidate) = rest {
            let above = AclIndexEntry::lowest(&format!("{candidate}\0"), "", "");
            let Some(AclIndexEntry(found)) = self.by_name.range(..above).next_back() else { break };
            let same =
                found.resource_name.chars().zip(candidate.chars()).take_while(|(one, other)| one == other);
            let common = &candidate[..same.map(|(one, _)| one.len_utf8()).sum()];
            if common.len() < found.resource_name.len() {
                rest = Some(common);
            } else {
                names.push(common);
                rest = common.char_indices().next_back().map(|(end, _)| &common[..end]);
            }
        }
        names
    }

    pub(crate) fn insert(&mut self, record: &Acl) {
        self.remove(record.id);
        let acl = Arc::new(record.clone());
        self.by_name.insert(AclIndexEntry(acl.clone()));
        self.by_principal.insert(AclIndexEntry(acl.clone()));
        self.by_id.insert(record.id, acl);
    }

    /// Returns whether the ACL existed.
    pub(crate) fn remove(&mut self, id: Uuid) -> bool {
        let Some(acl) = self.by_id.remove(&id) else { return false };
        assert!(self.by_name.remove(&AclIndexEntry(acl.clone())).is_some(), "an ACL is indexed by name");
        assert!(self.by_principal.remove(&AclIndexEntry(acl)).is_some(), "an ACL is indexed by principal");
        true
    }
}

impl<const PRINCIPAL_FIRST: bool> AclIndexEntry<PRINCIPAL_FIRST> {
    /// Returns a lower bound for all entries with these fields.
    fn lowest(name: &str, principal: &str, host: &str) -> Self {
        let (resource_name, principal, host) = (name.to_owned(), principal.to_owned(), host.to_owned());
        Self(Arc::new(Acl { id: Uuid::ZERO, resource_name, principal, host, ..Acl::default() }))
    }

    fn key(&self) -> (&str, &str, &str, Uuid) {
        let Acl { resource_name, principal, host, id, .. } = self.0.as_ref();
        if PRINCIPAL_FIRST {
            (principal, resource_name, host, *id)
        } else {
            (resource_name, principal, host, *id)
        }
    }
}

impl<const PRINCIPAL_FIRST: bool> Ord for AclIndexEntry<PRINCIPAL_FIRST> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }
}

impl<const PRINCIPAL_FIRST: bool> PartialOrd for AclIndexEntry<PRINCIPAL_FIRST> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<const PRINCIPAL_FIRST: bool> PartialEq for AclIndexEntry<PRINCIPAL_FIRST> {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl<const PRINCIPAL_FIRST: bool> Eq for AclIndexEntry<PRINCIPAL_FIRST> {}
