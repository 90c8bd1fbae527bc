//! The loop of `consume`, with or without a consumer group.
//!
//! Invariant: an offset is committed only after all records before it have been written to stdout. A member
//! commits before it gives up a partition, so that a rebalance repeats no record.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal};
use std::time::Duration;

use net::{Clock, SystemClock};
use tokio::time::Instant;
use wire::messages::fetch_response::PartitionData;

use super::Arguments;
use crate::consume::fetcher::{Fetcher, for_each_record};
use crate::consume::member::GroupMember;
use crate::consume::printer::Printer;
use crate::consume::start::{self, Start, StartRequest};
use crate::consume::subscription::{Routes, Subscription, has_same, topic_names};
use crate::failure::{CommandResult, Failure, print_note};
use crate::interrupt::Interrupt;
use crate::progress::Progress;
use client::ClusterClient;
use client::offsets::NamedPartition;
use client::offsets::{self, EARLIEST, LATEST, Offsets};

const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which new topics and partitions are looked for.
pub const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// The time for which a member without partitions stays despite `--exit-at-end`. An incremental rebalance assigns
/// partitions only after their owners have given them up.
const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(15);
/// Timestamps may be out of order, so `--until` ends a partition only after this many bytes of later records in a row.
const LOOKAHEAD_BYTES: usize = 16 << 20;

/// The state of a running `consume` command.
pub struct Consumer<'a> {
    cluster: ClusterClient,
    arguments: &'a Arguments,
    subscription: Subscription,
    printer: Printer,
    fetcher: Fetcher,
    member: Option<GroupMember>,
    /// The partitions at the start of the command. Those that appear later are read from their beginning.
    initial_routes: Routes,
    routes: Routes,
    /// The offset at which each partition is finished, once the command has an end.
    ends: Option<Offsets>,
    /// The size of the latest run of records after `--until`.
    late_bytes: BTreeMap<NamedPartition, usize>,
    /// The positions after the records in the printer's buffer.
    buffered: Offsets,
    /// The positions after the printed records, until they are committed.
    uncommitted: Offsets,
    /// The time of the last assignment, if it was empty.
    unassigned_since: Option<Instant>,
    /// The time of the last record or assignment.
    last_activity: Instant,
    progress: Option<(Progress, u64)>,
}

impl<'a> Consumer<'a> {
    pub fn new(
        cluster: ClusterClient,
        arguments: &'a Arguments,
        (subscription, routes): (Subscription, Routes),
        printer: Printer,
    ) -> Self {
        Self {
            cluster,
            arguments,
            subscription,
            printer,
            fetcher: Fetcher::new(arguments.is_read_committed()),
            member: arguments.group.as_deref().filter(|_| !arguments.change.dry_run).map(GroupMember::new),
            initial_routes: routes.clone(),
            routes,
            ends: None,
            late_bytes: BTreeMap::new(),
            buffered: Offsets::new(),
            uncommitted: Offsets::new(),
            unassigned_since: None,
            last_activity: Instant::now(),
            progress: None,
        }
    }

    pub async fn run(mut self) -> CommandResult {
        let interrupt = if self.member.is_some() { Interrupt::listen()? } else { Interrupt::never() };
        let mut outcome = interrupt.run(Box::pin(self.consume(&interrupt))).await;
        // After a failed write, earlier output may be unread in a pipe, so it is not committed either.
        if !self.printer.has_failed {
            let committed = Box::pin(self.commit()).await;
            outcome = outcome.and(
                committed.and_then(|is_committed| is_committed.then_some(()).ok_or(Failure::rejected(""))),
            );
        }
        if let Some(member) = &mut self.member {
            outcome = outcome.and(Box::pin(member.leave(&mut self.cluster)).await);
        }
        outcome
    }

    async fn consume(&mut self, interrupt: &Interrupt) -> CommandResult {
        if self.member.is_none() {
            Box::pin(self.assign(self.routes.keys().cloned().collect())).await?;
        }
        let (mut committed_at, mut refreshed_at) = (Instant::now(), Instant::now());
        while self.printer.remaining > 0 && !interrupt.has_occurred() {
            self.heartbeat().await?;
            if self.member.as_ref().is_some_and(|member| member.must_rejoin) {
                Box::pin(self.rejoin()).await?;
            }
            if Box::pin(self.is_finished()).await? {
                break;
            }
            let fetched = self.fetcher.poll(&mut self.cluster).await?;
            for (partition_id, data) in &fetched.partitions {
                self.print(partition_id, data).await?;
            }
            self.flush().await?;
            if !fetched.out_of_range.is_empty() {
                Box::pin(self.move_into_range(fetched.out_of_range)).await?;
            }
            if committed_at.elapsed() >= COMMIT_INTERVAL {
                Box::pin(self.commit()).await?;
                committed_at = Instant::now();
            }
            if refreshed_at.elapsed() >= REFRESH_INTERVAL {
                Box::pin(self.refresh()).await?;
                refreshed_at = Instant::now();
            }
        }
        Ok(())
    }

    async fn heartbeat(&mut self) -> CommandResult {
        let Some(member) = &mut self.member else { return Ok(()) };
        Box::pin(member.heartbeat(&mut self.cluster)).await
    }

    /// Commits the printed positions. Returns `false` if the member has lost its partitions.
    async fn commit(&mut self) -> CommandResult<bool> {
        let Some(member) = self.member.as_mut().filter(|_| !self.uncommitted.is_empty()) else {
            return Ok(true);
        };
        let is_committed = member.commit(&mut self.cluster, &self.uncommitted).await?;
        self.uncommitted.clear();
        if !is_committed {
            print_note(
                "cannot commit: the group rebalanced without this member; the last records will be delivered again",
            );
        }
        Ok(is_committed)
    }

    async fn rejoin(&mut self) -> CommandResult {
        self.commit().await?;
        self.fetcher.retain(|_, _| false);
        (self.ends, self.progress) = (None, None);
        let Some(member) = &mut self.member else { return Ok(()) };
        let waiting = Progress::spinner("joining the group");
        let assigned = Box::pin(member.join(&mut self.cluster, &topic_names(&self.routes))).await?;
        drop(waiting);
        self.unassigned_since = assigned.is_empty().then(Instant::now);
        Box::pin(self.assign(assigned)).await
    }

    /// Starts to read partitions, at the group's committed offsets or as the arguments say.
    async fn assign(&mut self, partition_ids: BTreeSet<NamedPartition>) -> CommandResult {
        let committed = match &self.arguments.group {
            Some(group) => client::groups::committed::fetch(&mut self.cluster, group).await?,
            None => Offsets::new(),
        };
        // A partition that the metadata still lacks is assigned again after the next refresh.
        let known = partition_ids.into_iter().filter(|id| self.routes.contains_key(id));
        let (initial, added): (BTreeSet<_>, BTreeSet<_>) =
            known.partition(|id| has_same(&self.initial_routes, id, &self.routes[id]));
        for (start, partition_ids) in [(self.arguments.start(), initial), (Start::Beginning, added)] {
            let request = StartRequest {
                start,
                committed: &committed,
                is_read_committed: self.arguments.is_read_committed(),
                needs_valid_offset: !self.arguments.exit_at_end && self.arguments.group.is_none(),
            };
            for (id, position) in
                Box::pin(start::positions(&mut self.cluster, partition_ids, request)).await?
            {
                // Otherwise the partition's next reader would start at a later end, and skip records.
                if committed.get(&id) != Some(&position) {
                    self.uncommitted.insert(id.clone(), position);
                }
                self.fetcher.assign(id.clone(), self.routes[&id], position);
            }
        }
        self.last_activity = Instant::now();
        Ok(())
    }

    /// Applies new, deleted and recreated topics and new partitions. The fetcher reports unavailable metadata.
    async fn refresh(&mut self) -> CommandResult {
        if let Some(member) = &mut self.member {
            member.check_topics(&mut self.cluster).await;
        }
        let Ok(current) = self.subscription.resolve(&mut self.cluster).await else { return Ok(()) };
        let previous = std::mem::replace(&mut self.routes, current);
        let not_in = |routes: &Routes, others: &Routes| -> Routes {
            routes
                .iter()
                .filter(|(id, route)| !has_same(others, id, route))
                .map(|(id, it)| (id.clone(), *it))
                .collect()
        };
        let (added, removed) = (not_in(&self.routes, &previous), not_in(&previous, &self.routes));
        for topic in topic_names(&removed) {
            print_note(format_args!("topic {topic} was deleted"));
        }
        self.fetcher.retain(|id, _| !removed.contains_key(id));
        self.uncommitted.retain(|id, _| !removed.contains_key(id));
        match &mut self.member {
            Some(member) => member.must_rejoin |= !added.is_empty() || !removed.is_empty(),
            None if added.is_empty() || self.ends.is_some() => {}
            None => Box::pin(self.assign(added.into_keys().collect())).await?,
        }
        Ok(())
    }

    /// Drops the finished partitions, and returns whether the command is done.
    async fn is_finished(&mut self) -> CommandResult<bool> {
        let Arguments { exit_at_end, until, timeout, .. } = self.arguments;
        let has_end = *exit_at_end || until.is_some_and(|until| SystemClock::new().wall().get() >= until);
        if has_end && self.ends.is_none() {
            let partition_ids: Vec<_> = self.fetcher.positions().map(|(id, _)| id.clone()).collect();
            let is_read_committed = self.arguments.is_read_committed();
            self.ends =
                Some(offsets::list(&mut self.cluster, partition_ids, LATEST, is_read_committed).await?);
        }
        if let Some(ends) = &self.ends {
            self.fetcher.retain(|id, position| ends.get(id).is_some_and(|end| position < *end));
            // A bar would interleave with records on the terminal.
            if !io::stdout().is_terminal() {
                let left: u64 = self.fetcher.positions().map(|(id, at)| ends[id].abs_diff(at)).sum();
                let left = left.min(self.printer.remaining);
                let (bar, total) =
                    self.progress.get_or_insert_with(|| (Progress::items("consuming", left), left));
                bar.set_position(total.saturating_sub(left));
            }
            match self.unassigned_since {
                Some(since) if since.elapsed() < ASSIGNMENT_TIMEOUT => {}
                Some(_) => {
                    print_note("the group assigned no partition to this member; see `kastle groups members`");
                    return Ok(true);
                }
                None if self.fetcher.is_empty() => return Ok(true),
                None => {}
            }
        }
        Ok(timeout.is_some_and(|timeout| self.last_activity.elapsed() >= timeout))
    }

    /// Prints the records of one partition's response, and advances its position.
    async fn print(&mut self, id: &NamedPartition, data: &PartitionData) -> CommandResult {
        let end = self.ends.as_ref().and_then(|ends| ends.get(id).copied()).unwrap_or(i64::MAX);
        let (since, until) =
            (self.arguments.since.unwrap_or(i64::MIN), self.arguments.until.unwrap_or(i64::MAX));
        // A group must not move past a record that was not printed.
        let may_skip = self.arguments.group.is_none();
        let mut late_bytes = self.late_bytes.remove(id).unwrap_or(0);
        loop {
            let (printer, mut is_past_until) = (&mut self.printer, false);
            let next = for_each_record(id, data, self.fetcher.position(id), &mut |record| {
                let timestamp = record.timestamp.get();
                if record.offset.get() >= end || printer.is_full() {
                    return false;
                }
                late_bytes = if timestamp >= until { late_bytes + record.size_bytes } else { 0 };
                is_past_until = timestamp >= until && (!may_skip || late_bytes > LOOKAHEAD_BYTES);
                let is_skipped = may_skip && !(since..until).contains(&timestamp);
                !is_past_until && (is_skipped || printer.push(id, record))
            });
            let next = match next {
                Ok(next) => next,
                // The records before a corrupt batch are still printed.
                Err(failure) => return self.flush().await.and(Err(failure)),
            };
            self.fetcher.seek(id, next);
            self.buffered.insert(id.clone(), next);
            if is_past_until {
                self.fetcher.retain(|other, _| other != id);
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
            self.heartbeat().await?;
        }
        if !self.buffered.is_empty() {
            self.last_activity = Instant::now();
            self.uncommitted.extend(std::mem::take(&mut self.buffered));
        }
        Ok(())
    }

    /// Moves the positions that retention or a truncation has left outside the log.
    async fn move_into_range(&mut self, partition_ids: Vec<NamedPartition>) -> CommandResult {
        let firsts =
            Box::pin(offsets::list(&mut self.cluster, partition_ids.clone(), EARLIEST, false)).await?;
        for (id, end) in Box::pin(offsets::list(&mut self.cluster, partition_ids, LATEST, false)).await? {
            let old = self.fetcher.position(&id);
            let new = old.min(end).max(firsts.get(&id).copied().unwrap_or(0));
            if new != old {
                let cause =
                    if new > old { "was deleted before it was read" } else { "is past the end of the log" };
                print_note(format_args!("{id}: offset {old} {cause}; continuing at {new}"));
                self.fetcher.seek(&id, new);
            }
            if let Some(expected_end) = self.ends.as_mut().and_then(|ends| ends.get_mut(&id)) {
                *expected_end = end.min(*expected_end);
            }
        }
        Ok(())
    }
}
