//! The rebalance causes that describe responses and the log report.

use model::Bounded;
use private_rpc::rebalances::{REBALANCES, Rebalances};
use wire::messages::*;

use crate::groups::settings::{ConsumerSettings, GroupSettings};
use crate::groups::testing::{GroupHarness, label};

const TWO: &str = "
    join a v3
    join b v3
    pass 3000
    sync b
    sync a a.1=x b.2=y
";

/// Runs a script and checks the causes, each as the epoch that ended, the member, the client and the reason.
#[track_caller]
fn check(script: &str, expected: &[&str]) {
    let consumer =
        ConsumerSettings { assignment_interval: Bounded::from_secs(0, 0, 15), ..ConsumerSettings::default() };
    let mut harness = GroupHarness::new(GroupSettings { consumer, ..GroupSettings::default() });
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        harness.run(line);
    }
    assert_eq!(causes(&mut harness), expected);
    let logged = harness.shard.take_rebalances();
    let (_, group) = harness.shard.groups().next().expect("there is a group");
    assert!(logged.iter().map(|causes| &*causes.cause).eq(group.causes()), "the logged causes differ");
}

fn causes(harness: &mut GroupHarness) -> Vec<String> {
    let group = vec![GroupId(text("g"))];
    let classic = DescribeGroupsRequest::default().with_groups(group.clone());
    harness.send("-", 6, classic.with_unknown_tagged_field(REBALANCES, Bytes::new()).into());
    let consumer = ConsumerGroupDescribeRequest::default().with_group_ids(group);
    harness.send("-", 1, consumer.with_unknown_tagged_field(REBALANCES, Bytes::new()).into());
    let [.., (_, classic), (_, consumer)] = &harness.responses[..] else {
        panic!("both requests have a response")
    };
    let (ResponseKind::DescribeGroups(classic), ResponseKind::ConsumerGroupDescribe(consumer)) =
        (classic, consumer)
    else {
        panic!("{classic:?} {consumer:?}");
    };
    let fields = [&classic.groups[0].unknown_tagged_fields, &consumer.groups[0].unknown_tagged_fields];
    let found: Vec<&Bytes> = fields.into_iter().filter_map(|fields| fields.get(&REBALANCES)).collect();
    assert_eq!(found.len(), 1, "exactly one response describes the group");
    let decoded = Rebalances::from_bytes(found[0]).expect("the field is valid");
    let format_cause = |decoded: &private_rpc::rebalances::Rebalance| {
        let member = label(&text(&decoded.member));
        format!("{} {member} {}{} {}", decoded.epoch, decoded.client_id, decoded.client_host, decoded.reason)
    };
    decoded.rebalances.iter().map(format_cause).collect()
}

#[test]
fn causes_are_only_returned_on_request() {
    let mut harness = GroupHarness::new(GroupSettings::default());
    for line in TWO.lines().map(str::trim).filter(|line| !line.is_empty()) {
        harness.run(line);
    }
    harness.run("describe");
    let Some((_, ResponseKind::DescribeGroups(response))) = harness.responses.last() else {
        panic!("no DescribeGroups response")
    };
    assert!(response.groups[0].unknown_tagged_fields.is_empty());
}

#[test]
fn client_reasons_are_included_for_joins_and_leaves() {
    check(
        &format!("{TWO} leave b reason=closing"),
        &["0 a.1 a/h a member joined", "1 b.2 b/h a member left: closing"],
    );
    check(
        &format!("{TWO} join c v3 reason=hello\njoin a reason=more\njoin b"),
        &["0 a.1 a/h a member joined", "1 c.5 c/h a member joined: hello"],
    );
}

#[test]
fn rejoin_reasons_are_distinguished() {
    let after =
        |line: &str, causes: &str| check(&format!("{TWO}{line}"), &["0 a.1 a/h a member joined", causes]);
    after("join a reason=enforced", "1 a.1 a/h the leader rejoined: enforced");
    after("join b topics=u", "1 b.2 b/h a member rejoined with a different subscription");
    after("join b protocols=range,sticky", "1 b.2 b/h a member rejoined with different assignors");
}

#[test]
fn timed_out_members_are_named() {
    let first = "0 a.1 a/h a member joined";
    check(&format!("{TWO} pass 9000\nbeat a\npass 1000"), &[first, "1 b.2 b/h a member's session timed out"]);
    check(
        "join a v3 session=1800000
         join b v3 session=1800000
         pass 3000
         sync b
         sync a a.1=x
         join c v3
         join a session=1800000
         pass 60000",
        &[first, "1 c.5 c/h a member joined", "1 b.2 b/h a member did not join in time"],
    );
    let beats = "\npass 9000\nbeat a\nbeat b\nbeat c".repeat(6);
    check(
        &format!("join a v3\njoin b v3\njoin c v3\npass 3000\nsync a a.1=x{beats}\npass 9000"),
        &[first, "1 b.2 b/h a member did not send SyncGroup in time, and 1 more"],
    );
}

#[test]
fn replaced_static_member_is_named() {
    check(
        "join a instance=i
         pass 3000
         sync a i.1=x
         join b instance=i protocols=sticky,range",
        &["0 i.1 a/h a member joined", "1 i.3 a/h a static member rejoined with a new member ID"],
    );
}

#[test]
fn consumer_groups_record_causes() {
    check(
        "topics t:1
         hb a
         topics t:2
         hb a
         hb b
         hb a topics=u own
         pass 45000
         hb c",
        &[
            "0 a a/h a member joined",
            "2 a a/h topics or their partitions changed",
            "3 b b/h a member joined",
            "4 a a/h a member's subscription changed",
            "5 a a/h a member's session timed out",
            "6 b b/h a member's session timed out",
            "7 c c/h a member joined",
        ],
    );
}

#[test]
fn causes_survive_upgrade_and_downgrade() {
    check(
        "topics t:4
         join a v3
         pass 3000
         sync a a.1=[t0,t1,t2,t3]
         hb b
         hb b leave",
        &[
            "0 a.1 a/h a member joined",
            "1   the group was upgraded because a consumer protocol member joined",
            "1 b b/h a member joined",
            "2 b b/h a member left; no consumer protocol member remains, so the group was downgraded to classic",
        ],
    );
}

#[test]
fn cause_of_rolled_back_rebalance_is_discarded() {
    check(
        "topics t:1\nhb a\nfail unavailable\nhb b\nhb c",
        &["0 a a/h a member joined", "2 c c/h a member joined"],
    );
}

#[test]
fn only_recent_causes_are_kept() {
    let mut harness = GroupHarness::new(GroupSettings::default());
    harness.run("topics t:1");
    for number in 0..20 {
        harness.run(&format!("hb m{number}"));
    }
    let causes = causes(&mut harness);
    assert_eq!((causes.len(), causes[0].as_str()), (16, "5 m4 m4/h a member joined"));
}
