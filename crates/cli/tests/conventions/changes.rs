//! Dry runs, confirmation and progress bars.

use std::process::Command;

use super::{await_output, check, kastle};
use crate::support::{FORMAT, Node, TestSite, run};

/// Commands that ask on a terminal, in an order in which they succeed.
const DESTRUCTIVE: [&str; 9] = [
    "topics alter t --set retention.ms=1h",
    "topics alter t --partitions 2",
    "groups reset-offsets g -t t:0 --to-latest --execute",
    "groups delete-offsets g -t t",
    "groups delete other",
    "acls remove alice --topic t",
    "quotas remove --user alice",
    "users delete alice",
    "topics delete t",
];

/// Starts a node with one resource of each kind.
fn populated_node() -> (TestSite, Node) {
    let site = TestSite::new();
    site.configure(
        &[],
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS\noffsets.topic.replication.factor=1\noffsets.topic.num.partitions=1",
    );
    check(kastle(&site, &format!("{FORMAT} --dry-run")), 0, "Would format");
    assert!(!site.path("data").exists());
    site.succeed(FORMAT);
    let node = site.start("error");
    site.succeed("topics create t");
    check(run(&mut site.command("produce t"), "a\nb\n"), 0, "");
    check(run(&mut site.command("users set alice"), "secret\n"), 0, "");
    for group in ["g", "other"] {
        let reset = format!("groups reset-offsets {group} -t t --to-earliest --execute");
        check(kastle(&site, &reset), 0, &format!("group {group} does not exist"));
    }
    site.succeed("acls add alice --allow Read --topic t");
    site.succeed("quotas set --user alice producer_byte_rate=1MiB");
    await_output(&site, "quotas list", "1048576");
    (site, node)
}

fn state(site: &TestSite) -> String {
    let listings = "topics describe,groups lag g --no-seconds,groups list,acls list,quotas list,users list,\
                    brokers throttle";
    listings.split(',').map(|listing| site.succeed(listing)).collect()
}

/// Runs a command on a pseudo-terminal, on which `typed` is entered.
fn on_terminal(site: &TestSite, arguments: &str, typed: &str) -> (i32, String) {
    needs::program("script".as_ref(), &["--version"], "apt-get install bsdutils").expect("script");
    let command = format!("'{}' {arguments} -b localhost:{}", env!("CARGO_BIN_EXE_kastle"), site.ports[1]);
    let mut script = Command::new("script");
    script.args(["--quiet", "--return", "--command", &command, "/dev/null"]).env("TERM", "xterm");
    run(script.env("SHELL", "/bin/sh").env_remove("KASTLE_COMMAND_CONFIG"), typed)
}

#[test]
fn a_dry_run_changes_nothing_and_fails_like_the_real_command() {
    let (site, _node) = populated_node();
    let before = state(&site);
    let others = [
        "topics create u",
        "acls add bob --allow All --cluster",
        "quotas set --user bob consumer_byte_rate=1MB",
        "users set bob",
        "brokers throttle 1MB",
        "brokers uncordon 1",
        "brokers balance --execute",
    ];
    for command in DESTRUCTIVE.iter().chain(&others) {
        check(kastle(&site, &format!("{command} --yes --dry-run")), 0, "dry run: nothing was changed");
    }
    for (command, cause) in [
        ("topics create t", "TOPIC_ALREADY_EXISTS"),
        ("topics alter t --set nope=1", "INVALID_CONFIG"),
        ("topics alter t --partitions 1", "INVALID_PARTITIONS"),
        ("topics delete typo1 typo2", "cannot delete typo1"),
        ("groups delete typo", "GROUP_ID_NOT_FOUND"),
        ("quotas set --ip 127.0.0.1 producer_byte_rate=1", "INVALID_REQUEST"),
        ("users delete bob", "no such user"),
        ("quorum remove 1", "last voter"),
    ] {
        check(kastle(&site, &format!("{command} --dry-run")), 1, cause);
        check(kastle(&site, command), 1, cause);
    }
    check(kastle(&site, "topics delete t --dry-run --json"), 0, r#""dryRun":true"#);
    assert_eq!(state(&site), before);
    // Without a terminal, no command asks.
    for command in DESTRUCTIVE {
        assert!(!site.succeed(command).contains("[y/N]"), "{command}");
    }
}

#[test]
#[ignore = "needs script (apt-get install bsdutils); run with --include-ignored"]
fn destructive_commands_ask_on_a_terminal() {
    let (site, _node) = populated_node();
    let before = state(&site);
    for command in DESTRUCTIVE {
        let text = check(on_terminal(&site, command, "\n"), 1, "canceled: nothing was changed");
        assert!(text.contains(&format!("Cluster: localhost:{}", site.ports[1])), "{text}");
    }
    check(on_terminal(&site, "topics delete t", "n\n"), 1, "up to 2 records (about ");
    check(on_terminal(&site, "trash purge --all", "y\n"), 1, "canceled: nothing was changed");
    check(on_terminal(&site, "topics delete __consumer_offsets", "y\n"), 1, "offsets of all groups");
    check(on_terminal(&site, "topics delete t --dry-run", "n\n"), 0, "would delete t");
    assert_eq!(state(&site), before);
    check(on_terminal(&site, "topics alter t --set retention.ms=30d", "n\n"), 0, "altered t");
    check(on_terminal(&site, "groups delete other", "y\n"), 0, "deleting groups [");
    assert!(!site.succeed("groups delete g").contains("deleting groups"), "a bar needs a terminal");
    check(on_terminal(&site, "topics delete t --yes", "n\n"), 0, "deleted t");
}

#[test]
fn help_and_version_are_commands() {
    let site = TestSite::new();
    assert_eq!(site.succeed("version"), site.succeed("--version"));
    assert_eq!(site.succeed("help topics delete"), site.succeed("topics delete --help"));
    for command in ["--json users set alice hunter2", "profile set p --set sasl.password= hunter2"] {
        assert!(!check(kastle(&site, command), 2, "[hidden]").contains("hunter2"));
    }
}
