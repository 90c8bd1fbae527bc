//! Searches `audit.log.file` and its rotated files for administrative changes.
//!
//! A rotated file is any file in the same directory whose name starts like the audit log's and that holds audit lines,
//! plain or compressed with gzip. Lines are in time order, so a plain file is read backward in blocks, and blocks
//! outside of the requested times are skipped. No state is kept, so a rotation at any moment does no harm.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;

use flate2::read::MultiGzDecoder;
use model::{ErrorCode, NodeId};
use private_rpc::diagnosis::{AuditEntry, AuditPage, AuditQuery};
use serde::Deserialize;

use super::changes::VALIDATE_ONLY;
use super::{DONE, UNKNOWN};

const BLOCK_BYTES: u64 = 256 << 10;
/// Above the longest line: four texts of 512 bytes, each byte escaped as six.
const LINE_BYTES_MAX: u64 = 16 << 10;
/// Bounds the time for which a search occupies a thread.
const SEARCH_BYTES_MAX: u64 = 256 << 20;
/// Bounds the size of a response.
const ENTRIES_MAX: usize = 5_000;
/// Bounds the work for each line.
const RANGES_MAX: usize = 1_000;
/// The tolerance for lines that are out of order, because the clock was set back.
const DISORDER_MS: i64 = 60_000;
const LINE_START: &str = "{\"timestamp\":";
const UNSUPPORTED_EXTENSIONS: [&str; 5] = [".zst", ".xz", ".bz2", ".lz4", ".zip"];

/// Decides whether the reader may see a change.
pub(crate) type IsVisible<'a> = &'a dyn Fn(&AuditEntry) -> bool;

struct LogFile {
    name: String,
    file: File,
    is_compressed: bool,
    /// The time of the first line.
    start_time: i64,
}

struct Search<'a> {
    node: NodeId,
    query: &'a AuditQuery,
    resources: BTreeSet<&'a str>,
    /// The query's `name` and `text` in lower case.
    name: String,
    text: String,
    is_visible: IsVisible<'a>,
    limit: usize,
    bytes_left: u64,
    page: AuditPage,
}

#[derive(Deserialize)]
struct StoredLine {
    node: i32,
    who: String,
    from: String,
    operation: String,
    resource: String,
    outcome: String,
    detail: String,
    metadata_offset: Option<i64>,
}

/// Returns the changes of `node` that match `query`. Blocks on the file system.
pub(super) fn search(path: &Path, node: NodeId, query: &AuditQuery, is_visible: IsVisible<'_>) -> AuditPage {
    let mut search = Search {
        node,
        query,
        resources: query.resources.iter().map(String::as_str).collect(),
        name: query.name.to_lowercase(),
        text: query.text.to_lowercase(),
        is_visible,
        limit: usize::try_from(query.limit).unwrap_or(0).clamp(1, ENTRIES_MAX),
        bytes_left: SEARCH_BYTES_MAX,
        page: AuditPage { is_enabled: true, stopped_at: -1, ..AuditPage::default() },
    };
    let files = open_files(path, &mut search.page.problems);
    search.page.start_time = files.last().map_or(-1, |file| file.start_time);
    let mut end_time = i64::MAX;
    for file in &files {
        let outcome = match file.is_compressed {
            true => search.read_compressed(file, end_time),
            false => search.read_plain(file),
        };
        if let Err(error) = outcome {
            search.page.problems.push(format!("cannot read {}: {error}", file.name));
        }
        // A compressed file shows its last line only at the end, but the next file begins after it.
        end_time = file.start_time;
    }
    search.trim();
    search.page
}

/// Opens the audit log and its rotated files, newest first.
fn open_files(path: &Path, problems: &mut Vec<String>) -> Vec<LogFile> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let own = path.file_name().unwrap_or_default().to_string_lossy();
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let mut names = BTreeSet::from([own.to_string()]);
    match std::fs::read_dir(dir) {
        Ok(entries) => {
            let all = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
            names.extend(all.filter(|name| name.starts_with(&*stem)));
        }
        Err(error) => problems.push(format!("cannot list the directory of audit.log.file: {error}")),
    }
    let mut files = Vec::new();
    for name in names {
        match open_file(dir, &name) {
            Ok(file) => files.extend(file),
            Err(error) if error.kind() == io::ErrorKind::NotFound || !name.starts_with(&*own) => {}
            Err(error) => problems.push(format!("cannot read {name}: {error}")),
        }
    }
    files.sort_by_key(|file| (std::cmp::Reverse(file.start_time), file.is_compressed));
    files
}

/// Returns `None` if the file holds no audit lines.
fn open_file(dir: &Path, name: &str) -> io::Result<Option<LogFile>> {
    let path = dir.join(name);
    let metadata = std::fs::metadata(&path)?;
    if metadata.is_dir() {
        return Ok(None);
    }
    // Opening a pipe would block, and reading it would take lines from its real reader.
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    if UNSUPPORTED_EXTENSIONS.iter().any(|extension| name.ends_with(extension)) {
        return Err(io::Error::other("only gzip compression is supported"));
    }
    let (file, is_compressed) = (File::open(path)?, name.ends_with(".gz"));
    let mut head = Vec::new();
    match is_compressed {
        true => MultiGzDecoder::new(&file).take(LINE_BYTES_MAX).read_to_end(&mut head)?,
        false => (&file).take(LINE_BYTES_MAX).read_to_end(&mut head)?,
    };
    let start_time = String::from_utf8_lossy(&head).lines().find_map(timestamp);
    Ok(start_time.map(|start_time| LogFile { name: name.to_owned(), file, is_compressed, start_time }))
}

impl Search<'_> {
    fn read_plain(&mut self, log: &LogFile) -> io::Result<()> {
        let length = log.file.metadata()?.len();
        let tail = read_at(&log.file, length.saturating_sub(LINE_BYTES_MAX), LINE_BYTES_MAX)?;
        let mut end_time =
            String::from_utf8_lossy(&tail).lines().rev().find_map(timestamp).unwrap_or(i64::MAX);
        for start in (0..length.div_ceil(BLOCK_BYTES)).rev().map(|block| block * BLOCK_BYTES) {
            if !self.should_read(log.start_time, end_time) {
                break;
            }
            let head = read_at(&log.file, start, LINE_BYTES_MAX)?;
            let start_time =
                String::from_utf8_lossy(&head).lines().find_map(timestamp).unwrap_or(log.start_time);
            if self.should_read(start_time, end_time) {
                let block = read_at(&log.file, start, BLOCK_BYTES + LINE_BYTES_MAX)?;
                self.bytes_left = self.bytes_left.saturating_sub(BLOCK_BYTES);
                String::from_utf8_lossy(lines_of_block(&block, start == 0))
                    .lines()
                    .rev()
                    .for_each(|it| self.add(it));
                self.trim();
            }
            end_time = start_time;
        }
        Ok(())
    }

    fn read_compressed(&mut self, log: &LogFile, end_time: i64) -> io::Result<()> {
        if !self.should_read(log.start_time, end_time) {
            return Ok(());
        }
        io::Seek::rewind(&mut &log.file)?;
        let (mut reader, mut line) = (BufReader::new(MultiGzDecoder::new(&log.file)), Vec::new());
        while self.bytes_left > 0 {
            line.clear();
            if reader.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
                return Ok(());
            }
            self.bytes_left = self.bytes_left.saturating_sub(line.len() as u64);
            self.add(&String::from_utf8_lossy(&line));
            if self.page.entries.len() > 2 * ENTRIES_MAX {
                self.trim();
            }
        }
        self.page.stopped_at = self.page.stopped_at.max(end_time);
        Ok(())
    }

    /// Whether lines between these times can add to the result. If only the size limit prevents it, that is recorded.
    fn should_read(&mut self, start_time: i64, end_time: i64) -> bool {
        let (start, end) = (start_time.saturating_sub(DISORDER_MS), end_time.saturating_add(DISORDER_MS));
        let is_needed = end_time > self.page.stopped_at && self.overlaps(start, end);
        if is_needed && self.bytes_left == 0 {
            self.page.stopped_at = end_time;
        }
        is_needed && self.bytes_left > 0
    }

    fn overlaps(&self, start: i64, end: i64) -> bool {
        self.query.ranges.iter().take(RANGES_MAX).any(|range| range.since <= end && start <= range.until)
    }

    fn add(&mut self, line: &str) {
        let Some(time) = timestamp(line).filter(|time| self.overlaps(*time, *time)) else { return };
        // Most lines are rejected here, which is far cheaper than parsing them.
        let (operations, resources) = (&self.query.operations, &self.resources);
        let has_operation = |name: &str| operations.is_empty() || operations.iter().any(|it| it == name);
        let has_resource = |name: &str| resources.is_empty() || resources.contains(name);
        if plain_field(line, "\"event\":\"") != Some("change")
            || !plain_field(line, "\"operation\":\"").is_some_and(has_operation)
            || !plain_field(line, "\"resource\":\"").is_none_or(has_resource)
        {
            return;
        }
        let Ok(line) = serde_json::from_str::<StoredLine>(line) else { return };
        let is_done = line.outcome == DONE;
        let is_unknown = line.outcome == UNKNOWN || line.outcome == ErrorCode::RequestTimedOut.name();
        let contains = |part: &str, texts: &[&String]| {
            part.is_empty() || texts.iter().any(|text| text.to_lowercase().contains(part))
        };
        let is_match = line.node == self.node.get()
            && (is_done || is_unknown)
            && !line.detail.ends_with(VALIDATE_ONLY)
            && has_resource(&line.resource)
            && contains(&self.name, &[&line.resource, &line.detail])
            && contains(&self.text, &[&line.who, &line.operation, &line.resource, &line.detail]);
        let StoredLine { who: principal, from: address, operation, resource, detail, .. } = line;
        let first_offset = line.metadata_offset.unwrap_or(-1);
        let entry =
            AuditEntry { time, principal, address, operation, resource, detail, is_done, first_offset };
        if is_match && (self.is_visible)(&entry) {
            self.page.entries.push(entry);
        }
    }

    /// Sorts the entries, removes those that a copied file repeats, and applies the limit.
    fn trim(&mut self) {
        fn key(it: &AuditEntry) -> (i64, &str, &str, &str, &str) {
            (-it.time, &it.resource, &it.operation, &it.detail, &it.principal)
        }
        let entries = &mut self.page.entries;
        entries.sort_by(|one, other| key(one).cmp(&key(other)));
        entries.dedup();
        if let Some(first_dropped) = entries.get(self.limit) {
            self.page.stopped_at = self.page.stopped_at.max(first_dropped.time);
            entries.truncate(self.limit);
        }
    }
}

/// Returns the complete lines that follow a line break in the block. `bytes` extends beyond the block by one line.
fn lines_of_block(bytes: &[u8], is_first: bool) -> &[u8] {
    let after_break = |from: usize| {
        let position = bytes.get(from..)?.iter().position(|byte| *byte == b'\n');
        position.map(|position| from + position + 1)
    };
    let start = if is_first { 0 } else { after_break(0).unwrap_or(bytes.len()) };
    let end = after_break(BLOCK_BYTES as usize).unwrap_or(bytes.len());
    bytes.get(start..end).unwrap_or_default()
}

fn read_at(file: &File, position: u64, length: u64) -> io::Result<Vec<u8>> {
    let (mut bytes, mut filled) = (vec![0; length as usize], 0);
    loop {
        match file.read_at(&mut bytes[filled..], position + filled as u64)? {
            0 => break,
            count => filled += count,
        }
    }
    bytes.truncate(filled);
    Ok(bytes)
}

/// Returns the time of a line. A quote in a user's text is escaped, so a part of a line never has one.
fn timestamp(line: &str) -> Option<i64> {
    let time = line.trim_start_matches('\u{feff}').strip_prefix(LINE_START)?.split_once(',')?.0;
    time.parse().ok().filter(|time| *time >= 0)
}

/// Returns the text after `key`, unless it has escapes.
fn plain_field<'a>(line: &'a str, key: &str) -> Option<&'a str> {
    let (value, _) = line.split_once(key)?.1.split_once('"')?;
    (!value.contains('\\')).then_some(value)
}

#[cfg(test)]
mod tests;
