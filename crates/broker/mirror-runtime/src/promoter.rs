//! Prepares the partitions of promoting topics for local producers, on their leaders. It never needs the source.
//!
//! Each step can be repeated, so a new leader simply starts again.

use std::sync::Arc;
use std::time::Duration;

use data_plane::{LeaderHandle, MirrorWriteError};
use futures_util::{StreamExt, stream};
use metadata::Image;
use model::{TopicId, is_planted};
use private_rpc::diagnosis::{MirrorReport, report_kind};
use record_schemas::metadata::MirrorState;
use tokio::time::{sleep, timeout};

use crate::context::MirrorContext;

const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// The wait for a partition's followers, after which the other partitions are reported without it.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);
/// The partitions that sync and wait at once.
const CONCURRENCY: usize = 64;

pub(crate) async fn run(context: Arc<MirrorContext>) {
    let mut published = context.node.published.clone();
    while let Some(versioned) = published.wait_for(|it| promoting(&it.image, &context).next().is_some()).await
    {
        let mut preparations = Vec::new();
        for topic in promoting(&versioned.image, &context) {
            let mut led = context.node.data.leaders(topic);
            let is_reported = |index| versioned.image.mirrors().partition(topic, index).promoted_end >= 0;
            // A controller of release 0.4 can store the last end and the topic's state in two batches, and fail between them.
            let lacks_state = versioned
                .image
                .topic_by_id(topic)
                .is_some_and(|it| it.partitions().all(|(index, _)| is_reported(index)));
            led.retain(|it| lacks_state || !is_reported(it.index()));
            preparations.extend(led.into_iter().map(|handle| prepare(context.clone(), topic, handle)));
        }
        let reports: Vec<_> = stream::iter(preparations).buffer_unordered(CONCURRENCY).collect().await;
        if let Err(error) = context.report(&Vec::from_iter(reports.into_iter().flatten())).await {
            tracing::debug!(mirror = context.mirror.name, error, "cannot report promoted partitions");
        }
        sleep(RETRY_BACKOFF).await;
    }
}

fn promoting<'a>(image: &'a Image, context: &'a MirrorContext) -> impl Iterator<Item = TopicId> {
    let topics = image.mirrors().topics_of(&context.mirror.name);
    topics.filter(|it| it.state() == MirrorState::Promoting).map(|it| it.topic_id)
}

/// Returns the report once the end of the mirrored records is synced and committed.
async fn prepare(
    context: Arc<MirrorContext>,
    topic_id: TopicId,
    mut handle: LeaderHandle,
) -> Option<MirrorReport> {
    let (partition, writer) = (handle.index().get(), handle.clone());
    let end = match handle.blocking().run(move || writer.end_mirroring()).await {
        Ok(end) => end,
        Err(MirrorWriteError::Outdated) => return None,
        Err(error) => {
            context.set_error((topic_id, partition), &format!("cannot promote the partition: {error}"));
            return None;
        }
    };
    handle.sync().await;
    let waiter = handle.subscribe();
    while handle.offsets().map(|it| it.high_watermark < it.end)? && !is_planted!(PromotedBeforeCommit) {
        timeout(COMMIT_TIMEOUT, waiter.progress()).await.ok()?;
    }
    let leader_epoch = handle.epoch().get();
    Some(MirrorReport {
        topic_id,
        partition,
        leader_epoch,
        kind: report_kind::PROMOTED,
        from: 0,
        to: end.get(),
    })
}
