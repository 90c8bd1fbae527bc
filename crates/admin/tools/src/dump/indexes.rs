//! Dumps offset and time indexes.
//!
//! Entries are decoded directly, because the `log` crate's reader skips invalid ones and a dump must show
//! them.

use std::fs::File;
use std::io::{BufReader, Read, Write};
use std::path::Path;

use log::index::{IndexEntry, OffsetEntry, TimeEntry};
use serde_json::json;

use crate::dump::{DumpError, DumpWriter};

pub fn dump_offset_index<W: Write>(path: &Path, out: &mut DumpWriter<W>) -> Result<(), DumpError> {
    let base = base_offset(path);
    dump_entries::<OffsetEntry, W>(path, out, |entry| {
        let offset = base + i64::from(entry.offset);
        let text = format!("offset={offset} position={}", entry.position);
        (text, json!({"type": "index", "offset": offset, "position": entry.position}))
    })
}

pub fn dump_time_index<W: Write>(path: &Path, out: &mut DumpWriter<W>) -> Result<(), DumpError> {
    let base = base_offset(path);
    dump_entries::<TimeEntry, W>(path, out, |entry| {
        let (timestamp, offset) = (entry.timestamp.get(), base + i64::from(entry.offset));
        let text = format!("timestamp={timestamp} offset={offset}");
        (text, json!({"type": "timeindex", "timestamp": timestamp, "offset": offset}))
    })
}

/// Parses the base offset from the file name.
fn base_offset(path: &Path) -> i64 {
    let digits = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    digits.split('.').next().and_then(|digits| digits.parse().ok()).unwrap_or(0)
}

fn dump_entries<E: IndexEntry, W: Write>(
    path: &Path,
    out: &mut DumpWriter<W>,
    show: impl Fn(&E) -> (String, serde_json::Value),
) -> Result<(), DumpError> {
    let mut file = BufReader::new(File::open(path)?);
    let mut bytes = Vec::with_capacity(E::BYTES);
    let mut previous: Option<E> = None;
    let mut number = 0_u64;
    loop {
        bytes.clear();
        (&mut file).take(E::BYTES as u64).read_to_end(&mut bytes)?;
        if bytes.len() < E::BYTES {
            break;
        }
        // A preallocated index ends with zeros. Only the first entry can legitimately be all zeros.
        if number > 0 && bytes.iter().all(|&byte| byte == 0) {
            return Ok(());
        }
        let entry = E::read(&bytes);
        let (text, object) = show(&entry);
        out.item(2, &text, &object)?;
        if previous.is_some_and(|previous| !entry.follows(&previous)) {
            return Err(DumpError::Corrupt(format!("entry {number} is out of order")));
        }
        previous = Some(entry);
        number += 1;
    }
    match bytes.len() {
        0 => Ok(()),
        trailing => Err(DumpError::Corrupt(format!(
            "{trailing} trailing bytes after entry {number}; an entry has {} bytes",
            E::BYTES
        ))),
    }
}
