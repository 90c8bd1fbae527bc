//! Edits a `server.properties` and preserves all other lines.
//!
//! Removed keys are commented out in place, and new values are appended. Each change has a comment with its
//! reason, so the file documents its own history.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use config::{Properties, escape_value};
use disk::{Disk, write_atomically};

/// A change to one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PropertyChange {
    /// The key.
    pub key: String,
    /// The new value; `None` removes the key.
    pub value: Option<String>,
    /// The reason, which is written as a comment.
    pub reason: String,
}

impl PropertyChange {
    /// Returns a change that sets `key`.
    pub fn set(key: &str, value: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { key: key.to_owned(), value: Some(value.into()), reason: reason.into() }
    }

    /// Returns the value for display, with secrets hidden.
    pub fn display_value(&self) -> Option<&str> {
        let is_secret = config::is_secret(&self.key);
        self.value.as_deref().map(|value| if is_secret { "[hidden]" } else { value })
    }

    /// Returns a change that removes `key`.
    pub fn remove(key: &str, reason: impl Into<String>) -> Self {
        Self { key: key.to_owned(), value: None, reason: reason.into() }
    }
}

/// Applies `changes` to a file, and prepends `heading` as a comment. Of several changes to a key, the first applies.
pub fn rewrite(bytes: &[u8], heading: &str, changes: &[PropertyChange]) -> Vec<u8> {
    let (bytes, changes) = (&*config::without_byte_order_mark(bytes), distinct(changes.iter().cloned()));
    let mut out: Vec<u8> = heading.lines().flat_map(|line| format!("# {line}\n").into_bytes()).collect();
    for entry in entries(bytes) {
        let changed = key_of(&entry).and_then(|key| changes.iter().find(|change| change.key == key));
        if let Some(change) = changed {
            let action = if change.value.is_some() { "Changed below" } else { "Removed" };
            out.extend_from_slice(format!("# {action}: {}\n", change.reason).as_bytes());
        }
        for line in entry {
            if changed.is_some() {
                out.extend_from_slice(b"# ");
            }
            out.extend_from_slice(line);
            out.push(b'\n');
        }
    }
    for change in &changes {
        if let Some(value) = &change.value {
            out.extend_from_slice(
                format!("\n# {}\n{}={}\n", change.reason, change.key, escaped(value)).as_bytes(),
            );
        }
    }
    out
}

/// Keeps the first change of each key.
pub(crate) fn distinct(changes: impl IntoIterator<Item = PropertyChange>) -> Vec<PropertyChange> {
    let mut keys = BTreeSet::new();
    changes.into_iter().filter(|change| keys.insert(change.key.clone())).collect()
}

/// Writes a node's new configuration file with the old one's permissions, because both contain passwords.
pub fn write(disk: &dyn Disk, old: &Path, path: &Path, text: &[u8]) -> io::Result<()> {
    if let Ok(metadata) = std::fs::metadata(old) {
        // Create the temporary file of the atomic write in advance, so that it has these permissions.
        let mut name = path.file_name().unwrap_or_default().to_owned();
        name.push(".tmp");
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path.with_file_name(name))?;
        file.set_permissions(metadata.permissions())?;
    }
    write_atomically(disk, path, text)
}

/// Escapes a value as Java does, except for colons and equals signs, which are valid in a value and more
/// readable as is.
pub(crate) fn escaped(value: &str) -> String {
    escape_value(value).replace("\\:", ":").replace("\\=", "=")
}

fn key_of(entry: &[&[u8]]) -> Option<String> {
    let text = entry.join(&b'\n');
    let parsed = Properties::parse("", &text).ok()?;
    parsed.iter().next().map(|entry| entry.key.clone())
}

/// Groups the lines by entry. A comment or an empty line is a group of its own.
fn entries(bytes: &[u8]) -> Vec<Vec<&[u8]>> {
    let mut entries: Vec<Vec<&[u8]>> = Vec::new();
    let mut continues = false;
    let text = bytes.strip_suffix(b"\n").unwrap_or(bytes);
    if text.is_empty() {
        return entries;
    }
    for line in text.split(|byte| *byte == b'\n') {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        match entries.last_mut() {
            Some(entry) if continues => entry.push(line),
            _ => entries.push(vec![line]),
        }
        let is_comment = !continues && matches!(line.trim_ascii_start().first(), None | Some(b'#' | b'!'));
        let backslashes = line.iter().rev().take_while(|byte| **byte == b'\\').count();
        continues = !is_comment && backslashes % 2 == 1;
    }
    entries
}

#[cfg(test)]
mod tests {
    use config::Properties;

    use super::{PropertyChange, rewrite};

    fn check(old: &str, changes: &[PropertyChange], outcome: &str) {
        let new = rewrite(old.as_bytes(), "Of Kastle", changes);
        assert_eq!(String::from_utf8(new).expect("it was text"), outcome);
    }

    #[test]
    fn unchanged_lines_are_preserved() {
        check("# mine\r\n\na = b\\\n  c\n", &[], "# Of Kastle\n# mine\n\na = b\\\n  c\n");
        check("", &[], "# Of Kastle\n");
        let latin = rewrite(b"a=\xe9\n", "x", &[]);
        assert_eq!(latin, b"# x\na=\xe9\n");
        check("\u{feff}a=b\r\n", &[], "# Of Kastle\na=b\n");
        assert_eq!(rewrite(b"\xff\xfea\0=\0b\0", "x", &[]), b"# x\na=b\n");
    }

    #[test]
    fn changed_entry_is_commented_out_with_a_reason() {
        let changes = [
            PropertyChange::remove("zookeeper.connect", "gone"),
            PropertyChange::set("listeners", "A://:1", "more"),
        ];
        let old = "zookeeper.connect=a:1,\\\n  b:1\n#listeners=x\nlisteners=A://:1\n";
        let new = "# Of Kastle\n# Removed: gone\n# zookeeper.connect=a:1,\\\n#   b:1\n#listeners=x\n\
                   # Changed below: more\n# listeners=A://:1\n\n# more\nlisteners=A://:1\n";
        check(old, &changes, new);
    }

    #[test]
    fn a_value_that_was_set_reads_back() {
        for value in ["a:b=c", " lead", "back\\slash", "CONTROLLER://[::1]:9093"] {
            let text = rewrite(b"", "", &[PropertyChange::set("k", value, "why")]);
            let read = Properties::parse("f", &text).expect("well-formed");
            assert_eq!(read.get("k").map(|entry| entry.value.as_str()), Some(value));
        }
    }
}
