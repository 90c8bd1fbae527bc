//! Situations of a group, and the sentences that explain each.

use client::groups::description::{GroupSummary, MemberSummary};
use client::groups::lag::FirstRecord;
use client::groups::observe::Group;
use client::offsets::NamedPartition;
use private_rpc::rebalances::Rebalance;

use super::{Evidence, diagnose};

const NOW_MS: i64 = 1_000_000_000;

/// Diagnoses a situation and compares the result, one line for the summary and for each finding.
///
/// The situation's parts are separated by semicolons. The first describes the group, and each other one a partition of
/// the topic `t`. Times are in seconds ago, and the members are `m0`, `m1` and so on.
fn check(situation: &str, expected: &[&str]) {
    let parts: Vec<&str> = situation.split(';').collect();
    let value = |part: &str, key: &str| {
        part.split(' ').find_map(|word| word.strip_prefix(key)?.strip_prefix('=')).map(str::to_owned)
    };
    let number = |part: &str, key: &str| value(part, key).map(|it| it.parse::<i64>().expect("a number"));
    let time = |part: &str, key: &str| number(part, key).map(|seconds| NOW_MS - seconds * 1_000);
    let pairs = |key: &str| -> Vec<(i64, String)> {
        let pair = |text: &str| {
            let (ago, rest) = text.split_once(':').expect("SECONDS:VALUE");
            (NOW_MS - ago.parse::<i64>().expect("seconds") * 1_000, rest.replace('_', " "))
        };
        value(parts[0], key).iter().flat_map(|it| it.split(',')).map(pair).collect()
    };
    let member = |index: i64| {
        let owned = (0..).zip(&parts[1..]).filter(|(_, part)| number(part, "owner") == Some(index));
        let assigned = [("t".to_owned(), owned.map(|(partition, _)| partition).collect())].into();
        MemberSummary {
            client: format!("m{index}"),
            host: "/h".to_owned(),
            assigned,
            ..MemberSummary::default()
        }
    };
    let members: Vec<MemberSummary> = (0..number(parts[0], "members").unwrap_or(0)).map(member).collect();
    let default_state = if members.is_empty() { "Empty" } else { "Stable" };
    let rebalances =
        pairs("rebalances").into_iter().map(|(at, reason)| Rebalance { at, reason, ..Default::default() });
    let mut group = Group::from(GroupSummary {
        kind: "classic",
        protocol_type: value(parts[0], "protocol").unwrap_or_else(|| "consumer".to_owned()),
        state: value(parts[0], "state").unwrap_or_else(|| default_state.to_owned()),
        members,
        rebalances: rebalances.collect(),
        ..GroupSummary::default()
    });
    group.has_offsets = !parts[0].contains("unavailable");
    for (index, part) in (0..).zip(&parts[1..]) {
        let it = group.partition(&NamedPartition::new("t", index));
        (it.committed, it.end, it.is_offline) =
            (number(part, "at"), number(part, "end"), part.contains("offline"));
        (it.start, it.stable) =
            (number(part, "start").or(it.end.and(Some(0))), number(part, "stable").or(it.end));
        it.waiting_since_ms = time(part, "waiting");
        it.first_record = match time(part, "age") {
            Some(timestamp) => FirstRecord::At(timestamp),
            None if part.contains("markers") => FirstRecord::NoneBefore(it.end.expect("an end offset")),
            None => FirstRecord::Unknown,
        };
    }
    let samples: Vec<(i64, i64)> =
        pairs("lag").into_iter().map(|(at, lag)| (at, lag.parse().expect("a lag"))).collect();
    let (has_advanced, shows_details) = (parts[0].contains("advanced"), !parts[0].contains("anonymous"));
    let diagnosis =
        diagnose(&Evidence { group: &group, samples: &samples, has_advanced, shows_details, now_ms: NOW_MS });
    let mut lines = vec![format!("{:?}: {}", diagnosis.severity, diagnosis.summary)];
    lines.extend(diagnosis.findings.iter().map(|it| format!("{:?}: {}", it.severity, it.message)));
    assert_eq!(lines, expected, "{situation}");
}

#[test]
fn group_that_keeps_up_has_no_findings() {
    check("members=1; at=9 end=9 owner=0", &["Ok: The group is caught up."]);
    // Between two commits, a busy partition has all the lag, and more of it than a minute ago.
    check(
        "members=2 lag=60:100; at=0 end=50000 age=4 waiting=4 owner=0; at=9 end=9 owner=1",
        &["Ok: The group is 50,000 records behind. The oldest waiting record is 4 s old."],
    );
}

#[test]
fn unknown_lag_is_not_reported_as_caught_up() {
    check("members=1 unavailable; end=9 owner=0", &["Info: The lag is unknown."]);
    check("members=1; at=1 owner=0", &["Info: The lag is unknown."]);
    check(
        "members=1; at=1 owner=0; at=9 end=9 owner=0",
        &["Info: The group is caught up where its lag is known."],
    );
    check("members=1; at=1 end=3 owner=0; at=9 end=9 owner=0", &["Info: The group is 2 records behind."]);
    check(
        "members=1; at=1 end=3 age=2 owner=0; at=1 end=3 owner=0",
        &["Info: The group is 4 records behind. The oldest waiting record is at least 2 s old."],
    );
    check(
        "members=1; end=9 owner=0; end=0 owner=0",
        &[
            "Info: The group has no committed offsets, so its lag is unknown.",
            "Info: The group has no committed offset for t-0, so the lag there is unknown.",
        ],
    );
    check(
        "members=2 protocol=connect",
        &["Info: The members use the protocol connect, which has no consumer lag."],
    );
}

#[test]
fn missing_members_are_an_error_only_if_records_wait_and_nothing_commits() {
    check(
        "advanced rebalances=20:a_member_left; at=1 end=3 age=200",
        &[
            "Error: The group is 2 records behind. The oldest waiting record is 3 min old.",
            "Error: The group has no members. The last change was 20 s ago: a member left.",
        ],
    );
    check("; at=3 end=3", &["Ok: The group is caught up.", "Info: The group has no members."]);
    check(
        "protocol=; at=1 end=3",
        &[
            "Warning: The group is 2 records behind.",
            "Warning: The group has no members, and only stores offsets.",
        ],
    );
    check(
        "protocol= advanced; at=1 end=3",
        &[
            "Info: The group is 2 records behind.",
            "Info: The group has no members, but its offsets changed recently.",
        ],
    );
}

#[test]
fn frequent_rebalances_are_reported_with_their_cause_but_joins_and_old_ones_are_not() {
    let rebalances = "rebalances=900:x,240:poll_timeout,200:a_member_joined,100:poll_timeout,9:y";
    check(
        &format!("members=1 state=PreparingRebalance {rebalances}; at=3 end=3 owner=0"),
        &[
            "Warning: The group is caught up.",
            "Warning: The group rebalanced 4 times in the last 4 min. The cause of 2 of them: poll timeout.",
            "Info: The group is rebalancing.",
        ],
    );
    check(
        &format!("members=1 anonymous {rebalances}; at=3 end=3 owner=0"),
        &["Warning: The group is caught up.", "Warning: The group rebalanced 4 times in the last 4 min."],
    );
    let harmless = "900:x,800:x,700:x,3:a_member_joined,2:a_member_joined,1:a_member_joined";
    check(&format!("members=1 rebalances={harmless}; at=3 end=3 owner=0"), &["Ok: The group is caught up."]);
}

#[test]
fn member_that_stopped_committing_is_named() {
    let partitions =
        "at=0 end=500 waiting=45 owner=1; at=0 end=9 waiting=90 owner=1; at=1 end=3 waiting=2 owner=0";
    let finding = "has not advanced its offset in t-0 and t-1 for at least 45 s, with 509 records waiting.";
    let summary = "Error: The group is 511 records behind.";
    check(&format!("members=2; {partitions}"), &[summary, &format!("Error: The member m1 at h {finding}")]);
    check(&format!("members=2 anonymous; {partitions}"), &[summary, &format!("Error: A member {finding}")]);
    check(
        "members=1 rebalances=5:a_member_joined; at=0 end=9 waiting=900 owner=0",
        &["Info: The group is 9 records behind."],
    );
}

#[test]
fn transaction_marker_is_not_a_stalled_consumer() {
    check("members=1; at=8 end=9 waiting=99 owner=0", &["Info: The group is 1 record behind."]);
    check(
        "members=1; at=8 end=9 waiting=99 markers owner=0",
        &[
            "Ok: The group is caught up.",
            "Info: The lag of 1 in t-0 has no records, only offsets such as those of transaction markers.",
        ],
    );
}

#[test]
fn open_transaction_is_the_cause_only_if_the_group_has_reached_it() {
    check(
        "members=1; at=5 stable=5 end=9 age=60 waiting=60 owner=0",
        &[
            "Warning: The group is 4 records behind. The oldest waiting record is 60 s old.",
            "Warning: The group has reached an open transaction in t-0, which holds back 4 records from \
             read_committed consumers.",
        ],
    );
    check("members=1; at=1 stable=5 end=9 owner=0", &["Info: The group is 8 records behind."]);
    check("members=1; at=7 stable=5 end=9 owner=0", &["Info: The group is 2 records behind."]);
}

#[test]
fn trend_starts_where_the_lag_last_changed_direction() {
    let summary = "Warning: The group is 3,000 records behind. The oldest waiting record is 2 h old.";
    let partition = "at=0 end=3000 age=7200 owner=0";
    check(
        &format!("members=1 lag=240:5000,180:1000,120:2000,60:2500,5:3100; {partition}"),
        &[
            summary,
            "Warning: Producers write faster than the group commits: the lag grew from 1,000 to 3,000 records in the \
             last 3 min.",
        ],
    );
    check(
        &format!("members=1 lag=180:0,120:4000,60:3500; {partition}"),
        &[
            summary,
            "Info: The lag fell from 4,000 to 3,000 records in the last 2 min. At that rate, the group catches up in \
             about 6 min.",
        ],
    );
    let stopped = ["Error: The group is 3,000 records behind.", "Error: The group has no members."];
    check("lag=60:4000; at=0 end=3000", &stopped);
    let grew = "Warning: The lag grew from 0 to 3,000 records in the last 60 s.";
    check("lag=60:0; at=0 end=3000", &[stopped[0], stopped[1], grew]);
    for samples in ["120:2990,60:2995", "5:10", "900:10"] {
        check(&format!("members=1 lag={samples}; {partition}"), &[summary]);
    }
}

#[test]
fn skew_names_the_partition_or_the_member() {
    let summary = "Warning: The group is 1,000 records behind.";
    check(
        "members=2; at=0 end=50 owner=0; at=0 end=950 owner=1",
        &[summary, "Warning: 95 % of the lag is in t-1. The member m1 at h owns that partition."],
    );
    check(
        "members=2; at=0 end=450 owner=0; at=0 end=450 owner=0; at=0 end=100 owner=1",
        &[summary, "Warning: The member m0 at h has 90 % of the lag, in t-0 and t-1."],
    );
    check(
        "members=1; at=0 end=500 owner=0; at=0 end=500 owner=0",
        &["Info: The group is 1,000 records behind."],
    );
}

#[test]
fn idle_members_and_unassigned_partitions_are_reported() {
    check(
        "members=3; at=1 end=1 owner=0; at=0 end=1; at=0 end=1; at=0 end=1; at=0 end=1; at=0 end=1",
        &[
            "Warning: The group is 5 records behind.",
            "Warning: No member is assigned to t-1, t-2, t-3 and 2 more partitions, with 5 records waiting.",
            "Info: The group has 3 members for 1 assigned partition, and 2 of them have no partition.",
        ],
    );
}

#[test]
fn offline_partitions_and_offsets_outside_the_log_are_reported() {
    check(
        "members=1; at=1 offline owner=0; at=2 start=7 end=9 owner=0; at=9223372036854775807 end=9 owner=0",
        &[
            "Error: The group is at least 7 records behind.",
            "Error: There is no leader for t-0, so the group cannot read there.",
            "Error: Retention or a purge deleted 5 records of t-1 beyond the group's committed offset.",
            "Warning: The committed offset is beyond the end of the log in t-2.",
        ],
    );
}
