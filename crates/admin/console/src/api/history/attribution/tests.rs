//! Tests which principal each event gets.

use std::sync::Arc;

use diagnosis::history::{Action, Change, Event, FieldChange, FieldValue, Resource, ResourceKind};
use private_rpc::diagnosis::AuditEntry;

use super::Attribution;
use crate::api::history::audit::AuditedChange;

/// An event whose time in milliseconds equals its offset.
fn event(offset: i64, kind: ResourceKind, name: &str, action: Action) -> Event {
    let resource = Resource { kind, name: name.to_owned(), partition: None, is_config: false };
    Event { offset, time: offset, change: Change { resource, action, fields: Vec::new() }, cause: None }
}

fn deletion(offset: i64) -> Event {
    event(offset, ResourceKind::Topic, "t", Action::Deleted)
}

fn retention(offset: i64, value: &str) -> Event {
    let mut event = event(offset, ResourceKind::Topic, "t", Action::Changed);
    let after = FieldValue::Text(value.to_owned());
    event.change.fields.push(FieldChange { name: "retention.ms".into(), before: FieldValue::Absent, after });
    event.change.resource.is_config = true;
    event
}

/// Each request is `PRINCIPAL|TIME|FIRST_OFFSET|OPERATION|RESOURCE|DETAIL`. A principal with `?` has an unknown outcome.
#[track_caller]
fn check(is_complete: bool, events: Vec<Event>, requests: &[&str], expected: &[&str]) {
    let parse = |text: &&str| {
        let parts: Vec<String> = text.split('|').map(str::to_owned).collect();
        let [principal, time, offset, operation, resource, detail] = parts.try_into().expect("six parts");
        let (time, first_offset) = (time.parse().expect("a time"), offset.parse().expect("an offset"));
        let (is_done, address) = (!principal.ends_with('?'), String::new());
        let entry =
            AuditEntry { time, principal, address, operation, resource, detail, is_done, first_offset };
        AuditedChange { node_id: 1, entry }
    };
    let events: Vec<Arc<Event>> = events.into_iter().map(Arc::new).collect();
    let attribution = Attribution::new(requests.iter().map(parse).collect(), &events, is_complete);
    let found = events.iter().map(|event| attribution.find(event).map_or("-", |it| &it.entry.principal));
    assert_eq!(found.collect::<Vec<_>>(), expected);
}

#[test]
fn deletions_of_the_same_name_get_their_own_principals_or_none() {
    let twice = || vec![deletion(10), deletion(20)];
    let (alice, bob) = ("alice|11|10|DeleteTopics|Topic:t|", "bob|21|20|DeleteTopics|Topic:t|");
    check(true, twice(), &[alice, bob], &["alice", "bob"]);
    check(false, twice(), &[bob], &["-", "bob"]);
    check(false, twice(), &[alice], &["-", "-"]);
    let on_lagging_broker = "bob|21|5|DeleteTopics|Topic:t|";
    check(true, twice(), &[alice, on_lagging_broker], &["-", "-"]);
    check(false, twice(), &[on_lagging_broker], &["-", "-"]);
    check(true, vec![deletion(900_000)], &[alice], &["-"]);
    check(true, vec![deletion(10)], &["carol?|11|10|DeleteTopics|Topic:t|"], &["-"]);
}

#[test]
fn a_line_without_an_offset_counts_only_if_it_fits_one_change() {
    let old = "alice|11|-1|DeleteTopics|Topic:t|";
    check(true, vec![deletion(10), deletion(9_000)], &[old], &["alice", "-"]);
    check(true, vec![deletion(10), deletion(20)], &[old], &["-", "-"]);
}

#[test]
fn a_request_that_changed_nothing_or_something_else_is_not_the_cause() {
    let set = |who: &str, time: i64, offset: i64, value: &str| {
        format!("{who}|{time}|{offset}|IncrementalAlterConfigs|Topic:t|retention.ms={value}")
    };
    let events = || vec![retention(10, "1"), retention(11, "10")];
    check(true, events(), &[&set("alice", 12, 9, "1"), &set("bob", 12, 9, "10")], &["alice", "bob"]);
    check(true, events(), &[&set("alice", 12, 9, "1"), &set("bob", 12, 9, "1")], &["-", "-"]);
    check(true, events(), &[&set("bob", 15, 12, "10")], &["-", "-"]);
    check(false, vec![retention(9_000, "1")], &[&set("alice", 12, 9, "1")], &["-"]);
}

#[test]
fn one_request_is_the_cause_of_each_key_that_it_sets() {
    let mut second = retention(11, "2");
    second.change.fields[0].name = "segment.ms".into();
    let request = "alice|12|9|IncrementalAlterConfigs|Topic:t|retention.ms=1 segment.ms=2";
    check(true, vec![retention(10, "1"), second], &[request], &["alice", "alice"]);
}

#[test]
fn acls_match_their_creation_and_the_filters_that_select_them() {
    let acl = |offset, action| {
        event(offset, ResourceKind::Acl, "allow User:a Read on Topic prefix p from ::1", action)
    };
    let requests = [
        "alice|11|9|CreateAcls|Topic:p...|allow User:a Read from 0:0:0:0:0:0:0:1",
        "eve|11|9|CreateAcls|Topic:p|allow User:a Read from ::1",
        "bob|21|19|DeleteAcls|Any:*|allow or deny User:a All from any host",
        "eve|21|19|DeleteAcls|Topic:p...|deny User:a Read from ::1",
    ];
    check(true, vec![acl(10, Action::Created), acl(20, Action::Deleted)], &requests, &["alice", "bob"]);
}
