//! Tests `kastle-cluster upgrade`. This build stands in for the old release.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use anyhow::{Context, Result};
use kastle_cluster::binary;
use kastle_cluster::scenarios::upgrade::{SCRIPT, Script};
use serde_json::{Value, json};

/// Has a flag, a JSON key and an exit code that this build lacks.
const OLD_RELEASE: &str = r#"#!/bin/sh
case "$*" in
    "logs --help") echo "      --removed" ;;
    "cluster describe --json "*) echo '{"removed": 1}'; exit ;;
    "topics offsets missing "*) exit ;;
esac
exec "$KASTLE_BINARY" "$@"
"#;
const STEPS: &str = "[all]\nkastle topics create {run} --partitions 1 --dry-run\n  varies id\n\
    kastle cluster describe\n\
    kastle topics offsets missing";

#[test]
fn the_default_script_is_valid() -> Result<()> {
    Script::parse(SCRIPT).map(drop)
}

#[test]
fn an_upgrade_reports_exactly_the_differences_at_every_stage() -> Result<()> {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("old"), OLD_RELEASE)?;
    fs::set_permissions(dir.path().join("old"), Permissions::from_mode(0o755))?;
    fs::write(dir.path().join("script"), STEPS)?;
    let output = Command::new(env!("CARGO_BIN_EXE_kastle-cluster"))
        .args(["upgrade", "--from", "old", "--script", "script", "--json"])
        .env("KASTLE_BINARY", std::path::absolute(binary()?)?)
        .current_dir(&dir)
        .output()?;
    let progress = String::from_utf8(output.stderr)?;
    let report: Value = serde_json::from_slice(&output.stdout).context(progress)?;
    assert_eq!((output.status.code(), &report["passed"]), (Some(1), &json!(false)));
    assert_eq!(report["flags"]["missing"], json!(["logs --removed"]));
    assert!(
        report["records"]["acknowledged"].as_u64() > Some(0) && report["records"]["lost"] == 0,
        "{report}"
    );

    let mut combinations = std::collections::BTreeSet::new();
    for run in report["runs"].as_array().context("no runs")? {
        combinations
            .insert(["upgraded_nodes", "controller", "node", "binary"].map(|key| run[key].to_string()));
        let differences: Vec<String> = serde_json::from_value(run["differences"].clone())?;
        assert_eq!(differences.len(), if run["binary"] == "old" { 0 } else { 2 }, "{run}");
        if let [key, status] = &differences[..] {
            assert_eq!(key, "kastle cluster describe: $.removed is missing");
            assert!(status.starts_with("kastle topics offsets missing: status 1 instead of 0"), "{status}");
        }
    }
    assert_eq!(combinations.len(), 2 + 8 + 8 + 2, "{report}");
    Ok(())
}
