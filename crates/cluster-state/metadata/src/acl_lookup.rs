//! Finds the ACLs that match a filter, through the indexes of the image.

use auth::acl::{ANY, Filter};
use record_schemas::metadata::AccessControlEntryRecord;

use crate::image::Image;

impl Image {
    /// Returns the ACLs that `filter` matches, sorted by id.
    pub fn matching_acls<'a>(&'a self, filter: Filter<'a>) -> Vec<&'a AccessControlEntryRecord> {
        let mut matching: Vec<_> = self.acl_candidates(filter).filter(|acl| filter.matches(acl)).collect();
        matching.sort_unstable_by_key(|acl| acl.id);
        matching
    }

    /// The ACLs that have to be compared with the filter: all of them only if it has neither a name nor a principal.
    fn acl_candidates<'a>(
        &'a self,
        filter: Filter<'a>,
    ) -> Box<dyn Iterator<Item = &'a AccessControlEntryRecord> + 'a> {
        let (table, Filter { principal, host, .. }) = (&self.security.acls, filter);
        match (filter.name, principal) {
            (Some(name), _) if filter.matches_covering_names() => {
                let mut names = table.names_prefixing(name);
                if !names.contains(&ANY) {
                    names.push(ANY);
                }
                Box::new(names.into_iter().flat_map(move |name| table.with_name(name, principal, host)))
            }
            (Some(name), _) => Box::new(table.with_name(name, principal, host)),
            (None, Some(principal)) => Box::new(table.with_principal(principal)),
            (None, None) => Box::new(self.acls()),
        }
    }
}

#[cfg(test)]
mod tests {
    use auth::acl::Filter;
    use model::{Offset, Uuid};
    use record_schemas::metadata::{
        AccessControlEntryRecord, MetadataRecord, RemoveAccessControlEntryRecord,
    };

    use crate::{Image, MetadataDelta};

    const ANY_CODE: i8 = 1;
    const MATCH: i8 = 2;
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
        let visits = |filter: Filter<'_>| image.acl_candidates(filter).count();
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
                    assert_eq!(image.matching_acls(filter), scanned, "{filter:?}");
                }
            }
        }
    }
}
