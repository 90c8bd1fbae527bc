//! Tests of protocol selection. Rebalances are tested in `groups/tests`.

use wire::messages::JoinGroupRequest;
use wire::messages::join_group_request::JoinGroupRequestProtocol;

use super::*;
use crate::call::{Caller, ClientInfo, RequestToken};

/// Builds a group from members with their protocols in order of preference, as in `a:range,sticky`.
fn group(members: &str) -> ClassicGroup {
    let mut group = ClassicGroup::new(Timestamp::new(1));
    for spec in members.split(' ') {
        let (id, names) = spec.split_once(':').expect("a member and its protocols");
        let named = |name| JoinGroupRequestProtocol::default().with_name(text(name));
        let request = JoinGroupRequest::default().with_protocols(names.split(',').map(named).collect());
        let caller = Caller { token: RequestToken(1), version: 9 };
        let mut member = ClassicMember::joining(text(id), &ClientInfo::default(), &request, caller);
        member.pending_request = PendingRequest::None;
        group.insert(member);
    }
    group
}

fn check_choice(members: &str, protocol: Option<&str>) {
    assert_eq!(group(members).select_protocol().as_ref().map(StrBytes::as_str), protocol);
}

#[test]
fn most_preferred_common_protocol_is_selected() {
    check_choice("a:range", Some("range"));
    check_choice("a:range,sticky b:sticky,range c:sticky,range", Some("sticky"));
    check_choice("a:x,range b:range,y", Some("range"));
    check_choice("a:range,sticky b:sticky,range", Some("range"));
    check_choice("a:x b:y", None);
}

#[test]
fn protocol_counts_follow_member_updates_and_removals() {
    let mut group = group("a:range,sticky b:range");
    assert_eq!(group.select_protocol(), Some(text("range")));
    group.remove(&text("b"));
    group.update_member(&text("a"), |member| {
        member.protocols = Arc::new([MemberProtocol { name: text("sticky"), metadata: Bytes::new() }]);
    });
    assert_eq!(group.select_protocol(), Some(text("sticky")));
    assert_eq!(group.protocol_counts.len(), 1);
}
