//! Predicts the harmful effects of an ACL change, and recognizes common mistakes.

use std::net::IpAddr;

use auth::acl::{ANY, Acl, Acls, Pattern, Permission};
use auth::{Operation, Principal, Resource, ResourceType};
use client::acls::{AuthorizerSettings, index, is_allowed};
use record_schemas::metadata::AccessControlEntryRecord;

use crate::error::{Notice, distinct};

/// The ACLs that a request adds or removes.
pub(super) struct AclChange<'a> {
    pub(super) added: &'a [AccessControlEntryRecord],
    pub(super) removed: Option<&'a AccessControlEntryRecord>,
}

/// Returns the warnings for a change by `caller`. Without `settings`, it assumes the worse case and says so.
pub(super) fn find(
    existing: &[AccessControlEntryRecord],
    change: &AclChange<'_>,
    settings: Option<&AuthorizerSettings>,
    caller: &Principal,
    address: IpAddr,
) -> Vec<Notice> {
    let before = index(existing);
    let after = index(existing.iter().filter(|it| Some(*it) != change.removed).chain(change.added));
    let is_open = settings.is_none_or(|it| it.is_open_by_default);
    let mut found = Vec::new();
    if !settings.is_some_and(|it| it.is_super_user(caller)) {
        let allows = |acls: &Acls, operation, is_open| {
            is_allowed(acls.authorize(caller, address, operation, Resource::CLUSTER), is_open)
        };
        let is_lost = |operation| {
            let cases = settings.map_or(vec![true, false], |it| vec![it.is_open_by_default]);
            cases
                .into_iter()
                .any(|is_open| allows(&before, operation, is_open) && !allows(&after, operation, is_open))
        };
        let unless = if settings.is_none() { " This may not apply if you are a super user." } else { "" };
        for (operation, effect) in [
            (Operation::Alter, "You will not be able to change ACLs or users, or to undo this change."),
            (Operation::Describe, "You will not be able to list ACLs or users."),
        ] {
            if is_lost(operation) {
                let text = format!(
                    "This locks you out: {caller} loses {operation:?} on the cluster. {effect}{unless}"
                );
                found.push(Notice::new("LOCKS_OUT_CALLER", text));
            }
        }
    }
    let setting = match settings {
        Some(_) => "Because allow.everyone.if.no.acl.found is true",
        None => "If allow.everyone.if.no.acl.found is true, which you may not read",
    };
    for acl in change.added.iter().filter_map(Acl::from_record) {
        if is_open && !is_covered(&before, &acl) {
            let text = format!(
                "This is the first ACL for {}. {setting}, everyone has access today. Afterward, every principal \
                 without an Allow ACL is denied, except super users.",
                describe_resource(&acl)
            );
            found.push(Notice::new("CLOSES_RESOURCE", text));
        }
        found.extend(mistakes(&acl));
    }
    if let Some(acl) =
        change.removed.and_then(Acl::from_record).filter(|acl| is_open && !is_covered(&after, acl))
    {
        let resource = describe_resource(&acl);
        let text = format!("This is the last ACL for {resource}. {setting}, everyone gets full access.");
        found.push(Notice::new("OPENS_RESOURCE", text));
    }
    distinct(found)
}

/// Whether every resource that `acl` selects has one of `acls`.
fn is_covered(acls: &Acls, acl: &Acl) -> bool {
    acls.matching(Resource { kind: acl.kind, name: &acl.name }).any(|other| {
        let is_wildcard = |acl: &Acl| acl.pattern == Pattern::Literal && acl.name == ANY;
        is_wildcard(other)
            || !is_wildcard(acl) && (other.pattern == Pattern::Prefixed || acl.pattern == Pattern::Literal)
    })
}

fn mistakes(acl: &Acl) -> Vec<Notice> {
    let Acl { principal, name, .. } = acl;
    let mut found = Vec::new();
    if name.contains(ANY) && (name != ANY || acl.pattern == Pattern::Prefixed) {
        let text = format!(
            "The * in {name} is not a wildcard. Use a prefixed ACL without it, or the literal name * alone."
        );
        found.push(Notice::new("NOT_A_WILDCARD", text));
    }
    if principal.name.contains(ANY) && !principal.is_wildcard() {
        let text = format!("The * in {principal} is not a wildcard. Only User:* matches all users.");
        found.push(Notice::new("NOT_A_WILDCARD", text));
    }
    if principal.kind != Principal::USER {
        let text = format!("Clients have the principal type User, so {principal} matches none of them.");
        found.push(Notice::new("UNKNOWN_PRINCIPAL_TYPE", text));
    }
    if name.trim() != name || principal.name.trim() != principal.name {
        found.push(Notice::new(
            "WHITESPACE",
            "The principal or the resource name starts or ends with a space.",
        ));
    }
    let denies_nodes = acl.permission == Permission::Deny
        && acl.kind == ResourceType::Cluster
        && principal.is_wildcard()
        && acl.operation.is_none_or(|operation| operation == Operation::ClusterAction);
    if denies_nodes {
        let text =
            "This denies ClusterAction to the nodes too. Replication stops unless they are super users.";
        found.push(Notice::new("DENIES_NODES", text));
    }
    found
}

fn describe_resource(acl: &Acl) -> String {
    let Acl { kind, name, .. } = acl;
    match acl.pattern {
        _ if *kind == ResourceType::Cluster => "the cluster".to_owned(),
        Pattern::Literal if name == ANY => format!("every {kind:?} that has no ACL of its own"),
        Pattern::Literal => format!("{kind:?} {name}"),
        Pattern::Prefixed => format!("every {kind:?} that starts with {name} and has no ACL of its own"),
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use auth::Principal;
    use record_schemas::metadata::AccessControlEntryRecord;

    use super::{AclChange, AuthorizerSettings, find};
    use crate::api::access::acl::AclBinding;

    /// Parses `PERMISSION USER OPERATION TYPE PATTERN NAME`.
    fn acl(text: &str) -> AccessControlEntryRecord {
        let words: Vec<String> = text.split(' ').map(str::to_owned).collect();
        let [permission, principal, operation, resource_type, pattern, name] =
            words.try_into().expect("six words");
        let host = "*".to_owned();
        AclBinding { principal, resource_type, name, pattern, permission, operation, host }
            .to_record()
            .expect("valid")
    }

    /// `change` starts with `+` or `-`. The caller is `me`.
    #[track_caller]
    fn check(is_open_by_default: bool, existing: &[&str], change: &str, expected: &[&str]) {
        let (existing, changed): (Vec<_>, _) =
            (existing.iter().map(|it| acl(it)).collect(), [acl(&change[1..])]);
        let change = match change.starts_with('+') {
            true => AclChange { added: &changed, removed: None },
            false => AclChange { added: &[], removed: changed.first() },
        };
        let settings = AuthorizerSettings { is_open_by_default, ..AuthorizerSettings::default() };
        let found =
            find(&existing, &change, Some(&settings), &Principal::user("me"), Ipv4Addr::LOCALHOST.into());
        assert_eq!(found.iter().map(|it| it.code.to_string()).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn the_first_and_the_last_acl_of_a_resource_matter_only_in_an_open_cluster() {
        let read = "allow a Read Topic Literal app-1";
        check(true, &[], "+deny a Read Topic Literal app-1", &["CLOSES_RESOURCE"]);
        check(false, &[], "+allow a Read Topic Literal app-1", &[]);
        check(true, &[read], "+allow b Read Topic Literal app-1", &[]);
        check(true, &[read], "+allow b Read Topic Prefixed app-1", &["CLOSES_RESOURCE"]);
        check(true, &["allow a Read Topic Prefixed app"], "+allow b Read Topic Prefixed app-1", &[]);
        check(true, &[read], "+allow b Read Topic Literal *", &["CLOSES_RESOURCE"]);
        check(true, &[read], "-allow a Read Topic Literal app-1", &["OPENS_RESOURCE"]);
    }

    #[test]
    fn losing_cluster_permissions_and_false_wildcards_are_reported() {
        let (own, locked) = ("allow me Alter Cluster Literal kafka-cluster", "LOCKS_OUT_CALLER");
        check(false, &[own], "-allow me Alter Cluster Literal kafka-cluster", &[locked, locked]);
        check(false, &[own], "+deny * Alter Cluster Literal kafka-cluster", &[locked]);
        check(
            true,
            &[],
            "+allow a Describe Cluster Literal kafka-cluster",
            &[locked, locked, "CLOSES_RESOURCE"],
        );
        check(false, &[own], "+allow a Read Topic Literal app-*", &["NOT_A_WILDCARD"]);
    }
}
