//! Cleans up the `.deleted`, `.cleaned` and `.swap` files that a crash left in a partition directory.
//!
//! Kafka's cleaner writes a segment as `.cleaned`, renames it to `.swap` when it is complete, renames the
//! replaced segments to `.deleted`, and removes the `.swap` suffix. A swap must therefore be completed, since
//! the replaced segments may already be gone. The exception is an interrupted segment split (KAFKA-6264):
//! `.swap` files at or after the first `.cleaned` file are incomplete, and the original segments still exist.
//!
//! During a migration, the files that hold records go to the [trash](crate::trash).

use std::path::Path;

use disk::{DirEntry, Disk, OpenMode};
use model::Offset;

use crate::error::LogError;
use crate::segment::{BatchCursor, CLEANED_SUFFIX, DELETED_SUFFIX, LOG_SUFFIX, SWAP_SUFFIX};
use crate::trash::{LogTrash, remove};

/// Removes temporary files and completes interrupted swaps. Returns the resulting directory listing.
pub(super) fn clean_up(disk: &dyn Disk, dir: &Path, trash: &LogTrash) -> Result<Vec<DirEntry>, LogError> {
    let names = disk.list(dir).map_err(LogError::io("list", dir))?;
    let is_temporary =
        |name: &str| [DELETED_SUFFIX, CLEANED_SUFFIX, SWAP_SUFFIX].iter().any(|it| name.ends_with(it));
    if !names.iter().any(|entry| !entry.is_dir && is_temporary(&entry.name)) {
        return Ok(names);
    }
    let first_cleaned = with_suffix(&names, CLEANED_SUFFIX).map(|(_, base)| base).min();
    let is_complete = |base: Offset| first_cleaned.is_none_or(|cleaned| base < cleaned);
    // The `.cleaned` files go last. Without them, an incomplete swap would look complete after a crash.
    let incomplete: Vec<_> =
        with_suffix(&names, SWAP_SUFFIX).filter(|&(_, base)| !is_complete(base)).collect();
    remove_all(disk, dir, incomplete.iter().map(|(name, _)| *name), trash)?;
    if !incomplete.is_empty() {
        disk.sync_dir(dir).map_err(LogError::io("sync", dir))?;
    }
    let leftovers = with_suffix(&names, DELETED_SUFFIX).chain(with_suffix(&names, CLEANED_SUFFIX));
    remove_all(disk, dir, leftovers.map(|(name, _)| name), trash)?;
    let swaps: Vec<&str> = with_suffix(&names, SWAP_SUFFIX)
        .filter(|&(_, base)| is_complete(base))
        .map(|(name, _)| name)
        .collect();
    if !swaps.is_empty() {
        complete_swaps(disk, dir, &names, &swaps, trash)?;
    }
    disk.list(dir).map_err(LogError::io("list", dir))
}

/// Replaces all segments in the offset range of the `.swap` files with those files.
fn complete_swaps(
    disk: &dyn Disk,
    dir: &Path,
    names: &[DirEntry],
    swaps: &[&str],
    trash: &LogTrash,
) -> Result<(), LogError> {
    let mut ranges = Vec::new();
    for name in swaps.iter().filter(|name| name.trim_end_matches(SWAP_SUFFIX).ends_with(LOG_SUFFIX)) {
        let Some(base) = parse_base_offset(name) else { continue };
        // Even an empty file replaces the segment of its name.
        ranges.push(base..end_offset_of(disk, &dir.join(name), base)?.max(base.next()));
    }
    let mut replaced = Vec::new();
    for entry in names.iter().filter(|entry| !entry.is_dir) {
        let is_plain =
            ![DELETED_SUFFIX, CLEANED_SUFFIX, SWAP_SUFFIX].iter().any(|it| entry.name.ends_with(it));
        let is_segment_file =
            [LOG_SUFFIX, ".index", ".timeindex", ".txnindex"].iter().any(|it| entry.name.ends_with(it));
        if is_plain
            && is_segment_file
            && parse_base_offset(&entry.name)
                .is_some_and(|base| ranges.iter().any(|range| range.contains(&base)))
        {
            replaced.push(entry.name.as_str());
        }
    }
    remove_all(disk, dir, replaced.into_iter(), trash)?;
    for name in swaps {
        let path = dir.join(name);
        let to = dir.join(name.trim_end_matches(SWAP_SUFFIX));
        disk.rename(&path, &to).map_err(LogError::io("rename", &path))?;
    }
    disk.sync_dir(dir).map_err(LogError::io("sync", dir))
}

/// Returns the offset after the last complete batch of a file.
fn end_offset_of(disk: &dyn Disk, path: &Path, base: Offset) -> Result<Offset, LogError> {
    let file = disk.open(path, OpenMode::Read).map_err(LogError::io("open", path))?;
    let len = file.len().map_err(LogError::io("stat", path))?;
    let mut cursor = BatchCursor::new(file, 0, u32::try_from(len).unwrap_or(u32::MAX));
    let mut end = base;
    while let Ok(Some(file_batch)) = cursor.next() {
        end = end.max(file_batch.header.next_offset());
    }
    Ok(end)
}

/// Returns the files with `suffix`, each with the base offset in its name.
fn with_suffix<'a>(names: &'a [DirEntry], suffix: &'a str) -> impl Iterator<Item = (&'a str, Offset)> {
    let files = names.iter().filter(move |entry| !entry.is_dir && entry.name.ends_with(suffix));
    files.filter_map(|entry| Some((entry.name.as_str(), parse_base_offset(&entry.name)?)))
}

fn parse_base_offset(name: &str) -> Option<Offset> {
    let digits = name.split('.').next().filter(|digits| digits.len() == 20)?;
    digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok().map(Offset::new)).flatten()
}

fn remove_all<'a>(
    disk: &dyn Disk,
    dir: &Path,
    names: impl Iterator<Item = &'a str>,
    trash: &LogTrash,
) -> Result<(), LogError> {
    let names: Vec<String> = names.map(str::to_owned).collect();
    let clearance =
        trash.clear_leftovers(dir, &names).map_err(LogError::io("move files to the trash from", dir))?;
    let mut paths = names.iter().map(|name| dir.join(name));
    paths
        .try_for_each(|path| remove::leftover(disk, &path, &clearance).map_err(LogError::io("remove", &path)))
}
