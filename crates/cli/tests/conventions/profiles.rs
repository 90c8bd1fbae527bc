//! The profile file, and the precedence of options, variables and profiles.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::Command;

use super::check;
use crate::support::{FORMAT, TestSite, run};

const FILE: &str = "home/.config/kastle/profiles.json";

/// A command with a home directory. Leading words of the form `NAME=VALUE` are variables.
fn command(site: &TestSite, line: &str) -> Command {
    let variables: Vec<_> = line.split(' ').map_while(|word| word.split_once('=')).collect();
    let mut command = site.command(&line.split(' ').skip(variables.len()).collect::<Vec<_>>().join(" "));
    command.env_clear().env("HOME", site.path("home")).envs(variables);
    command
}

fn kastle(site: &TestSite, line: &str) -> (i32, String) {
    run(&mut command(site, line), "hunter2\n")
}

#[test]
fn options_override_variables_which_override_the_current_profile() {
    let site = TestSite::new();
    site.configure(&[], "");
    site.succeed(FORMAT);
    let _node = site.start("error");
    let [_, node, closed, ..] = site.ports.map(|port| format!("localhost:{port}"));
    // The node rejects `secured`, because it has no SASL, and nothing listens at `down`.
    for profile in
        [format!("open -b {node}"), format!("secured -b {node} --user a"), format!("down -b {closed}")]
    {
        check(kastle(&site, &format!("profile create {profile}")), 0, "created");
    }
    check(kastle(&site, "profile use secured"), 0, "using");
    site.write("empty", "");
    let credentials_were_used = "its client settings from profile secured";
    for (line, status, part) in [
        ("topics list".to_owned(), 1, credentials_were_used),
        (format!("topics list -b {node}"), 0, ""),
        (format!("KASTLE_BOOTSTRAP_SERVER={node} topics list"), 0, ""),
        (format!("KASTLE_BOOTSTRAP_SERVER={closed} topics list"), 3, "KASTLE_BOOTSTRAP_SERVER is correct"),
        (format!("KASTLE_PROFILE=secured topics list -b {node}"), 0, "overrides KASTLE_PROFILE"),
        (format!("topics list --profile secured -b {node}"), 1, credentials_were_used),
        (format!("topics list --profile down -b {node}"), 0, ""),
        (
            format!("KASTLE_BOOTSTRAP_SERVER={closed} KASTLE_COMMAND_CONFIG=x --profile open topics list"),
            0,
            "",
        ),
        ("topics list --command-config empty".to_owned(), 0, ""),
        ("KASTLE_PROFILE=down topics list".to_owned(), 3, "the address in profile down"),
        ("KASTLE_PROFILE=down topics list --profile open".to_owned(), 0, ""),
        ("topics list --profile typo".to_owned(), 2, "use one of down, open, secured"),
    ] {
        check(kastle(&site, &line), status, part);
    }
    site.write(FILE, "{");
    check(kastle(&site, &format!("topics list -b {node}")), 0, "");
}

#[test]
fn secrets_stay_in_a_private_file() {
    let site = TestSite::new();
    let mode = |name: &str| fs::metadata(site.path(name)).expect("it exists").permissions().mode() & 0o777;
    let mut output =
        check(kastle(&site, "profile create p -b localhost:1 --user alice --dry-run"), 0, "would");
    assert!(!site.path("home").exists());
    for (line, status, part) in [
        ("profile create p -b localhost:1 --user alice", 0, "created"),
        ("profile create p -b localhost:2", 1, "already exists"),
        ("profile set p --set sasl.password=hunter2", 2, "--secret sasl.password"),
        ("profile set p --set sasl.pasword=hunter2 --allow-secret-arguments", 0, "updated"),
        ("profile set p --secret ssl.key.password=hunter2", 2, "invalid --secret"),
        ("profile set p -b alice:hunter2@localhost:1", 2, "credentials"),
        ("profile set p --tls --set ssl.ca.location=missing", 2, "ssl.ca.location"),
        ("profile show p", 0, "security.protocol=SASL_PLAINTEXT"),
        ("profile list --json", 0, "alice"),
    ] {
        output += &check(kastle(&site, line), status, part);
    }
    assert_eq!((mode(FILE), mode("home/.config/kastle")), (0o600, 0o700));
    let damaged = site.read(FILE).replace("\"hunter2\"", "[\"hunter2\"]");
    site.write(FILE, &damaged);
    output += &check(kastle(&site, "profile create q -b localhost:1"), 2, "profiles.json");
    assert_eq!(site.read(FILE), damaged, "a damaged file must not be replaced");
    fs::set_permissions(site.path(FILE), Permissions::from_mode(0o644)).expect("the test owns it");
    output += &check(kastle(&site, "profile list"), 2, "chmod 600");
    assert!(!output.contains("hunter2"), "{output}");
}

#[test]
fn concurrent_changes_are_all_stored_and_a_link_is_kept() {
    let site = TestSite::new();
    check(kastle(&site, "profile create first -b localhost:1"), 0, "");
    fs::rename(site.path(FILE), site.path("dotfile")).expect("movable");
    symlink(site.path("dotfile"), site.path(FILE)).expect("a link");
    std::thread::scope(|scope| {
        for number in 0..10 {
            let site = &site;
            scope.spawn(move || {
                check(kastle(site, &format!("profile create p{number} -b localhost:1")), 0, "")
            });
        }
    });
    assert_eq!(site.read("dotfile").matches("localhost:1").count(), 11);
    assert!(site.path(FILE).is_symlink());
}
