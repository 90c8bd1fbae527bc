//! Runs the commands of `docs/guides/schema-tools.md`, and tests decoding in groups and imports.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::{check, kastle, page};
use crate::support::{FORMAT, Node, TestSite, run};

const PAGE: &str = include_str!("../../../../docs/guides/schema-tools.md");
const SETTINGS: &str = "offsets.topic.replication.factor=1\noffsets.topic.num.partitions=1\ngroup.initial.rebalance.delay.ms=0\n\
    share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1\n\
    share.coordinator.state.topic.num.partitions=1";

/// Starts a node whose registry listens on `ports[2]`.
fn start() -> (TestSite, Node) {
    let site = TestSite::new();
    site.configure(&[], &format!("schema.registry.listener=127.0.0.1:{}\n{SETTINGS}", site.ports[2]));
    site.succeed(FORMAT);
    let node = site.start("error");
    (site, node)
}

/// Sends `METHOD TARGET` to a registry, and returns the whole response.
fn exchange(port: u16, request: &str, body: &str) -> String {
    let (mut stream, mut response) =
        (TcpStream::connect(("127.0.0.1", port)).expect("it listens"), String::new());
    let head = format!(
        "{request} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/json"
    );
    write!(stream, "{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).expect("writable");
    stream.read_to_string(&mut response).expect("readable");
    response
}

#[track_caller]
fn rest(site: &TestSite, request: &str, body: Value) -> Value {
    let response =
        exchange(site.ports[2], request, &body.as_object().map(|_| body.to_string()).unwrap_or_default());
    assert!(response.starts_with("HTTP/1.1 200"), "{request}: {response}");
    serde_json::from_str(response.split_once("\r\n\r\n").expect("a body").1).expect("JSON")
}

fn register(site: &TestSite, subject: &str, schema: &str) {
    rest(site, &format!("POST /subjects/{subject}/versions"), json!({"schema": schema}));
}

/// Returns all versions without their timestamps.
fn versions(site: &TestSite) -> Value {
    let mut versions = rest(site, "GET /schemas?subjectPrefix=:*:&deleted=true", Value::Null);
    versions.as_array_mut().expect("a list").iter_mut().for_each(|it| it["ts"] = Value::Null);
    versions
}

#[test]
fn the_page_shows_the_actual_output() {
    let ((site, _node), (target, _target_node)) = (start(), start());
    let page = PAGE
        .replace("localhost:8081", &format!("127.0.0.1:{}", site.ports[2]))
        .replace(":19092", &format!(":{}", target.ports[1]));
    for shown in page.split("$ cat ").skip(1) {
        let (name, rest) = shown.split_once('\n').expect("a file");
        site.write(name, rest.split("$ ").next().expect("a text"));
    }
    let binaries = Path::new(env!("CARGO_BIN_EXE_kastle")).parent().expect("a directory");
    for step in page::steps(&page) {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("exec 2>&1; {}", step.command)]).current_dir(site.path(""));
        shell.env_clear().env("PATH", format!("{}:/usr/bin:/bin", binaries.display()));
        shell.env("KASTLE_BOOTSTRAP_SERVER", format!("localhost:{}", site.ports[1]));
        assert_eq!(step.difference(&run(&mut shell, "").1), None);
    }
    check(kastle(&site, "schemas check orders-value new.avsc"), 1, "not compatible");
    check(kastle(&site, "schemas register orders-value new.avsc"), 1, "note");
    check(kastle(&site, "schemas delete orders-key --permanent"), 2, "--yes");
    check(kastle(&site, "schemas delete orders-key --permanent --dry-run"), 0, "would permanently delete");
    check(kastle(&site, "schemas list orders-key"), 0, "JSON");
    rest(&site, "PUT /config/nickname", json!({"alias": "orders-key"}));
    check(kastle(&site, "schemas delete nickname --permanent --yes"), 1, "an alias of orders-key");
    for schema in [r#""int""#, r#""long""#] {
        register(&site, "numbers", schema);
    }
    site.succeed("schemas delete numbers --version latest");
    check(kastle(&site, "schemas delete numbers --version latest --permanent --yes"), 0, "version 2 of");
}

#[test]
fn groups_stop_before_a_record_that_cannot_be_decoded() {
    let (site, _node) = start();
    // ID 1 has another meaning in each context.
    register(&site, "other", r#""string""#);
    register(&site, ":.team:t-value", r#"["null","long"]"#);
    let guid = rest(&site, "GET /subjects/other/versions/1", Value::Null)["guid"]
        .as_str()
        .expect("a GUID")
        .replace('-', "");
    let records = [
        json!({"valueHex": "00000000010254"}),
        json!({"valueHex": "0278", "headers": [{"key": "__value_schema_id", "valueHex": format!("01{guid}")}]}),
        json!({"value": null}),
        json!({"valueHex": "0000000063"}),
        json!({"valueHex": "00000000010202"}),
    ];
    site.succeed("topics create t copy");
    check(
        run(&mut site.command("produce t --format json"), &records.map(|it| format!("{it}\n")).concat()),
        0,
        "5 records",
    );
    site.succeed("configs set --group s share.auto.offset.reset=earliest");
    let printed = "42\n\"x\"\nnull\n";
    for group in ["--group g --from-beginning", "--share-group s"] {
        let command = format!("consume t {group} --decode value --timeout 60s");
        let first = check(kastle(&site, &command), 1, "cannot load schema 99");
        let second = check(kastle(&site, &command), 1, "--offset 3 ");
        assert!(
            first.starts_with(printed) && !second.lines().any(|it| printed.contains(it)),
            "{first}{second}"
        );
    }
    let lines = site.succeed("consume t --offset 1 --max 2 --decode value --json");
    check(run(&mut site.command("produce copy --format json"), &lines), 0, "2 records");
    assert_eq!(site.succeed("consume copy --from-beginning -e -f %h%v{hex},"), "00000000010278,null,");
    // For the topic `copy`, ID 1 is not that of the context `.team`.
    let line = site.succeed("consume t --offset 0 --max 1 --decode value --json");
    check(run(&mut site.command("produce copy --format json"), &line), 1, "its ID means another schema");
}

#[test]
fn an_import_can_be_repeated_and_replaces_nothing() {
    let ((source, _source_node), (target, _target_node)) = (start(), start());
    let import = |port: u16| {
        kastle(&target, &format!("schemas import --from http://127.0.0.1:{port} --settings-of nickname"))
    };
    let mode = |site: &TestSite, scope: &str, mode: &str| {
        rest(site, &format!("PUT /mode{scope}?force=true"), json!({"mode": mode}))
    };
    // The text is not canonical, and the referrer sorts before its reference.
    let (mut part, whole) = (
        json!({"id": 70, "version": 3, "schema": r#"{ "type": "fixed", "size": 1, "name": "Z" }"#}),
        r#"["null", "Z"]"#,
    );
    mode(&source, "", "IMPORT");
    rest(&source, "POST /subjects/z%2Fz/versions", part.clone());
    let references = json!([{"name": "Z", "subject": "z/z", "version": 3}]);
    rest(
        &source,
        "POST /subjects/a/versions",
        json!({"id": 5, "schema": whole, "references": references, "metadata": {"properties": {"k": "v"}}}),
    );
    mode(&source, "", "READWRITE");
    register(&source, ":.team:b", r#""long""#);
    for request in ["DELETE /subjects/a", "DELETE /subjects/z%2Fz"] {
        rest(&source, request, Value::Null);
    }
    rest(&source, "PUT /config", json!({"compatibility": "NONE"}));
    rest(&source, "PUT /config/nickname", json!({"alias": ":.team:b"}));
    mode(&source, "/:.team:b", "READONLY");

    // This is the state after an interruption that follows the first version.
    part["deleted"] = json!(true);
    mode(&target, "", "IMPORT");
    rest(&target, "POST /subjects/z%2Fz/versions", part);
    check(import(source.ports[2]), 0, "imported 2 of 3 versions, 2 configs");
    assert_eq!(versions(&target), versions(&source));
    for path in ["config", "config/nickname", "mode", "mode/:.team:b", "mode/:.team:?defaultToGlobal=true"] {
        assert_eq!(
            rest(&target, &format!("GET /{path}"), Value::Null),
            rest(&source, &format!("GET /{path}"), Value::Null)
        );
    }

    // This source has one entry per page, and registers a schema after the command has listed the versions.
    let (proxy, [source_port, target_port]) =
        (TcpListener::bind("127.0.0.1:0").expect("a port"), [&source, &target].map(|it| it.ports[2]));
    let proxy_port = proxy.local_addr().expect("an address").port();
    std::thread::spawn(move || {
        for mut stream in proxy.incoming().map_while(Result::ok) {
            let head = Vec::from_iter(
                BufReader::new(&stream).lines().map_while(Result::ok).take_while(|it| !it.is_empty()),
            );
            let request = head[0].replace(" HTTP/1.1", "").replace("limit=1000", "limit=1");
            // No client of the target may take the ID of that schema.
            if request == "GET /mode/early" {
                exchange(source_port, "POST /subjects/late/versions", r#"{"schema":"\"float\""}"#);
            } else if request == "GET /mode/late" {
                exchange(target_port, "POST /subjects/own/versions", r#"{"schema":"\"double\""}"#);
            }
            stream.write_all(exchange(source_port, &request, "").as_bytes()).expect("writable");
        }
    });
    register(&source, "early", r#""int""#);
    check(import(proxy_port), 0, "imported 2 of 5 versions, 0 configs and 0 modes");
    assert_eq!(versions(&target), versions(&source));

    rest(&source, "DELETE /subjects/late", Value::Null);
    rest(&target, "PUT /config", json!({"compatibility": "BACKWARD"}));
    let text = check(import(source_port), 0, "imported 0 of 5 versions, 0 configs");
    assert!(text.contains("soft-deleted only in the source") && text.contains("another config"), "{text}");

    register(&target, "own", r#""double""#);
    register(&source, "taken", r#""boolean""#);
    register(&source, "free", r#""bytes""#);
    let before = versions(&target);
    check(import(source_port), 1, "subject 'taken' has ID 73 in the source, but version 1 of subject 'own'");
    assert_eq!(versions(&target), before);

    // The ID stays reserved for the deleted schema. No new schema may take an ID of the source meanwhile.
    for request in ["DELETE /subjects/own", "DELETE /subjects/own?permanent=true"] {
        rest(&target, request, Value::Null);
    }
    register(&source, "unrelated", r#""string""#);
    let text = check(import(source_port), 1, "cannot import 1 version");
    assert!(text.contains("subject 'taken'") && text.contains("permanently deleted"), "{text}");
    assert_eq!(rest(&target, "GET /subjects/unrelated/versions/1", Value::Null)["id"], 75);
    assert_eq!(rest(&target, "GET /mode", Value::Null)["mode"], "IMPORT");

    // The manual's steps to abandon the import.
    rest(&target, "POST /subjects/reserved/versions", json!({"id": 100_000, "schema": r#""null""#}));
    rest(&target, "DELETE /mode", Value::Null);
    assert_eq!(rest(&target, "POST /subjects/next/versions", json!({"schema": r#"["int"]"#}))["id"], 100_001);

    register(&target, ":.z:same", r#""int""#);
    register(&source, ":.y:same", r#""long""#);
    check(import(source_port), 1, "subject ':.y:same' would hide version 1 of subject ':.z:same'");
}

#[test]
fn lost_schemas_are_recovered_from_the_segments_of_a_backup() {
    let ((backup, _backup), (target, _target)) = (start(), start());
    for (subject, schema) in [("kept", r#""int""#), ("lost", r#""long""#), ("other", r#""string""#)] {
        register(&backup, subject, schema);
    }
    register(&target, "kept", r#""int""#);
    rest(&target, "PUT /mode/lost", json!({"mode": "IMPORT"}));
    rest(&target, "POST /subjects/lost/versions", json!({"id": 4, "schema": r#""long""#}));
    rest(&target, "DELETE /mode/lost", Value::Null);
    let import = format!("schemas import --from {}", backup.path("data/_schemas-0").display());
    let (code, text) = kastle(&target, &import);
    assert!(code == 1 && text.contains("has ID 2 in the source, but ID 4 here; see --renumber"), "{text}");
    for expected in ["imported 2 of", "imported 0 of"] {
        let text = target.succeed(&format!("{import} --renumber"));
        assert!(text.contains(expected), "{text}");
    }
    let schemas =
        [2, 3, 4].map(|id| rest(&target, &format!("GET /schemas/ids/{id}"), Value::Null)["schema"].clone());
    assert_eq!(schemas, [r#""long""#, r#""string""#, r#""long""#]);
    assert_eq!(rest(&target, "GET /subjects/lost/versions/latest", Value::Null)["id"], 4);
}

#[test]
fn a_recovery_keeps_references_and_the_latest_version_and_reads_past_damage() {
    let ((backup, _backup), (target, _target)) = (start(), start());
    let money = |kind: &str| {
        json!({"type": "record", "name": "Money", "fields": [{"name": "units", "type": kind}]}).to_string()
    };
    register(&backup, "damaged", r#""boolean""#);
    register(&backup, "money", &money("int"));
    let references = json!([{"name": "Money", "subject": "money", "version": 1}]);
    rest(&backup, "POST /subjects/pay/versions", json!({"schema": r#"["Money"]"#, "references": references}));
    register(&backup, "money", &money("long"));
    rest(&backup, "PUT /config/money", json!({"alias": "pay"}));
    rest(&target, "PUT /mode/money", json!({"mode": "IMPORT"}));
    rest(&target, "POST /subjects/money/versions", json!({"id": 9, "schema": money("double")}));
    rest(&target, "DELETE /mode/money", Value::Null);
    let mut segment =
        std::fs::read(backup.path("data/_schemas-0/00000000000000000000.log")).expect("a segment");
    segment[..30].fill(0);
    std::fs::write(target.path("copy.log"), segment).expect("writable");
    for expected in ["imported 3 of", "imported 0 of"] {
        let text = target.succeed("schemas import --from . --renumber");
        assert!(
            [expected, "has damaged batches", r#""alias":"pay""#].iter().all(|it| text.contains(it)),
            "{text}"
        );
    }
    let get = |path: &str| rest(&target, &format!("GET {path}"), Value::Null);
    let version = &get("/schemas/ids/3")["references"][0]["version"];
    assert_eq!(get(&format!("/subjects/money/versions/{version}?deleted=true"))["id"], 2);
    assert_eq!(get("/subjects/money/versions/latest")["id"], 9);
    assert_eq!(
        get("/subjects/pay/versions/1")["guid"],
        rest(&backup, "GET /subjects/pay/versions/1", Value::Null)["guid"]
    );
}

#[test]
fn an_import_rejects_a_guid_that_has_another_reference_here() {
    let ((source, _source), (target, _target)) = (start(), start());
    for (site, context, size) in [(&source, ":.team:", 1), (&target, "", 2)] {
        register(
            site,
            &format!("{context}money"),
            &json!({"type": "fixed", "name": "Money", "size": size}).to_string(),
        );
        let references = json!([{"name": "Money", "subject": "money", "version": 1}]);
        rest(
            site,
            &format!("POST /subjects/{context}pay{size}/versions"),
            json!({"schema": r#"["Money"]"#, "references": references}),
        );
    }
    check(
        kastle(&target, &format!("schemas import --from http://127.0.0.1:{}", source.ports[2])),
        1,
        "has that GUID here",
    );
}

#[test]
fn an_import_that_copies_nothing_keeps_new_schemas_from_taking_the_sources_ids() {
    let ((source, _source), (target, _target)) = (start(), start());
    register(&source, "theirs", r#""long""#);
    register(&target, "own", r#""int""#);
    target.succeed("schemas delete own --permanent --yes");
    let (code, text) =
        kastle(&target, &format!("schemas import --from http://127.0.0.1:{}", source.ports[2]));
    assert!(code == 1 && text.contains("Abandon an import"), "{text}");
    assert_eq!(rest(&target, "GET /mode", Value::Null)["mode"], "IMPORT");
}
