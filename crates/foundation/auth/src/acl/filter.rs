//! ACL filters of DescribeAcls and DeleteAcls. An unset field matches every ACL.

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

    /// Whether the filter also matches the wildcard and the prefixes of its name.
    pub fn matches_covering_names(&self) -> bool {
        self.pattern == MATCH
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
    use record_schemas::metadata::AccessControlEntryRecord;

    use super::Filter;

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
