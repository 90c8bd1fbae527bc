//! The loop of `consume`, with or without a consumer group.
//!
//! Invariant: an offset is committed only after all records before it have been written to stdout.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::time::Duration;

use client::consumer::Consumer;
use client::fetch::for_each_record;
use client::offsets::{NamedPartition, Offsets};
use tokio::time::Instant;
use wire::messages::fetch_response::PartitionData;

use super::Arguments;
use crate::consume::printer::Printer;
use crate::failure::{CommandResult, Failure, print_note};
use crate::interrupt::Interrupt;
use crate::progress::Progress;
use crate::units;

/// The time for which a member without partitions stays despite `--exit-at-end`. An incremental rebalance assigns
/// partitions only after their owners have given them up.
const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(15);
/// Timestamps may be out of order, so `--until` ends a partition only after this many bytes of later records in a row.
const LOOKAHEAD_BYTES: usize = 16 << 20;

/// The state of a running `consume` command.
struct ConsumeLoop<'a> {
    consumer: Consumer,
    arguments: &'a Arguments,
    printer: Printer,
    /// The size of the latest run of records after `--until`.
    late_bytes: BTreeMap<NamedPartition, usize>,
    /// The positions after the records in the printer's buffer.
    buffered: Offsets,
    /// The time of the last record.
    printed_at: Instant,
    progress: Option<(Progress, u64)>,
}

pub async fn run(consumer: Consumer, arguments: &Arguments, printer: Printer) -> CommandResult {
    let interrupt = if consumer.is_member() { Interrupt::listen()? } else { Interrupt::never() };
    let (late_bytes, buffered, progress) = Default::default();
    let mut state = ConsumeLoop {
        consumer,
        arguments,
        printer,
        late_bytes,
        buffered,
        printed_at: Instant::now(),
        progress,
    };
    let mut outcome = interrupt.run(Box::pin(state.consume(&interrupt))).await;
    // After a failed write, earlier output may be unread in a pipe, so it is not committed either.
    if !state.printer.has_failed {
        let committed = state.consumer.commit().await.map_err(Failure::from);
        outcome = outcome
            .and(committed.and_then(|is_committed| is_committed.then_some(()).ok_or(Failure::rejected(""))));
    }
    outcome.and(state.consumer.leave().await.map_err(Failure::from))
}

impl ConsumeLoop<'_> {
    async fn consume(&mut self, interrupt: &Interrupt) -> CommandResult {
        while self.printer.remaining > 0 && !interrupt.has_occurred() {
            self.consumer.heartbeat().await?;
            if self.consumer.must_rejoin() {
                self.progress = None;
                let _waiting = Progress::spinner("joining the group");
                self.consumer.rejoin().await?;
            }
            if self.is_finished().await? {
                break;
            }
            let fetched = self.consumer.poll().await?;
            for (partition_id, data) in &fetched.partitions {
                self.print(partition_id, data).await?;
            }
            self.flush().await?;
            self.consumer.finish_poll(fetched).await?;
        }
        Ok(())
    }

    /// Drops the finished partitions, and returns whether the command is done.
    async fn is_finished(&mut self) -> CommandResult<bool> {
        let Arguments { exit_at_end, until, timeout, .. } = self.arguments;
        let has_end = *exit_at_end || until.is_some_and(|until| units::now_ms() >= until);
        if has_end {
            self.consumer.stop_at_end().await?;
        }
        if let Some(left) = self.consumer.drop_finished() {
            // A bar would interleave with records on the terminal.
            if !io::stdout().is_terminal() {
                let left = left.min(self.printer.remaining);
                let (bar, total) =
                    self.progress.get_or_insert_with(|| (Progress::items("consuming", left), left));
                bar.set_position(total.saturating_sub(left));
            }
            match self.consumer.unassigned_since {
                Some(since) if since.elapsed() < ASSIGNMENT_TIMEOUT => {}
                Some(_) => {
                    print_note("the group assigned no partition to this member; see `kastle groups members`");
                    return Ok(true);
                }
                None if self.consumer.fetcher.is_empty() => return Ok(true),
                None => {}
            }
        }
        let idle = self.printed_at.max(self.consumer.assigned_at).elapsed();
        Ok(timeout.is_some_and(|timeout| idle >= timeout))
    }

    /// Prints the records of one partition's response, and advances its position.
    async fn print(&mut self, id: &NamedPartition, data: &PartitionData) -> CommandResult {
        let end = self.consumer.end(id).unwrap_or(i64::MAX);
        let (since, until) =
            (self.arguments.since.unwrap_or(i64::MIN), self.arguments.until.unwrap_or(i64::MAX));
        // A group must not move past a record that was not printed.
        let may_skip = self.arguments.group.is_none();
        let mut late_bytes = self.late_bytes.remove(id).unwrap_or(0);
        loop {
            let (printer, mut is_past_until) = (&mut self.printer, false);
            let (mut missing, mut failure) = (Vec::new(), None);
            let next = for_each_record(id, data, self.consumer.fetcher.position(id), |record| {
                let timestamp = record.timestamp.get();
                if record.offset.get() >= end || printer.is_full() {
                    return false;
                }
                late_bytes = if timestamp >= until { late_bytes + record.size_bytes } else { 0 };
                is_past_until = timestamp >= until && (!may_skip || late_bytes > LOOKAHEAD_BYTES);
                let is_skipped = may_skip && !(since..until).contains(&timestamp);
                if is_past_until || is_skipped {
                    return !is_past_until;
                }
                missing = printer.decoders.missing(&id.topic, record);
                missing.is_empty() && printer.push(id, record).map_err(|it| failure = Some(it)) == Ok(true)
            });
            let next = match next {
                Ok(next) => next,
                // The records before a corrupt batch are still printed.
                Err(error) => return self.flush().await.and(Err(error.into())),
            };
            self.consumer.fetcher.seek(id, next);
            self.buffered.insert(id.clone(), next);
            if let Some(failure) = failure {
                return self.flush().await.and(Err(failure));
            }
            if !missing.is_empty() {
                self.printer.decoders.load(missing).await;
                continue;
            }
            if is_past_until {
                self.consumer.fetcher.retain(|other| other != id);
            }
            if is_past_until || !self.printer.is_full() {
                self.late_bytes.insert(id.clone(), late_bytes);
                return Ok(());
            }
            self.flush().await?;
        }
    }

    async fn flush(&mut self) -> CommandResult {
        while !self.printer.try_flush().await? {
            self.consumer.heartbeat().await?;
        }
        if !self.buffered.is_empty() {
            self.printed_at = Instant::now();
            self.consumer.mark_processed(std::mem::take(&mut self.buffered));
        }
        Ok(())
    }
}
