//! The scrub: verifies all logs in the order of their keys, slowly and without the page cache.
//!
//! Its position is stored about once a minute, so a restart repeats at most that minute and one segment. The file is only
//! a hint: without it, a new pass starts. An empty log costs no IO.

use std::sync::Arc;
use std::time::Duration;

use log::LogError;
use log::dirs::SCRUB_FILE;
use model::{Offset, PartitionIndex, Timestamp, Uuid};
use tokio::time::{Instant, sleep};

use crate::integrity::compare;
use crate::integrity::segments::RangeVerification;
use crate::partitions::integrity::WHOLE_LOG;
use crate::partitions::partition::{Partition, PartitionKey};
use crate::partitions::plane::PlaneState;
use crate::settings::layers;

/// The time that a started broker has to catch up, unless the interval is shorter.
const START_DELAY: Duration = Duration::from_secs(600);
/// The interval at which a waiting scrub reads its configs.
const CONFIG_INTERVAL: Duration = Duration::from_secs(5);
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// The least that a step counts toward the rate, which limits the seeks for small logs.
const STEP_BYTES_MIN: u64 = 256 << 10;
const FILE_BYTES_MAX: u64 = 256;
const FIRST_POSITION: (PartitionKey, Offset) = ((Uuid::ZERO, PartitionIndex::new(0)), Offset::ZERO);

/// The stored progress. Times are in milliseconds since the Unix epoch, or -1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ScrubProgress {
    started_at: i64,
    has_ended: bool,
    /// The first offset that the pass has not verified.
    position: (PartitionKey, Offset),
    /// Whether the pass has skipped a log after an error.
    has_failed: bool,
    /// The end of the last pass without an error.
    completed_at: i64,
}

struct Scrubber {
    plane: Arc<PlaneState>,
    progress: ScrubProgress,
    saved_at: Instant,
}

/// Runs until the node stops.
pub async fn run(plane: Arc<PlaneState>) {
    let working = async {
        let shared = plane.clone();
        let progress = plane.options.blocking.run(move || ScrubProgress::load(&shared)).await;
        Scrubber { plane: plane.clone(), progress, saved_at: Instant::now() }.run().await;
    };
    plane.stop.run_until_cancelled(Box::pin(working)).await;
}

impl Scrubber {
    async fn run(mut self) {
        let started = Instant::now();
        self.plane.integrity.stats().started_at = Some(started);
        loop {
            let completed_at = self.progress.completed_at;
            self.plane.integrity.stats().scrub_completed_at =
                (completed_at >= 0).then(|| Timestamp::new(completed_at));
            sleep(CONFIG_INTERVAL).await;
            let Some(interval) = self.interval() else { continue };
            if started.elapsed() < interval.min(START_DELAY) || !self.plane.has_applied_metadata() {
                continue;
            }
            // A start in the future stems from a wrong clock.
            let now = self.plane.options.clock.wall().get();
            if self.progress.has_ended
                && Duration::from_millis(now.abs_diff(self.progress.started_at)) >= interval
            {
                self.progress =
                    ScrubProgress { started_at: now, has_ended: false, completed_at, ..ScrubProgress::NONE };
            }
            if !self.progress.has_ended {
                self.complete_pass().await;
            }
        }
    }

    async fn complete_pass(&mut self) {
        let ((first, offset), peers) = (self.progress.position, compare::connections(&self.plane));
        let keys: Vec<_> =
            self.plane.partitions().iter().map(|it| it.key).filter(|it| *it >= first).collect();
        for (done, &key) in keys.iter().enumerate() {
            self.plane.integrity.stats().scrub_remaining_replicas = keys.len() - done;
            let Some(partition) = self.plane.partition(key) else { continue };
            match self.scrub_log(&partition, if key == first { offset } else { Offset::ZERO }).await {
                Ok(()) => Box::pin(compare::with_peer(&self.plane, &partition, &peers)).await,
                Err(_) if partition.revision().is_none() => {}
                Err(_) if self.plane.stop.is_cancelled() => return,
                Err(error) => {
                    tracing::warn!(partition = %partition.name, %error, "cannot scrub a log; the next pass retries");
                    self.plane.integrity.stats().scrub_failures += 1;
                    self.progress.has_failed = true;
                }
            }
            tokio::task::yield_now().await;
        }
        self.plane.integrity.stats().scrub_remaining_replicas = 0;
        self.progress.has_ended = true;
        if !self.progress.has_failed {
            self.progress.completed_at = self.plane.options.clock.wall().get();
            tracing::info!(node = %self.plane.options.node, "the scrub has verified all online logs");
        }
        self.save().await;
    }

    async fn scrub_log(&mut self, partition: &Arc<Partition>, from: Offset) -> Result<(), LogError> {
        let bypasses_cache = !model::is_planted!(ScrubReadsCache);
        let mut verification =
            RangeVerification::new(&self.plane, partition, from..WHOLE_LOG.end, bypasses_cache);
        while let Some(bytes) = verification.step().await? {
            self.plane.integrity.stats().scrubbed_bytes += bytes;
            self.progress.position = (partition.key, verification.remaining.start);
            if self.saved_at.elapsed() >= SAVE_INTERVAL {
                self.save().await;
            }
            let rate = self.config("log.scrub.max.bytes.per.second").unwrap_or(STEP_BYTES_MIN).max(1);
            sleep(Duration::from_micros(bytes.max(STEP_BYTES_MIN) * 1_000_000 / rate)).await;
            while self.interval().is_none() {
                // Its open file would retain the disk space of a deleted segment.
                verification =
                    RangeVerification::new(&self.plane, partition, verification.remaining.clone(), true);
                sleep(CONFIG_INTERVAL).await;
            }
        }
        Ok(())
    }

    async fn save(&mut self) {
        self.saved_at = Instant::now();
        let (plane, progress) = (self.plane.clone(), self.progress);
        self.plane.options.blocking.run(move || progress.store(&plane)).await;
    }

    /// Returns `None` if the scrub is disabled.
    fn interval(&self) -> Option<Duration> {
        self.config("log.scrub.interval.ms").map(Duration::from_millis)
    }

    fn config(&self, key: &'static str) -> Option<u64> {
        let (options, published) = (&self.plane.options, self.plane.options.published.get());
        u64::try_from(layers(&published.image, options.node, &options.config.file).number(key)?).ok()
    }
}

impl ScrubProgress {
    const NONE: Self = Self {
        started_at: -1,
        has_ended: true,
        position: FIRST_POSITION,
        has_failed: false,
        completed_at: -1,
    };

    /// Returns the latest progress in any log directory.
    fn load(plane: &PlaneState) -> Self {
        let stored = plane.dirs.all.iter().filter_map(|(dir, _)| {
            let bytes =
                disk::read_file(plane.dirs.disk.as_ref(), &dir.join(SCRUB_FILE), FILE_BYTES_MAX).ok()?;
            Self::parse(&String::from_utf8_lossy(&bytes))
        });
        stored.max().unwrap_or(Self::NONE)
    }

    fn parse(text: &str) -> Option<Self> {
        let fields: Vec<&str> = text.split_whitespace().collect();
        let [started_at, has_ended, topic, index, offset, has_failed, completed_at] = fields[..] else {
            return None;
        };
        let key = (topic.parse().ok()?, PartitionIndex::new(index.parse().ok()?));
        Some(Self {
            started_at: started_at.parse().ok()?,
            has_ended: has_ended.parse().ok()?,
            position: (key, Offset::new(offset.parse().ok()?)),
            has_failed: has_failed.parse().ok()?,
            completed_at: completed_at.parse().ok()?,
        })
    }

    /// Writes the file in the first log directory that accepts it.
    fn store(self, plane: &PlaneState) {
        let Self { started_at, has_ended, position: ((topic, index), offset), has_failed, completed_at } =
            self;
        let text = format!(
            "{started_at} {has_ended} {topic} {} {offset} {has_failed} {completed_at}\n",
            index.get()
        );
        let is_stored = plane.dirs.all.iter().enumerate().any(|(dir, (path, _))| {
            !plane.dirs.failed.contains(dir)
                && plane.dirs.check(dir).is_ok()
                && disk::write_atomically(plane.dirs.disk.as_ref(), &path.join(SCRUB_FILE), text.as_bytes())
                    .is_ok()
        });
        if !is_stored {
            tracing::warn!(node = %plane.options.node, "cannot store the scrub's position; a restart repeats some of its work");
        }
    }
}
