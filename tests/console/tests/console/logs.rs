//! Tests of the nodes' recent logs, through the API and `kastle logs`.

use anyhow::{Context, Result, ensure};
use kastle_console_tests::{ADMIN, Api, Mode, RESTRICTED, TIMEOUT, TestCluster, open, secured};
use needs::wait::eventually;
use serde_json::Value;

fn messages(log: &Value) -> Vec<&str> {
    log["lines"].as_array().into_iter().flatten().filter_map(|line| line["message"].as_str()).collect()
}

#[test]
fn any_node_serves_the_filtered_log_of_each_node() -> Result<()> {
    let (cluster, api) = (open(), open().api()?);
    for node in 1..=3 {
        let expected = format!("web console: http://{}/", cluster.http_address(node));
        let log = eventually(TIMEOUT, || api.get(&format!("logs?node={node}&search=WEB+console:")))?;
        assert_eq!((&log["node_id"], messages(&log)), (&node.into(), vec![expected.as_str()]));
        let printed = cluster.kastle(&["logs", "--node", &node.to_string(), "--search", "WEB console:"])?;
        assert!(
            printed.ends_with(&format!("  INFO {expected}\n")) && printed.lines().count() == 1,
            "{printed}"
        );
    }
    assert!(messages(&api.get("logs?level=warn&search=web+console:")?).is_empty());
    let last: Value = serde_json::from_str(&cluster.kastle(&["logs", "--limit", "2", "--json"])?)?;
    assert!(messages(&last).len() == 2 && last["total"].as_i64() > Some(2), "{last}");
    let long = format!("search={}", "x".repeat(1_001));
    for (query, status) in
        [("node=9", 404), ("node=-1", 400), ("level=loud", 400), ("limit=-1", 400), (&long, 400)]
    {
        let response = api.send("GET", &format!("logs?{query}"), None)?;
        assert_eq!(response.status, status, "{query}: {}", response.text);
    }
    Ok(())
}

#[test]
fn the_log_needs_describe_configs() -> Result<()> {
    let api = secured().api_as(1, RESTRICTED)?;
    for path in ["logs", "logs?node=2"] {
        assert_eq!(api.send("GET", path, None)?.error(), (403, "CLUSTER_AUTHORIZATION_FAILED".to_owned()));
    }
    Ok(())
}

#[test]
fn the_most_verbose_log_has_no_secret_and_no_record() -> Result<()> {
    let cluster = TestCluster::start(Mode::Secured, 1, &[])?;
    cluster.kastle(&["configs", "set", "--broker-logger", "1", "root=TRACE", "kastle=TRACE"])?;
    // A password in the field for the user name.
    ensure!(Api::new(cluster.http_address(1)).log_in("mistyped-secret", "wrong-secret").is_err());
    let api = cluster.api()?;
    api.post("users", &serde_json::json!({"name": "ann", "password": "new-secret"}))?;
    cluster.kastle(&["topics", "create", "orders"])?;
    cluster.kastle_with_input(&["produce", "orders"], b"record-secret\n")?;
    assert!(cluster.nodes[0].log().contains("mistyped-secret"), "the audit event is on stderr");

    let log = api.get("logs")?;
    let lines = log["lines"].as_array().context("no lines")?;
    assert!(lines.iter().any(|line| line["level"] == "debug"), "{log}");
    let leaks: Vec<_> = messages(&log).into_iter().filter(|message| message.contains("-secret")).collect();
    assert!(ADMIN.password.ends_with("-secret") && leaks.is_empty(), "{leaks:?}");
    Ok(())
}
