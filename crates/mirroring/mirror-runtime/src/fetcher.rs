//! Fetches from one broker of the source as a consumer with `read_uncommitted`, and appends the batches.
//!
//! Invariant: nothing is appended or deleted unless the source has had the last local batch on the same connection
//! and in the same leader epoch. So no restart or election there goes unnoticed.

mod apply;
mod divergence;
mod partition;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::Destination;
use client::offsets::{EARLIEST, NamedPartition};
use model::Offset;
use private_rpc::diagnosis::report_kind;
use tokio::time::{Instant, sleep_until};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::{BrokerId, ListOffsetsRequest, topic};

use self::apply::{Outcome, Position};
pub(crate) use self::partition::CopiedPartition;
use crate::context::{MirrorContext, PartitionKey, lock};
use crate::reads::{Read, read};
use crate::source::{Route, Source, text};

/// The time for which the source holds a fetch, and the same while other partitions are about to be ready.
const WAITS: [Duration; 2] = [Duration::from_millis(500), Duration::from_millis(10)];
/// The smallest and the largest limit of a response. It adapts, so that a slow link does not cause timeouts.
const RESPONSE_BYTES: [usize; 2] = [256 << 10, 32 << 20];
/// The limit doubles after a full response that took less time than this, and halves after a slower one.
const RESPONSE_TIME: Duration = Duration::from_secs(3);

/// The connection to one broker of the source.
pub(crate) struct Fetcher {
    context: Arc<MirrorContext>,
    source: Source,
    response_bytes: usize,
    /// The last partition that had records. The next request starts after it, so that none is starved.
    last_served: Option<PartitionKey>,
}

impl Fetcher {
    pub(crate) fn new(context: Arc<MirrorContext>, source: Source) -> Self {
        Self { context, source, response_bytes: 4 * RESPONSE_BYTES[0], last_served: None }
    }

    /// Fetches once, and returns the partitions. With `is_urgent`, the source must not hold the request.
    pub(crate) async fn fetch(
        &mut self,
        mut partitions: Vec<(CopiedPartition, Route)>,
        is_urgent: bool,
    ) -> Vec<CopiedPartition> {
        let first = partitions.partition_point(|(it, _)| Some(it.key) <= self.last_served);
        partitions.rotate_left(first);
        let (mut done, mut fetched, mut special) = (Vec::new(), Vec::new(), Vec::new());
        for (mut partition, route) in partitions {
            if mirror::topics::is_recreated(partition.source_topic_id, route.topic_id) {
                special.push((partition, route, Outcome::Recreated));
            } else if partition.needs_comparison {
                special.push((partition, route, Outcome::Differs));
            } else {
                match Position::of(&partition).await {
                    Ok(position) => fetched.push((partition, route, position)),
                    Err(error) => {
                        partition.fail(&self.context, &error);
                        done.push(partition);
                    }
                }
            }
        }
        for (mut partition, route, outcome) in self.copy(fetched, is_urgent || !special.is_empty()).await {
            match outcome {
                Outcome::Copied if partition.handle.is_sync_due() => partition.handle.sync().await,
                Outcome::Copied => {}
                Outcome::Failed(error) => partition.fail(&self.context, &error),
                outcome => {
                    special.push((partition, route, outcome));
                    continue;
                }
            }
            done.push(partition);
        }
        if !special.is_empty() {
            if let Err(error) = Box::pin(self.resolve(&mut special)).await {
                special.iter_mut().for_each(|(partition, ..)| partition.fail(&self.context, &error));
            }
            done.extend(special.into_iter().map(|(partition, ..)| partition));
        }
        // A failed report is repeated after the next fetch.
        drop(
            self.context
                .report(&Vec::from_iter(done.iter().filter_map(CopiedPartition::truncation_report)))
                .await,
        );
        done
    }

    async fn copy(
        &mut self,
        partitions: Vec<(CopiedPartition, Route, Position)>,
        is_urgent: bool,
    ) -> Vec<(CopiedPartition, Route, Outcome)> {
        let Some(blocking) = partitions.first().map(|(it, ..)| it.handle.blocking().clone()) else {
            return Vec::new();
        };
        let rate = self.context.options.rate_bytes;
        let allowed_at = *lock(&self.context.rate_used_until);
        if rate.is_some() {
            sleep_until(allowed_at).await;
        }
        let limit = self
            .response_bytes
            .min(rate.map_or(usize::MAX, |it| usize::try_from(it / 2).unwrap_or(usize::MAX).max(1)));
        let (reads, started) = (
            Vec::from_iter(partitions.iter().map(|(it, route, position)| Read {
                name: it.handle.name(),
                route,
                offset: position.fetch_offset,
            })),
            Instant::now(),
        );
        let responses = match read(&mut self.source, &reads, limit, WAITS[usize::from(is_urgent)]).await {
            Ok(responses) => responses,
            Err(error) => {
                self.response_bytes = RESPONSE_BYTES[0];
                return partitions
                    .into_iter()
                    .map(|(it, route, _)| (it, route, Outcome::Failed(error.clone())))
                    .collect();
            }
        };
        let sizes = || {
            responses.iter().map(|it| it.as_ref().and_then(|it| it.records.as_ref()).map_or(0, |it| it.len()))
        };
        let bytes: usize = sizes().sum();
        self.last_served =
            sizes().rposition(|size| size > 0).map(|index| partitions[index].0.key).or(self.last_served);
        self.response_bytes = match started.elapsed() < RESPONSE_TIME {
            true => self.response_bytes.max(2 * bytes).min(RESPONSE_BYTES[1]),
            false => (self.response_bytes / 2).max(RESPONSE_BYTES[0]),
        };
        if let Some(rate) = rate {
            let mut used_until = lock(&self.context.rate_used_until);
            *used_until = started.max(*used_until) + Duration::from_secs_f64(bytes as f64 / rate as f64);
        }
        let (context, connection) = (self.context.clone(), self.source.brokers.client.opened_connections());
        let apply_all = move || {
            let applied =
                partitions.into_iter().zip(responses).map(|((mut partition, route, position), data)| {
                    let outcome = match partition.accepts_response_from(&route, connection) {
                        true => apply::apply(&context, &mut partition, &position, data),
                        false => Outcome::Copied,
                    };
                    (partition, route, outcome)
                });
            applied.collect()
        };
        blocking.run(apply_all).await
    }

    /// Handles the partitions whose logs may not continue at the source. The controller learns of a loss before the log shows it.
    async fn resolve(&mut self, partitions: &mut [(CopiedPartition, Route, Outcome)]) -> Result<(), String> {
        let starts = self.start_offsets(partitions).await?;
        let (mut reports, mut skips) = (Vec::new(), Vec::new());
        for (index, (partition, route, outcome)) in partitions.iter_mut().enumerate() {
            let (Some(offsets), Some(start)) =
                (partition.handle.offsets_with_remote(), starts.get(&partition.name()))
            else {
                partition.fail(&self.context, "the log start offset is unknown, here or at the source");
                continue;
            };
            match (&*outcome, Offset::new(*start)) {
                (Outcome::OutOfRange, start) if start >= offsets.end && start > partition.fetch_offset => {
                    // A new copy starts wherever the source does.
                    let has_missed = start > offsets.end && offsets.end > Offset::ZERO;
                    reports.extend(
                        has_missed.then(|| partition.report(report_kind::MISSED, offsets.end..start)),
                    );
                    skips.push((index, start));
                }
                // A broker of the source that is about to be deposed, or that has old metadata, can cause these briefly.
                (Outcome::OutOfRange | Outcome::Recreated, _) if !partition.is_persistently_suspect() => {
                    partition.fail(&self.context, "the source's log does not continue this one");
                }
                (Outcome::Recreated, _) => {
                    reports.push(partition.report(report_kind::RECREATED, Offset::ZERO..offsets.end));
                    partition.fail(&self.context, "");
                }
                (_, start) => match divergence::find(
                    &mut self.source,
                    partition,
                    route,
                    start.max(offsets.start)..offsets.end,
                )
                .await
                {
                    Ok(from) => {
                        let from =
                            if from < offsets.end { partition.handle.safe_truncation(from) } else { from };
                        reports.push(partition.report(report_kind::DIVERGED, from..offsets.end));
                        partition.fail(&self.context, "");
                    }
                    Err(error) => partition.fail(&self.context, &error),
                },
            }
        }
        self.context.report(&reports).await?;
        skips.into_iter().for_each(|(index, start)| partitions[index].0.continue_at(start));
        Ok(())
    }

    async fn start_offsets(
        &mut self,
        partitions: &[(CopiedPartition, Route, Outcome)],
    ) -> Result<BTreeMap<NamedPartition, i64>, String> {
        let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (partition, route, _) in partitions {
            let listed = ListOffsetsPartition::default()
                .with_partition_index(partition.key.1)
                .with_timestamp(EARLIEST);
            topics
                .entry(partition.name().topic)
                .or_default()
                .push(listed.with_current_leader_epoch(route.leader_epoch));
        }
        let topics = topics
            .into_iter()
            .map(|(name, all)| ListOffsetsTopic::default().with_name(topic(&name)).with_partitions(all));
        let request =
            ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics.collect());
        let response = self.source.brokers.client.call(Destination::Any, request).await.map_err(text)?;
        let listed = response.topics.iter().flat_map(|topic| {
            let valid = topic.partitions.iter().filter(|it| it.error_code == 0 && it.offset >= 0);
            valid.map(|it| (NamedPartition::new(topic.name.as_str(), it.partition_index), it.offset))
        });
        Ok(listed.collect())
    }
}
