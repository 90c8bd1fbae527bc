//! Writes the high watermark, recovery point and log start offset checkpoints of the hosted partitions.

use std::io;
use std::sync::Arc;

use disk::is_temporary;
use log::checkpoint::{CheckpointOffsets, HIGH_WATERMARK, LOG_START, PER_LOG_CHECKPOINTS, RECOVERY_POINT};
use log::dirs::RunningMarker;
use log::integrity::prefixes::SyncedPrefixes;
use model::Offset;

use crate::partitions::plane::PlaneState;

/// Collects the entries of checkpoint `name`, by log directory, and the `prefixes` with the recovery points. Blocks on
/// the file system.
fn collect_entries(
    plane: &PlaneState,
    name: &str,
    prefixes: &mut [SyncedPrefixes],
) -> Vec<io::Result<CheckpointOffsets>> {
    let mut offsets: Vec<io::Result<CheckpointOffsets>> =
        plane.dirs.all.iter().map(|_| Ok(CheckpointOffsets::new())).collect();
    for partition in plane.partitions() {
        let mut state = partition.write();
        let dir = state.dir;
        if name == LOG_START
            && offsets[dir].is_ok()
            && !plane.dirs.failed.contains(dir)
            && let Some(log) = &mut state.log
            && let Err(error) = log.persist_start_offset()
        {
            offsets[dir] = Err(error);
        }
        if name == HIGH_WATERMARK
            && !plane.dirs.failed.contains(dir)
            && let Some(log) = &mut state.log
        {
            log.announce_end_of_gaps();
        }
        let Some(log) = &state.log else { continue };
        if name == RECOVERY_POINT {
            prefixes[dir].extend(log.synced_prefix().map(|it| (partition.name.clone(), it)));
        }
        let offset = match name {
            HIGH_WATERMARK => state.replica.high_watermark(),
            // The next startup must validate the same suspect range as this one.
            RECOVERY_POINT => log.recovery_point().min(log.trusted_end_offset()),
            _ => log.recorded_start_offset(),
        };
        // A missing entry means zero.
        if offset > Offset::ZERO
            && let Ok(entries) = &mut offsets[dir]
        {
            entries.insert(partition.name.clone(), offset);
        }
    }
    offsets
}

/// The reason for writing a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteReason {
    Outdated,
    Invalid,
}

/// Updates one checkpoint in every log directory.
pub async fn write(plane: &Arc<PlaneState>, name: &'static str) {
    write_for(plane, name, WriteReason::Outdated).await;
}

/// Rewrites a checkpoint that startup must no longer trust. If a directory is full, the write stays pending.
pub async fn rewrite_invalid(plane: &Arc<PlaneState>, name: &'static str) {
    write_for(plane, name, WriteReason::Invalid).await;
}

/// Retries the pending checkpoint writes.
pub async fn retry_pending(plane: &Arc<PlaneState>) {
    for name in PER_LOG_CHECKPOINTS {
        let has_pending =
            |dir_index: usize| !plane.dirs.failed.contains(dir_index) && is_pending(plane, dir_index, name);
        if (0..plane.dirs.all.len()).any(has_pending) {
            write(plane, name).await;
        }
    }
}

/// Whether the write of checkpoint `name` is pending in log directory `dir`.
pub fn is_pending(plane: &PlaneState, dir: usize, name: &'static str) -> bool {
    plane.dirs.checkpoints.is_pending(&plane.dirs.all[dir].0, name)
}

async fn write_for(plane: &Arc<PlaneState>, name: &'static str, reason: WriteReason) {
    let plane = plane.clone();
    let blocking = plane.options.blocking.clone();
    let work = move || {
        let dirs = &plane.dirs;
        // Collect and write under one lock, so that an older snapshot cannot replace a newer one.
        let _guard = dirs.checkpoints.lock_writes();
        if !plane.has_applied_metadata() {
            return;
        }
        let mut prefixes = vec![SyncedPrefixes::new(); dirs.all.len()];
        let offsets = collect_entries(&plane, name, &mut prefixes);
        for (dir_index, ((dir, _), offsets)) in dirs.all.iter().zip(offsets).enumerate() {
            if dirs.failed.contains(dir_index) {
                continue;
            }
            let written = offsets.and_then(|it| {
                if name == RECOVERY_POINT {
                    dirs.checkpoints.write_prefixes(dirs.disk.as_ref(), dir, &prefixes[dir_index])?;
                }
                dirs.checkpoints.write(dirs.disk.as_ref(), dir, name, &it)
            });
            if let Ok(true) = written {
                RunningMarker::touch(dirs.disk.as_ref(), dir, plane.options.clock.wall());
            } else if let Err(error) = written {
                tracing::warn!(dir = %dir.display(), name, %error, "cannot write a checkpoint");
                if reason == WriteReason::Invalid {
                    dirs.checkpoints.mark_pending(dir, name);
                }
                if !is_temporary(&error) {
                    dirs.failed.report(dir_index);
                }
            }
        }
    };
    blocking.run(work).await;
}
