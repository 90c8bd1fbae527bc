//! Tests of the API for groups: the list, one group with its diagnosis, and offset resets.

pub mod fixture;

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::Member;
use kastle_console_tests::{Api, Mode, RESTRICTED, TIMEOUT, TestCluster, open, secured};
use needs::wait::eventually;
use rdkafka::consumer::Consumer;
use serde_json::{Value, json};
use wire::messages::join_group_request::JoinGroupRequestProtocol;
use wire::messages::streams_group_heartbeat_request::{Subtopology, Topology};
use wire::messages::{GroupId, JoinGroupRequest, ResponseKind, StreamsGroupHeartbeatRequest, text, topic};

use self::fixture::{FIRST_TIMESTAMP, Fixture, VALUE, expect, expect_rejection, has, post};

const PREVIEW: &str = "group/reset-preview";
const RESET: &str = "group/reset";

/// Waits for a preview with these values. A broker may not know the latest change yet.
fn preview(api: &Api, request: &Value, expected: &Value) -> Result<Value> {
    eventually(TIMEOUT, || {
        let preview = api.post(PREVIEW, request)?;
        has(&preview, expected)?;
        Ok(preview)
    })
}

/// Applies a preview. After a timeout, the retry may find that the first attempt has succeeded.
fn apply(api: &Api, preview: &Value) -> Result<()> {
    let (status, body) = post(api, RESET, preview)?;
    ensure!(status == 200 || body["error"]["code"] == "PREVIEW_OUTDATED", "{status}: {body}");
    Ok(())
}

#[test]
fn lag_covers_all_brokers_and_offsets_outside_the_log_are_marked() -> Result<()> {
    let mut kafka = Fixture::new(open())?;
    let api = open().api_as(2, RESTRICTED)?;
    kafka.topic("lag-orders", &[10, 10, 10, 10])?;
    for (group, offsets) in
        [("lag-a/../b c", [4, 2, i64::MAX]), ("lag-small", [9, 10, 10]), ("", [0, 10, 10])]
    {
        kafka.commit(group, "lag-orders", &offsets)?;
    }
    eventually(TIMEOUT, || open().kastle(&["records", "delete", "lag-orders:1", "--before-offset", "5"]))?;

    let path = format!("group?id={}", Api::encode("lag-a/../b c"));
    let expected = json!({
        "/protocol": "", "/lag_records": 14, "/is_lag_partial": false, "/members": [],
        "/partitions/items/*/status": ["in_range", "before_start", "after_end", "never_committed"],
        "/partitions/items/*/committed": ["4", "2", "9223372036854775807", null],
        "/partitions/items/*/lag_records": [6, 8, 0, null],
        "/diagnosis/findings/*/kind": ["records_lost", "no_members", "after_end", "never_committed"],
    });
    eventually(TIMEOUT, || {
        let group = api.get(&path)?;
        has(&group, &expected)?;
        // The first unconsumed records are those at the offsets 4 and 5.
        let age = |index: usize| group["partitions"]["items"][index]["lag_seconds"].as_f64().unwrap_or(0.0);
        ensure!((age(0) - age(1) - 1.0).abs() < 0.01 && group["lag_seconds"] == age(0), "{group}");
        assert!(!group.to_string().contains(VALUE));
        Ok(())
    })?;
    let page = json!({"/partitions/total": 4, "/partitions/items/*/partition": [1, 0]});
    expect(&api, &format!("{path}&sort=lag_records&order=desc&limit=2"), &page)?;
    expect(&api, "group?id=", &json!({"/lag_records": 10}))?;

    let list = json!({"/total": 2, "/items/*/lag_records": [1, 14], "/items/0/topics": ["lag-orders"]});
    expect(&api, "groups?search=LAG-&state=empty&type=classic&sort=lag_records", &list)?;
    let of_topic =
        json!({"/groups/*/id": ["lag-a/../b c", "", "lag-small"], "/groups/*/lag_records": [14, 10, 1]});
    expect(&api, "groups/of-topic?topic=lag-orders", &of_topic)?;
    eventually(TIMEOUT, || {
        let error = api.send("GET", "group?id=lag-none", None)?.error();
        ensure!(error == (404, "GROUP_ID_NOT_FOUND".to_owned()), "{error:?}");
        Ok(())
    })
}

#[test]
fn a_group_is_deleted_with_its_offsets_only_by_a_user_who_may() -> Result<()> {
    let (mut kafka, id) = (Fixture::new(secured())?, "public-gone/../a b");
    kafka.topic("public-gone", &[5])?;
    kafka.commit(id, "public-gone", &[2])?;
    let (admin, reader) = (secured().api()?, secured().api_as(2, RESTRICTED)?);
    let path = format!("group?id={}", Api::encode(id));
    assert_eq!(reader.send("DELETE", &path, None)?.error(), (403, "GROUP_AUTHORIZATION_FAILED".to_owned()));
    expect(&reader, &path, &json!({"/lag_records": 3}))?;
    assert_eq!(admin.send("DELETE", &path, None)?.ok()?, json!({"id": id}));
    assert_eq!(admin.send("DELETE", &path, None)?.error(), (404, "GROUP_ID_NOT_FOUND".to_owned()));
    Ok(())
}

#[test]
fn members_of_both_protocols_are_shown_and_prevent_a_reset() -> Result<()> {
    let mut kafka = Fixture::new(open())?;
    let api = open().api()?;
    kafka.topic("members-orders", &[5])?;
    for protocol in ["classic", "consumer"] {
        let group = format!("members-{protocol}");
        kafka.commit(&group, "members-orders", &[2])?;
        let request = json!({"group": group, "strategy": "latest"});
        let planned = preview(&api, &request, &json!({"/members": 0, "/skipped": 3}))?;
        let mut members = Vec::new();
        for instance in ["one", "two"] {
            let member = Member::new(&kafka.config(&[
                ("group.id", &group),
                ("group.protocol", protocol),
                ("group.instance.id", instance),
                ("client.id", "<b>client"),
                ("enable.auto.commit", "false"),
            ]))?;
            member.subscribe(&["members-orders"])?;
            members.push(member);
        }
        eventually(TIMEOUT, || {
            members.iter().for_each(|member| _ = member.poll(Duration::from_millis(50)));
            let found = api.get(&format!("group?id={group}"))?;
            has(
                &found,
                &json!({"/type": protocol, "/state": "Stable", "/members/*/client_id": ["<b>client", "<b>client"]}),
            )?;
            has(&found, &json!({"/partitions/items/0/owner/client_id": "<b>client"}))?;
            let has_lag =
                |it: &Value| it["lag_records"] == 3 && it["assignment"][0]["partitions"] == json!([0]);
            ensure!(found["members"].as_array().is_some_and(|it| it.iter().any(has_lag)), "{found}");
            for words in ["idle_members", "a member joined", r#""instance_id":"two""#] {
                ensure!(found.to_string().contains(words), "{words}: {found}");
            }
            Ok(())
        })?;
        expect(&api, &format!("groups?search={group}&sort=members"), &json!({"/items/*/members": [2]}))?;
        expect_rejection(&api, RESET, &planned, 409, "NON_EMPTY_GROUP")?;
        let deletion = api.send("DELETE", &format!("group?id={group}"), None)?;
        assert_eq!(deletion.error(), (409, "NON_EMPTY_GROUP".to_owned()));
        kafka.expect_committed(&group, &[2])?;
        // Closing a consumer can take a minute.
        std::thread::spawn(move || drop(members));
    }
    Ok(())
}

#[test]
fn group_of_another_protocol_has_members_but_no_lag() -> Result<()> {
    let kafka = Fixture::new(open())?;
    let api = open().api()?;
    let protocol = JoinGroupRequestProtocol::default().with_name(text("sessioned"));
    let mut join = JoinGroupRequest::default()
        .with_group_id(GroupId(text("connect-workers")))
        .with_protocol_type(text("connect"))
        .with_session_timeout_ms(600_000)
        .with_rebalance_timeout_ms(600_000)
        .with_protocols(vec![protocol]);
    // A static member joins with one request.
    join.group_instance_id = Some(text("worker"));
    eventually(TIMEOUT, || {
        // Looking for the group creates the offsets topic, if no other test has.
        api.send("GET", "group?id=connect-workers", None)?;
        for node in 1..=3 {
            if matches!(kafka.send(node, 9, join.clone().into())?, ResponseKind::JoinGroup(it) if it.error_code == 0)
            {
                return Ok(());
            }
        }
        anyhow::bail!("no broker is the coordinator")
    })?;
    let expected = json!({"/protocol": "connect", "/members/*/assignment": [[]], "/lag_records": null});
    expect(&api, "group?id=connect-workers", &expected)?;
    let row =
        json!({"/items/*/protocol": ["connect"], "/items/*/members": [1], "/items/*/lag_records": [null]});
    expect(&api, "groups?search=connect-workers", &row)?;
    expect_rejection(
        &api,
        PREVIEW,
        &json!({"group": "connect-workers", "strategy": "latest"}),
        400,
        "not consumers",
    )
}

#[test]
fn streams_group_shows_its_lag_but_no_members_if_details_are_off() -> Result<()> {
    let settings = [
        "console.details.enable=false",
        "group.streams.session.timeout.ms=600000",
        "group.streams.max.session.timeout.ms=600000",
    ];
    let cluster = TestCluster::start(Mode::Open, 1, &settings)?;
    let (mut kafka, api) = (Fixture::new(&cluster)?, cluster.api()?);
    kafka.topic("words", &[5])?;
    kafka.commit("counter", "words", &[1])?;
    let subtopology =
        Subtopology { subtopology_id: text("0"), source_topics: vec![topic("words")], ..Default::default() };
    let join = StreamsGroupHeartbeatRequest {
        group_id: GroupId(text("counter")),
        member_id: text("secret-member"),
        rebalance_timeout_ms: 600_000,
        topology: Some(Topology { subtopologies: vec![subtopology], ..Default::default() }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(text("process")),
        ..Default::default()
    };
    eventually(TIMEOUT, || {
        let response = kafka.send(1, 1, join.clone().into())?;
        ensure!(
            matches!(&response, ResponseKind::StreamsGroupHeartbeat(it) if it.error_code == 0),
            "{response:?}"
        );
        Ok(())
    })?;
    let row = json!({"/items/*/members": [1], "/items/*/lag_records": [4]});
    expect(&api, "groups?type=streams", &row)?;
    let expected = json!({
        "/type": "streams", "/member_count": 1, "/lag_records": 4, "/members": null, "/rebalances": null,
        "/partitions/items/*/owner": [null],
    });
    let group = expect(&api, "group?id=counter", &expected)?.to_string();
    ensure!(!group.contains("secret-member") && !group.contains("127.0.0.1"), "{group}");
    for path in ["transactions", "transactions/hanging"] {
        assert_eq!(api.send("GET", path, None)?.error(), (403, "CAPABILITY_DISABLED".to_owned()));
    }
    Ok(())
}

#[test]
fn each_strategy_is_previewed_and_invalid_requests_are_rejected() -> Result<()> {
    let mut kafka = Fixture::new(open())?;
    let api = open().api()?;
    kafka.topic("preview-orders", &[10, 3, 0])?;
    kafka.commit("preview", "preview-orders", &[4, 1])?;
    let all = json!([{"topic": "preview-orders"}]);
    let request = |strategy: &str, value: Value, topics: &Value| json!({"group": "preview", "strategy": strategy, "value": value, "topics": topics});
    let none = Value::Null;
    for (request, new, adjustments, skipped, repeated) in [
        (request("earliest", json!(null), &none), json!(["0", "0"]), json!([null, null]), 0, 5),
        (request("latest", json!(null), &all), json!(["10", "3", "0"]), json!([null, null, null]), 8, 0),
        (request("offset", json!("7"), &none), json!(["7", "3"]), json!([null, "after_end"]), 5, 0),
        (request("shift", json!(-2), &none), json!(["2", "0"]), json!([null, "before_start"]), 0, 3),
        (
            request("time", json!(FIRST_TIMESTAMP + 2_500), &none),
            json!(["3", "3"]),
            json!([null, "no_record_since"]),
            2,
            1,
        ),
    ] {
        let expected = json!({
            "/partitions/*/new": new, "/partitions/*/adjustment": adjustments, "/skipped": skipped, "/repeated": repeated,
        });
        preview(&api, &request, &expected)?;
    }
    for (request, status, words) in [
        (request("shift", json!(1), &all), 400, "cannot shift preview-orders-2"),
        (request("offset", json!(null), &none), 400, "an offset of 0 or more"),
        (request("time", json!(-1), &none), 400, "milliseconds"),
        (request("time", json!(FIRST_TIMESTAMP * 1_000), &none), 400, "in the future"),
        (request("latest", json!(null), &json!([])), 400, "cannot reset 0 partitions"),
        (request("latest", json!(null), &json!([{"topic": "preview-typo"}])), 404, "preview-typo"),
        (
            request("latest", json!(null), &json!([{"topic": "preview-orders", "partitions": [3]}])),
            404,
            "orders-3",
        ),
        (json!({"group": "preview-typo", "strategy": "latest", "topics": all}), 404, "GROUP_ID_NOT_FOUND"),
    ] {
        expect_rejection(&api, PREVIEW, &request, status, words)?;
    }
    kafka.expect_committed("preview", &[4, 1])
}

#[test]
fn reset_commits_the_previewed_offsets_unless_they_are_outdated() -> Result<()> {
    let mut kafka = Fixture::new(open())?;
    let api = open().api()?;
    kafka.topic("reset-orders", &[10, 10])?;
    kafka.commit("reset", "reset-orders", &[4, 4])?;
    let earliest = json!({"group": "reset", "strategy": "earliest"});
    let before_commit = preview(&api, &earliest, &json!({"/repeated": 8}))?;
    kafka.commit("reset", "reset-orders", &[4, 6])?;
    let before_purge = preview(&api, &earliest, &json!({"/repeated": 10}))?;
    expect_rejection(&api, RESET, &before_commit, 409, "changed from 4 to 6")?;
    eventually(TIMEOUT, || open().kastle(&["records", "delete", "reset-orders:1", "--before-offset", "2"]))?;
    expect_rejection(&api, RESET, &before_purge, 409, "outside its log")?;

    let topics = json!([{"topic": "reset-orders", "partitions": [1]}]);
    let request = json!({"group": "reset", "strategy": "latest", "topics": topics});
    let planned = preview(&api, &request, &json!({"/partitions/*/new": ["10"]}))?;
    let mut of_other_topic = planned.clone();
    of_other_topic["partitions"][0]["topic_id"] = json!("AAAAAAAAAAAAAAAAAAAAAg");
    expect_rejection(&api, RESET, &of_other_topic, 409, "recreated")?;
    kafka.expect_committed("reset", &[4, 6])?;
    open().kastle_with_input(&["produce", "reset-orders", "--partition", "1"], b"after the preview\n")?;
    apply(&api, &planned)?;
    kafka.expect_committed("reset", &[4, 10])
}

#[test]
fn share_group_has_lag_and_can_be_reset() -> Result<()> {
    let api = open().api()?;
    Fixture::new(open())?.topic("share-jobs", &[10])?;
    let create = "groups reset-offsets share-workers --type share --topic share-jobs --to-offset 3 --execute";
    eventually(TIMEOUT, || open().kastle(&create.split(' ').collect::<Vec<_>>()))?;
    expect(
        &api,
        "groups?search=share-workers",
        &json!({"/items/*/type": ["share"], "/items/*/lag_records": [7]}),
    )?;
    let request = json!({"group": "share-workers", "strategy": "shift", "value": 5});
    apply(&api, &preview(&api, &request, &json!({"/partitions/*/old": ["3"], "/skipped": 5}))?)?;
    expect(
        &api,
        "group?id=share-workers",
        &json!({"/partitions/items/*/committed": ["8"], "/lag_records": 2}),
    )?;
    Ok(())
}

#[test]
fn acls_limit_the_lag_in_seconds_and_a_denied_topic_fails_the_whole_reset() -> Result<()> {
    let mut kafka = Fixture::new(secured())?;
    for topic in ["public-acl-orders", "visible-acl-orders", "hidden-acl-orders"] {
        kafka.topic(topic, &[5])?;
        kafka.commit("public-acl", topic, &[1])?;
    }
    kafka.commit("hidden-acl", "public-acl-orders", &[1])?;
    let allow = ["acls", "add", RESTRICTED.name, "--allow", "Describe", "--topic", "visible-acl-orders"];
    eventually(TIMEOUT, || secured().kastle(&allow))?;
    let api = secured().api_as(3, RESTRICTED)?;
    // The timestamps that the console remembers for one user must not reach another.
    expect(
        &secured().api_as(3, kastle_console_tests::ADMIN)?,
        "group?id=public-acl",
        &json!({"/lag_records": 12}),
    )?;
    let expected = json!({
        "/topics": ["public-acl-orders", "visible-acl-orders"], "/lag_records": 8,
        "/unreadable_topics": ["visible-acl-orders"], "/partitions/items/1/lag_seconds": null,
    });
    eventually(TIMEOUT, || {
        let group = api.get("group?id=public-acl")?;
        assert!(!group.to_string().contains("hidden-acl"), "{group}");
        has(&group, &expected)?;
        ensure!(group["partitions"]["items"][0]["lag_seconds"].is_number(), "{group}");
        Ok(())
    })?;
    expect(&api, "groups/of-topic?topic=public-acl-orders", &json!({"/groups/*/id": ["public-acl"]}))?;
    let hidden = json!({"group": "hidden-acl", "strategy": "latest"});
    expect_rejection(&api, PREVIEW, &hidden, 403, "GROUP_AUTHORIZATION_FAILED")?;
    let planned =
        preview(&api, &json!({"group": "public-acl", "strategy": "latest"}), &json!({"/skipped": 8}))?;
    expect_rejection(&api, RESET, &planned, 403, "TOPIC_AUTHORIZATION_FAILED")?;
    kafka.expect_committed("public-acl", &[1, 1, 1])
}

#[test]
fn broker_outage_leaves_the_rest_and_prevents_resets_and_aborts() -> Result<()> {
    // The three partitions of the transaction log have one replica each, so one of them goes offline.
    let settings = ["transaction.state.log.replication.factor=1"];
    let mut cluster = TestCluster::start(Mode::Open, 3, &settings)?;
    let api = cluster.api()?;
    let mut kafka = Fixture::new(&cluster)?;
    kafka.topic_with("orders", &[5, 5], &["--replica-assignment", "1,3"])?;
    kafka.commit("billing", "orders", &[1, 1])?;
    kafka.hang("orders", 0)?;
    eventually(TIMEOUT, || {
        // Looking for a coordinator creates the transaction log.
        let _ = cluster.kastle(&["transactions", "describe", "none"]);
        cluster.kastle(&["topics", "describe", "__transaction_state"])
    })?;
    let hanging = expect(&api, "transactions/hanging", &json!({"/items/*/doubt": [null]}))?;
    drop(kafka);
    cluster.nodes[2].kill()?;

    let expected = json!({
        "/lag_records": 5, "/is_lag_partial": true, "/partitions/items/*/status": ["in_range", "offline"],
        "/diagnosis/findings/0/kind": "offline",
    });
    expect(&api, "group?id=billing", &expected)?;
    expect(&api, "groups", &json!({"/items/*/lag_records": [5], "/items/*/is_lag_partial": [true]}))?;
    expect_rejection(
        &api,
        PREVIEW,
        &json!({"group": "billing", "strategy": "latest"}),
        503,
        "orders-1: it has no leader",
    )?;
    expect(
        &api,
        "transactions/hanging",
        &json!({"/items/*/doubt": ["a transaction coordinator is unavailable"]}),
    )?;
    expect_rejection(&api, "transactions/abort", &hanging["items"][0], 409, "may still be running")
}
