//! Records the profile for profile-guided optimization, by running the benchmark on an instrumented node.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::NODE;
use crate::arch::Arch;
use crate::binary::{self, run};

/// Code that none of these scenarios runs is optimized for size, so they include background work and recovery.
const SCENARIOS: &str = "produce-64k produce-1 produce-100p-1 produce-1-idempotent produce-1-txn connections-1000 \
    quota-default fetch-hot fetch-cold txn-50 offset- three-12p three-1-all latency beside-compaction beside-upload \
    create-1000 restart-clean group- tls-fetch production";

/// Builds an instrumented node for this machine, runs the scenarios, and returns the merged profile.
pub fn train(root: &Path, cargo_profile: &str) -> Result<Vec<u8>> {
    let (profdata, dir) = (llvm_profdata(root)?, tempfile::tempdir()?);
    let node = binary::build(root, cargo_profile, NODE, Arch::native()?, "-C profile-generate")?;
    let status = binary::cargo(root)
        .args(["run", "--locked", "--release", "--package", "kastle-side-by-side", "--"])
        .args(["--servers", "kastle", "--short", "--warm-up-max", "1", "--touch-gib", "0"])
        .args(SCENARIOS.split(' ').flat_map(|name| ["--scenario", name]))
        .env("KASTLE_BINARY", node)
        // With `%m`, all nodes add their counts to one file.
        .env("LLVM_PROFILE_FILE", dir.path().join("%m.profraw"))
        .stdout(Stdio::null())
        .status()
        .context("cannot run cargo")?;
    ensure!(status.success(), "the benchmark failed, so the profile would be incomplete");
    let merged = tempfile::NamedTempFile::new()?;
    run(Command::new(profdata).args(["merge", "--output"]).args([merged.path(), dir.path()]))?;
    Ok(fs::read(merged)?)
}

/// Returns the `llvm-profdata` of the compiler, because the format depends on the version of LLVM.
fn llvm_profdata(root: &Path) -> Result<PathBuf> {
    let libraries = run(Command::new("rustc").args(["--print", "target-libdir"]).current_dir(root))?;
    let path = Path::new(str::from_utf8(&libraries)?.trim()).with_file_name("bin/llvm-profdata");
    ensure!(path.exists(), "training needs llvm-profdata; run `rustup component add llvm-tools`");
    Ok(path)
}
