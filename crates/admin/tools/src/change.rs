//! The `--dry-run` and `--yes` arguments of commands that change something, and the confirmation prompt.
//!
//! A prompt appears only if both stdin and stderr are terminals, so a script is never blocked by one, and a
//! prompt never consumes piped data. Any answer other than the expected one cancels the command.

use std::fmt::Display;
use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::sync::OnceLock;

use clap::Args;
use model::escape_controls;
use serde_json::Value;

use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::progress;

/// The limit on an answer. The longest valid one is a topic name.
const ANSWER_BYTES_MAX: u64 = 4_096;

/// The cluster that the command works on. A prompt names it, because a profile or a variable may have selected it.
static CLUSTER: OnceLock<String> = OnceLock::new();

/// The arguments of every command that changes something.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct ChangeArguments {
    /// Show what would be changed, and change nothing.
    #[arg(long, alias = "validate-only")]
    pub dry_run: bool,
    /// Do not ask for confirmation on a terminal.
    #[arg(long, short = 'y')]
    pub yes: bool,
}

impl ChangeArguments {
    /// Whether [`Self::confirm`] would prompt. Lets a command skip requests that only its question needs.
    pub fn will_prompt(self) -> bool {
        !self.dry_run && !self.yes && is_interactive()
    }

    /// Asks `question` on a terminal, and fails unless the answer is yes. Succeeds without asking in a dry
    /// run, with `--yes`, and without a terminal.
    pub fn confirm(self, question: &str) -> CommandResult {
        if !self.will_prompt() {
            return Ok(());
        }
        canceled_unless(is_yes(&prompt(&format!("{question} [y/N] "))))
    }

    /// Like [`Self::confirm`], but the answer must be `word`. For changes that endanger the whole cluster.
    pub fn confirm_by_typing(self, warning: &str, word: &str) -> CommandResult {
        if !self.will_prompt() {
            return Ok(());
        }
        canceled_unless(prompt(&format!("{warning} Type '{word}' to continue: ")) == word)
    }

    /// Like [`Self::confirm`], but fails without a terminal unless `--yes` or `--dry-run` is given. `action`
    /// completes "cannot ...".
    pub fn require_confirmation(self, action: &str, question: &str) -> CommandResult {
        if self.dry_run || self.yes || is_interactive() {
            return self.confirm(question);
        }
        Err(Failure::usage(format!(
            "cannot {action}: it needs confirmation, and there is no terminal; nothing was changed. Add --yes \
             to confirm, or --dry-run to preview"
        )))
    }

    /// Selects the wording of a result: `verb("deleted", "would delete")`.
    pub fn verb<'a>(self, done: &'a str, planned: &'a str) -> &'a str {
        if self.dry_run { planned } else { done }
    }

    /// Adds `"dryRun": true` to a JSON object in a dry run.
    pub fn mark(self, mut result: Value) -> Value {
        if let Some(object) = result.as_object_mut().filter(|_| self.dry_run) {
            object.insert("dryRun".to_owned(), Value::Bool(true));
        }
        result
    }

    /// Prints the result of a command as a line, or as JSON if `json` is given, and the note of a dry run.
    pub fn print_result(self, line: &str, json: Option<Value>) -> CommandResult {
        self.print_results([line], json)
    }

    /// Like [`Self::print_result`], for any number of lines.
    pub fn print_results(
        self,
        lines: impl IntoIterator<Item: Display>,
        json: Option<Value>,
    ) -> CommandResult {
        match json {
            Some(json) => print_line(self.mark(json))?,
            None => lines.into_iter().try_for_each(print_line)?,
        }
        self.note_dry_run();
        Ok(())
    }

    /// In a dry run, says on stderr that nothing was changed.
    pub fn note_dry_run(self) {
        if self.dry_run {
            print_note("dry run: nothing was changed");
        }
    }
}

/// Whether a user can see a prompt and answer it.
pub fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Sets the description of the cluster that prompts show.
pub(crate) fn set_cluster_description(description: String) {
    let _ = CLUSTER.set(description);
}

/// Lists names for a question, abbreviated if there are many: `topic a`, or `2 topics (a, b)`.
pub fn describe_names(noun: &str, names: &[String]) -> String {
    const LISTED_MAX: usize = 10;
    match names {
        [name] => format!("{noun} {name}"),
        _ if names.len() <= LISTED_MAX => format!("{} {noun}s ({})", names.len(), names.join(", ")),
        _ => format!("{} {noun}s ({}, ...)", names.len(), names[..LISTED_MAX].join(", ")),
    }
}

/// Returns the trimmed answer, which is empty if the terminal is closed.
fn prompt(text: &str) -> String {
    if let Some(cluster) = CLUSTER.get() {
        print_note(format_args!("Cluster: {cluster}"));
    }
    progress::suspend(|| {
        let mut answer = String::new();
        let _ = write!(io::stderr(), "{}", escape_controls(text));
        let _ = io::stdin().lock().take(ANSWER_BYTES_MAX).read_line(&mut answer);
        if !answer.ends_with('\n') {
            let _ = writeln!(io::stderr());
        }
        answer.trim().to_owned()
    })
}

fn is_yes(answer: &str) -> bool {
    answer.eq_ignore_ascii_case("y") || answer.eq_ignore_ascii_case("yes")
}

fn canceled_unless(is_confirmed: bool) -> CommandResult {
    if is_confirmed { Ok(()) } else { Err(Failure::rejected("canceled: nothing was changed")) }
}
