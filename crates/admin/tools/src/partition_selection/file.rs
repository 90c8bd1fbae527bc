//! Reads the JSON files of Kafka's tools: reassignment plans, offsets to delete up to, and lists of partitions
//! or topics.
//!
//! As in Kafka, unknown fields are ignored. An entry may be repeated, but must not contradict itself.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use model::{PartitionIndex, TopicName, TopicPartition};
use serde::Deserialize;

use crate::failure::{CommandResult, Failure};

/// The size limit of a file. A plan for 200,000 partitions takes about 20 MiB.
const BYTES_MAX: u64 = 64 << 20;

/// One element of `partitions` or `topics`. Each command requires some of the optional fields.
#[derive(Debug, Deserialize, PartialEq, Eq)]
#[serde(expecting = "an object with a topic")]
pub struct FileEntry {
    topic: String,
    partition: Option<i32>,
    pub offset: Option<i64>,
    pub replicas: Option<Vec<i32>>,
    /// The replicas at the time of planning. Only Kastle writes this field.
    pub from: Option<Vec<i32>>,
    #[serde(alias = "logDirs", alias = "log-dirs", alias = "logdirs", alias = "log_dir")]
    pub log_dirs: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with partitions or topics")]
struct Document {
    version: Option<i64>,
    partitions: Option<Vec<FileEntry>>,
    topics: Option<Vec<FileEntry>>,
}

/// Reads the `partitions` of a file, or of stdin for `-`. `convert` validates an entry, and `example` shows a
/// valid file in errors.
pub fn read_partitions<T: PartialEq>(
    path: &Path,
    example: &str,
    convert: fn(FileEntry) -> Result<T, String>,
) -> CommandResult<BTreeMap<TopicPartition, T>> {
    partitions(&read(path)?, convert).map_err(|cause| invalid(path, &cause, example))
}

/// Reads the `topics` of a file, or of stdin for `-`.
pub fn read_topics(path: &Path) -> CommandResult<Vec<TopicName>> {
    let topics = parse(&read(path)?).and_then(|document| {
        let entries = document.topics.ok_or("it has no \"topics\"")?;
        entries.iter().map(topic_name).collect()
    });
    topics.map_err(|cause| invalid(path, &cause, r#"{"topics":[{"topic":"orders"}]}"#))
}

fn invalid(path: &Path, cause: &str, example: &str) -> Failure {
    Failure::usage(format!("cannot read {}: {cause}; expected JSON such as {example}", path.display()))
}

fn read(path: &Path) -> CommandResult<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut read_all = |source: &mut dyn Read| source.take(BYTES_MAX + 1).read_to_end(&mut bytes);
    let result = match path == Path::new("-") {
        true => read_all(&mut std::io::stdin()),
        false => std::fs::File::open(path).and_then(|mut file| read_all(&mut file)),
    };
    let cause = match result {
        Ok(length) if length as u64 <= BYTES_MAX => return Ok(bytes),
        Ok(_) => format!("it is larger than {} MiB", BYTES_MAX >> 20),
        Err(error) => error.to_string(),
    };
    Err(Failure::usage(format!("cannot read {}: {cause}; check the path", path.display())))
}

fn parse(bytes: &[u8]) -> Result<Document, String> {
    let bytes = config::without_byte_order_mark(bytes);
    // Text copied from documents and web pages has no-break spaces.
    let text = String::from_utf8_lossy(&bytes).replace('\u{a0}', " ");
    if text.trim().is_empty() {
        return Err("it is empty".to_owned());
    }
    if text.contains("Current partition replica assignment") {
        return Err("it has the headings that Kafka's tool prints; keep only the JSON of one plan".to_owned());
    }
    // serde would also read an array as the fields of the document, in order.
    if !text.trim_start().starts_with('{') {
        return Err("it does not start with '{'".to_owned());
    }
    let document: Document = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    match document.version {
        None | Some(1) => Ok(document),
        Some(version) => Err(format!("its version is {version}, and only version 1 exists")),
    }
}

fn topic_name(entry: &FileEntry) -> Result<TopicName, String> {
    TopicName::new(&entry.topic).map_err(|error| format!("invalid topic name: {error}"))
}

fn partitions<T: PartialEq>(
    bytes: &[u8],
    convert: fn(FileEntry) -> Result<T, String>,
) -> Result<BTreeMap<TopicPartition, T>, String> {
    let mut partitions = BTreeMap::new();
    for entry in parse(bytes)?.partitions.ok_or("it has no \"partitions\"")? {
        let topic = topic_name(&entry)?;
        let index = entry.partition.ok_or_else(|| format!("an entry of {topic} has no \"partition\""))?;
        let name = TopicPartition { topic, partition: PartitionIndex::new(index) };
        let value = convert(entry).map_err(|cause| format!("{name} {cause}"))?;
        if partitions.get(&name).is_some_and(|earlier| *earlier != value) {
            return Err(format!("{name} is listed twice, with different values"));
        }
        partitions.insert(name, value);
    }
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use super::partitions;

    const CLEAN: &str =
        "{\"version\": 1,\n\"partitions\": [\n{\"topic\": \"t\", \"partition\": 0, \"offset\": 5}\n]}\n";

    #[track_caller]
    fn check(bytes: impl AsRef<[u8]>, expected: &str) {
        let read = partitions(bytes.as_ref(), |entry| entry.offset.ok_or_else(|| "has no offset".to_owned()));
        let text = read.map_or_else(
            |cause| cause,
            |offsets| offsets.iter().map(|(name, offset)| format!("{name}={offset};")).collect(),
        );
        assert!(text.starts_with(expected), "{text}");
    }

    #[test]
    fn encodings_and_line_ends_do_not_matter() {
        check(CLEAN, "t-0=5;");
        check(format!("\u{feff}{}", CLEAN.replace('\n', "\r\n")), "t-0=5;");
        check(CLEAN.replace('\n', "\r").replace(' ', "\u{a0}"), "t-0=5;");
        let utf16: Vec<u8> = format!("\u{feff}{CLEAN}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        check(utf16, "t-0=5;");
    }

    #[test]
    fn repeated_entries_must_agree() {
        let with =
            |offset| CLEAN.replace(']', &format!(r#",{{"topic":"t","partition":0,"offset":{offset}}}]"#));
        check(with(5), "t-0=5;");
        check(with(6), "t-0 is listed twice, with different values");
        check(CLEAN.replace("5}", "5, \"offset\": 9}"), "duplicate field `offset` at line 3");
    }

    #[test]
    fn errors_name_the_cause() {
        check("\r\n", "it is empty");
        check("t,0,5", "it does not start with '{'");
        check(CLEAN.replace("offset", "ofset"), "t-0 has no offset");
        check(CLEAN.replace("\"partition\": 0,", ""), "an entry of t has no \"partition\"");
        check(CLEAN.replace("5}", "5},"), "trailing comma at line 4");
        check(CLEAN.replace("5}", "5.5}"), "invalid type: floating point `5.5`");
        check(CLEAN.replace(": 1", ": 2"), "its version is 2");
        check(CLEAN.repeat(2), "trailing characters at line 5");
        check(format!("Current partition replica assignment\n{CLEAN}"), "it has the headings");
    }
}
