//! Checks which changes make `.ci/run` repeat a slow suite.

use std::fs;
use std::path::Path;
use std::process::Command;

use kastle_tidy::root;

const SUITES: [&str; 4] = ["kafka", "browser", "packages", "kubernetes"];

#[test]
fn a_suite_runs_again_unless_the_change_is_known_to_be_unrelated() {
    check("echo edit >> crates/broker/a.rs", &SUITES);
    check("rm crates/broker/a.rs", &SUITES);
    check("chmod +x crates/broker/a.rs", &SUITES);
    check("mkdir unknown && touch unknown/file", &SUITES);
    check("touch tests/sim/Cargo.toml", &SUITES);
    check("touch crates/kubernetes/a.rs", &["packages", "kubernetes"]);
    check("touch tests/console/a.js", &["browser"]);
    check("touch tests/sim/a.rs", &[]);
}

/// Makes a change in a small repository, and checks which suites have other inputs.
fn check(change: &str, expected: &[&str]) {
    let directory = tempfile::tempdir().expect("a directory");
    let checkout = directory.path();
    shell(
        checkout,
        "mkdir -p .ci crates/broker crates/kubernetes tests/console tests/sim; touch crates/broker/a.rs",
    );
    fs::copy(root().join(".ci/inputs"), checkout.join(".ci/inputs")).expect("the script exists");
    shell(
        checkout,
        "git init; git add .; git -c user.name=test -c user.email=test commit --no-gpg-sign -m first",
    );
    let hash = |suite: &str| shell(checkout, &format!("bash .ci/inputs {suite}"));
    let before = SUITES.map(|suite| (suite, hash(suite)));
    shell(checkout, change);
    let changed = before.into_iter().filter(|(suite, before)| hash(suite) != *before);
    assert_eq!(Vec::from_iter(changed.map(|(suite, _)| suite)), expected, "{change}");
}

fn shell(directory: &Path, script: &str) -> Vec<u8> {
    let mut command = Command::new("sh");
    // In a Git hook, the environment names the real repository.
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    let output = command.args(["-ec", script]).current_dir(directory).output().expect("the shell runs");
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}
