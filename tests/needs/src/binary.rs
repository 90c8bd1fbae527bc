//! The `kastle` binary of a checkout, built by itself: with the workspace it would have the features of every other
//! package too, and the simulation's switch for planted bugs among them.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Builds it with one of Cargo's profiles into the directory `target`; says where it lies.
pub fn build(checkout: &Path, profile: &str, target: &Path) -> Result<PathBuf> {
    let status = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(["build", "--profile", profile, "--locked", "--package", "kastle", "--target-dir"])
        .arg(target)
        // Line tables change no code, and take long to link.
        .env("CARGO_PROFILE_RELEASE_DEBUG", "false")
        .current_dir(checkout)
        .status()
        .context("cannot run cargo")?;
    ensure!(status.success(), "cargo could not build kastle in {}", checkout.display());
    Ok(target.join(if profile == "dev" { "debug" } else { profile }).join("kastle"))
}
