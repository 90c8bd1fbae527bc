//! The log cleaner: schedules and throttles compaction, like Kafka's `LogCleaner`.
//!
//! One task serves all logs. It cleans the eligible logs with the highest dirty ratio, up to
//! `log.cleaner.threads` at a time, and sleeps when there are none. An uncleanable log is reported and
//! retried later, while the others continue. Progress is stored in `cleaner-offset-checkpoint`, as in Kafka.
//!
//! Invariant: a pass starts only after its [`RemovalPlan`] is confirmed.

mod horizon;
mod offsets;
mod pass;
pub mod size_limit;
mod throttle;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use config::CleanerConfig;
use futures_util::stream::{FuturesUnordered, StreamExt};
use log::cleaner::{CleanableRange, CleanerLimits, CompactionConfig};
use log::deletion_hold::DeletionKind;
use model::{MetadataStatus, Millis, Offset, Timestamp};

use crate::maintenance::cleaner::horizon::TombstoneHorizons;
use crate::maintenance::cleaner::offsets::CleanedOffsets;
use crate::maintenance::cleaner::pass::PassOutcome;
use crate::maintenance::cleaner::throttle::CleanerThrottle;
use crate::partitions::integrity::WHOLE_LOG;
use crate::partitions::log_metrics::CleanerBacklog;
use crate::partitions::partition::{Partition, PartitionKey, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::partitions::removal_plan::RemovalPlan;
use crate::settings::SettingsResolver;
use crate::storage::disk_space;

/// Backoff before an uncleanable log is retried and reported again.
const UNCLEANABLE_BACKOFF: Duration = Duration::from_secs(3_600);
/// Backoff after a pass found too little disk space.
const DISK_FULL_BACKOFF: Duration = Duration::from_secs(60);
/// Bounds of the bytes read in one step.
const STEP_BYTES: std::ops::RangeInclusive<usize> = 64 << 10..=8 << 20;
/// Prevents a busy loop if the configured backoff is zero.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
/// The interval at which a waiting plan is compared with the last confirmation.
const CONFIRMATION_INTERVAL: Duration = Duration::from_millis(200);

/// The bounds of a pass, fixed when its log becomes due.
#[derive(Clone, Copy)]
struct PassPlan {
    /// The records up to the end of the cleanable range.
    removal: RemovalPlan,
    /// The confirmed time, by which the pass measures the age of records. No tombstone expires by a later one.
    time: Timestamp,
    /// See [`net::Clock::lead_for`].
    clock_lead: Duration,
    /// The first dirty offset.
    from: Option<Offset>,
}

/// The state of the cleaner task.
struct LogCleaner {
    plane: Arc<PlaneState>,
    offsets: CleanedOffsets,
    horizons: TombstoneHorizons,
    /// The passes that wait for a confirmation or a thread.
    plans: BTreeMap<PartitionKey, PassPlan>,
    /// Logs that are being cleaned (`None`), or are backing off until the given time.
    paused: BTreeMap<PartitionKey, Option<Millis>>,
    /// The paused logs whose backoff ends early at the eviction threshold, with their log directories.
    postponed: BTreeMap<PartitionKey, usize>,
    /// Logs whose last pass failed, with their revision then. Its change ends the backoff.
    uncleanable: BTreeMap<PartitionKey, Option<u64>>,
    throttle: Arc<CleanerThrottle>,
}

/// Runs until the node stops.
pub async fn run(plane: Arc<PlaneState>) {
    let mut applied = plane.applied.subscribe();
    tokio::select! {
        biased;
        // Logs are not assigned to partitions before the first metadata step.
        ready = applied.wait_for(|applied| *applied > Offset::ZERO) => if ready.is_err() { return },
        () = plane.stop.cancelled() => return,
    }
    let mut cleaner = LogCleaner::new(plane.clone());
    let mut working = FuturesUnordered::new();
    while !plane.stop.is_cancelled() {
        let config = cleaner.config();
        cleaner.throttle.set_rate(config.bytes_per_second);
        while config.enabled && working.len() < config.threads as usize {
            let Some((partition, plan)) = cleaner.choose().await else { break };
            cleaner.paused.insert(partition.key, None);
            let horizon = cleaner.horizons.horizon(partition.key);
            let (limits, throttle) = (limits(&config), cleaner.throttle.clone());
            working.push(pass::clean(plane.clone(), partition, plan, horizon, limits, throttle));
        }
        let has_free_thread = config.enabled && working.len() < config.threads as usize;
        let oldest = cleaner.plans.values().map(|plan| plan.removal).min_by_key(|plan| plan.planned_at);
        tokio::select! {
            biased;
            Some((partition, outcome)) = working.next() => cleaner.finish_pass(&partition, outcome).await,
            () = tokio::time::sleep(config.backoff.max(BACKOFF_MIN)) => {}
            () = wait_for_confirmation(&plane, oldest), if has_free_thread => {}
            dir = wait_for_threshold(&plane, &cleaner.postponed), if has_free_thread => cleaner.resume(dir),
            () = plane.stop.cancelled() => {}
        }
    }
    // Each pass stops after its current step.
    while let Some((partition, outcome)) = working.next().await {
        cleaner.finish_pass(&partition, outcome).await;
    }
}

/// Waits until `plan` is confirmed, or forever if there is none.
async fn wait_for_confirmation(plane: &PlaneState, plan: Option<RemovalPlan>) {
    let Some(plan) = plan else { return std::future::pending().await };
    while !plane.is_confirmed(&plan) {
        tokio::time::sleep(CONFIRMATION_INTERVAL).await;
    }
}

/// Waits until the directory of a `postponed` log reaches the eviction threshold, and returns it.
async fn wait_for_threshold(plane: &Arc<PlaneState>, postponed: &BTreeMap<PartitionKey, usize>) -> usize {
    let dirs: BTreeSet<usize> = postponed.values().copied().collect();
    if dirs.is_empty() {
        return std::future::pending().await;
    }
    loop {
        for &dir in &dirs {
            let shared = plane.clone();
            if plane.options.blocking.run(move || shared.bytes_until_eviction(dir)).await == 0 {
                return dir;
            }
        }
        tokio::time::sleep(disk_space::INTERVAL).await;
    }
}

fn limits(config: &CleanerConfig) -> CleanerLimits {
    let buffer = config.buffer_bytes / config.threads.max(1) / 2;
    CleanerLimits {
        map_bytes: usize::try_from(config.dedupe_bytes_per_thread()).unwrap_or(usize::MAX),
        load_factor: config.load_factor,
        step_bytes: (buffer as usize).clamp(*STEP_BYTES.start(), *STEP_BYTES.end()),
    }
}

impl LogCleaner {
    fn new(plane: Arc<PlaneState>) -> Self {
        let offsets = CleanedOffsets::read(&plane);
        Self {
            plane,
            offsets,
            horizons: TombstoneHorizons::default(),
            plans: BTreeMap::new(),
            paused: BTreeMap::new(),
            postponed: BTreeMap::new(),
            uncleanable: BTreeMap::new(),
            throttle: Arc::default(),
        }
    }

    fn config(&self) -> CleanerConfig {
        let options = &self.plane.options;
        SettingsResolver::cleaner(options.node, &options.config, &options.published.get().image)
    }

    /// Ends the backoff of the postponed logs in `dir`.
    fn resume(&mut self, dir: usize) {
        self.paused.retain(|key, _| self.postponed.get(key) != Some(&dir));
        self.postponed.retain(|_, it| *it != dir);
    }

    /// Has a log verified. Once its damage is known, the cleaner can compact above it.
    fn mark_uncleanable(&mut self, partition: &Partition) {
        self.uncleanable.insert(partition.key, partition.revision());
        self.plane.suspect_range(partition.key, WHOLE_LOG);
    }

    /// Forgets the failures of logs that have changed, or are not among the `compacted` ones.
    fn resume_changed(&mut self, compacted: &[Arc<Partition>]) {
        self.uncleanable.retain(|key, revision| {
            let found = compacted.binary_search_by_key(key, |it| it.key);
            let is_unchanged = found.is_ok_and(|index| compacted[index].revision() == *revision);
            if !is_unchanged && self.paused.get(key).is_some_and(Option::is_some) {
                self.paused.remove(key);
            }
            is_unchanged
        });
    }

    /// Plans a pass for each log that is due, and returns the confirmed one with the highest dirty ratio.
    async fn choose(&mut self) -> Option<(Arc<Partition>, PassPlan)> {
        let earlier_plans = std::mem::take(&mut self.plans);
        let now = self.plane.options.clock.now();
        let mut partitions = self.plane.partitions();
        self.offsets.assign(&partitions);
        partitions.retain(|partition| partition.peek().settings.topic.cleanup.compact);
        self.horizons.update(&self.plane, now, partitions.iter());
        self.paused.retain(|_, until| until.is_none_or(|until| until > now));
        self.postponed.retain(|key, _| self.paused.contains_key(key));
        self.resume_changed(&partitions);
        let mut backlog = CleanerBacklog { uncleanable: self.uncleanable.len(), ..CleanerBacklog::default() };
        let candidates: Vec<_> = partitions
            .into_iter()
            .filter(|partition| !self.paused.contains_key(&partition.key))
            .filter(|partition| !partition.peek().repair.is_compaction_paused(now))
            .collect();
        let time = self.plane.options.clock.agreed();
        // A pass stores delete horizons, which a clock that is behind would set too early.
        if candidates.is_empty() || !time.is_known() {
            self.plane.log_metrics.record_scan(backlog);
            return None;
        }
        let clock = self.plane.options.clock.clone();
        let scan = move || {
            let scanned = candidates.into_iter().map(|partition| {
                let rules = partition.peek().settings.compaction();
                let lag = rules.map(|it| it.lag_min).unwrap_or_default();
                let cleanable = scan_log(&partition, clock.agreed_for(lag).confirmed, clock.lead_for(lag));
                (partition, cleanable)
            });
            scanned.collect::<Vec<_>>()
        };
        let mut dirtiest: Option<(Arc<Partition>, f64)> = None;
        for (partition, cleanable) in self.plane.options.blocking.run(scan).await {
            match cleanable {
                Ok(Some((cleanable, plan))) => {
                    backlog.add(&cleanable);
                    let Some(plan) = unless_paused(&self.plane, &partition, plan) else { continue };
                    let earlier = earlier_plans.get(&partition.key).filter(|it| it.from == plan.from);
                    let plan = earlier.copied().unwrap_or(plan);
                    let (is_confirmed, ratio) =
                        (self.plane.is_confirmed(&plan.removal), cleanable.dirty_ratio());
                    if !has_current_metadata(&self.plane, &partition) {
                        continue;
                    }
                    self.plans.insert(partition.key, plan);
                    if is_confirmed && dirtiest.as_ref().is_none_or(|best| ratio > best.1) {
                        dirtiest = Some((partition, ratio));
                    }
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::error!(partition = %partition.name, %error, "cannot read a compacted log");
                    partition.peek().record_uncleanable(&error);
                    self.paused.insert(partition.key, Some(now.after(UNCLEANABLE_BACKOFF)));
                    self.mark_uncleanable(&partition);
                }
            }
        }
        backlog.uncleanable = self.uncleanable.len();
        self.plane.log_metrics.record_scan(backlog);
        let (partition, _) = dirtiest?;
        self.plans.remove(&partition.key).map(|plan| (partition, plan))
    }

    /// Records the result of a pass.
    async fn finish_pass(&mut self, partition: &Arc<Partition>, outcome: PassOutcome) {
        let now = self.plane.options.clock.now();
        if matches!(outcome, PassOutcome::Uncleanable) {
            self.mark_uncleanable(partition);
        } else {
            self.uncleanable.remove(&partition.key);
            partition.peek().faults.cleaner_error = None;
        }
        partition.peek().faults.is_compaction_postponed = matches!(outcome, PassOutcome::Postponed);
        let backoff = match outcome {
            PassOutcome::Cleaned { has_moved } => {
                self.offsets.write(&self.plane).await;
                if has_moved { None } else { Some(self.config().backoff.max(BACKOFF_MIN)) }
            }
            // The log changed during the pass, or the node is stopping.
            PassOutcome::Aborted => Some(self.config().backoff.max(BACKOFF_MIN)),
            PassOutcome::Postponed => {
                self.postponed.insert(partition.key, partition.peek().dir);
                Some(DISK_FULL_BACKOFF)
            }
            PassOutcome::OutOfResources => Some(DISK_FULL_BACKOFF),
            PassOutcome::Uncleanable => Some(UNCLEANABLE_BACKOFF),
        };
        match backoff {
            Some(backoff) => self.paused.insert(partition.key, Some(now.after(backoff))),
            None => self.paused.remove(&partition.key),
        };
    }
}

/// Returns the `plan` of a log that is due, unless it must wait for a repair.
fn unless_paused(plane: &PlaneState, partition: &Partition, plan: Option<PassPlan>) -> Option<PassPlan> {
    let mut state = partition.peek();
    if plan.is_none() {
        state.repair.record_compaction();
    }
    plan.filter(|_| !waits_for_repair(plane, partition.key, &mut state))
}

/// Pauses a due compaction while another replica is damaged, since its repair may need this log as it is. Returns whether
/// compaction is paused.
fn waits_for_repair(plane: &PlaneState, key: PartitionKey, state: &mut PartitionState) -> bool {
    let (published, now) = (plane.options.published.get(), plane.options.clock.now());
    let registration = published.image.partition(key.0, key.1);
    if registration.is_some_and(|it| it.damaged_replicas().iter().any(|node| *node != plane.options.node)) {
        state.repair.pause_compaction(now);
    }
    state.repair.is_compaction_paused(now)
}

fn has_current_metadata(plane: &PlaneState, partition: &Partition) -> bool {
    plane.metadata_status(Some(partition.key.0)) == MetadataStatus::Current
}

/// Returns a log's cleanable range, and a plan if it is due for a pass.
fn scan_log(
    partition: &Partition,
    wall: Timestamp,
    clock_lead: Duration,
) -> Result<Option<(CleanableRange, Option<PassPlan>)>, log::LogError> {
    let mut state = partition.peek();
    let from = size_limit::first_dirty(&state);
    let high_watermark = state.replica.high_watermark();
    let cleanable = find_cleanable(&mut state, from, high_watermark, wall, clock_lead)?;
    let found = cleanable.map(|cleanable| {
        let is_due =
            size_limit::is_due(&state, cleanable) && !state.settings.blocks(DeletionKind::Compaction);
        let log = state.log.as_ref().filter(|_| is_due);
        let plan = log.map(|log| PassPlan {
            removal: RemovalPlan::new(log, cleanable.end),
            time: wall,
            clock_lead,
            from,
        });
        (cleanable, plan)
    });
    if found.is_none_or(|(_, plan)| plan.is_none()) {
        state.faults.cleaner_error = None;
        state.faults.is_compaction_postponed = false;
    }
    Ok(found)
}

/// Returns the cleanable range below `end`, if the topic is compacted and its log is online.
fn find_cleanable(
    state: &mut PartitionState,
    from: Option<Offset>,
    end: Offset,
    wall: Timestamp,
    clock_lead: Duration,
) -> Result<Option<CleanableRange>, log::LogError> {
    let high_watermark = state.replica.high_watermark();
    let (Some(rules), Some(log)) = (state.settings.compaction(), &mut state.log) else { return Ok(None) };
    let stable = log.last_stable_offset(high_watermark);
    log.cleanable(&CompactionConfig { clock_lead, ..rules }, from, stable.min(end), wall).map(Some)
}
