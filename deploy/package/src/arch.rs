//! The CPU architectures of the packages, and the tools that build and run their binaries.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
use clap::ValueEnum;

/// A CPU architecture. It is displayed with Rust's name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Arch {
    #[value(name = "x86_64")]
    X86_64,
    Aarch64,
}

impl Arch {
    /// Returns the build machine's architecture.
    pub fn native() -> Result<Self> {
        let found = Self::value_variants().iter().copied().find(|arch| arch.is_native());
        found.context("there are no packages for this machine's architecture; pass --arch")
    }

    /// Reads the architecture from the field `e_machine` of an ELF header.
    pub fn of_binary(path: &Path) -> Result<Self> {
        let mut header = Vec::new();
        File::open(path)
            .and_then(|file| file.take(20).read_to_end(&mut header))
            .with_context(|| format!("cannot read {}", path.display()))?;
        match header.strip_prefix(b"\x7fELF") {
            Some([.., 62, 0]) => Ok(Self::X86_64),
            Some([.., 183, 0]) => Ok(Self::Aarch64),
            _ => bail!("{} is not a Linux binary for x86_64 or aarch64", path.display()),
        }
    }

    pub fn is_native(self) -> bool {
        self.to_string() == std::env::consts::ARCH
    }

    /// The name in Debian packages, which container images use too.
    pub fn debian(self) -> &'static str {
        match self {
            Self::X86_64 => "amd64",
            Self::Aarch64 => "arm64",
        }
    }

    /// Rust's target triple.
    pub fn target(self) -> String {
        format!("{self}-unknown-linux-gnu")
    }

    /// Returns the name of a GNU tool for this architecture, such as `gcc`. Fails if it is not installed.
    pub fn tool(self, name: &str) -> Result<String> {
        let (tool, packages) = if self.is_native() {
            (name.to_owned(), "gcc".to_owned())
        } else {
            let packages = format!("gcc-{self}-linux-gnu libc6-dev-{}-cross", self.debian());
            (format!("{self}-linux-gnu-{name}"), packages.replace('_', "-"))
        };
        let output = Command::new(&tool).arg("--version").output();
        output.with_context(|| format!("cannot run {tool}; to get it: apt-get install {packages}"))?;
        Ok(tool)
    }

    /// Returns a command that runs `binary`, under qemu-user if the build machine cannot.
    pub fn command(self, binary: &Path) -> Command {
        if self.is_native() {
            return Command::new(binary);
        }
        let mut command = Command::new(format!("qemu-{self}"));
        command.arg(binary);
        command
    }
}

impl fmt::Display for Arch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::X86_64 => "x86_64",
            Self::Aarch64 => "aarch64",
        })
    }
}
