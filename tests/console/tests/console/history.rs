//! Tests of the history API: its events, and the principals that the audit logs add.

use anyhow::{Result, ensure};
use kastle_console_tests::{ADMIN, Api, Mode, TIMEOUT, TestCluster, open, secured};
use needs::wait::eventually;
use serde_json::json;

use crate::access::{acl, create_user, get};

/// Waits until the history is `expected`, newest first. A row is `KIND ACTION PRINCIPAL`.
fn await_history(api: &Api, query: &str, expected: &[&str]) -> Result<()> {
    eventually(TIMEOUT, || {
        let history = api.get(&format!("history?{query}"))?;
        let rows =
            history["items"].as_array().into_iter().flatten().filter(|row| row["kind"] != "partition").map(
                |row| {
                    [&row["kind"], &row["action"], &row["changed_by"]["principal"]]
                        .map(|it| it.as_str().unwrap_or("-"))
                        .join(" ")
                },
            );
        ensure!(rows.eq(expected.iter().copied()), "{query}: expected {expected:?} in {history}");
        Ok(())
    })
}

/// Sends a command to one node only, once that node shows the topic as present or absent.
fn run_on(cluster: &TestCluster, node: usize, arguments: &[&str], has_topic: bool) -> Result<String> {
    let server =
        ["--bootstrap-server", &format!("127.0.0.1:{}", cluster.nodes[node].client_port)].map(str::to_owned);
    for node in &cluster.nodes {
        eventually(TIMEOUT, || {
            let topics = cluster.kastle(&[
                "topics",
                "list",
                "--bootstrap-server",
                &format!("127.0.0.1:{}", node.client_port),
            ])?;
            ensure!(topics.contains("orders") == has_topic, "{topics}");
            Ok(())
        })?;
    }
    cluster.kastle(&[arguments, &[&server[0], &server[1]]].concat())
}

#[test]
fn every_node_names_the_principal_that_deleted_a_topic_after_rotation_and_restart() -> Result<()> {
    let mut cluster = TestCluster::start(Mode::Secured, 3, &[])?;
    let bob = create_user(&cluster, "bob", &["Allow bob Delete Topic Literal orders *"])?;
    let eve = create_user(&cluster, "eve", &["Allow eve Describe Topic Literal orders *"])?;
    run_on(&cluster, 0, &["topics", "create", "orders"], false)?;
    assert!(run_on(&cluster, 1, &["topics", "delete", "orders", "--command-config", &eve], true).is_err());
    run_on(&cluster, 1, &["topics", "delete", "orders", "--command-config", &bob], true)?;
    run_on(&cluster, 2, &["topics", "create", "orders"], false)?;
    run_on(&cluster, 2, &["topics", "delete", "orders"], true)?;
    let expected = [
        "topic deleted User:admin",
        "topic created User:admin",
        "topic deleted User:bob",
        "topic created User:admin",
    ];
    await_history(&cluster.api()?, "topic=orders", &expected)?;

    for id in 1..=3 {
        let path = cluster.dir().join(format!("audit{id}.log"));
        if path.exists() {
            std::fs::rename(&path, path.with_extension("log.1"))?;
        }
    }
    eventually(TIMEOUT, || {
        cluster.kastle(&["topics", "create", "steady", "--partitions", "3", "--if-not-exists"])
    })?;
    cluster.nodes[1].stop()?;
    cluster.nodes[1].start()?;
    for id in 1..=3 {
        await_history(&cluster.api_as(id, ADMIN)?, "topic=orders", &expected)?;
    }
    // The restarted broker rejoins each ISR, which is routine.
    let api = cluster.api()?;
    eventually(TIMEOUT, || {
        let (usual, all) = (api.get("history?topic=steady")?, api.get("history?topic=steady&routine=true")?);
        let has_rejoin =
            |history: &serde_json::Value| history["items"].to_string().contains("follower-caught-up");
        ensure!(has_rejoin(&all) && !has_rejoin(&usual) && usual["routine_count"] != 0, "{usual} {all}");
        Ok(())
    })?;
    await_history(&api, "topic=orders&search=BOB", &["topic deleted User:bob"])
}

#[test]
fn changes_that_only_the_audit_log_has_are_listed_among_the_others() -> Result<()> {
    let (cluster, api) = (secured(), secured().api()?);
    eventually(TIMEOUT, || {
        cluster.kastle(&[
            "topics",
            "create",
            "hist-a",
            "-p",
            "2",
            "--config",
            "retention.ms=86400000",
            "--if-not-exists",
        ])
    })?;
    eventually(TIMEOUT, || cluster.kastle_with_input(&["produce", "hist-a"], b"a\n"))?;
    eventually(TIMEOUT, || {
        cluster.kastle(&["configs", "set", "--topic", "hist-a", "retention.ms=86400001"])
    })?;
    eventually(TIMEOUT, || cluster.kastle(&["topics", "alter", "hist-a", "--partitions", "4"]))?;
    let logged = ["topic changed User:admin", "topic configured User:admin", "topic created User:admin"];
    await_history(&api, "name=hist-a", &logged)?;
    let rows = &get(&api, "history?name=hist-a&kind=topic")?["items"];
    assert_eq!(rows[0]["fields"], json!([{ "name": "partitions", "before": "2", "after": "4" }]));
    assert_eq!(
        rows[1]["fields"],
        json!([{ "name": "retention.ms", "before": "86400000", "after": "86400001" }])
    );

    eventually(TIMEOUT, || {
        cluster.kastle(&[
            "groups",
            "reset-offsets",
            "hist g",
            "--topic",
            "hist-a:0",
            "--to-earliest",
            "--execute",
        ])
    })?;
    eventually(TIMEOUT, || cluster.kastle(&["groups", "delete", "hist g"]))?;
    await_history(&api, "group=hist%20g", &["group deleted User:admin", "group offsets_reset User:admin"])?;
    eventually(TIMEOUT, || cluster.kastle(&["records", "delete", "hist-a:0", "--all"]))?;
    await_history(
        &api,
        "topic=hist-a",
        &[&["topic records_deleted User:admin", "group offsets_reset User:admin"], &logged[..]].concat(),
    )?;
    await_history(&api, "topic=hist-a&until=1", &[])
}

#[test]
fn a_user_sees_only_the_topics_that_its_current_acls_allow() -> Result<()> {
    let (cluster, admin) = (secured(), secured().api()?);
    let topic = "Allow auditor Describe Topic Literal hist-b *";
    let cluster_acls = ["Describe", "DescribeConfigs"]
        .map(|it| format!("Allow auditor {it} Cluster Literal kafka-cluster *"));
    create_user(cluster, "auditor", &[topic, &cluster_acls[0], &cluster_acls[1]])?;
    eventually(TIMEOUT, || cluster.kastle(&["topics", "create", "hist-b", "--if-not-exists"]))?;
    eventually(TIMEOUT, || cluster.kastle(&["records", "delete", "hist-b:0", "--all"]))?;
    let mut api = Api::new(cluster.http_address(1));
    eventually(TIMEOUT, || api.log_in("auditor", "s3cret-pw"))?;
    let both = ["topic records_deleted User:admin", "topic created User:admin"];
    await_history(&api, "topic=hist-b", &both)?;
    admin.send("DELETE", "acls", Some(&json!({ "acl": acl(topic) })))?.ok()?;
    await_history(&admin, "topic=hist-b", &both)?;
    await_history(&api, "topic=hist-b", &[])?;
    await_history(&api, "kind=acl&search=hist-b", &["acl deleted User:admin", "acl created User:admin"])
}

#[test]
fn without_an_audit_log_changes_have_no_principal() -> Result<()> {
    let (cluster, api) = (open(), open().api()?);
    eventually(TIMEOUT, || cluster.kastle(&["topics", "create", "hist-c", "--if-not-exists"]))?;
    await_history(&api, "topic=hist-c", &["topic created -"])?;
    eventually(TIMEOUT, || {
        let history = api.get("history")?;
        ensure!(
            history["audit"]["disabled"] == json!([1, 2, 3]) && history["is_from_beginning"] == true,
            "{history}"
        );
        Ok(())
    })?;
    for invalid in ["kind=topics", "since=2&until=1", "since=yesterday"] {
        assert_eq!(api.send("GET", &format!("history?{invalid}"), None)?.status, 400, "{invalid}");
    }
    Ok(())
}
