//! Verifies the segments of a range in steps, and records the result of each. Reads hold no partition lock.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use log::integrity::{Gap, Integrity, Verifier, VerifyOptions, VerifyOutcome};
use log::{Log, LogError};
use model::Offset;

use crate::integrity::gaps;
use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;

/// The bytes that one step reads.
const STEP_BYTES: usize = 1 << 20;
/// The attempts at a segment that changes while it is read.
const ATTEMPTS_MAX: usize = 8;

/// A verification in progress.
pub(super) struct RangeVerification {
    plane: Arc<PlaneState>,
    partition: Arc<Partition>,
    /// The offsets without a result.
    pub remaining: Range<Offset>,
    /// The verifier of a partly read segment.
    pub verifier: Option<Box<Verifier>>,
    /// The last [gap](gaps) that stayed undecided. Its segment remains unverified.
    pub undecided_gap: Option<Gap>,
    bypasses_cache: bool,
    attempts: usize,
}

/// Verifies the segments that have `offsets`, and records the result in the log. Damage is not an error.
pub async fn verify(
    plane: &Arc<PlaneState>,
    partition: &Arc<Partition>,
    offsets: Range<Offset>,
) -> Result<(), LogError> {
    let mut verification = RangeVerification::new(plane, partition, offsets, false);
    while verification.step().await?.is_some() {}
    Ok(())
}

/// Verifies the segments below `end` that have no digest. Fails if one has an undecided gap.
pub async fn verify_unlisted(
    plane: &Arc<PlaneState>,
    partition: &Arc<Partition>,
    end: Offset,
) -> Result<(), LogError> {
    let is_due =
        |log: &Log, it: &Range<Offset>| it.start < end && log.integrity(it.clone()) == Integrity::Unverified;
    let unlisted: Option<Vec<_>> =
        partition.peek().log.as_ref().map(|log| segment_offsets(log).filter(|it| is_due(log, it)).collect());
    for offsets in unlisted.unwrap_or_default() {
        partition.check_gaps_decided(offsets.clone())?;
        verify(plane, partition, offsets).await?;
    }
    partition.check_gaps_decided(Offset::ZERO..end)
}

/// Returns the offsets of each segment.
pub(super) fn segment_offsets(log: &Log) -> impl Iterator<Item = Range<Offset>> {
    let ends = log.base_offsets().skip(1).chain([log.end_offset()]);
    log.base_offsets().zip(ends).map(|(base, end)| base..end)
}

/// Recreates a partition directory that no longer exists, so that its log can be repaired. Blocks on the file system.
pub(super) fn recreate_missing_dir(plane: &PlaneState, partition: &Partition) -> Result<(), LogError> {
    let mut state = partition.write();
    plane.dirs.check(state.dir)?;
    let log = state.log.as_mut().filter(|_| !plane.stop.is_cancelled());
    let result = log.map_or(Ok(()), Log::recreate_missing_dir);
    plane.observe_damage(partition, &mut state);
    state.fail_if_poisoned();
    result
}

impl RangeVerification {
    pub fn new(
        plane: &Arc<PlaneState>,
        partition: &Arc<Partition>,
        offsets: Range<Offset>,
        bypasses_cache: bool,
    ) -> Self {
        let (plane, partition) = (plane.clone(), partition.clone());
        Self {
            plane,
            partition,
            remaining: offsets,
            verifier: None,
            undecided_gap: None,
            bypasses_cache,
            attempts: 0,
        }
    }

    /// Verifies some batches, and returns their size. Returns `None` after the last segment.
    pub async fn step(&mut self) -> Result<Option<u64>, LogError> {
        if self.plane.stop.is_cancelled() {
            return Err(self.interrupted("the node is stopping"));
        }
        if self.verifier.is_none() {
            self.verifier = self.begin()?;
        }
        let Some(mut verifier) = self.verifier.take() else { return Ok(None) };
        let (plane, partition, blocking) =
            (self.plane.clone(), self.partition.clone(), self.plane.options.blocking.clone());
        let (read, mut verifier) = blocking.run(move || (verifier.step(STEP_BYTES), verifier)).await;
        let bytes = match read {
            // A move or a removal also renames the directory.
            Err(LogError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                blocking.run(move || recreate_missing_dir(&plane, &partition)).await?;
                return Ok(Some(0));
            }
            read => read?,
        };
        plane.integrity.stats().verified_bytes += bytes;
        Box::pin(self.decide_gaps(&mut verifier)).await;
        let end = verifier.offsets().end;
        if !verifier.is_done() {
            self.verifier = Some(verifier);
        } else if blocking.run(move || finish(&plane, &partition, *verifier)).await? != VerifyOutcome::Stale {
            (self.remaining.start, self.attempts) = (end, 0);
        }
        Ok(Some(bytes))
    }

    /// Fails if a gap has stayed undecided.
    pub fn check_decided(&self) -> Result<(), LogError> {
        let reason = "it lacks offsets that an unavailable replica may have";
        if self.undecided_gap.is_some() { Err(self.interrupted(reason)) } else { Ok(()) }
    }

    /// Removes each gap from the result unless it is damage.
    async fn decide_gaps(&mut self, verifier: &mut Verifier) {
        for gap in verifier.gaps() {
            match gaps::is_damage(&self.plane, &self.partition, &gap).await {
                Some(true) => {}
                Some(false) => verifier.allow_gap(&gap),
                None => {
                    tracing::info!(
                        partition = %self.partition.name, from = %gap.offsets.start, end = %gap.offsets.end,
                        "waiting for another replica to decide whether a gap in a log is damage"
                    );
                    verifier.defer_gap(&gap);
                    self.undecided_gap = Some(gap);
                }
            }
        }
    }

    fn begin(&mut self) -> Result<Option<Box<Verifier>>, LogError> {
        if self.attempts == ATTEMPTS_MAX {
            return Err(self.interrupted("the log keeps changing"));
        }
        self.attempts += 1;
        let state = self.partition.peek();
        let log = state.log.as_ref().ok_or_else(|| self.interrupted("the log is offline"))?;
        // The range must not grow with the log.
        self.remaining.end = self.remaining.end.min(log.end_offset());
        if self.remaining.is_empty() {
            return Ok(None);
        }
        let options = VerifyOptions { bypasses_cache: self.bypasses_cache, forbids_gaps: true };
        Ok(log.begin_verify(self.remaining.start, options).map(Box::new))
    }

    fn interrupted(&self, reason: &'static str) -> LogError {
        LogError::Io {
            action: "verify",
            path: self.partition.name.to_string().into(),
            source: io::Error::other(reason),
        }
    }
}

fn finish(plane: &PlaneState, partition: &Partition, verifier: Verifier) -> Result<VerifyOutcome, LogError> {
    let (offsets, mut state) = (verifier.offsets(), partition.peek());
    // A log that was closed for the shutdown must not change.
    let log = state.log.as_mut().filter(|_| !plane.stop.is_cancelled());
    let outcome = log.map_or(Ok(VerifyOutcome::Stale), |log| log.finish_verify(verifier));
    if state.log.as_ref().is_some_and(|log| log.check_gaps_decided(offsets).is_err()) {
        plane.integrity.queue_gap(partition.key, false);
    }
    plane.observe_damage(partition, &mut state);
    state.fail_if_poisoned();
    outcome
}
