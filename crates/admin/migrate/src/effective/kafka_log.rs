//! Reads the configs that Kafka logs at its start and after each dynamic change:
//!
//! ```text
//! [2026-01-05 10:00:00,000] INFO KafkaConfig values:
//!     log.cleanup.policy = [delete]
//!     ssl.key.password = [hidden]
//!  (kafka.server.KafkaConfig)
//! ```
//!
//! The list lacks the keys of plugins and those with a listener prefix.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Read};

use model::NodeId;

use super::KafkaValue;

const HEADING: &str = "KafkaConfig values:";
/// Longer lines are read in pieces.
const LINE_BYTES_MAX: u64 = 64 << 10;
/// Kafka has a few hundred keys.
const KEYS_MAX: usize = 4096;
/// A key near the end of the list in every release. A list without it was truncated.
const LATE_KEY: &str = "unclean.leader.election.enable";

type Values = BTreeMap<String, KafkaValue>;

/// Returns the last complete list of node `id`. A broker whose ID is generated logs -1.
pub fn read_kafka_log(mut log: impl BufRead, id: NodeId) -> io::Result<Option<Values>> {
    let is_own = |values: &Values| {
        let ids = ["broker.id", "node.id"].into_iter().filter_map(|key| values.get(key));
        let own = ["-1".to_owned(), id.to_string()].map(KafkaValue::Effective);
        values.contains_key(LATE_KEY) && { ids }.all(|logged| own.contains(logged))
    };
    let (mut last, mut current, mut bytes) = (None, None::<Values>, Vec::new());
    while log.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes)? > 0 {
        let mut text = String::from_utf8_lossy(&bytes);
        if text.contains(HEADING) {
            // A JSON layout puts the whole list on one line.
            text = text.replace("\\n", "\n").replace("\\t", "\t").into();
        }
        for line in text.lines() {
            match (&mut current, entry(line)) {
                (Some(values), Some(entry)) if values.len() < KEYS_MAX => values.extend([entry]),
                _ => {
                    last = current.filter(is_own).or(last);
                    current = line.contains(HEADING).then(Values::new);
                }
            }
        }
        bytes.clear();
    }
    Ok(current.filter(is_own).or(last))
}

/// Parses `KEY = VALUE`, after any prefix that journald or a container runtime adds.
fn entry(line: &str) -> Option<(String, KafkaValue)> {
    let (before, value) = line.split_once(" =")?;
    let value = match value.trim() {
        "[hidden]" => KafkaValue::Hidden,
        "null" => KafkaValue::Effective(String::new()),
        text => {
            let list = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
            KafkaValue::Effective(list.or(text.strip_prefix("class ")).unwrap_or(text).to_owned())
        }
    };
    Some((before.split_whitespace().next_back()?.to_owned(), value))
}
