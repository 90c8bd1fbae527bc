//! Finds or builds the `kastle` binary that the nodes run.
//!
//! Measurements use the binary that is shipped: the `dist` profile, with the package built on its own.
//!
//! Tests use the debug binary. They start Cargo only if a source file is newer, because each test process would wait
//! for its lock. For a release binary, Cargo always decides whether to rebuild.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::SystemTime;

use anyhow::{Context, Result};

/// The files and directories of the workspace that the binary is built from.
const SOURCES: [&str; 4] = ["crates", "Cargo.toml", "Cargo.lock", "rust-toolchain.toml"];

/// Returns the path in `KASTLE_BINARY`, or else the binary of this build, which is built first if necessary.
pub fn binary() -> Result<&'static Path> {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    if let Some(path) = BINARY.get() {
        return Ok(path);
    }
    let path = match std::env::var_os("KASTLE_BINARY") {
        Some(path) => path.into(),
        None => find_or_build(&std::env::current_exe()?)?,
    };
    Ok(BINARY.get_or_init(|| path))
}

/// Returns `name` if it is the path of a binary, or else a debug build of that commit.
pub fn released_binary(name: &str) -> Result<PathBuf> {
    let target = || Ok(profile_dir(&std::env::current_exe()?)?.with_file_name(""));
    needs::binary::baseline(name, target, |checkout, target| needs::binary::build(checkout, "dev", target))
}

fn profile_dir(current_exe: &Path) -> Result<&Path> {
    let dir = current_exe.ancestors().find(|path| path.ends_with("debug") || path.ends_with("release"));
    dir.context("tests and tools must run from cargo's target directory")
}

fn find_or_build(current_exe: &Path) -> Result<PathBuf> {
    let target = profile_dir(current_exe)?;
    let is_release = target.ends_with("release");
    let targets = target.parent().context("the profile directory has no parent")?;
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let binary = target.join("kastle");
    if !is_release && is_up_to_date(&workspace, &binary) {
        return Ok(binary);
    }
    needs::binary::build(&workspace, if is_release { "dist" } else { "dev" }, targets)
}

/// Whether the binary exists and is at least as new as all its sources. A source that was saved during the
/// build is not detected.
fn is_up_to_date(workspace: &Path, binary: &Path) -> bool {
    let sources = SOURCES.map(|name| workspace.join(name));
    modified_time(binary).is_some_and(|built| sources.iter().all(|path| is_older(path, built)))
}

/// Whether a file, or every file in a directory, was last modified no later than `built`.
fn is_older(path: &Path, built: SystemTime) -> bool {
    if !path.is_dir() {
        return modified_time(path).is_some_and(|modified| modified <= built);
    }
    let Ok(mut entries) = fs::read_dir(path) else { return false };
    entries.all(|entry| {
        entry.is_ok_and(|entry| {
            let is_tests = entry.file_name() == "tests";
            is_tests || is_older(&entry.path(), built)
        })
    })
}

fn modified_time(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|metadata| metadata.modified()).ok()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;
    use std::time::{Duration, SystemTime};

    use super::{SOURCES, is_up_to_date};

    /// Checks whether the binary is up to date if the source `saved` was modified `age_seconds` before the
    /// build.
    fn check(saved: &str, age_seconds: i64, expected: bool) {
        let dir = tempfile::tempdir().expect("a directory");
        let touch = |name: &str, modified: SystemTime| {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().expect("within the directory")).expect("a directory");
            fs::write(&path, "x").expect("a file");
            fs::File::options()
                .write(true)
                .open(&path)
                .and_then(|file| file.set_modified(modified))
                .expect("a time");
            path
        };
        let now = SystemTime::now();
        let built = now + Duration::from_secs(3600);
        for name in SOURCES {
            touch(&if name.contains('.') { name.to_owned() } else { format!("{name}/a.rs") }, now);
        }
        let shift = Duration::from_secs(age_seconds.unsigned_abs());
        touch(saved, if age_seconds < 0 { built + shift } else { built - shift });
        let binary = touch("target/kastle", built);
        assert_eq!(is_up_to_date(dir.path(), &binary), expected, "{saved}: {age_seconds} s");
    }

    #[test]
    fn the_binary_is_reused_unless_a_source_is_newer() {
        check("crates/foundation/log/src/disk/real.rs", 10, true);
        check("crates/foundation/log/src/disk/real.rs", 0, true);
        check("crates/foundation/log/src/disk/real.rs", -10, false);
        check("Cargo.lock", -10, false);
        // Tests are not part of the binary.
        check("crates/foundation/log/src/partition/tests/cut.rs", -10, true);
        assert!(!is_up_to_date(Path::new("/nowhere"), Path::new("/nowhere/kastle")));
    }
}
