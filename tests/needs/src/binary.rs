//! Builds the `kastle` binary on its own. A workspace build would enable the features of all other packages,
//! such as those that librdkafka needs. The `dev` binary has the features of the tests, to reuse their build.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Builds the binary with a Cargo profile into `target`, and returns its path.
pub fn build(checkout: &Path, profile: &str, target: &Path) -> Result<PathBuf> {
    let status = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(["build", "--profile", profile, "--locked", "--package", "kastle", "--target-dir"])
        .arg(target)
        .args(
            (profile == "dev" && checkout.join("tests/features").is_dir())
                .then_some("--features=test-features"),
        )
        // Line tables do not affect the code and are slow to link.
        .env("CARGO_PROFILE_RELEASE_DEBUG", "false")
        .current_dir(checkout)
        .status()
        .context("cannot run cargo")?;
    ensure!(status.success(), "cargo could not build kastle in {}", checkout.display());
    Ok(target.join(if profile == "dev" { "debug" } else { profile }).join("kastle"))
}
