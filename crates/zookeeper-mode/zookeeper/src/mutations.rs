//! Mutation tests of the znodes of a Kafka 3.9.2 cluster. `files`, `passwords` and `wire` have those of their formats.

use needs::mutation::{CountingAllocator, check};

use crate::{RollbackProgress, TranslateOptions, Znode, ZnodeTree, entity, translate};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

const EXPORT: &str = include_str!("../tests/fixtures/kafka-3.9.2.jsonl");

#[test]
fn mutated_exports_are_read_or_rejected() {
    let lines: String = EXPORT.split_inclusive('\n').take(8).collect();
    check("the export", lines.as_bytes(), 2_000, |bytes| ZnodeTree::read_export(bytes).is_ok());
}

#[test]
fn mutated_znodes_are_translated_or_reported() {
    let tree = ZnodeTree::read_export(EXPORT.as_bytes()).expect("an export");
    for (path, znode) in tree.iter().filter(|(_, znode)| !znode.data.is_empty()) {
        // The translation reaches a znode through its ancestors, and a topic's configs through the topic.
        let topic = path.replace("/config/topics/", "/brokers/topics/");
        let needed =
            tree.iter().filter(|(it, _)| path.starts_with(it) || ["/cluster/id", &topic].contains(it));
        let context: ZnodeTree = needed.map(|(path, znode)| (path.to_owned(), znode.clone())).collect();
        let (parent, name) = path.rsplit_once('/').expect("a path");
        let (parent, znode) = (parent.to_owned(), znode.clone());
        // Names have formats too, so the sample is the name, a line break and the data.
        check(path, &[name.as_bytes(), b"\n", &znode.data].concat(), 100, move |bytes| {
            let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
            let (Some(name), Some(data)) = (parts.next(), parts.next()) else { return false };
            let (mut tree, name) = (context.clone(), String::from_utf8_lossy(name));
            tree.insert(format!("{parent}/{name}"), Znode { data: data.to_vec(), ..znode });
            drop((entity::notified_path(&parent, data), RollbackProgress::of_tree(&tree)));
            translate(&tree, &TranslateOptions { password_secrets: Vec::new() }).is_ok()
        });
    }
}
