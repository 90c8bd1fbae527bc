//! Gives the mirrored partitions that this broker leads to the fetchers of their leaders at the source.
//!
//! A fetcher owns a partition for one fetch, or for a few while it has no new records, and then returns it. So at most one
//! response per source broker is in memory, and no partition is in two fetches.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::Address;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use model::LeaderEpoch;
use record_schemas::metadata::MirrorState;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::context::{MirrorContext, PartitionKey};
use crate::fetcher::{CopiedPartition, Fetcher};
use crate::routes::Routes;
use crate::source::{Route, Source};

/// The time between two looks at the partitions, which follow the metadata with a delay.
const ASSIGN_INTERVAL: Duration = Duration::from_millis(250);
/// The delay for a partition whose followers have not caught up.
const REPLICATION_WAIT: Duration = Duration::from_millis(10);
/// The time after which key stores that could not be read are tried again.
const OPEN_BACKOFF: Duration = Duration::from_secs(5);
/// The time after which a partition that neither succeeds nor fails is reported. A throttled fetch is late, or empty.
const SLOW_FETCH: Duration = Duration::from_secs(40);

/// A partition in one local leader epoch.
type Leadership = (PartitionKey, LeaderEpoch);

struct Copier {
    context: Arc<MirrorContext>,
    routes: Arc<Routes>,
    waiting: BTreeMap<Leadership, CopiedPartition>,
    /// With the time since which each is due.
    fetching: BTreeMap<Leadership, Instant>,
    /// `None` while the fetcher is busy.
    fetchers: BTreeMap<Address, Option<Fetcher>>,
}

pub(crate) async fn run(context: Arc<MirrorContext>) {
    let mut copier = Copier {
        context: context.clone(),
        routes: Arc::default(),
        waiting: BTreeMap::new(),
        fetching: BTreeMap::new(),
        fetchers: BTreeMap::new(),
    };
    let source = loop {
        match Source::open(&context.node, &context.mirror) {
            Ok(source) => break source,
            Err(error) => {
                copier.assign();
                copier.waiting.keys().for_each(|(key, _)| context.set_error(*key, &error));
                sleep(OPEN_BACKOFF).await;
            }
        }
    };
    context.spawn(
        "the metadata of a mirror's source",
        copier.routes.clone().run(context.clone(), source.fork()),
    );
    let (mut fetches, mut assign_at) = (FuturesUnordered::new(), Instant::now());
    loop {
        if Instant::now() >= assign_at {
            copier.assign();
            for ((key, _), _) in copier.fetching.iter().filter(|(_, since)| since.elapsed() > SLOW_FETCH) {
                context.set_error(
                    *key,
                    "a fetch is delayed, which a quota at the source or the mirror's rate can cause",
                );
            }
            assign_at = Instant::now() + ASSIGN_INTERVAL;
        }
        let (ready, is_replicating) = copier.take_ready();
        for (address, partitions) in ready {
            let fetcher = copier.fetchers.insert(address.clone(), None).flatten();
            let mut fetcher = fetcher.unwrap_or_else(|| Fetcher::new(context.clone(), source.at(&address)));
            let fetch = async move {
                let fetched = fetcher.fetch(partitions, is_replicating).await;
                (address, fetcher, fetched)
            };
            fetches.push(
                context.tasks.spawn(
                    "a mirror's fetch",
                    context.stop.clone().run_until_cancelled_owned(Box::pin(fetch)),
                ),
            );
        }
        let wake_at =
            if is_replicating { assign_at.min(Instant::now() + REPLICATION_WAIT) } else { assign_at };
        match timeout_at(wake_at, fetches.next()).await {
            Ok(Some(Ok(Some((address, fetcher, partitions))))) => {
                copier.fetchers.insert(address, Some(fetcher));
                copier.put_back(partitions);
            }
            // The mirror is stopping.
            Ok(Some(_)) => return,
            Ok(None) => sleep_until(wake_at).await,
            Err(_) => {}
        }
    }
}

impl Copier {
    /// Makes the waiting partitions those that the metadata has this broker copy.
    fn assign(&mut self) {
        let (versioned, node) = (self.context.node.published.get(), &self.context.node);
        let (image, mut before) = (&versioned.image, std::mem::take(&mut self.waiting));
        for topic in image
            .mirrors()
            .topics_of(&self.context.mirror.name)
            .filter(|it| it.state() == MirrorState::Mirroring)
        {
            for handle in node.data.leaders(topic.topic_id) {
                let stored = image.mirrors().partition(topic.topic_id, handle.index());
                let leadership = ((topic.topic_id, stored.partition), handle.epoch());
                // A truncation comes with a new leader epoch.
                let is_current = image
                    .partition(topic.topic_id, handle.index())
                    .is_some_and(|it| it.leader_epoch == handle.epoch());
                if is_current && stored.failure.is_empty() && !self.fetching.contains_key(&leadership) {
                    let mut partition = before
                        .remove(&leadership)
                        .unwrap_or_else(|| CopiedPartition::new(topic.topic_id, handle));
                    (partition.source_topic_id, partition.needs_comparison) =
                        (topic.source_topic_id, stored.needs_comparison);
                    partition.pending_truncation = stored.pending_truncation();
                    let emptied = stored.truncations.first().filter(|it| it.offset == 0);
                    partition.complete_at =
                        partition.complete_at.max(emptied.map_or(topic.created_at, |it| it.time));
                    self.waiting.insert(leadership, partition);
                }
            }
        }
    }

    /// Takes the partitions that a free fetcher can fetch now. Also returns whether any waits for its followers.
    fn take_ready(&mut self) -> (BTreeMap<Address, Vec<(CopiedPartition, Route)>>, bool) {
        let (latest, now) = (self.routes.latest(), Instant::now());
        let (mut routed, mut is_replicating) = (Vec::new(), false);
        for (leadership, partition) in self.waiting.iter_mut().filter(|(_, it)| it.retry_at <= now) {
            let name = partition.handle.name();
            let route =
                latest.metadata.as_ref().map(|it| it.route(name.topic.as_str(), name.partition.get()));
            match route {
                Some(Ok(route)) if self.fetchers.get(&route.address).is_some_and(Option::is_none) => {}
                Some(Ok(_)) if partition.is_replicating() => is_replicating = true,
                Some(Ok(route)) => routed.push((*leadership, route)),
                missing => {
                    self.routes.refresh();
                    // The metadata may only be older than the topic.
                    let cause = missing.and_then(Result::err).filter(|_| partition.has_waited());
                    partition.fail(
                        &self.context,
                        latest.error.as_deref().or(cause.as_deref()).unwrap_or_default(),
                    );
                }
            }
        }
        let holding = self.fetchers.iter().filter(|(_, it)| it.as_ref().is_some_and(Fetcher::has_idle));
        let mut ready = BTreeMap::from_iter(holding.map(|(address, _)| (address.clone(), Vec::new())));
        for (leadership, route) in routed {
            let partition = self.waiting.remove(&leadership).expect("the partition is waiting");
            self.fetching.insert(leadership, partition.retry_at);
            ready.entry(route.address.clone()).or_default().push((partition, route));
        }
        (ready, is_replicating)
    }

    fn put_back(&mut self, partitions: Vec<CopiedPartition>) {
        let now = Instant::now();
        if partitions.iter().any(|it| it.retry_at > now) {
            self.routes.refresh();
        }
        for partition in partitions {
            let leadership = (partition.key, partition.handle.epoch());
            self.fetching.remove(&leadership);
            self.waiting.insert(leadership, partition);
        }
    }
}
