//! Tests of ACL evaluation, with ACLs and results written as text.

use core::net::IpAddr;
use model::Uuid;
use record_schemas::metadata::AccessControlEntryRecord;

use super::{Acl, AclDecision, Acls};
use crate::{Operation, Principal, Resource, ResourceType};

const CLIENT_ADDRESS: &str = "10.0.0.1";

/// Parses topic ACLs, one per line: `allow|deny USER HOST OPERATION NAME`, with `NAME*` for a prefix.
fn acls(spec: &str) -> Acls {
    let mut acls = Acls::default();
    for (number, line) in spec.lines().map(str::trim).filter(|line| !line.is_empty()).enumerate() {
        let [permission, user, host, operation, name] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty());
        let record = AccessControlEntryRecord {
            id: Uuid::from_random([number as u8 + 1; 16]).expect("not a reserved id"),
            resource_type: 2,
            resource_name: prefix.unwrap_or(name).to_owned(),
            pattern_type: if prefix.is_some() { 4 } else { 3 },
            principal: format!("User:{user}"),
            host: host.to_owned(),
            operation: if operation == "all" { 2 } else { named(operation) as i8 },
            permission_type: if permission == "deny" { 2 } else { 3 },
        };
        acls.insert(record.id, Acl::from_record(&record).expect("a valid record"));
    }
    acls
}

fn named(operation: &str) -> Operation {
    let all = (0..20).filter_map(Operation::from_code);
    all.into_iter().find(|it| format!("{it:?}").eq_ignore_ascii_case(operation)).expect("an operation")
}

/// Checks cases of the form `USER OPERATION NAME: yes|no|none`.
fn check(spec: &str, cases: &[&str]) {
    let acls = acls(spec);
    let at: IpAddr = CLIENT_ADDRESS.parse().expect("an address");
    for line in cases {
        let (request, outcome) = line.split_once(": ").expect("a request and its result");
        let [user, operation, name] = request.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let (principal, operation) = (Principal::user(user), named(operation));
        let verdict = match acls.authorize(&principal, at, operation, Resource::topic(name)) {
            AclDecision::Allowed(_) => "yes",
            AclDecision::Denied(_) | AclDecision::NotAllowed => "no",
            AclDecision::NoAcl => "none",
        };
        assert_eq!(verdict, outcome, "{request}");
    }
}

#[test]
fn acls_with_the_unescaped_subject_of_earlier_releases_still_apply() {
    check(
        "allow CN=app#1 * read t
         allow * * read open
         deny CN=app#1 * read open",
        &[r"CN=app\#1 read t: yes", r"CN=app\#1 read open: no", r"CN=app\#2 read t: no"],
    );
}

#[test]
fn deny_overrides_allow() {
    check(
        "allow a * read t
         allow * * read pre*
         deny b * all prefix",
        &[
            "a read t: yes",
            "b read t: no",
            "a read other: none",
            "a read prefix: yes",
            "b read prefix: no",
            "b read pre: yes",
            "b read pr: none",
        ],
    );
}

#[test]
fn allowing_an_operation_implies_describe_but_not_the_reverse() {
    check(
        "allow a * write t
         allow b * describe t
         allow c * alterconfigs t
         deny a * describe u
         allow a * all u",
        &[
            "a describe t: yes",
            "a read t: no",
            "b describe t: yes",
            "b write t: no",
            "c describeconfigs t: yes",
            "c describe t: no",
            "a describe u: no",
            "a write u: yes",
        ],
    );
    check("deny a * read t", &["a read t: no", "a describe t: no"]);
}

#[test]
fn hosts_are_compared_as_addresses() {
    check("allow a 10.0.0.1 read t", &["a read t: yes"]);
    check("allow a ::ffff:10.0.0.1 read t", &["a read t: no"]);
    check("allow a 10.0.0.2 read t", &["a read t: no"]);
    let mapped: IpAddr = "::ffff:10.0.0.1".parse().expect("an address");
    let acls = acls("allow a 10.0.0.1 read t");
    let verdict = acls.authorize(&Principal::user("a"), mapped, Operation::Read, Resource::topic("t"));
    assert!(
        matches!(verdict, AclDecision::Allowed(_)),
        "a dual-stack listener reports IPv4 clients in this form"
    );
}

/// Every prefix of a name is found, regardless of the other keys between them.
#[test]
fn all_prefixes_of_a_name_are_found() {
    let prefixes = ["a", "ab", "abc", "abd", "abcde", "b", "aa", "ab\u{e9}", "abcd-"];
    let spec: String = prefixes.iter().map(|it| format!("allow u * read {it}*\n")).collect();
    let acls = acls(&spec);
    let topics = &acls.by_kind[&ResourceType::Topic];
    for name in ["abcdef", "ab\u{e9}x", "a", "", "c", "abcd-1", "aaa"] {
        let found: Vec<&str> =
            topics.prefixes(name).flat_map(|acls| acls.values()).map(|acl| acl.name.as_str()).collect();
        let mut expected: Vec<&str> = prefixes.into_iter().filter(|it| name.starts_with(it)).collect();
        expected.sort_by_key(|it| std::cmp::Reverse(it.len()));
        assert_eq!(found, expected, "{name}");
    }
}

#[test]
fn a_removed_acl_no_longer_applies() {
    let mut acls = acls("allow a * read t\nallow a * read t*");
    let ids: Vec<Uuid> = acls.by_id.keys().copied().collect();
    let has_acl = |acls: &Acls| {
        acls.authorize(
            &Principal::user("a"),
            CLIENT_ADDRESS.parse().expect("one"),
            Operation::Read,
            Resource::topic("t"),
        ) != AclDecision::NoAcl
    };
    assert!(has_acl(&acls));
    acls.remove(ids[0]);
    assert!(has_acl(&acls));
    acls.remove(ids[1]);
    acls.remove(ids[1]);
    assert!(!has_acl(&acls) && acls.is_empty());
}

#[test]
fn allow_any_holds_unless_a_deny_covers_the_whole_pattern() {
    let any = |spec: &str| {
        let at = CLIENT_ADDRESS.parse().expect("an address");
        acls(spec).allow_any(&Principal::user("a"), at, Operation::Write, ResourceType::Topic)
    };
    assert!(any("allow a * write t"));
    assert!(!any("allow a * read t"));
    assert!(!any("allow a * write t\ndeny a * write t"));
    assert!(!any("allow a * write t\ndeny a * all *"));
    assert!(!any("allow a * write topic\ndeny a * write to*"));
    assert!(any("allow a * write to*\ndeny a * write topic"));
    assert!(any("allow a * all *\ndeny a * write t"));
    assert!(any("allow a * write t*\ndeny b * write t*"));
}
