//! `kastle metadata history|diff`: shows the changes in the metadata log of a running cluster or a log directory.
//!
//! A history is printed while the log is read, also as JSON, so its length does not affect memory use.

pub(crate) mod format;
pub(crate) mod log;
mod selection;

use std::collections::VecDeque;
use std::ops::ControlFlow;

use clap::{Args, Subcommand};
use diagnosis::history::{Action, Event, MetadataDiff};
use futures_util::FutureExt;
use serde_json::Value;

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, print_line};
use crate::metadata_history::log::MetadataLog;
use crate::metadata_history::selection::Selection;

#[derive(Subcommand)]
pub enum Command {
    /// List the changes of topics, partitions, brokers, configs and security, with their times and causes.
    History(HistoryArguments),
    /// Show the net difference between the metadata at two times or offsets.
    Diff(DiffArguments),
}

#[derive(Args)]
pub struct HistoryArguments {
    /// Show only the last COUNT changes.
    #[arg(long, value_name = "COUNT")]
    limit: Option<usize>,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    target: ConnectionArguments,
}

#[derive(Args)]
pub struct DiffArguments {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(command: &Command) -> CommandResult {
    let (selection, target) = match command {
        Command::History(HistoryArguments { selection, target, .. })
        | Command::Diff(DiffArguments { selection, target }) => (selection, target),
    };
    selection.validate()?;
    match &selection.log_dir {
        Some(dir) => {
            let printing = print(command, MetadataLog::in_directory(dir)?);
            printing.now_or_never().expect("reading a directory never waits")
        }
        None => run_with_client(target, async |mut cluster| {
            let log = MetadataLog::of_cluster(&mut cluster, None).await?;
            print(command, log).await
        }),
    }
}

async fn print(command: &Command, log: MetadataLog) -> CommandResult {
    match command {
        Command::History(arguments) => history(log, arguments).await,
        Command::Diff(arguments) => diff(log, arguments).await,
    }
}

async fn history(mut log: MetadataLog, arguments: &HistoryArguments) -> CommandResult {
    let HistoryArguments { limit, selection, target } = arguments;
    let mut list = ListPrinter::start("events", target.json)?;
    let mut print = |event: &Event| match target.json {
        true => list.json(&format::event_json(event)),
        false => list.line(&format::event_line(event)),
    };
    let mut last = VecDeque::new();
    let mut on_event = |event: Event| {
        // A new controller's clock may be behind, so a late time does not end the search.
        if selection.has_started(&event) && !selection.has_ended(&event) {
            match limit {
                Some(limit) => keep_last(&mut last, event, *limit),
                None => print(&event)?,
            }
        }
        Ok(ControlFlow::Continue(()))
    };
    let outcome = log.replay(selection.filter(), &mut on_event).await;
    last.iter().try_for_each(print)?;
    list.finish(&log, selection, outcome)
}

async fn diff(mut log: MetadataLog, DiffArguments { selection, target }: &DiffArguments) -> CommandResult {
    let (mut diff, mut has_started) = (MetadataDiff::default(), false);
    // Both ends are positions in the log, so that each is a state that the cluster really had.
    let mut on_event = |event: Event| {
        if selection.has_ended(&event) {
            return Ok(ControlFlow::Break(()));
        }
        has_started |= selection.has_started(&event);
        if has_started {
            diff.add(event.change);
        }
        Ok(ControlFlow::Continue(()))
    };
    log.replay(selection.filter(), &mut on_event).await?;
    let mut list = ListPrinter::start("changes", target.json)?;
    for change in diff.into_changes() {
        let sign = match change.action {
            Action::Created => '+',
            Action::Deleted => '-',
            Action::Changed | Action::Recreated => '~',
        };
        match target.json {
            true => list.json(&format::change_json(&change))?,
            false => list.line(&format!("{sign} {}  {}", change.resource, change.summary()))?,
        }
    }
    list.finish(&log, selection, Ok(()))
}

/// Appends `item`, and drops the oldest beyond `limit`.
pub(crate) fn keep_last<T>(items: &mut VecDeque<T>, item: T, limit: usize) {
    items.push_back(item);
    if items.len() > limit {
        items.pop_front();
    }
}

/// Prints a list item by item, followed by the extent of the log. In JSON, that is one document.
struct ListPrinter {
    is_json: bool,
    is_empty: bool,
}

impl ListPrinter {
    fn start(key: &str, is_json: bool) -> CommandResult<Self> {
        if is_json {
            print_line(format_args!("{{\"{key}\":["))?;
        }
        Ok(Self { is_json, is_empty: true })
    }

    fn line(&mut self, line: &str) -> CommandResult {
        self.is_empty = false;
        print_line(line)
    }

    fn json(&mut self, item: &Value) -> CommandResult {
        self.line(&format!("{}{item}", if self.is_empty { "" } else { "," }))
    }

    /// Completes the output even after a failure, so that JSON stays valid.
    fn finish(self, log: &MetadataLog, selection: &Selection, outcome: CommandResult) -> CommandResult {
        let extent = &log.extent;
        if self.is_json {
            let is_complete = outcome.is_ok() && extent.is_complete() && !selection.starts_before(extent);
            print_line(format_args!("],\"complete\":{is_complete},\"log\":{}}}", format::extent_json(log)))?;
        } else if outcome.is_ok() {
            if self.is_empty {
                print_line("no changes match")?;
            }
            format::extent_lines(log).iter().try_for_each(print_line)?;
        }
        outcome.and_then(|()| log.check_intact())
    }
}
