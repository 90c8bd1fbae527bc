//! Tests of the API: the overview, the brokers, and the samples behind them.

use std::collections::BTreeMap;

use anyhow::{Error, Result, ensure};
use client::ClusterClient;
use cluster::start_reassignment;
use kastle_console_tests::{ADMIN, Api, Mode, RESTRICTED, TIMEOUT, TestCluster, User, open};
use model::ErrorCode;
use needs::wait::{block_on, eventually};
use private_rpc::diagnosis::Statistics;
use private_rpc::operations::{
    OperationError, PrivateOperation, ReadCommitPositions, ReadLagHistory, ReadNodeHistory, ReadTopicHistory,
    ReadTopicRates,
};
use serde_json::{Value, json};

/// The stages share a cluster of their own, because they count everything in it and then kill its nodes.
#[test]
fn any_node_shows_the_whole_cluster_within_the_users_acls_and_explains_its_failures() -> Result<()> {
    let mut cluster = TestCluster::start(Mode::Secured, 3, &["broker.rack=rack-{id}"])?;
    for (topic, assignment) in [("public-orders", "1:2,2:3,3:1"), ("secret", "1")] {
        eventually(TIMEOUT, || {
            cluster.kastle(&[
                "topics",
                "create",
                topic,
                "--if-not-exists",
                "--replica-assignment",
                assignment,
            ])
        })?;
    }
    for (topic, partition) in
        [("public-orders", "0"), ("public-orders", "1"), ("public-orders", "2"), ("secret", "0")]
    {
        cluster
            .kastle_with_input(&["produce", topic, "-p", partition], "record\n".repeat(1_000).as_bytes())?;
    }
    for (group, topic) in [("public-a", "public-orders"), ("public-a", "secret"), ("hidden", "public-orders")]
    {
        eventually(TIMEOUT, || {
            cluster.kastle(&["groups", "reset-offsets", group, "-t", topic, "--to-earliest", "--execute"])
        })?;
    }
    check_totals(&cluster)?;
    check_lag_queries_are_not_traffic(&cluster)?;
    check_restricted_user(&cluster)?;
    check_denied_operations(&cluster)?;
    check_restart_safety(&cluster)?;
    check_failures(&mut cluster)
}

#[test]
fn invalid_parameters_are_rejected() -> Result<()> {
    let api = open().api()?;
    for (path, status) in [
        ("overview/traffic?window_ms=0", 400),
        ("overview/traffic?window_ms=3600001", 400),
        ("overview/traffic?broker=9", 404),
        ("broker?id=x", 400),
        ("broker?id=9", 404),
        ("broker/configs?id=-1", 404),
        ("broker/restart?id=9", 404),
    ] {
        eventually(TIMEOUT, || {
            let response = api.send("GET", path, None)?;
            ensure!(response.status == status, "{path}: {response:?}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Waits until `select` finds `expected` in the response of `path`, and returns that response.
fn expect(api: &Api, path: &str, select: impl Fn(&Value) -> Value, expected: Value) -> Result<Value> {
    eventually(TIMEOUT, || {
        let response = api.get(path)?;
        ensure!(select(&response) == expected, "{path}: expected {expected} in {response}");
        Ok(response)
    })
}

/// Returns the value at `pointer` in each element of `list`.
fn each(list: &Value, pointer: &str) -> Value {
    list.as_array().into_iter().flatten().map(|it| it.pointer(pointer).cloned().unwrap_or_default()).collect()
}

fn lags(activity: &Value) -> Value {
    json!([each(&activity["groups"], "/id"), each(&activity["groups"], "/lag/records")])
}

/// Returns the problem with this code, or null.
fn problem<'a>(overview: &'a Value, code: &str) -> &'a Value {
    let mut problems = overview["health"]["problems"].as_array().into_iter().flatten();
    problems.find(|it| it["code"] == code).unwrap_or(&Value::Null)
}

/// Returns the records per second at each time without a gap.
fn record_rates(api: &Api, parameters: &str) -> Result<BTreeMap<i64, f64>> {
    let traffic = api.get(&format!("overview/traffic?window_ms=1200000{parameters}"))?;
    let column = |name: &str| traffic[name].as_array().cloned().unwrap_or_default().into_iter();
    Ok(column("times").zip(column("records_in")).filter_map(|it| it.0.as_i64().zip(it.1.as_f64())).collect())
}

fn check_totals(cluster: &TestCluster) -> Result<()> {
    for node in 1..=3 {
        let api = cluster.api_as(node, ADMIN)?;
        expect(&api, "overview/activity", lags, json!([["public-a", "hidden"], [4_000, 3_000]]))?;
        let brokers =
            |it: &Value| json!(["/state", "/rack", "/replicas"].map(|field| each(&it["brokers"], field)));
        let expected = json!([["serving", "serving", "serving"], ["rack-1", "rack-2", "rack-3"], [6, 5, 5]]);
        expect(&api, "overview", brokers, expected)?;
    }
    // Kafka's Metadata response names a random broker as the controller.
    let users = [cluster.api_as(1, ADMIN)?, cluster.api_as(2, RESTRICTED)?, cluster.api_as(3, RESTRICTED)?];
    eventually(TIMEOUT, || {
        let overviews = users.iter().map(|api| api.get("overview")).collect::<Result<Value>>()?;
        let leader = &overviews[0]["quorum"]["leader_id"];
        ensure!(leader.is_i64() && each(&overviews, "/controller_id") == json!([leader, leader, leader]));
        Ok(())
    })?;
    let api = cluster.api_as(2, ADMIN)?;
    eventually(TIMEOUT, || {
        let total = record_rates(&api, "")?;
        let brokers = [1, 2, 3].map(|id| record_rates(&api, &format!("&broker={id}")));
        let brokers = brokers.into_iter().collect::<Result<Vec<_>>>()?;
        ensure!(!total.is_empty() && brokers.iter().flat_map(BTreeMap::values).any(|rate| *rate > 0.0));
        for (time, total) in total {
            let sum: f64 = brokers.iter().filter_map(|rates| rates.get(&time)).sum();
            ensure!(
                (total - sum).abs() < 0.01,
                "the total at {time} is {total}, and the brokers have {brokers:?}"
            );
        }
        Ok(())
    })
}

/// The lag in seconds needs the first record of each partition, but no consumer has read one.
fn check_lag_queries_are_not_traffic(cluster: &TestCluster) -> Result<()> {
    let api = cluster.api()?;
    let known = |it: &Value| json!([0, 1].map(|index| it["groups"][index]["lag"]["seconds"].is_number()));
    expect(&api, "overview/activity", known, json!([true, true]))?;
    for node in 1..=3 {
        let metrics = Api::new(cluster.http_address(node)).send("GET", "/metrics", None)?.text;
        let total =
            metrics.lines().find(|it| it.starts_with("kafka_server_brokertopicmetrics_bytesout_total "));
        ensure!(total.is_some_and(|line| line.ends_with(" 0")), "node {node}: {total:?}");
    }
    Ok(())
}

fn check_restricted_user(cluster: &TestCluster) -> Result<()> {
    let api = cluster.api_as(3, RESTRICTED)?;
    let activity = expect(&api, "overview/activity", lags, json!([["public-a"], [3_000]]))?;
    let select =
        |it: &Value| json!([it["counts"]["topics"], each(&it["brokers"], "/replicas"), it["quorum"]]);
    let overview = expect(&api, "overview", select, json!([1, [2, 2, 2], null]))?;
    ensure!(!format!("{activity}{overview}").contains("secret"), "{activity} {overview}");
    for path in ["overview/traffic", "broker?id=1", "broker/configs?id=1", "broker/restart?id=1"] {
        eventually(TIMEOUT, || {
            let error = api.send("GET", path, None)?.error();
            ensure!(error == (403, "CLUSTER_AUTHORIZATION_FAILED".to_owned()), "{path}: {error:?}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Every broker has a partition whose two replicas are both needed for `min.insync.replicas`, and broker 1 has the only
/// replica of `secret`.
fn check_restart_safety(cluster: &TestCluster) -> Result<()> {
    let api = cluster.api_as(2, ADMIN)?;
    expect(&api, "broker?id=1", |it: &Value| it["integrity"]["damaged_replicas"].clone(), json!(0))?;
    let reason = |it: &Value| it["reason"].clone();
    let expected = "stopping this node would leave 1 partition with no leader, including secret-0";
    expect(&api, "broker/restart?id=1", reason, json!(expected))?;
    let probe = Api::new(cluster.http_address(1)).send("GET", "/readyz?for=restart", None)?;
    ensure!(probe.text.contains(expected), "{probe:?}");
    let is_safe = |it: &Value| it["is_safe"].clone();
    expect(&api, "broker/restart?id=3", is_safe, json!(false))?;
    cluster.kastle(&["topics", "alter", "public-orders", "--set", "min.insync.replicas=1"])?;
    expect(&api, "broker/restart?id=3", Value::clone, json!({"is_safe": true, "reason": null}))?;
    cluster.kastle(&["topics", "alter", "public-orders", "--set", "min.insync.replicas=2"])?;
    expect(&api, "broker/restart?id=3", is_safe, json!(false)).map(drop)
}

/// Returns a Kafka client of `user`.
fn kafka_client(cluster: &TestCluster, user: User) -> Result<ClusterClient> {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    let jaas = format!("{module} required username=\"{}\" password=\"{}\";", user.name, user.password);
    let settings = [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "SCRAM-SHA-256"),
        ("sasl.jaas.config", &jaas),
    ];
    let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let security = config::client_security(&config::Properties::from_overrides("the test", &settings))
        .map_err(Error::msg)?;
    Ok(ClusterClient::new(&cluster.bootstrap(), &security)?)
}

/// The brokers must deny the samples themselves, because any Kafka client can request them.
fn check_denied_operations(cluster: &TestCluster) -> Result<()> {
    let mut client = kafka_client(cluster, RESTRICTED)?;
    let (secret, hidden) = (|| "secret".to_owned(), || "hidden".to_owned());
    check_code(
        &mut client,
        ReadNodeHistory { window_ms: 0, step_ms: 0 },
        ErrorCode::ClusterAuthorizationFailed,
    )?;
    check_code(&mut client, ReadTopicHistory { topic: secret() }, ErrorCode::TopicAuthorizationFailed)?;
    check_code(&mut client, ReadTopicHistory { topic: "public-orders".to_owned() }, ErrorCode::None)?;
    check_code(&mut client, ReadTopicRates { topics: vec![secret()] }, ErrorCode::None)?;
    check_code(&mut client, ReadLagHistory { group: hidden() }, ErrorCode::GroupAuthorizationFailed)?;
    check_code(&mut client, ReadCommitPositions { group: hidden() }, ErrorCode::GroupAuthorizationFailed)
}

fn check_code<O: PrivateOperation<Response = Statistics>>(
    client: &mut ClusterClient,
    request: O,
    expected: ErrorCode,
) -> Result<()> {
    eventually(TIMEOUT, || {
        let result = block_on(client.invoke(request.clone()))?.result;
        let code = result.as_ref().err().map_or(ErrorCode::None, OperationError::code);
        ensure!(code == expected, "{:?}: {result:?}", O::KIND);
        ensure!(!format!("{result:?}").contains("secret"), "{:?}: {result:?}", O::KIND);
        Ok(())
    })
}

fn check_failures(cluster: &mut TestCluster) -> Result<()> {
    let api = cluster.api()?;
    cluster.nodes[2].kill()?;
    let select = |it: &Value| {
        let has_fix = problem(it, "node-down")["fix"].as_str().is_some_and(|fix| fix.starts_with("start it"));
        let partitions = problem(it, "partitions-under-min-isr")["severity"].clone();
        json!([it["brokers"][2]["state"], problem(it, "node-down")["nodes"], has_fix, partitions])
    };
    expect(&api, "overview", select, json!(["down", [3], true, "error"]))?;
    let notices = json!(["The samples of broker 3 are missing: no response."]);
    expect(&api, "overview/traffic?broker=3", |it| each(&it["notices"], "/message"), notices)?;
    expect(&api, "overview/activity", lags, json!([["public-a", "hidden"], [4_000, 3_000]]))?;

    // A reassignment to the dead broker cannot finish. The command would not start it.
    let mut client = kafka_client(cluster, ADMIN)?;
    eventually(TIMEOUT, || {
        let started = start_reassignment(&mut client, "secret", &[vec![3]]);
        ensure!(api.get("overview")?["reassignment_count"] == 1, "{started:?}");
        Ok(())
    })?;
    let expected = json!([["secret"], [[1]], [[3]]]);
    expect(
        &api,
        "overview",
        |it| json!(["/topic", "/from", "/to"].map(|field| each(&it["reassignments"], field))),
        expected,
    )?;

    cluster.nodes[1].pause()?;
    let select =
        |it: &Value| json!([problem(it, "no-active-controller")["severity"], each(&it["brokers"], "/state")]);
    expect(&api, "overview", select, json!(["error", ["serving", "unresponsive", "down"]])).map(drop)
}
