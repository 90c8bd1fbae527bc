//! Builds the packages of this checkout into one directory, for the machine's own processor.
//!
//! ```text
//! cargo run -p kastle-package                     target/packages/: tar archive, Debian package, image, SHA256SUMS
//! ```
//!
//! The same commit gives the same bytes: every file has the commit's time, no path of this machine is in it.

mod archive;
mod binary;
mod debian;
mod image;
mod licences;

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Parser;
use sha2::{Digest, Sha256};

use crate::archive::Entry;

#[derive(Parser)]
struct Arguments {
    /// Cargo's profile: `dist` and `release` are the same.
    #[arg(long, default_value = "dist")]
    profile: String,
    /// Package this binary instead of building one.
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Where to.
    #[arg(long, value_name = "DIR", default_value = "target/packages")]
    out: PathBuf,
}

/// What every package is made of.
struct Release {
    /// As in the manifest.
    version: String,
    /// As Rust names it: `x86_64`, `aarch64`.
    arch: &'static str,
    /// The commit's time, in seconds since 1970.
    time: u64,
    /// `kastle` itself.
    binary: Vec<u8>,
    /// Licence texts of what is linked into it.
    licences: Vec<u8>,
    /// Manual pages and completions.
    manual: Vec<Entry>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize()?;
    let out = root.join(&arguments.out);
    fs::create_dir_all(&out)?;
    // Held to the end: whoever wants the packages meanwhile waits for it.
    let building = File::create(out.join(".building"))?;
    building.lock()?;
    let binary = match arguments.binary {
        Some(binary) => binary,
        None => binary::build(&root, &arguments.profile)?,
    };
    let release = Release {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        arch: std::env::consts::ARCH,
        time: binary::commit_time(&root)?,
        licences: licences::collect(&root)?,
        manual: binary::manual(&binary)?,
        binary: fs::read(&binary)?,
    };
    let packages =
        [archive::package(&release, &root)?, debian::package(&release, &root)?, image::package(&release)?];
    let mut sums = String::new();
    for (name, bytes) in &packages {
        fs::write(out.join(name), bytes).with_context(|| format!("cannot write {name}"))?;
        let sum = Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        println!("{:>9.1} MB  {}", bytes.len() as f64 / 1e6, out.join(name).display());
        sums.push_str(&format!("{sum}  {name}\n"));
    }
    fs::write(out.join("SHA256SUMS"), sums)?;
    Ok(())
}
