//! Lists the commands and flags of a binary from its help texts. Hidden flags and aliases are not in those.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::cluster::run_binary;

/// Returns entries such as `topics create` and `topics create --partitions`.
pub fn list(binary: &Path) -> Result<BTreeSet<String>> {
    let (mut entries, mut pending) = (BTreeSet::new(), vec![String::new()]);
    while let Some(command) = pending.pop() {
        let help = run_binary(binary, &Vec::from_iter(command.split_whitespace().chain(["--help"])))
            .with_context(|| format!("cannot run {}", binary.display()))?;
        ensure!(flags(&help).any(|it| it == "--help"), "cannot parse the help of `kastle {command}`: {help}");
        entries.extend(subcommands(&help).chain(flags(&help)).map(|name| format!("{command}{name}")));
        pending.extend(subcommands(&help).map(|name| format!("{command}{name} ")));
    }
    Ok(entries)
}

fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let lines = help.lines().skip_while(|line| *line != "Commands:").take_while(|line| !line.is_empty());
    let names = lines.filter(|line| indent(line) == 2).filter_map(|line| line.split_whitespace().next());
    names.filter(|name| *name != "help")
}

/// clap indents a short flag by two spaces, a long one by six, and a description by more.
fn flags(help: &str) -> impl Iterator<Item = &str> {
    let lines = help.lines().filter(|line| matches!(indent(line), 2 | 6));
    let words = lines.flat_map(|line| line.split_whitespace().take_while(|word| word.starts_with('-')));
    words.filter_map(|word| word.split([',', '[', '=', '.']).next())
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

#[cfg(test)]
mod tests {
    use super::{flags, subcommands};

    const HELP: &str = "Usage: kastle topics <COMMAND>

Commands:
  create  Create topics, see
          --partitions
  list    List topics
  help    Print this message

Options:
  -b, --bootstrap-server <HOST>  Conflicts with --profile
      --acls[=<BOOL>]
          --source is required
";

    #[test]
    fn descriptions_are_not_mistaken_for_commands_or_flags() {
        assert_eq!(Vec::from_iter(subcommands(HELP)), ["create", "list"]);
        assert_eq!(Vec::from_iter(flags(HELP)), ["-b", "--bootstrap-server", "--acls"]);
    }
}
