//! Builds the Linux packages of this checkout. `docs/start/install.md` lists the files.
//!
//! The operator and each foreign architecture get a subdirectory, so that a pattern such as `kastle-*.image.tar`
//! matches one file. Builds are reproducible: no file contains the time of the build or a local path.

mod arch;
mod archive;
mod binary;
mod certificates;
mod debian;
mod image;
mod licenses;
mod oci;
mod training;
mod wheel;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;

use crate::arch::Arch;
use crate::archive::sha256;

/// The version of all packages.
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The node's Cargo package, binary and image.
const NODE: &str = "kastle";
/// The operator's Cargo package, binary and image.
const OPERATOR: &str = "kastle-operator";

#[derive(Parser)]
struct Arguments {
    /// Build with this Cargo profile. `release` and `smoke` build faster, and are for tests.
    #[arg(long, default_value = "dist")]
    profile: String,
    /// Build for this architecture instead of this machine's. Can be repeated.
    #[arg(long, conflicts_with = "binary")]
    arch: Vec<Arch>,
    /// Package this static binary instead of building one. Can be given once per architecture. The operator's image
    /// then needs --operator-binary.
    #[arg(long, value_name = "FILE")]
    binary: Vec<PathBuf>,
    /// Package this operator, with any shared libraries, instead of building one. Can be given once per architecture.
    #[arg(long, value_name = "FILE")]
    operator_binary: Vec<PathBuf>,
    /// Train a profile with the benchmark, and optimize the node for this machine's architecture with it.
    #[arg(long, conflicts_with_all = ["binary", "pgo_profile"])]
    train: bool,
    /// Optimize that node with the `.profdata` file of an earlier --train, to reproduce its packages.
    #[arg(long, value_name = "FILE", conflicts_with = "binary")]
    pgo_profile: Option<PathBuf>,
    /// Write the packages to this directory.
    #[arg(long, value_name = "DIR", default_value = "target/packages")]
    out: PathBuf,
}

/// The binaries of one program.
type Binaries = BTreeMap<Arch, PathBuf>;

/// The contents that the packages of one program and architecture share.
struct Release {
    arch: Arch,
    /// The commit's time, in seconds since 1970.
    time: u64,
    /// The executable, without symbols.
    binary: Vec<u8>,
    /// License texts of the linked crates.
    licenses: Vec<u8>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    ensure!(
        cfg!(target_os = "linux"),
        "the packages can be built only on Linux; on this system, run `cargo install --locked --path crates/cli`"
    );
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize()?;
    let out = root.join(&arguments.out);
    fs::create_dir_all(&out)?;
    // Held until exit. Tests take this lock to wait for the packages.
    let building = File::create(out.join(".building"))?;
    building.lock()?;
    let time = binary::commit_time(&root)?;
    let (mut nodes, mut operators) = (by_arch(&arguments.binary)?, by_arch(&arguments.operator_binary)?);
    let mut to_build = arguments.arch;
    if to_build.is_empty() && nodes.is_empty() {
        to_build.push(Arch::native()?);
    }
    // Reports a missing toolchain before the first long build.
    for arch in &to_build {
        arch.tool("objcopy")?;
    }
    let mut packager = Packager { root: root.clone(), time, sums: BTreeMap::new() };
    if arguments.train || arguments.pgo_profile.is_some() {
        let arch = Arch::native()?;
        ensure!(
            to_build.contains(&arch),
            "a profile applies only to this machine's architecture; add --arch {arch}"
        );
        let counts = match &arguments.pgo_profile {
            Some(path) => fs::read(path).with_context(|| format!("cannot read {}", path.display()))?,
            None => training::train(&root, &arguments.profile)?,
        };
        let name = format!("{NODE}-{VERSION}-linux-{arch}.profdata");
        let flags = format!("-C profile-use={}", out.join(&name).display());
        packager.write(&out, (name, counts))?;
        nodes.insert(arch, binary::build(&root, &arguments.profile, NODE, arch, &flags)?);
    }
    for (program, binaries) in [(NODE, &mut nodes), (OPERATOR, &mut operators)] {
        let missing: Vec<Arch> =
            to_build.iter().copied().filter(|arch| !binaries.contains_key(arch)).collect();
        for arch in missing {
            binaries.insert(arch, binary::build(&root, &arguments.profile, program, arch, "")?);
        }
    }
    packager.package_node(&nodes, &out)?;
    if !operators.is_empty() {
        packager.package_operator(&operators, &out.join("operator"))?;
    }
    Ok(())
}

fn by_arch(paths: &[PathBuf]) -> Result<Binaries> {
    let mut binaries = Binaries::new();
    for path in paths {
        let arch = Arch::of_binary(path)?;
        if let Some(other) = binaries.insert(arch, path.canonicalize()?) {
            bail!("{} and {} are both for {arch}; pass one of them", other.display(), path.display());
        }
    }
    Ok(binaries)
}

/// Writes packages and their checksums.
struct Packager {
    /// The checkout.
    root: PathBuf,
    /// The commit's time, in seconds since 1970.
    time: u64,
    /// The text of each directory's `SHA256SUMS`.
    sums: BTreeMap<PathBuf, String>,
}

impl Packager {
    fn package_node(&mut self, binaries: &Binaries, out: &Path) -> Result<()> {
        // The manual is the same for all architectures, and a native binary needs no emulator.
        let (arch, path) = binaries.iter().max_by_key(|(arch, _)| arch.is_native()).context("no binary")?;
        let manual = binary::manual(path, *arch)?;
        let mut images = Vec::new();
        for (&arch, path) in binaries {
            let dir = directory(out, arch);
            let release = self.prepare(NODE, arch, path, &dir)?;
            self.write(&dir, archive::package(&release, &manual, &self.root)?)?;
            self.write(&dir, debian::package(&release, &manual, &self.root)?)?;
            self.write(&dir, wheel::package(&release, &self.root)?)?;
            let image = image::node(&release, licenses::for_crate(&self.root, certificates::SOURCE, arch)?)?;
            self.write(&dir, image.package(NODE, self.time)?)?;
            images.push(image);
        }
        self.write(out, oci::package(NODE, images, self.time)?)
    }

    fn package_operator(&mut self, binaries: &Binaries, out: &Path) -> Result<()> {
        let mut images = Vec::new();
        for (&arch, path) in binaries {
            let dir = directory(out, arch);
            let image =
                image::operator(&self.prepare(OPERATOR, arch, path, &dir)?, binary::shared_libraries(path)?)?;
            self.write(&dir, image.package(OPERATOR, self.time)?)?;
            images.push(image);
        }
        self.write(out, oci::package(OPERATOR, images, self.time)?)
    }

    /// Writes the symbols of a binary to `dir`, and returns the contents of its packages.
    fn prepare(&mut self, program: &str, arch: Arch, path: &Path, dir: &Path) -> Result<Release> {
        let name = format!("{program}-{VERSION}-linux-{arch}.debug");
        let (binary, symbols) = binary::split_symbols(path, arch, &name)?;
        self.write(dir, (name, symbols))?;
        Ok(Release { arch, time: self.time, binary, licenses: licenses::collect(&self.root, program, arch)? })
    }

    fn write(&mut self, dir: &Path, (name, bytes): (String, Vec<u8>)) -> Result<()> {
        let path = dir.join(&name);
        let sums = self.sums.entry(dir.to_owned()).or_default();
        sums.push_str(&format!("{}  {name}\n", sha256(&bytes)));
        fs::create_dir_all(dir)
            .and_then(|()| fs::write(&path, &bytes))
            .and_then(|()| fs::write(dir.join("SHA256SUMS"), sums))
            .with_context(|| format!("cannot write {}", path.display()))?;
        println!("{:>9.1} MB  {}", bytes.len() as f64 / 1e6, path.display());
        Ok(())
    }
}

fn directory(out: &Path, arch: Arch) -> PathBuf {
    if arch.is_native() { out.to_owned() } else { out.join(arch.to_string()) }
}
