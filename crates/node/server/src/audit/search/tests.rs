//! Tests searches of audit log files.

use std::io::Write;
use std::net::Ipv4Addr;
use std::path::Path;

use auth::audit::{Event, EventKind};
use model::{NodeId, Timestamp};
use private_rpc::diagnosis::{AuditPage, AuditQuery, TimeRange};

use crate::audit::file;

fn line(node: i32, time: i64, resource: &str, outcome: &str, detail: &str) -> String {
    let event = Event {
        kind: EventKind::Change,
        principal: "User:alice".to_owned(),
        address: Ipv4Addr::LOCALHOST.into(),
        operation: "DeleteTopics".to_owned(),
        resource: resource.to_owned(),
        outcome: outcome.to_owned(),
        detail: detail.to_owned(),
        via: String::new(),
    };
    file::line(NodeId::new(node), Timestamp::new(time), &event, 1, Some(7)) + "\n"
}

/// One deletion per second.
fn lines(seconds: std::ops::Range<i64>) -> String {
    seconds.map(|second| line(1, second * 1_000, &format!("Topic:t{second}"), "done", "")).collect()
}

fn search(dir: &Path, since: i64, until: i64, query: AuditQuery) -> AuditPage {
    let limit = if query.limit == 0 { i32::MAX } else { query.limit };
    let query = AuditQuery { ranges: vec![TimeRange { since, until }], limit, ..query };
    super::search(&dir.join("audit.log"), NodeId::new(1), &query, &|entry| entry.resource != "Topic:hidden")
}

fn seconds(page: &AuditPage) -> Vec<i64> {
    page.entries.iter().map(|entry| entry.time / 1_000).collect()
}

#[test]
fn each_line_is_found_once_across_blocks_and_rotated_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let write = |name: &str, bytes: &[u8]| std::fs::write(dir.path().join(name), bytes).expect("written");
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(lines(10..100).as_bytes()).expect("compressed");
    write("audit.log.2.gz", &gzip.finish().expect("compressed"));
    write("audit-2026-01-31.log", lines(100..200).as_bytes());
    write("audit.log.copy", lines(100..200).as_bytes());
    write("audit.log", (lines(200..3_500) + "{\"timestamp\":3500000,\"no").as_bytes());
    write("audit.log.3.zst", b"x");
    write("audit.properties", b"key=value\n");

    let all = search(dir.path(), 0, i64::MAX, AuditQuery::default());
    assert_eq!(seconds(&all), (10..3_500).rev().collect::<Vec<_>>());
    assert_eq!((all.start_time, all.stopped_at, all.entries[0].first_offset), (10_000, -1, 7));
    assert_eq!(all.problems, ["cannot read audit.log.3.zst: only gzip compression is supported"]);
    assert_eq!(seconds(&search(dir.path(), 99_000, 101_000, AuditQuery::default())), [101, 100, 99]);
    let newest = search(dir.path(), 0, i64::MAX, AuditQuery { limit: 2, ..AuditQuery::default() });
    assert_eq!((seconds(&newest), newest.stopped_at), (vec![3_499, 3_498], 3_497_000));
    let named = AuditQuery { resources: vec!["Topic:t11".to_owned()], ..AuditQuery::default() };
    assert_eq!(seconds(&search(dir.path(), 0, i64::MAX, named)), [11]);
}

#[test]
fn only_visible_changes_of_this_node_that_may_have_happened_are_found() {
    let dir = tempfile::tempdir().expect("a directory");
    let text = [
        line(1, 1_000, "Topic:a\"\n", "done", ""),
        line(1, 2_000, "Topic:a", "TOPIC_AUTHORIZATION_FAILED", ""),
        line(1, 3_000, "Topic:a", "done", "partitions=1 (validated only)"),
        line(2, 4_000, "Topic:a", "done", ""),
        line(1, 5_000, "Topic:hidden", "done", ""),
        line(1, 6_000, "Topic:a", "unknown", ""),
    ];
    std::fs::write(dir.path().join("audit.log"), text.concat()).expect("written");
    let page =
        search(dir.path(), 0, i64::MAX, AuditQuery { text: "ALICE".to_owned(), ..AuditQuery::default() });
    let found: Vec<_> = page.entries.iter().map(|it| (it.resource.as_str(), it.is_done)).collect();
    assert_eq!(found, [("Topic:a", false), ("Topic:a\"\n", true)]);
}
