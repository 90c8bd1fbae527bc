//! Builds the Kastle binaries to measure: this checkout, and another commit for comparison.
//!
//! Each is built like the released packages. In particular it is built on its own, because a workspace build
//! would enable the simulation's features.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Returns the binary in `KASTLE_BINARY`, or builds this checkout.
pub fn current() -> Result<PathBuf> {
    match std::env::var_os("KASTLE_BINARY") {
        Some(path) => Ok(path.into()),
        None => build(&workspace(), &target()?),
    }
}

/// Returns `name` if it is the path of a binary, or else builds that commit. The build is cached for the next
/// run.
pub fn baseline(name: &str) -> Result<PathBuf> {
    needs::binary::baseline(name, target, build)
}

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn target() -> Result<PathBuf> {
    let current_exe = std::env::current_exe()?;
    let target = current_exe.ancestors().find(|path| path.ends_with("release")).and_then(Path::parent);
    target
        .map(Path::to_owned)
        .context("this program is not in target/release; run it with cargo run --release")
}

fn build(checkout: &Path, target: &Path) -> Result<PathBuf> {
    // In a commit without the `dist` profile, `release` is the fully optimized one.
    let has_dist = fs::read_to_string(checkout.join("Cargo.toml"))?.contains("[profile.dist]");
    let profile = if has_dist { "dist" } else { "release" };
    eprintln!("building {}", checkout.display());
    needs::binary::build(checkout, profile, target)
}
