//! A registry with a log in memory, and scripts that drive it.
//!
//! Each line of a script is one of:
//! - `METHOD URL BODY => EXPECTED`, where EXPECTED is an error code and a part of its message, or JSON. An expected
//!   object names only the fields to compare, with null for an absent one.
//! - `RECORD KEY VALUE`, which appends a record as another registry would.
//!
//! `$NAME` is a schema of [`SCHEMAS`] as a JSON string, and `@NAME` is a body with only that schema.

use std::collections::BTreeMap;

use kastle_registry::{
    Access, Authorizer, ClientFields, HttpResponse, Image, PassedChecks, ReadOutcome, RegistryError,
    RegistryRecord, Request, Response, decide, read,
};
use model::{Offset, Timestamp};
use serde_json::{Value, json};

/// `A` has the field `a`. `AB` adds `b` with a default, `ABR` adds it without one, and `B` has only that `b`.
const SCHEMAS: &[(&str, &str)] = &[
    ("A", r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"}]}"#),
    (
        "AB",
        r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"},{"name":"b","type":"int","default":0}]}"#,
    ),
    ("ABR", r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"},{"name":"b","type":"int"}]}"#),
    ("B", r#"{"type":"record","name":"R","fields":[{"name":"b","type":"int"}]}"#),
    (
        "SPACED",
        r#"{ "name": "R", "type": "record", "fields": [{ "name": "a", "type": { "type": "int" } }] }"#,
    ),
    ("BADDEFAULT", r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":"x"}]}"#),
    ("OUTER", r#"{"type":"record","name":"Outer","fields":[{"name":"r","type":"R"}]}"#),
    ("TOP", r#"{"type":"record","name":"Top","fields":[{"name":"o","type":"Outer"}]}"#),
    (
        "INLINED",
        r#"{"type":"record","name":"Outer","fields":[{"name":"r","type":{"type":"record","name":"R","fields":[{"name":"a","type":"int"}]}}]}"#,
    ),
    ("INT", r#""int""#),
    ("LONG", r#""long""#),
    ("STRING", r#""string""#),
    ("XY", r#"{"type":"string","x":1,"y":2}"#),
    ("YX", r#"{"type":"string","y":2,"x":1}"#),
    ("OPEN", r#"{"type":"object","title":"Order"}"#),
    ("OPENA", r#"{"type":"object","title":"Order","properties":{"a":{"type":"string"}}}"#),
    ("PROTO", "syntax = \"proto3\";\n\nmessage M {\n  string a = 1;\n}\nmessage N {}\n"),
];

pub const ALLOW_ALL: Authorizer = &|_| true;

#[derive(Clone, Debug)]
pub struct LogRecord {
    pub offset: i64,
    pub timestamp: i64,
    pub record: RegistryRecord,
}

#[derive(Clone, Default)]
pub struct Registry {
    pub image: Image,
    pub log: Vec<LogRecord>,
}

/// Runs a script on an empty registry, and checks that compaction does not change the result.
#[track_caller]
pub fn check(script: &str) -> Registry {
    let registry = load(script);
    assert!(replay(&compacted(&registry.log)) == registry.image, "compaction changed the image");
    registry
}

/// Runs a script on an empty registry.
#[track_caller]
pub fn load(script: &str) -> Registry {
    let mut registry = Registry::default();
    registry.run(script);
    registry
}

impl Registry {
    #[track_caller]
    pub fn run(&mut self, script: &str) {
        self.run_as(ALLOW_ALL, script);
    }

    /// Runs a script as a principal with the accesses in `granted`, as `Access` displays them.
    #[track_caller]
    pub fn run_with(&mut self, granted: &[&str], script: &str) {
        self.run_as(&|access: &Access| granted.contains(&&*access.to_string()), script);
    }

    #[track_caller]
    fn run_as(&mut self, authorizer: Authorizer, script: &str) {
        for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
            if let Some(record) = line.strip_prefix("RECORD ") {
                let (key, value) = record.split_once(' ').expect("a record has a key and a value");
                let value = (value != "null").then(|| expand(value).into_bytes());
                self.append(vec![RegistryRecord { key: key.into(), value }]);
                continue;
            }
            let (request, expected) = line.split_once(" => ").expect("a request has an expectation");
            let HttpResponse { status, body } =
                HttpResponse::new(self.call(request, authorizer), ClientFields::All);
            let found = serde_json::from_str(&body).unwrap_or(Value::Null);
            let (first, text) = expected.split_once(' ').unwrap_or((expected, ""));
            let is_expected = match first.parse::<u16>() {
                Ok(204) => status == 204 && body.is_empty(),
                Ok(code @ 400..) => {
                    found["error_code"] == code
                        && first.starts_with(&status.to_string())
                        && found["message"].as_str().is_some_and(|it| it.contains(text))
                }
                _ => {
                    status == 200 && is_subset(&serde_json::from_str(&expand(expected)).expect(line), &found)
                }
            };
            assert!(is_expected, "\n{line}\nreturned {status} {body}\n");
        }
    }

    /// Serves `METHOD URL BODY`.
    pub fn call(&mut self, request: &str, authorizer: Authorizer) -> Result<Response, RegistryError> {
        match parse(request)? {
            Request::Read(request) => read(&self.image, &request, authorizer).result,
            Request::Write(request) => {
                let decision =
                    decide(&self.image, &request, authorizer, self.now(), &mut PassedChecks::default())?;
                self.append(decision.records);
                Ok(decision.response)
            }
            Request::ClusterId => Ok(Response::cluster_id("kafka", "registry")),
            Request::ServerVersion => Ok(Response::server_version("1.2.3", "abc")),
        }
    }

    pub fn read(&self, request: &str) -> ReadOutcome {
        let Ok(Request::Read(request)) = parse(request) else { panic!("{request} is not a read") };
        read(&self.image, &request, ALLOW_ALL)
    }

    pub fn append(&mut self, records: Vec<RegistryRecord>) {
        let timestamp = self.now().get();
        for record in records {
            let record =
                LogRecord { offset: self.log.last().map_or(0, |last| last.offset + 1), timestamp, record };
            replay_into(&mut self.image, [&record]);
            self.log.push(record);
        }
    }

    /// Returns the registry of a broker that loads the fully compacted log.
    pub fn after_compaction(&self) -> Self {
        let log = compacted(&self.log);
        Self { image: replay(&log), log }
    }

    /// Returns the records from an offset on, one on each line.
    pub fn records_from(&self, offset: usize) -> String {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let line = |it: &LogRecord| {
            format!("{} {}\n", text(&it.record.key), text(it.record.value.as_deref().unwrap_or(b"null")))
        };
        self.log[offset..].iter().map(line).collect()
    }

    fn now(&self) -> Timestamp {
        Timestamp::new(self.log.last().map_or(1000, |last| last.timestamp + 1))
    }
}

pub fn parse(request: &str) -> Result<Request, RegistryError> {
    let mut parts = request.splitn(3, ' ');
    let [method, url, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    Request::parse(method, path, query, expand(body).as_bytes())
}

pub fn replay<'a>(log: impl IntoIterator<Item = &'a LogRecord>) -> Image {
    let mut image = Image::default();
    replay_into(&mut image, log);
    image
}

pub fn replay_into<'a>(image: &mut Image, log: impl IntoIterator<Item = &'a LogRecord>) {
    for LogRecord { offset, timestamp, record } in log {
        image.replay(
            Offset::new(*offset),
            Timestamp::new(*timestamp),
            Some(&record.key),
            record.value.as_deref(),
        );
    }
}

/// Leaves the last record of each key, unless it is a tombstone.
fn compacted(log: &[LogRecord]) -> Vec<LogRecord> {
    let last: BTreeMap<_, _> = log.iter().map(|it| (&it.record.key, it.offset)).collect();
    log.iter().filter(|it| last[&it.record.key] == it.offset && it.record.value.is_some()).cloned().collect()
}

fn expand(text: &str) -> String {
    let mut schemas = SCHEMAS.to_vec();
    schemas.sort_by_key(|(name, _)| std::cmp::Reverse(name.len()));
    schemas.iter().fold(text.to_owned(), |text, (name, schema)| {
        text.replace(&format!("@{name}"), &json!({ "schema": schema }).to_string())
            .replace(&format!("${name}"), &json!(schema).to_string())
    })
}

fn is_subset(expected: &Value, found: &Value) -> bool {
    match (expected, found) {
        (Value::Object(fields), Value::Object(found)) if !fields.is_empty() => {
            fields.iter().all(|(name, value)| match value {
                Value::Null => !found.contains_key(name),
                _ => found.get(name).is_some_and(|found| is_subset(value, found)),
            })
        }
        (Value::Array(expected), Value::Array(found)) => {
            expected.len() == found.len()
                && expected.iter().zip(found).all(|(expected, found)| is_subset(expected, found))
        }
        _ => expected == found,
    }
}
