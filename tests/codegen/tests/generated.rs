//! Checks that the committed generated code matches the schemas in `proto/`.
//!
//! After changing a schema, regenerate the code with `KASTLE_GENERATE=1 cargo test -p kastle-codegen`.

use std::{env, fs};

use kastle_codegen::{api, records, root, schema, wire};

/// Each record schema, and the name of the enum over its records if it has one.
const SCHEMAS: &[(&str, Option<&str>)] = &[
    ("metadata", Some("MetadataRecord")),
    ("control", None),
    ("offsets", None),
    ("shares", None),
    ("transactions", None),
];

/// The schemas whose records `kastle log dump` prints as JSON.
const SERIALIZED: [&str; 2] = ["metadata", "control"];

/// Derives `Serialize` for every type. An enum of records serializes as the record that it holds.
fn with_serialize(rust: &str) -> String {
    rust.replace("\npub struct ", "\n#[derive(serde::Serialize)]\npub struct ")
        .replace("\npub enum ", "\n#[derive(serde::Serialize)]\n#[serde(untagged)]\npub enum ")
}

fn load(name: &str) -> schema::Schema {
    let path = root().join(format!("proto/{name}.schema"));
    let text = fs::read_to_string(&path).expect("cannot read the schema");
    schema::parse(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Compares a generated file of a crate with `content`. Writes the file first if `KASTLE_GENERATE` is set.
fn check(krate: &str, file: &str, content: &str) {
    let name = format!("crates/foundation/{krate}/src/generated/{file}");
    let path = root().join(&name);
    let is_current = || fs::read_to_string(&path).is_ok_and(|committed| committed == content);
    if env::var_os("KASTLE_GENERATE").is_some() && !is_current() {
        fs::write(&path, content).expect("cannot write the generated file");
    }
    assert!(is_current(), "{name} is out of date; run `KASTLE_GENERATE=1 cargo test -p kastle-codegen`");
}

#[test]
fn record_codecs_match_their_schemas() {
    for (name, family) in SCHEMAS {
        let rust = records::emit(&load(name), *family, true);
        let rust = if SERIALIZED.contains(name) { with_serialize(&rust) } else { rust };
        check("record-schemas", &format!("{name}.rs"), &rust);
    }
}

#[test]
fn private_rpc_codecs_match_their_schemas() {
    for name in ["diagnosis", "rebalances", "released"] {
        check("private-rpc", &format!("{name}.rs"), &records::emit(&load(name), None, false));
    }
}

#[test]
fn api_code_matches_its_schemas() {
    for (file, content) in wire::files(&api::load()) {
        check("wire", file, &content);
    }
}

#[test]
fn quorum_messages_match_their_proto_file() {
    let proto = root().join("proto").canonicalize().expect("cannot find proto/");
    let files = protox::compile([proto.join("quorum.proto")], [&proto]).expect("quorum.proto is invalid");
    let out = tempfile::tempdir().expect("cannot create a temporary directory");
    let mut config = prost_build::Config::new();
    config.out_dir(out.path()).compile_fds(files).expect("cannot generate the quorum messages");
    let content = fs::read_to_string(out.path().join("kastle.quorum.rs")).expect("prost wrote no file");
    check("private-rpc", "quorum.rs", &content);
}
