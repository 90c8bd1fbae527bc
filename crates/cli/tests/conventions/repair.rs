//! Runs the commands of `docs/operations/repair.md`, and checks their exit status, JSON and confirmation.

use std::path::Path;
use std::process::Command;

use super::{check, kastle, page};
use crate::support::{FORMAT, TestSite, run};

const PAGE: &str = include_str!("../../../../docs/operations/repair.md");

#[test]
fn the_page_shows_the_actual_output() {
    let site = TestSite::new();
    site.configure(&[], "");
    site.succeed(FORMAT);
    let _node = site.start("error");
    let binaries = Path::new(env!("CARGO_BIN_EXE_kastle")).parent().expect("a directory");
    for step in page::steps(PAGE) {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("exec 2>&1; {}", step.command)]).current_dir(site.path(""));
        shell.env_clear().env("PATH", format!("{}:/usr/bin:/bin", binaries.display()));
        shell.env("KASTLE_BOOTSTRAP_SERVER", format!("localhost:{}", site.ports[1]));
        assert_eq!(step.difference(&run(&mut shell, "").1), None);
        if step.command.ends_with("--dry-run") {
            check(kastle(&site, "replicas accept-loss demo:0"), 2, "it needs confirmation");
            check(kastle(&site, "replicas accept-loss demo:0 --dry-run --json"), 0, r#""endOffset":1"#);
            check(kastle(&site, "replicas verify demo --json"), 1, r#""resolved":false"#);
            check(kastle(&site, "doctor --json"), 1, r#""damagedReplicas":1"#);
        }
    }
    check(kastle(&site, "replicas verify demo --json"), 0, r#""status":"intact""#);
    check(kastle(&site, "explain partition demo"), 0, "ago, is resolved");
    check(kastle(&site, "replicas accept-loss demo:0 --yes"), 1, "no replica has known damage");
    check(kastle(&site, "replicas accept-loss demo --yes"), 2, "expected one partition");
    check(kastle(&site, "replicas verify absent"), 1, "absent");
    check(kastle(&site, "replicas verify --broker 7"), 1, "cannot find broker 7");
    check(kastle(&site, "replicas verify"), 2, "TOPIC");
}
