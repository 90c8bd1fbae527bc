//! Checks that every command follows the conventions of `docs/operations/administration.md`.

use clap::{Command, CommandFactory};

/// The last words of commands that change nothing.
const READ_ONLY_VERBS: &[&str] = &[
    "check", "describe", "diff", "dump", "get", "history", "info", "lag", "list", "show", "status", "verify",
];
/// The other commands that change nothing, each with its subcommands.
const READ_ONLY: &[&str] = &[
    "cluster api-versions",
    "completions",
    "container health",
    "doctor",
    "explain",
    "features version-mapping",
    "groups members",
    "logs",
    "metadata",
    "migrate plan",
    "migrate preflight",
    "perf consume",
    "reassign plan",
    "storage random-uuid",
    "topics offsets",
    "transactions find-hanging",
    "transactions producers",
    "version",
];
/// The commands that run a node or build the packages, and `log-dirs`, which only its subcommands make write.
const EXEMPT: &[&str] = &["container start", "dev", "log-dirs", "manual", "start"];

/// Returns the commands that can be run, with their full names.
fn runnable(command: &Command, name: &str) -> Vec<(String, Command)> {
    let mut found = Vec::new();
    if !command.is_subcommand_required_set() {
        found.push((name.to_owned(), command.clone()));
    }
    for subcommand in command.get_subcommands() {
        found.extend(runnable(subcommand, format!("{name} {}", subcommand.get_name()).trim()));
    }
    found
}

#[test]
fn every_command_is_read_only_or_has_a_dry_run() {
    let commands = runnable(&crate::Arguments::command(), "");
    assert!(commands.iter().any(|(name, _)| name == "topics delete"), "the walk must reach the commands");
    let is_read_only = |name: &str| {
        READ_ONLY_VERBS.iter().any(|verb| name.rsplit(' ').next() == Some(verb))
            || READ_ONLY.iter().any(|known| format!("{name} ").starts_with(&format!("{known} ")))
    };
    let missing = commands.iter().filter(|(name, command)| {
        let has_dry_run = command.get_arguments().any(|it| it.get_long() == Some("dry-run"));
        !has_dry_run && !is_read_only(name) && !EXEMPT.contains(&name.as_str())
    });
    let missing: Vec<&String> = missing.map(|(name, _)| name).collect();
    assert!(
        missing.is_empty(),
        "add ChangeArguments to these commands, or list them in READ_ONLY: {missing:?}"
    );
}
