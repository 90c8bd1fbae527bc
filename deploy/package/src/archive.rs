//! Reproducible tar archives, and the release tarball.

use std::fs;
use std::path::Path;

use anyhow::Result;
use flate2::Compression;
use flate2::write::GzEncoder;
use sha2::{Digest, Sha256};

use crate::{Release, VERSION};

/// A file, or a directory if the path ends in `/`.
#[derive(Clone)]
pub struct Entry {
    /// Relative to the archive's root.
    pub path: String,
    /// Empty for a directory.
    pub content: Vec<u8>,
    /// Permissions.
    pub mode: u32,
    /// User ID. The group is always root.
    pub owner: u64,
}

impl Entry {
    /// A world-readable file.
    pub fn file(path: impl Into<String>, content: impl Into<Vec<u8>>) -> Self {
        Self { path: path.into(), content: content.into(), mode: 0o644, owner: 0 }
    }

    /// An executable file.
    pub fn program(path: impl Into<String>, content: impl Into<Vec<u8>>) -> Self {
        Self { mode: 0o755, ..Self::file(path, content) }
    }

    /// A file that may contain passwords: not world-readable.
    pub fn config(path: impl Into<String>, content: impl Into<Vec<u8>>) -> Self {
        Self { mode: 0o640, ..Self::file(path, content) }
    }

    /// An empty directory.
    pub fn directory(path: &str, mode: u32, owner: u64) -> Self {
        Self { path: path.to_owned(), content: Vec::new(), mode, owner }
    }
}

/// Builds a tar archive of the entries and their parent directories.
pub fn tar(entries: &[Entry], time: u64) -> Result<Vec<u8>> {
    let mut all = entries.to_vec();
    for entry in entries {
        let parents = entry.path.trim_end_matches('/').match_indices('/').map(|(at, _)| &entry.path[..=at]);
        for parent in parents {
            if !all.iter().any(|known| known.path == parent) {
                all.push(Entry::directory(parent, 0o755, 0));
            }
        }
    }
    all.sort_by(|a, b| a.path.cmp(&b.path));
    let mut archive = tar::Builder::new(Vec::new());
    for entry in &all {
        let mut header = tar::Header::new_gnu();
        let is_directory = entry.path.ends_with('/');
        header.set_entry_type(if is_directory { tar::EntryType::Directory } else { tar::EntryType::Regular });
        header.set_size(entry.content.len() as u64);
        header.set_mode(entry.mode);
        header.set_uid(entry.owner);
        header.set_gid(0);
        header.set_mtime(time);
        archive.append_data(&mut header, &entry.path, entry.content.as_slice())?;
    }
    Ok(archive.into_inner()?)
}

/// Compresses without a file name or timestamp in the header.
pub fn gzip(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    std::io::Write::write_all(&mut encoder, bytes)?;
    Ok(encoder.finish()?)
}

/// Returns the SHA-256 digest in hexadecimal.
pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// Builds `kastle-VERSION-linux-ARCH.tar.gz` with the binary, manual pages, a configuration and the systemd unit.
pub fn package(release: &Release, manual: &[Entry], root: &Path) -> Result<(String, Vec<u8>)> {
    let name = format!("kastle-{VERSION}-linux-{}", release.arch);
    let mut entries = vec![
        Entry::program("kastle", release.binary.clone()),
        Entry::file("LICENSE", fs::read(root.join("LICENSE"))?),
        Entry::file("THIRD-PARTY-LICENSES", release.licenses.clone()),
        Entry::config("server.properties", fs::read(root.join("deploy/server.properties"))?),
        Entry::file("kastle.service", fs::read(root.join("deploy/systemd/kastle.service"))?),
    ];
    entries.extend_from_slice(manual);
    for entry in &mut entries {
        entry.path = format!("{name}/{}", entry.path);
    }
    Ok((format!("{name}.tar.gz"), gzip(&tar(&entries, release.time)?)?))
}

#[cfg(test)]
mod tests {
    use super::{Entry, tar};

    #[test]
    fn entries_are_sorted_and_parent_directories_are_added() {
        let [one, two] = [Entry::file("a/b/c", "1"), Entry::program("a/d", "2")];
        let archive = tar(&[one.clone(), two.clone()], 7).expect("valid entries");
        assert_eq!(archive, tar(&[two, one], 7).expect("valid entries"));
        let mut reader = tar::Archive::new(archive.as_slice());
        let paths: Vec<String> = reader
            .entries()
            .expect("an archive")
            .map(|entry| entry.and_then(|entry| Ok(entry.path()?.display().to_string())).expect("an entry"))
            .collect();
        assert_eq!(paths, ["a/", "a/b/", "a/b/c", "a/d"]);
    }
}
