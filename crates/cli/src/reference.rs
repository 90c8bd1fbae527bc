//! Generates `docs/reference/cli.md` from the help texts, and checks that the page is up to date.

use std::fmt::Write;
use std::path::Path;

use clap::{Arg, Command, CommandFactory};

const INTRODUCTION: &str = "# Command reference

This page is generated from `kastle --help`: `KASTLE_GENERATE=1 cargo test -p kastle --bin kastle reference`.

Exit codes: 0 on success, 1 if the operation failed or was rejected, 2 for a usage error, and 3 if the cluster is
unreachable.

| Command | Description |
|---|---|
";

fn visible(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "help")
}

/// Makes help text safe for Markdown prose and table cells.
fn inline(text: &impl ToString) -> String {
    let text = text.to_string().split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|");
    let outside_code =
        |(at, part): (usize, &str)| if at % 2 == 0 { part.replace('<', "\\<") } else { part.to_owned() };
    text.split('`').enumerate().map(outside_code).collect::<Vec<_>>().join("`")
}

fn argument_row(argument: &Arg) -> String {
    let short = argument.get_short().filter(|_| argument.get_long().is_some());
    let short = short.map_or_else(String::new, |short| format!("`-{short}`, "));
    let mut help = argument.get_long_help().or(argument.get_help()).map(inline).unwrap_or_default();
    if !help.ends_with('.') {
        help.push('.');
    }
    let mut add = |label: &str, values: Vec<String>| {
        if argument.get_action().takes_values() && !values.is_empty() {
            write!(help, " {label}: `{}`.", values.join("`, `")).expect("a string");
        }
    };
    add("Values", argument.get_possible_values().iter().map(|it| it.get_name().to_owned()).collect());
    add("Default", argument.get_default_values().iter().map(|it| it.display().to_string()).collect());
    add("Environment", argument.get_env().iter().map(|it| it.display().to_string()).collect());
    format!("| {short}{} | {help} |\n", inline(&format!("`{argument}`")))
}

fn write_command(page: &mut String, command: &Command, depth: usize) {
    let name = command.get_bin_name().expect("the command was built");
    let about = command.get_long_about().or(command.get_about()).map(inline).unwrap_or_default();
    write!(page, "\n{} {name}\n\n{}.\n", "#".repeat(depth), about.trim_end_matches('.')).expect("a string");
    let arguments = command.get_arguments().filter(|it| !it.is_hide_set() && it.get_id() != "help");
    let rows: String = arguments.map(argument_row).collect();
    if !rows.is_empty() {
        let usage = command.clone().render_usage().to_string();
        let usage = inline(&format!("`{}`", usage.trim_start_matches("Usage: ")));
        write!(page, "\n{}\n\n| Argument | Description |\n|---|---|\n{rows}", usage.replace("\\|", "|"))
            .expect("a string");
    }
    if let Some(notes) = command.get_after_long_help().or(command.get_after_help()) {
        write!(page, "\n```text\n{}\n```\n", notes.to_string().trim_end()).expect("a string");
    }
    visible(command).for_each(|subcommand| write_command(page, subcommand, 3));
}

fn render() -> String {
    let mut root = crate::Arguments::command();
    root.build();
    let mut page = INTRODUCTION.to_owned();
    for command in visible(&root) {
        let (name, about) = (command.get_name(), command.get_about().map(inline).unwrap_or_default());
        writeln!(page, "| [`{name}`](#kastle-{name}) | {about} |").expect("a string");
    }
    visible(&root).for_each(|command| write_command(&mut page, command, 2));
    page
}

#[test]
fn the_command_reference_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/cli.md");
    if std::env::var_os("KASTLE_GENERATE").is_some() {
        std::fs::write(&path, render()).expect("the page is writable");
    }
    let page = std::fs::read_to_string(&path).expect("the page exists");
    assert!(page == render(), "docs/reference/cli.md is out of date; run this test with KASTLE_GENERATE=1");
}
