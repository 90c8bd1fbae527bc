//! The file that stores profiles: JSON, accessible only to its owner.
//!
//! A change is made under a lock on the directory and replaces the file atomically, so concurrent commands lose
//! no profile and a crash leaves the old file.
//!
//! Invariants: no copy of the content is ever readable by others, and no error quotes it.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::{Value, json};

use crate::client_config::read_bounded;
use crate::failure::{CommandResult, Failure};

/// The properties of one profile.
pub type Profile = BTreeMap<String, String>;

/// The content of the file.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ProfileFile {
    /// The profile that applies if a command names no cluster.
    pub current: Option<String>,
    /// The profiles by name.
    pub profiles: BTreeMap<String, Profile>,
}

impl ProfileFile {
    /// Reads the file. A user without one has no profiles.
    pub fn load() -> CommandResult<Self> {
        path().map_or_else(|| Ok(Self::default()), |path| Self::read(&path))
    }

    /// Returns a profile, or an error that lists the existing ones.
    pub fn get(&self, name: &str) -> CommandResult<&Profile> {
        self.profiles.get(name).ok_or_else(|| {
            let advice = match self.profiles.is_empty() {
                true => "create it with `kastle profile create`".to_owned(),
                false => format!("use one of {}", Vec::from_iter(self.profiles.keys().cloned()).join(", ")),
            };
            Failure::usage(format!("cannot find profile {name}: it does not exist; {advice}"))
        })
    }

    /// Applies `change` to the latest content, and stores the result unless this is a dry run.
    pub fn update(dry_run: bool, change: &mut dyn FnMut(&mut Self) -> CommandResult) -> CommandResult {
        let path = path().ok_or_else(|| {
            Failure::usage("cannot store profiles: HOME is not set; set it, or set KASTLE_PROFILES_FILE")
        })?;
        if dry_run {
            return change(&mut Self::read(&path)?);
        }
        // Replace the target of a symbolic link, not the link.
        let path = fs::canonicalize(&path).or_else(|_| std::path::absolute(&path)).unwrap_or(path);
        let failure = |error: io::Error| {
            Failure::rejected(format!("cannot write {}: {error}; the profiles are unchanged", path.display()))
        };
        let dir = lock_dir(path.parent().unwrap_or(Path::new("/"))).map_err(failure)?;
        let mut content = Self::read(&path)?;
        change(&mut content)?;
        content.write(&path).map_err(failure)?;
        // The new file is in place. Some file systems cannot sync a directory.
        let _ = disk::os::sync_all(&dir);
        Ok(())
    }

    fn read(path: &Path) -> CommandResult<Self> {
        let shown = path.display();
        let failure = |cause: String| Failure::usage(format!("cannot read the profiles in {shown}: {cause}"));
        let metadata = match fs::metadata(path) {
            Ok(metadata) => metadata,
            // A service account often inherits a HOME that it cannot enter.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied
                ) =>
            {
                return Ok(Self::default());
            }
            Err(error) => return Err(failure(error.to_string())),
        };
        if !metadata.is_file() {
            return Err(failure("it is not a regular file".to_owned()));
        }
        if metadata.mode() & 0o077 != 0 {
            return Err(failure(format!("other users can access the file; run `chmod 600 {shown}`")));
        }
        let bytes = read_bounded(path).map_err(|error| failure(error.to_string()))?;
        Self::parse(&config::without_byte_order_mark(&bytes))
            .map_err(|cause| failure(format!("{cause}; correct the file, or move it away")))
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        if bytes.trim_ascii().is_empty() {
            return Ok(Self::default());
        }
        let root: Value = serde_json::from_slice(bytes)
            .map_err(|error| format!("invalid JSON at line {}, column {}", error.line(), error.column()))?;
        // serde would also read an array as the fields, and its errors quote the content.
        let content = Self::deserialize(&root).ok().filter(|_| root.is_object());
        content.ok_or_else(|| r#"expected {"current": NAME, "profiles": {NAME: {KEY: TEXT}}}"#.to_owned())
    }

    fn write(&self, path: &Path) -> io::Result<()> {
        let temporary = path.with_added_extension("tmp");
        // A file that a crash left behind may have other permissions.
        let _ = fs::remove_file(&temporary);
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
        let text = format!("{:#}\n", json!({"current": self.current, "profiles": self.profiles}));
        // Under sudo, the file must remain its user's.
        let owner = fs::metadata(path).ok().map(|old| old.uid());
        let written = fchown(&file, owner, None)
            .and_then(|()| file.write_all(text.as_bytes()))
            .and_then(|()| disk::os::sync_all(&file))
            .and_then(|()| fs::rename(&temporary, path));
        if written.is_err() {
            let _ = fs::remove_file(&temporary);
        }
        written
    }
}

/// Returns the file's path, or `None` for a user without a home directory.
fn path() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    variable("KASTLE_PROFILES_FILE").or_else(|| {
        let dir = variable("XDG_CONFIG_HOME").filter(|dir| dir.is_absolute());
        Some(dir.or_else(|| Some(variable("HOME")?.join(".config")))?.join("kastle/profiles.json"))
    })
}

/// Creates and locks a directory. The lock ends when the result is dropped.
fn lock_dir(path: &Path) -> io::Result<File> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    let dir = File::open(path)?;
    // NFS cannot lock a directory. A change is still atomic there.
    let _ = dir.lock();
    Ok(dir)
}

#[cfg(test)]
mod tests {
    use super::ProfileFile;

    #[test]
    fn accepts_only_the_documented_shape() {
        for text in ["", "{}", r#"{"current":null}"#, r#"{"current":"a","profiles":{"a":{"k":"v"}}}"#] {
            assert!(ProfileFile::parse(text.as_bytes()).is_ok(), "{text}");
        }
        for text in ["[]", r#"{"secret":1}"#, r#"{"profiles":null}"#, r#"{"profiles":{"a":"secret"}}"#] {
            let error = ProfileFile::parse(text.as_bytes()).err().expect(text);
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
