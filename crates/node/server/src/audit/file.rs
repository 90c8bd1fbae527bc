//! Writes `audit.log.file`, one JSON object per line.
//!
//! The file is reopened for each write, so log rotation can rename it at any time.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use auth::audit::Event;
use model::{NodeId, Timestamp};
use serde::Serialize;

/// The buffer limit for a slow disk, with room for a request that changes 50,000 resources. Further lines are dropped
/// and counted.
const BUFFER_BYTES_MAX: usize = 16 << 20;
/// The file names users and their actions, so it is not world-readable.
const MODE: u32 = 0o640;

/// The file's path and its buffered lines.
pub(super) struct AuditFile {
    path: PathBuf,
    text: String,
    /// The number of lines dropped because the buffer was full.
    dropped: u64,
}

impl AuditFile {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, text: String::new(), dropped: 0 }
    }

    /// Buffers a line.
    pub(super) fn push(&mut self, line: &str) {
        if self.text.len() + line.len() > BUFFER_BYTES_MAX {
            self.dropped += 1;
            return;
        }
        self.text.push_str(line);
        self.text.push('\n');
    }

    /// Takes the lines buffered since the last call, if any.
    pub(super) fn take_pending(&mut self) -> Option<Self> {
        let empty = Self::new(self.path.clone());
        (!self.text.is_empty()).then(|| std::mem::replace(self, empty))
    }

    /// Appends the buffered lines to the file. Lines that cannot be written are still in the node's log.
    pub(super) fn write(self) {
        let Self { path, text, dropped } = self;
        if let Err(error) = append(&path, &text) {
            let (path, lines) = (path.display(), text.lines().count());
            tracing::error!(%path, %error, lines, "cannot write audit.log.file; the events are only in this log");
        }
        if dropped > 0 {
            let path = path.display();
            tracing::error!(%path, lines = dropped, "dropped lines because audit.log.file is too slow; the events are only in this log");
        }
    }
}

fn append(path: &PathBuf, text: &str) -> io::Result<()> {
    OpenOptions::new().append(true).create(true).mode(MODE).open(path)?.write_all(text.as_bytes())
}

/// The JSON form of an event, with the fields in reading order.
#[derive(Serialize)]
struct AuditLine<'a> {
    timestamp: i64,
    node: i32,
    event: &'a str,
    who: &'a str,
    from: IpAddr,
    operation: &'a str,
    resource: &'a str,
    outcome: &'a str,
    detail: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata_offset: Option<i64>,
    times: u64,
    #[serde(skip_serializing_if = "str::is_empty")]
    via: &'a str,
}

/// Formats an event as a JSON line.
pub(super) fn line(
    node: NodeId,
    timestamp: Timestamp,
    event: &Event,
    times: u64,
    metadata_offset: Option<i64>,
) -> String {
    let line = AuditLine {
        timestamp: timestamp.get(),
        node: node.get(),
        event: event.kind.name(),
        who: &event.principal,
        from: event.address,
        operation: &event.operation,
        resource: &event.resource,
        outcome: &event.outcome,
        detail: &event.detail,
        metadata_offset,
        times,
        via: &event.via,
    };
    let json = serde_json::to_string(&line).expect("strings and numbers always serialize");
    model::escape_controls(&json).into_owned()
}

/// Formats the count of suppressed failures as a JSON line.
pub(super) fn suppressed_line(node: NodeId, timestamp: Timestamp, times: u64) -> String {
    format!(r#"{{"timestamp":{timestamp},"node":{node},"event":"beyond","times":{times}}}"#)
}
