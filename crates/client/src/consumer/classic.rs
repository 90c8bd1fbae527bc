//! A consumer that reads by offset, alone or as a member of a consumer group.
//!
//! Invariant: only start positions and those given to [`Consumer::mark_processed`] are committed. A member commits
//! before it gives up a partition, so that a rebalance repeats no record.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::coordinator::Notify;
use super::member::GroupMember;
use super::start::{self, Start, StartRequest};
use super::subscription::{REFRESH_INTERVAL, Routes, Subscription, has_same, topic_names};
use crate::ClusterClient;
use crate::error::Result;
use crate::fetch::{FetchResult, Fetcher};
use crate::groups::committed;
use crate::offsets::{self, EARLIEST, LATEST, NamedPartition, Offsets};

const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// The settings of a [`Consumer`].
pub struct ConsumerOptions {
    /// The group whose committed offsets take precedence over `start`.
    pub group: Option<String>,
    /// Whether the consumer joins `group` and commits. If not, it reads all partitions.
    pub joins_group: bool,
    pub start: Start,
    pub is_read_committed: bool,
    /// Whether it is an error if [`Start::Offset`] is past the end of all partitions.
    pub needs_valid_offset: bool,
    pub notify: Notify,
}

/// The assignment, the positions and the uncommitted offsets of a consumer.
pub struct Consumer {
    cluster: ClusterClient,
    options: ConsumerOptions,
    subscription: Subscription,
    /// The assigned partitions. The caller moves their positions past the records that it has read.
    pub fetcher: Fetcher,
    member: Option<GroupMember>,
    /// The partitions at the start. Those that appear later are read from their beginning.
    initial_routes: Routes,
    routes: Routes,
    /// The offset at which each partition is finished, from [`Self::stop_at_end`] until the next rebalance.
    ends: Option<Offsets>,
    uncommitted: Offsets,
    /// The time of the last assignment, if it was empty.
    pub unassigned_since: Option<Instant>,
    /// The time of the last assignment.
    pub assigned_at: Instant,
    committed_at: Instant,
    refreshed_at: Instant,
}

impl Consumer {
    /// Starts with the `routes` that `subscription` resolves to. A member has no partition before [`Self::rejoin`].
    pub async fn start(
        cluster: ClusterClient,
        (subscription, routes): (Subscription, Routes),
        options: ConsumerOptions,
    ) -> Result<Self> {
        let (group, now) = (options.group.as_deref().filter(|_| options.joins_group), Instant::now());
        let mut consumer = Self {
            cluster,
            subscription,
            fetcher: Fetcher::new(options.is_read_committed),
            member: group.map(|group| GroupMember::new(group, options.notify)),
            options,
            initial_routes: routes.clone(),
            routes,
            ends: None,
            uncommitted: Offsets::new(),
            unassigned_since: None,
            assigned_at: now,
            committed_at: now,
            refreshed_at: now,
        };
        if !consumer.is_member() {
            consumer.assign(consumer.routes.keys().cloned().collect()).await?;
        }
        Ok(consumer)
    }

    pub fn is_member(&self) -> bool {
        self.member.is_some()
    }

    /// Whether [`Self::rejoin`] must be called before the next poll.
    pub fn must_rejoin(&self) -> bool {
        self.member.as_ref().is_some_and(|member| member.must_rejoin)
    }

    /// Waits briefly for records. Call [`Self::finish_poll`] once they are processed.
    pub async fn poll(&mut self) -> Result<FetchResult> {
        self.fetcher.poll(&mut self.cluster).await
    }

    /// Allows the next commit to include these positions.
    pub fn mark_processed(&mut self, positions: Offsets) {
        self.uncommitted.extend(positions);
    }

    /// Resets the positions that are out of range. Commits, and looks for new partitions, if that is due.
    pub async fn finish_poll(&mut self, fetched: FetchResult) -> Result {
        let mut moved = fetched.out_of_range;
        for (id, old) in fetched.truncated {
            let new = self.fetcher.position(&id);
            (self.options.notify)(format!(
                "{id}: the log was truncated before offset {old}; continuing at {new}"
            ));
            self.uncommitted.insert(id.clone(), new);
            moved.push(id);
        }
        if !moved.is_empty() {
            self.move_into_range(moved).await?;
        }
        if self.committed_at.elapsed() >= COMMIT_INTERVAL {
            self.commit().await?;
            self.committed_at = Instant::now();
        }
        if self.refreshed_at.elapsed() >= REFRESH_INTERVAL {
            self.refresh().await?;
            self.refreshed_at = Instant::now();
        }
        Ok(())
    }

    /// Makes the assigned partitions finish at their current ends, unless they already have ends.
    pub async fn stop_at_end(&mut self) -> Result {
        if self.ends.is_none() {
            let ids: Vec<_> = self.fetcher.positions().map(|(id, _)| id.clone()).collect();
            self.ends =
                Some(offsets::list(&mut self.cluster, ids, LATEST, self.options.is_read_committed).await?);
        }
        Ok(())
    }

    /// Returns the offset at which a partition is finished.
    pub fn end(&self, partition_id: &NamedPartition) -> Option<i64> {
        self.ends.as_ref()?.get(partition_id).copied()
    }

    /// Drops the finished partitions, and returns the number of offsets left in the others, if they have ends.
    pub fn drop_finished(&mut self) -> Option<u64> {
        Some(self.fetcher.retain_before(self.ends.as_ref()?))
    }

    /// Leaves the group, without a commit.
    pub async fn leave(&mut self) -> Result {
        let Some(member) = &mut self.member else { return Ok(()) };
        member.leave(&mut self.cluster).await
    }

    /// Sends a heartbeat if one is due.
    pub async fn heartbeat(&mut self) -> Result {
        let Some(member) = &mut self.member else { return Ok(()) };
        member.heartbeat(&mut self.cluster).await
    }

    /// Commits the processed positions. Returns `false` if the member has lost its partitions.
    pub async fn commit(&mut self) -> Result<bool> {
        let Some(member) = self.member.as_mut().filter(|_| !self.uncommitted.is_empty()) else {
            return Ok(true);
        };
        self.uncommitted.retain(|id, _| self.routes.contains_key(id));
        let is_committed = member.commit(&mut self.cluster, &self.uncommitted, &self.routes).await?;
        self.uncommitted.clear();
        if !is_committed {
            let note = "cannot commit: the group rebalanced without this member; the last records will be delivered again";
            (self.options.notify)(note.to_owned());
        }
        Ok(is_committed)
    }

    /// Commits, takes part in a rebalance, and starts to read the assigned partitions.
    pub async fn rejoin(&mut self) -> Result {
        self.commit().await?;
        self.fetcher.retain(|_| false);
        self.ends = None;
        let Some(member) = &mut self.member else { return Ok(()) };
        let assigned = member.join(&mut self.cluster, &topic_names(&self.routes)).await?;
        self.unassigned_since = assigned.is_empty().then(Instant::now);
        self.assign(assigned).await
    }

    /// Starts to read partitions, at the group's committed offsets or at the configured start.
    async fn assign(&mut self, partition_ids: BTreeSet<NamedPartition>) -> Result {
        let committed = match &self.options.group {
            Some(group) => committed::fetch(&mut self.cluster, group).await?,
            None => Offsets::new(),
        };
        // A partition that the metadata still lacks is assigned again after the next refresh.
        let known = partition_ids.into_iter().filter(|id| self.routes.contains_key(id));
        let (initial, added): (BTreeSet<_>, BTreeSet<_>) =
            known.partition(|id| has_same(&self.initial_routes, id, &self.routes[id]));
        for (start, partition_ids) in [(self.options.start, initial), (Start::Beginning, added)] {
            let request = StartRequest {
                start,
                committed: &committed,
                is_read_committed: self.options.is_read_committed,
                needs_valid_offset: self.options.needs_valid_offset,
            };
            for (id, position) in
                start::positions(&mut self.cluster, partition_ids, request, self.options.notify).await?
            {
                // Otherwise the partition's next reader would start at a later end, and skip records.
                if committed.get(&id) != Some(&position) {
                    self.uncommitted.insert(id.clone(), position);
                }
                self.fetcher.assign(id.clone(), self.routes[&id], position);
            }
        }
        self.assigned_at = Instant::now();
        Ok(())
    }

    /// Applies new, deleted and recreated topics and new partitions. The fetcher reports unavailable metadata.
    async fn refresh(&mut self) -> Result {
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
            (self.options.notify)(format!("topic {topic} was deleted"));
        }
        self.fetcher.retain(|id| !removed.contains_key(id));
        self.uncommitted.retain(|id, _| !removed.contains_key(id));
        match &mut self.member {
            Some(member) => member.must_rejoin |= !added.is_empty() || !removed.is_empty(),
            None if added.is_empty() || self.ends.is_some() => {}
            None => self.assign(added.into_keys().collect()).await?,
        }
        Ok(())
    }

    /// Moves the positions that retention or a truncation has left outside the log.
    async fn move_into_range(&mut self, partition_ids: Vec<NamedPartition>) -> Result {
        let firsts = offsets::list(&mut self.cluster, partition_ids.clone(), EARLIEST, false).await?;
        for (id, end) in offsets::list(&mut self.cluster, partition_ids, LATEST, false).await? {
            let old = self.fetcher.position(&id);
            let new = old.min(end).max(firsts.get(&id).copied().unwrap_or(0));
            if new != old {
                let cause =
                    if new > old { "was deleted before it was read" } else { "is past the end of the log" };
                (self.options.notify)(format!("{id}: offset {old} {cause}; continuing at {new}"));
                self.fetcher.seek(&id, new);
            }
            if let Some(expected_end) = self.ends.as_mut().and_then(|ends| ends.get_mut(&id)) {
                *expected_end = end.min(*expected_end);
            }
        }
        Ok(())
    }
}
