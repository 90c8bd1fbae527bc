//! ACL filters of DescribeAcls and DeleteAcls. An unset field matches every ACL.

use metadata::Image;
use record_schemas::metadata::AccessControlEntryRecord;

use super::{ANY, Pattern};

/// The code `ANY` for a resource type, a pattern type, an operation or a permission type.
const ANY_CODE: i8 = 1;
/// The pattern type `MATCH`: selects every ACL that applies to the name, including wildcard and prefixed
/// ACLs.
const MATCH: i8 = 2;

/// An ACL filter, with the numeric codes of requests and records.
#[derive(Clone, Copy, Debug)]
pub struct Filter<'a> {
    /// The resource type.
    pub resource_type: i8,
    /// The resource name.
    pub name: Option<&'a str>,
    /// The pattern type.
    pub pattern: i8,
    /// The principal.
    pub principal: Option<&'a str>,
    /// The host.
    pub host: Option<&'a str>,
    /// The operation.
    pub operation: i8,
    /// The permission type.
    pub permission: i8,
}

impl<'a> Filter<'a> {
    /// The filter that matches exactly the ACLs equal to `acl` in all but their id.
    pub fn equal_to(acl: &'a AccessControlEntryRecord) -> Self {
        Self {
            resource_type: acl.resource_type,
            name: Some(&acl.resource_name),
            pattern: acl.pattern_type,
            principal: Some(&acl.principal),
            host: Some(&acl.host),
            operation: acl.operation,
            permission: acl.permission_type,
        }
    }

    /// The matching ACLs of `image`, by id.
    pub fn select(&self, image: &'a Image) -> Vec<&'a AccessControlEntryRecord> {
        let mut matching: Vec<_> = self.candidates(image).filter(|acl| self.matches(acl)).collect();
        matching.sort_unstable_by_key(|acl| acl.id);
        matching
    }

    /// The ACLs that have to be compared with the filter: all of them only if it has neither a name nor a principal.
    fn candidates(&self, image: &'a Image) -> Box<dyn Iterator<Item = &'a AccessControlEntryRecord> + 'a> {
        let (table, Self { principal, host, .. }) = (image.acl_table(), *self);
        match (self.name, principal) {
            (Some(name), _) if self.pattern == MATCH => {
                let mut names = table.names_prefixing(name);
                if !names.contains(&ANY) {
                    names.push(ANY);
                }
                Box::new(names.into_iter().flat_map(move |name| table.with_name(name, principal, host)))
            }
            (Some(name), _) => Box::new(table.with_name(name, principal, host)),
            (None, Some(principal)) => Box::new(table.with_principal(principal)),
            (None, None) => Box::new(image.acls()),
        }
    }

    /// Whether the filter matches `acl`.
    pub fn matches(&self, acl: &AccessControlEntryRecord) -> bool {
        let code_matches = |own: i8, other: i8| own == ANY_CODE || own == other;
        let text_matches = |own: Option<&str>, other: &str| own.is_none_or(|own| own == other);
        code_matches(self.resource_type, acl.resource_type)
            && self.matches_name(acl)
            && text_matches(self.principal, &acl.principal)
            && text_matches(self.host, &acl.host)
            && code_matches(self.operation, acl.operation)
            && code_matches(self.permission, acl.permission_type)
    }

    fn matches_name(&self, acl: &AccessControlEntryRecord) -> bool {
        let is_exact = self.name.is_none_or(|name| name == acl.resource_name);
        match self.pattern {
            ANY_CODE => is_exact,
            MATCH => {
                let is_prefixed = acl.pattern_type == Pattern::Prefixed as i8;
                is_exact
                    || acl.resource_name == ANY && !is_prefixed
                    || is_prefixed && self.name.is_some_and(|name| name.starts_with(&acl.resource_name))
            }
            pattern => pattern == acl.pattern_type && is_exact,
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::{Image, MetadataDelta};
    use model::{Offset, Uuid};
    use record_schemas::metadata::{
        AccessControlEntryRecord, MetadataRecord, RemoveAccessControlEntryRecord,
    };

    use super::{ANY_CODE, Filter, MATCH};

    const ALL: Filter<'_> = Filter {
        resource_type: ANY_CODE,
        name: None,
        pattern: ANY_CODE,
        principal: None,
        host: None,
        operation: ANY_CODE,
        permission: ANY_CODE,
    };

    fn acl(id: usize, name: &str, pattern_type: i8, principal: &str, host: &str) -> MetadataRecord {
        let (resource_name, principal, host) = (name.to_owned(), principal.to_owned(), host.to_owned());
        let id = Uuid::from_u128(id as u128);
        AccessControlEntryRecord { id, resource_name, pattern_type, principal, host, ..Default::default() }
            .into()
    }

    fn image(records: impl IntoIterator<Item = MetadataRecord>) -> Image {
        let mut image = Image::default();
        for record in records {
            image.replay(Offset::ZERO, &record, &mut MetadataDelta::default()).expect("a valid record");
        }
        image
    }

    #[test]
    fn a_filter_visits_only_the_acls_of_its_name_or_principal() {
        let spread =
            (0..3_000).map(|at| acl(at, &format!("t{at}"), 3, &format!("User:u{}", at % 1_000), "*"));
        let one_topic = (3_000..4_000).map(|at| acl(at, "hot", 3, &format!("User:h{at}"), "*"));
        let one_user = (4_000..5_000).map(|at| acl(at, "hot", 3, "User:many", &format!("host{at}")));
        let image = image(spread.chain(one_topic).chain(one_user));
        let visits = |filter: Filter<'_>| filter.candidates(&image).count();
        for acl in image.acls() {
            assert_eq!(visits(Filter::equal_to(acl)), 1, "{acl:?}");
        }
        assert_eq!(visits(Filter { name: Some("t7"), ..ALL }), 1);
        assert_eq!(visits(Filter { name: Some("absent"), ..ALL }), 0);
        assert_eq!(visits(Filter { principal: Some("User:u7"), ..ALL }), 3);
        assert_eq!(visits(Filter { name: Some("t1234-x"), pattern: MATCH, ..ALL }), 4);
    }

    #[test]
    fn the_indexes_find_what_a_scan_finds_after_additions_replacements_and_removals() {
        let names = ["", "*", "*a", "a", "a\0", "ab", "abc", "abd", "b", "é", "éa", "ê"];
        let (principals, hosts) = (["User:a", "User:ab", "User:*"], ["*", "10.0.0.1"]);
        let added = (0..500).map(|at| {
            acl(at % 400, names[at % 11], 3 + (at / 11 % 2) as i8, principals[at % 3], hosts[at / 7 % 2])
        });
        let removed =
            (0..400).step_by(5).map(|id| RemoveAccessControlEntryRecord { id: Uuid::from_u128(id) }.into());
        let image = image(added.chain(removed));
        for name in names.into_iter().chain(["abcd", "ac", "éb"]).map(Some).chain([None]) {
            for principal in principals.into_iter().map(Some).chain([None]) {
                for (pattern, host) in (1..=4).flat_map(|pattern| [(pattern, None), (pattern, Some("*"))]) {
                    let filter = Filter { name, pattern, principal, host, ..ALL };
                    let scanned: Vec<_> = image.acls().filter(|acl| filter.matches(acl)).collect();
                    assert_eq!(filter.select(&image), scanned, "{filter:?}");
                }
            }
        }
    }

    /// Checks which of `a` (literal), `a` (prefixed), `*` (literal) and `ab` (literal) the filter matches.
    fn check(pattern: i8, name: Option<&str>, expected: [bool; 4]) {
        let acls = [("a", 3), ("a", 4), ("*", 3), ("ab", 3)];
        let filter = Filter {
            resource_type: 1,
            name,
            pattern,
            principal: None,
            host: None,
            operation: 1,
            permission: 1,
        };
        let found = acls.map(|(name, pattern_type)| {
            let resource_name = name.to_owned();
            filter.matches(&AccessControlEntryRecord { resource_name, pattern_type, ..Default::default() })
        });
        assert_eq!(found, expected, "{pattern} {name:?}");
    }

    #[test]
    fn the_pattern_type_selects_exact_or_covering_names() {
        check(1, None, [true; 4]);
        check(1, Some("a"), [true, true, false, false]);
        check(2, Some("a"), [true, true, true, false]);
        check(2, Some("ab"), [false, true, true, true]);
        check(2, None, [true; 4]);
        check(3, Some("a"), [true, false, false, false]);
        check(4, Some("a"), [false, true, false, false]);
        check(4, None, [false, true, false, false]);
    }
}
