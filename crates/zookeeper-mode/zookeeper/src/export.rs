//! The text format of a [`ZnodeTree`]: one JSON object per line and znode, sorted by path.
//!
//! ```text
//! {"path":"/controller_epoch","data":"Nw==","version":6,"czxid":24,"mtime":1790000000000}
//! ```
//!
//! `data` is base64 (RFC 4648, padded). Only ephemeral znodes have `ephemeral_owner`.

use std::io::{self, BufRead, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use crate::tree::{Znode, ZnodeTree};

/// An error in reading an export.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error("cannot read the export: {0}")]
    Read(#[from] io::Error),
    #[error("line {line} of the export is invalid: {reason}; export again, or restore the original line")]
    Line { line: usize, reason: String },
    #[error("the export is empty; export again")]
    Empty,
}

#[derive(Serialize, Deserialize)]
struct ExportLine {
    path: String,
    data: String,
    version: i32,
    czxid: i64,
    mtime: i64,
    #[serde(default, skip_serializing_if = "is_zero")]
    ephemeral_owner: i64,
}

fn is_zero(number: &i64) -> bool {
    *number == 0
}

impl ZnodeTree {
    pub fn write_export(&self, mut out: impl Write) -> io::Result<()> {
        for (path, znode) in self.iter() {
            let line = ExportLine {
                path: path.to_owned(),
                data: STANDARD.encode(&znode.data),
                version: znode.version,
                czxid: znode.czxid,
                mtime: znode.mtime,
                ephemeral_owner: znode.ephemeral_owner,
            };
            serde_json::to_writer(&mut out, &line)?;
            out.write_all(b"\n")?;
        }
        out.flush()
    }

    /// Parses an export. Tolerates the changes that an editor may make: line endings, empty lines and a byte
    /// order mark.
    pub fn read_export(input: impl BufRead) -> Result<Self, ExportError> {
        let mut tree = Self::default();
        for (index, line) in input.lines().enumerate() {
            let line = line?;
            let line = line.trim_start_matches('\u{feff}').trim();
            if line.is_empty() {
                continue;
            }
            let (path, znode) =
                read_line(line).map_err(|reason| ExportError::Line { line: index + 1, reason })?;
            if tree.get(&path).is_some() {
                return Err(ExportError::Line { line: index + 1, reason: format!("duplicate path {path}") });
            }
            tree.insert(path, znode);
        }
        if tree.is_empty() { Err(ExportError::Empty) } else { Ok(tree) }
    }
}

fn read_line(line: &str) -> Result<(String, Znode), String> {
    let line: ExportLine = serde_json::from_str(line).map_err(|error| error.to_string())?;
    if !line.path.starts_with('/') {
        return Err(format!("'{}' is not a path", line.path));
    }
    let data = STANDARD
        .decode(&line.data)
        .map_err(|error| format!("the data of {} is not base64: {error}", line.path))?;
    let ExportLine { version, czxid, mtime, ephemeral_owner, .. } = line;
    Ok((line.path, Znode { data, version, czxid, mtime, ephemeral_owner }))
}

#[cfg(test)]
mod tests {
    use crate::tree::{Znode, ZnodeTree};

    fn sample() -> ZnodeTree {
        let znode = |data: &[u8], ephemeral_owner| Znode {
            data: data.to_vec(),
            version: 6,
            czxid: 1 << 40,
            mtime: 1_790_000_000_000,
            ephemeral_owner,
        };
        let mut tree = ZnodeTree::default();
        tree.insert("/controller_epoch", znode(b"7", 0));
        tree.insert("/controller", znode(b"", -3));
        tree.insert("/config/users/a%20b", znode(&[0, 255, 10], 0));
        tree
    }

    #[test]
    fn an_export_round_trips() {
        let mut text = Vec::new();
        sample().write_export(&mut text).expect("writing to memory succeeds");
        assert_eq!(ZnodeTree::read_export(text.as_slice()).expect("an export"), sample());
        let saved = format!("\u{feff}{}\r\n", String::from_utf8(text).expect("text").replace('\n', "\r\n"));
        assert_eq!(ZnodeTree::read_export(saved.as_bytes()).expect("an export"), sample());
    }

    #[test]
    fn the_error_names_the_invalid_line() {
        let valid = r#"{"path":"/a","data":"","version":0,"czxid":1,"mtime":1}"#;
        for (invalid, reason) in [
            ("{", "EOF"),
            (valid, "duplicate path /a"),
            (r#"{"path":"a","data":"","version":0,"czxid":1,"mtime":1}"#, "not a path"),
            (r#"{"path":"/b","data":"?","version":0,"czxid":1,"mtime":1}"#, "the data of /b"),
        ] {
            let text = format!("{valid}\n{invalid}\n");
            let error = ZnodeTree::read_export(text.as_bytes()).expect_err(invalid).to_string();
            assert!(error.starts_with("line 2") && error.contains(reason), "{error}");
        }
        assert!(ZnodeTree::read_export(&b"\n"[..]).is_err());
    }
}
