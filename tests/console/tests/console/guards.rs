//! Tests of the checks in front of the API: origins, capabilities and limits.

use std::io::{BufRead, BufReader, Read, Write};

use anyhow::{Result, ensure};
use kastle_console_tests::{Mode, TIMEOUT, TestCluster, open, secured};
use needs::wait::eventually;

use crate::raw::{JSON, connect, request, routes};

/// Makes a request to a loopback listener count as one from another machine.
const PROXIED: &str = "X-Forwarded-For: 192.0.2.7";
/// `monitor:secret`
const MONITOR: &str = "Authorization: Basic bW9uaXRvcjpzZWNyZXQ=";

/// The routes that need no capability, because they show only the kind of data that the metrics have.
const ALWAYS_AVAILABLE: [&str; 15] = [
    "GET /api/v1/broker",
    "GET /api/v1/broker/restart",
    "GET /api/v1/group",
    "GET /api/v1/groups",
    "GET /api/v1/groups/of-topic",
    "GET /api/v1/overview",
    "GET /api/v1/overview/activity",
    "GET /api/v1/overview/traffic",
    "GET /api/v1/topic",
    "GET /api/v1/topic/deletion",
    "GET /api/v1/topic/partitions",
    "GET /api/v1/topic/purge",
    "GET /api/v1/topic/traffic",
    "GET /api/v1/topics",
    "POST /api/v1/group/reset-preview",
];
/// The routes other than GET that change nothing in the cluster.
const READ_ONLY: [&str; 4] = [
    "POST /api/v1/group/reset-preview",
    "POST /api/v1/records",
    "POST /api/v1/records/export",
    "POST /api/v1/records/live",
];

/// Returns a query that passes the validation of a route, which would otherwise hide a missing check.
fn query(route: &str) -> &'static str {
    match route.split_once("/api/v1/").map_or("", |(_, path)| path) {
        "records" | "records/live" => "topic=none",
        "records/one" => "topic=orders&partition=0&offset=0",
        "acls/check" => "principal=ann&operation=consume&name=orders",
        _ => "name=orders&id=1&topic=orders",
    }
}

/// Like [`query`], for the body. The topic does not exist, so that no stream starts.
fn body(route: &str) -> &'static str {
    match route.ends_with("/export") {
        true => r#"{"topic": "none", "format": "csv", "records": [{"partition": 0, "offset": "0"}]}"#,
        false => r#"{"topic": "none"}"#,
    }
}

/// Returns the routes except those of the session, each after its request line.
fn cluster_routes() -> Result<Vec<(String, String)>> {
    let routes = routes()?.into_iter().filter(|route| !route.ends_with("/session"));
    Ok(routes.map(|route| (format!("{route}?{}", query(&route)), route)).collect())
}

/// Returns the names of the enabled capabilities.
fn capabilities(address: &str, headers: &[&str]) -> Result<String> {
    let response = request(address, "GET /api/v1/session", headers, "")?;
    ensure!(response.status == 200, "{}", response.text());
    let is_enabled = |name: &&str| response.json()["capabilities"][name]["enabled"] == true;
    Ok(["details", "records", "change"].into_iter().filter(is_enabled).collect::<Vec<_>>().join(" "))
}

#[test]
fn no_route_is_reachable_without_a_login() -> Result<()> {
    let address = secured().http_address(1);
    for (line, _) in cluster_routes()? {
        assert_eq!(request(&address, &line, &[JSON], "{}")?.outcome(), "401 LOGIN_REQUIRED", "{line}");
    }
    Ok(())
}

#[test]
fn no_route_is_reachable_from_another_site_or_under_another_name() -> Result<()> {
    let address = open().http_address(1);
    for route in routes()? {
        let outcome = |headers: &[&str]| request(&address, &route, headers, "").map(|it| it.outcome());
        assert_eq!(outcome(&[JSON, "Host: other.example"])?, "403 HOST_NOT_ALLOWED", "{route}");
        assert_eq!(outcome(&[JSON, "Origin: http://127.0.0.1:1"])?, "403 CROSS_ORIGIN_REQUEST", "{route}");
        assert_eq!(outcome(&[JSON, "Sec-Fetch-Site: same-site"])?, "403 CROSS_ORIGIN_REQUEST", "{route}");
        if !route.starts_with("GET") {
            assert_eq!(outcome(&["Content-Type: text/plain"])?, "403 CROSS_ORIGIN_REQUEST", "{route}");
        }
    }
    let denied = request(&address, "GET /api/v1/session", &["Host: other.example"], "")?;
    assert!(denied.text().contains("console.allowed.hosts"), "{}", denied.text());
    // A port forward.
    assert_eq!(capabilities(&address, &["Host: localhost:1"])?, "details records change");
    Ok(())
}

#[test]
fn a_node_beyond_loopback_shows_only_what_its_metrics_show() -> Result<()> {
    let cluster = TestCluster::start(Mode::Open, 1, &["http.listener=0.0.0.0:0"])?;
    let address = cluster::http_address(&cluster.nodes[0])?.replace("0.0.0.0", "127.0.0.1");
    assert_eq!(capabilities(&address, &[])?, "");
    assert_eq!(capabilities(&open().http_address(1), &[PROXIED])?, "");
    cluster.kastle(&["topics", "create", "orders", "--config", "retention.ms=987654321"])?;
    let hidden = ["987654321".to_owned(), cluster.bootstrap()];
    let mut available = Vec::new();
    for (line, route) in cluster_routes()? {
        let response = request(&address, &line, &[JSON], body(&route))?;
        assert!(!hidden.iter().any(|text| response.text().contains(text)), "{line}: {}", response.text());
        if response.outcome() != "403 CAPABILITY_DISABLED" {
            available.push(route);
        }
    }
    assert_eq!(available, ALWAYS_AVAILABLE);
    Ok(())
}

#[test]
fn a_read_only_console_rejects_every_change() -> Result<()> {
    let settings = ["console.changes.enable=false", "console.allowed.hosts=Console.Example"];
    let cluster = TestCluster::start(Mode::Open, 1, &settings)?;
    let address = cluster.http_address(1);
    assert_eq!(capabilities(&address, &[])?, "details records");
    assert_eq!(capabilities(&address, &["Host: console.example:8443"])?, "");
    let mut accepted = Vec::new();
    for (line, route) in cluster_routes()?.into_iter().filter(|(line, _)| !line.starts_with("GET")) {
        if !request(&address, &line, &[JSON], body(&route))?
            .text()
            .contains("console.changes.enable is false")
        {
            accepted.push(route);
        }
    }
    assert_eq!(accepted, READ_ONLY);
    Ok(())
}

#[test]
fn the_monitoring_password_is_required_and_grants_no_capability() -> Result<()> {
    let cluster = TestCluster::start(Mode::Open, 1, &["http.listener.users=monitor:secret"])?;
    let address = cluster.http_address(1);
    for line in routes()?.iter().map(String::as_str).chain(["GET /", "GET /style.css", "GET /metrics"]) {
        let response = request(&address, line, &[JSON], "")?;
        assert_eq!(
            (response.status, response.header("www-authenticate")),
            (401, "Basic realm=\"kastle\""),
            "{line}"
        );
    }
    assert_eq!(request(&address, "GET /livez", &[], "")?.status, 200);
    assert_eq!(capabilities(&address, &[MONITOR])?, "");
    Ok(())
}

#[test]
fn a_disabled_console_leaves_an_index_and_the_metrics() -> Result<()> {
    let cluster = TestCluster::start(Mode::Open, 1, &["console.enable=false"])?;
    let send = |line: &str| request(&cluster.http_address(1), line, &[JSON], "");
    let index = send("GET /")?;
    assert!(index.header("content-type").starts_with("text/plain") && index.text().contains("/metrics"));
    for (line, status) in [
        ("GET /metrics", 200),
        ("GET /style.css", 404),
        ("GET /api/v1/session", 404),
        ("POST /api/v1/session", 405),
    ] {
        assert_eq!(send(line)?.status, status, "{line}");
    }
    Ok(())
}

#[test]
fn files_are_revalidated_and_every_response_has_the_security_headers() -> Result<()> {
    let get =
        |path: &str, headers: &[&str]| request(&open().http_address(1), &format!("GET {path}"), headers, "");
    for (path, caching) in [
        ("/", "no-cache"),
        ("/style.css", "no-cache"),
        ("/api/v1/session", "no-store"),
        ("/api/v1/none", "no-store"),
    ] {
        let response = get(path, &[])?;
        let policy = response.header("content-security-policy");
        assert!(policy.contains("default-src 'none'") && policy.contains("frame-ancestors 'none'"), "{path}");
        assert!(!policy.contains("unsafe"), "{path}");
        let values =
            ["x-content-type-options", "referrer-policy", "cache-control"].map(|it| response.header(it));
        assert_eq!(values, ["nosniff", "no-referrer", caching], "{path}");
    }
    let (plain, compressed) = (get("/style.css", &[])?, get("/style.css", &["Accept-Encoding: br, gzip"])?);
    assert!(compressed.header("content-encoding") == "gzip" && compressed.body.len() < plain.body.len() / 2);
    assert_eq!(get("/style.css", &[&format!("If-None-Match: {}", plain.header("etag"))])?.status, 304);
    assert_eq!(get("/style.css", &["If-None-Match: W/\"of-an-older-release\""])?.body, plain.body);
    for path in ["/README.md", "/../Cargo.toml", "/pages", "/nowhere"] {
        assert!(get(path, &[])?.text().starts_with("not found; available endpoints"), "{path}");
    }
    for path in ["/", "/livez", "/metrics"] {
        assert_eq!(get(path, &["Host: other.example"])?.status, 200, "{path}");
    }
    Ok(())
}

#[test]
fn invalid_requests_get_json_errors() -> Result<()> {
    let address = secured().http_address(1);
    let log_in = |header, body: &str| request(&address, "POST /api/v1/session", &[header], body);
    for body in ["", "{", "[]", r#"{"method": "password"}"#] {
        assert_eq!(log_in(JSON, body)?.outcome(), "400 INVALID_REQUEST", "{body}");
    }
    assert_eq!(log_in("X-Requested-With: test", "{}")?.outcome(), "400 INVALID_REQUEST");
    assert_eq!(log_in(JSON, &" ".repeat((64 << 10) + 1))?.outcome(), "413 BODY_TOO_LARGE");
    assert_eq!(request(&open().http_address(1), "GET /api/v1/none", &[], "")?.outcome(), "404 NOT_FOUND");
    Ok(())
}

#[test]
fn a_connection_serves_several_requests() -> Result<()> {
    let mut stream = BufReader::new(connect(&open().http_address(1))?);
    for path in ["/style.css", "/api/v1/session", "/api/v1/none", "/livez"] {
        stream.get_mut().write_all(format!("HEAD {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes())?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(stream.read_line(&mut head)? > 0, "the connection closed before the response for {path}");
        }
    }
    assert_eq!(stream.read(&mut [0])?, 0, "a probe is the last request");
    Ok(())
}

#[test]
fn stalled_console_requests_do_not_block_probes_and_end_with_their_connections() -> Result<()> {
    let cluster = TestCluster::start(Mode::Open, 1, &[])?;
    let address = cluster.http_address(1);
    let head =
        format!("POST /api/v1/none HTTP/1.1\r\nHost: localhost\r\n{JSON}\r\nContent-Length: 9\r\n\r\n");
    let mut stalled = Vec::new();
    for round in 0..12 {
        for _ in 0..50 {
            let mut stream = connect(&address)?;
            stream.write_all(head.as_bytes())?;
            stalled.push(stream);
        }
        assert_eq!(request(&address, "GET /livez", &[], "")?.status, 200, "round {round}");
    }
    for line in ["GET /", "GET /metrics"] {
        assert_eq!(request(&address, line, &[], "")?.status, 200, "{line}");
    }
    drop(stalled);
    assert_eq!(
        eventually(TIMEOUT, || request(&address, "GET /api/v1/none", &[], ""))?.outcome(),
        "404 NOT_FOUND"
    );
    Ok(())
}
