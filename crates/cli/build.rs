//! Build script. For release builds, it adds the commit and date to `kastle --version`, and linker flags that
//! shrink the binary.
//!
//! The flags are set here because `cargo install --git` ignores the package's `.cargo/config.toml`. Debug
//! builds get neither, so that a commit does not force a relink.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

/// Linker flags that together shrink the binary by about 10%: identical code folding, which GNU ld lacks, and
/// packed relative relocations, which need glibc 2.36.
const SIZE_FLAGS: [&str; 2] = ["-Wl,--icf=all", "-Wl,-z,pack-relative-relocs"];

fn main() {
    let version = env::var("CARGO_PKG_VERSION").expect("cargo sets it");
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let has_test_features = env::var_os("CARGO_FEATURE_TEST_FEATURES").is_some();
    assert!(!(is_release && has_test_features), "`test-features` is only for the `dev` and `sim` profiles");
    let commit = if is_release { commit() } else { Some("unoptimized build".to_owned()) };
    let commit = commit.map(|commit| format!(" ({commit})")).unwrap_or_default();
    println!("cargo::rustc-env=KASTLE_VERSION={version}{commit}");
    println!("cargo::rerun-if-changed=build.rs");
    for flag in SIZE_FLAGS.into_iter().filter(|flag| is_release && try_link(flag).is_some()) {
        println!("cargo::rustc-link-arg-bins={flag}");
    }
}

/// Links and runs an empty program with `flag`. Returns `None` if either step fails, or when cross-compiling.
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
    // An instrumented program writes its profile to the current directory.
    output(Command::new(program).current_dir(out)).map(drop)
}

/// Returns the abbreviated commit id and its date, or `None` outside a Git repository.
fn commit() -> Option<String> {
    let log = git(&["log", "-1", "--abbrev=7", "--format=%h %cs"])?;
    let head = git(&["rev-parse", "--git-path", "logs/HEAD"])?;
    println!("cargo::rerun-if-changed={head}");
    Some(log)
}

fn git(arguments: &[&str]) -> Option<String> {
    output(Command::new("git").args(arguments))
}

/// Runs a command and returns its stdout if it succeeds.
fn output(command: &mut Command) -> Option<String> {
    let output = command.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
