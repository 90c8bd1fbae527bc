//! What the checkpoints of the log directories say of the partitions in them.

use std::sync::Arc;

use log::checkpoint::{HIGH_WATERMARK, Lines, OF_EACH_LOG, RECOVERY_POINT};
use log::disk::is_temporary;
use model::Offset;

use crate::replicas::plane::Plane;

/// What a checkpoint is to say, by log directory.
fn gather(plane: &Plane, name: &str) -> Vec<Lines> {
    let mut offsets = vec![Lines::new(); plane.dirs.all.len()];
    for partition in plane.partitions() {
        let state = partition.write();
        let Some(log) = &state.log else { continue };
        let offset = match name {
            HIGH_WATERMARK => state.replica.high_watermark(),
            // The next start is to doubt what this one did.
            RECOVERY_POINT => log.recovery_point().min(log.whole_to()),
            _ => log.start(),
        };
        // Zero is what a missing line means.
        if offset > Offset::ZERO {
            offsets[state.dir].insert(partition.name.clone(), offset);
        }
    }
    offsets
}

/// Why a checkpoint is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    Lags,
    IsWrong,
}

/// Brings one checkpoint up to date in every log directory.
pub async fn write(plane: &Arc<Plane>, name: &'static str) {
    write_for(plane, name, Reason::Lags).await;
}

/// The same for one that a start must not believe any more. A directory that has no room for it owes it.
pub async fn correct(plane: &Arc<Plane>, name: &'static str) {
    write_for(plane, name, Reason::IsWrong).await;
}

/// Tries again what is owed.
pub async fn write_owed(plane: &Arc<Plane>) {
    for name in OF_EACH_LOG {
        let owes = |at: usize| !plane.dirs.failed.contains(at) && is_owed(plane, at, name);
        if (0..plane.dirs.all.len()).any(owes) {
            write(plane, name).await;
        }
    }
}

/// Whether that one of the log directories owes the checkpoint `name`.
pub fn is_owed(plane: &Plane, dir: usize, name: &'static str) -> bool {
    plane.dirs.checkpoints.is_owed(&plane.dirs.all[dir].0, name)
}

async fn write_for(plane: &Arc<Plane>, name: &'static str, reason: Reason) {
    let plane = plane.clone();
    let blocking = plane.options.blocking.clone();
    let work = move || {
        let dirs = &plane.dirs;
        // Gathered and written as one: an older copy must not replace a newer one.
        let _alone = dirs.checkpoints.write_alone();
        if !plane.knows_its_partitions() {
            return;
        }
        let offsets = gather(&plane, name);
        for (at, ((dir, _), offsets)) in dirs.all.iter().zip(&offsets).enumerate() {
            if !dirs.failed.contains(at)
                && let Err(error) = dirs.checkpoints.write(dirs.disk.as_ref(), dir, name, offsets)
            {
                tracing::warn!(dir = %dir.display(), name, %error, "a checkpoint cannot be written");
                if reason == Reason::IsWrong {
                    dirs.checkpoints.owe(dir, name);
                }
                if !is_temporary(&error) {
                    dirs.failed.report(at);
                }
            }
        }
    };
    blocking.run(work).await;
}
