//! What an optimised build has beyond its code: the commit and day that `kastle --version` says, and a link that makes it small.
//!
//! The linker's flags stand here because `cargo install --git` reads no `.cargo/config.toml` of what it installs.
//! Unoptimised builds have neither: they need not be linked anew after each commit.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

/// Together they take a tenth off the binary: functions of equal code become one, and the addresses that a start has to
/// adjust are written in fewer bytes. GNU's ld lacks the first, glibc before 2.36 the second.
const SMALLER: [&str; 2] = ["-Wl,--icf=all", "-Wl,-z,pack-relative-relocs"];

fn main() {
    let version = env::var("CARGO_PKG_VERSION").expect("cargo sets it");
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let commit = if is_release { commit() } else { Some("unoptimised build".to_owned()) };
    let commit = commit.map(|commit| format!(" ({commit})")).unwrap_or_default();
    println!("cargo::rustc-env=KASTLE_VERSION={version}{commit}");
    println!("cargo::rerun-if-changed=build.rs");
    for flag in SMALLER.into_iter().filter(|flag| is_release && try_link(flag).is_some()) {
        println!("cargo::rustc-link-arg-bins={flag}");
    }
}

/// Links an empty program as the binary will be, with `flag`, and runs it. `None` where either fails, and in a build for
/// another machine, where nothing can be tried.
fn try_link(flag: &str) -> Option<()> {
    let target = env::var("TARGET").ok().filter(|target| env::var("HOST").as_ref() == Ok(target))?;
    let out = env::var_os("OUT_DIR")?;
    let (source, program) = (Path::new(&out).join("empty.rs"), Path::new(&out).join("empty"));
    fs::write(&source, "fn main() {}").ok()?;
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.arg(source).arg("-o").arg(&program).args(["--target", &target, &format!("-Clink-arg={flag}")]);
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    rustc.args(env::var("CARGO_ENCODED_RUSTFLAGS").ok()?.split_terminator('\x1f'));
    output(&mut rustc)?;
    output(&mut Command::new(program)).map(drop)
}

/// Abbreviated id and date; `None` outside of a repository.
fn commit() -> Option<String> {
    let log = git(&["log", "-1", "--abbrev=7", "--format=%h %cs"])?;
    let head = git(&["rev-parse", "--git-path", "logs/HEAD"])?;
    println!("cargo::rerun-if-changed={head}");
    Some(log)
}

fn git(arguments: &[&str]) -> Option<String> {
    output(Command::new("git").args(arguments))
}

/// What a command printed, if it succeeded.
fn output(command: &mut Command) -> Option<String> {
    let output = command.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
