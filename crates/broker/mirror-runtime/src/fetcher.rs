//! Fetches from one broker of the source as a consumer with `read_uncommitted`, and appends the batches.
//!
//! Invariant: nothing is appended or deleted unless the source has had the last local batch on the same connection
//! and in the same leader epoch. So no restart or election there goes unnoticed.

mod apply;
mod partition;
mod resolve;
mod session;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use self::apply::{Outcome, Position};
pub(crate) use self::partition::CopiedPartition;
use self::session::{Fetched, Member, Session};
use crate::context::{MirrorContext, PartitionKey, lock};
use crate::reads::RESPONSE_BYTES_MAX;
use crate::source::{Route, Source};

/// The time for which the source holds a fetch, and the same while other partitions are about to be ready.
const WAITS: [Duration; 2] = [Duration::from_millis(500), Duration::from_millis(10)];
/// The smallest limit of a response. The limit adapts, so that a slow link does not cause timeouts.
const RESPONSE_BYTES_MIN: usize = 256 << 10;
/// The limit doubles after a full response that took less time than this, and halves after a slower one.
const RESPONSE_TIME: Duration = Duration::from_secs(3);
/// The time after which idle partitions are returned, so that their states and their progress stay current.
const IDLE_TIME: Duration = Duration::from_secs(2);

/// The connection to one broker of the source.
pub(crate) struct Fetcher {
    context: Arc<MirrorContext>,
    source: Source,
    session: Session,
    response_bytes: usize,
    /// The last partition that had records. The next request starts after it, so that none is starved without a session.
    last_served: Option<PartitionKey>,
    idle_until: Instant,
}

impl Fetcher {
    pub(crate) fn new(context: Arc<MirrorContext>, source: Source) -> Self {
        let (session, response_bytes) = (Session::default(), 4 * RESPONSE_BYTES_MIN);
        Self { context, source, session, response_bytes, last_served: None, idle_until: Instant::now() }
    }

    /// Whether it holds partitions, for which it must fetch again.
    pub(crate) fn has_idle(&self) -> bool {
        self.session.has_idle()
    }

    /// Fetches once, and returns the partitions that are not idle. With `is_urgent`, the source must not hold the request.
    pub(crate) async fn fetch(
        &mut self,
        mut partitions: Vec<(CopiedPartition, Route)>,
        is_urgent: bool,
    ) -> Vec<CopiedPartition> {
        let first = partitions.partition_point(|(it, _)| Some(it.key) <= self.last_served);
        partitions.rotate_left(first);
        let (mut done, mut members, mut special) = (Vec::new(), Vec::new(), Vec::new());
        let from_timestamp = self.context.options.from_timestamp;
        for (mut partition, route) in partitions {
            if mirror::topics::is_recreated(partition.source_topic_id, route.topic_id) {
                special.push((partition, route, Outcome::Recreated));
            } else if partition.needs_comparison {
                special.push((partition, route, Outcome::Differs));
            } else {
                match Position::of(&partition).await {
                    Ok(position) if from_timestamp.is_some() && position.may_start_later => {
                        special.push((partition, route, Outcome::Empty));
                    }
                    Ok(position) => members.push((partition, route, position)),
                    Err(error) => {
                        partition.fail(&self.context, &error);
                        done.push(partition);
                    }
                }
            }
        }
        for (mut member, outcome) in self.copy(members, is_urgent || !special.is_empty()).await {
            match outcome {
                Outcome::Idle => {
                    done.extend(self.session.keep_idle(member).map(|it| it.0));
                    continue;
                }
                Outcome::Copied if member.0.handle.is_sync_due() => member.0.handle.sync().await,
                Outcome::Copied => {}
                Outcome::Failed(error) => member.0.fail(&self.context, &error),
                outcome => {
                    special.push((member.0, member.1, outcome));
                    continue;
                }
            }
            done.push(member.0);
        }
        if !special.is_empty() {
            if let Err(error) =
                Box::pin(resolve::resolve(&self.context, &mut self.source, &mut special)).await
            {
                special.iter_mut().for_each(|(partition, ..)| partition.fail(&self.context, &error));
            }
            done.extend(special.into_iter().map(|(partition, ..)| partition));
        }
        if Instant::now() >= self.idle_until {
            self.idle_until = Instant::now() + IDLE_TIME;
            done.extend(self.session.take_idle().map(|it| it.0));
        }
        // A failed report is repeated after the next fetch.
        drop(
            self.context
                .report(&Vec::from_iter(done.iter().filter_map(CopiedPartition::truncation_report)))
                .await,
        );
        done
    }

    async fn copy(&mut self, members: Vec<Member>, is_urgent: bool) -> Vec<(Member, Outcome)> {
        if members.is_empty() && !self.has_idle() {
            return Vec::new();
        }
        let rate = self.context.options.rate_bytes;
        let allowed_at = *lock(&self.context.rate_used_until);
        if rate.is_some() {
            sleep_until(allowed_at).await;
        }
        let limit = self
            .response_bytes
            .min(rate.map_or(usize::MAX, |it| usize::try_from(it / 2).unwrap_or(usize::MAX).max(1)));
        let started = Instant::now();
        let fetched =
            self.session.fetch(&mut self.source, members, limit, WAITS[usize::from(is_urgent)]).await;
        let sizes = || {
            fetched
                .iter()
                .map(|(_, it)| it.iter().flat_map(|it| &it.records).map(|it| it.len()).sum::<usize>())
        };
        let bytes: usize = sizes().sum();
        self.last_served =
            sizes().rposition(|size| size > 0).map(|index| fetched[index].0.0.key).or(self.last_served);
        self.response_bytes = match started.elapsed() < RESPONSE_TIME {
            true => self.response_bytes.max(2 * bytes).min(RESPONSE_BYTES_MAX),
            false if bytes == 0 => RESPONSE_BYTES_MIN,
            false => (self.response_bytes / 2).max(RESPONSE_BYTES_MIN),
        };
        if let Some(rate) = rate {
            let mut used_until = lock(&self.context.rate_used_until);
            *used_until = started.max(*used_until) + Duration::from_secs_f64(bytes as f64 / rate as f64);
        }
        let Some(blocking) = fetched.first().map(|((it, ..), _)| it.handle.blocking().clone()) else {
            return Vec::new();
        };
        let (context, connection) = (self.context.clone(), self.source.brokers.client.opened_connections());
        let apply_one = move |((mut partition, route, position), data): Fetched| {
            let outcome = match data {
                Ok(data) if partition.accepts_response_from(&route, connection) => {
                    apply::apply(&context, &mut partition, &position, &data)
                }
                Ok(_) => Outcome::Copied,
                Err(outcome) => outcome,
            };
            ((partition, route, position), outcome)
        };
        blocking.run(move || fetched.into_iter().map(apply_one).collect()).await
    }
}
