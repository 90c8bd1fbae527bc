//! Disk faults for a metadata log with snapshots and several segments.

use std::path::{Path, PathBuf};

use disk::{Disk, MemDisk, OpenMode};

use crate::damage::damaged_copies;

pub(crate) const LOG: &str = "/data/__cluster_metadata-0";

#[derive(Clone, Copy, Debug)]
pub(crate) enum LogFault {
    /// Flips bits of this byte in the second to last segment.
    Flip(u64, u8),
    Zeroed,
    Truncated,
    Unreadable,
    SegmentsMissing,
    SnapshotsFlipped,
    SnapshotsMissing,
    VoteFlipped,
}

impl LogFault {
    pub(crate) const PAYLOAD: Self = Self::Flip(65, 1);
    pub(crate) const EPOCH: Self = Self::Flip(15, 64);
    /// The faults that any node finds at startup.
    pub(crate) const COMMON: [Self; 9] = [
        Self::PAYLOAD,
        Self::EPOCH,
        Self::Flip(7, 1),
        Self::Flip(11, 1),
        Self::Zeroed,
        Self::Truncated,
        Self::Unreadable,
        Self::SnapshotsFlipped,
        Self::SnapshotsMissing,
    ];

    pub(crate) fn apply(self, disk: &MemDisk) {
        let (segments, snapshots) = (files(disk, ".log"), files(disk, ".checkpoint"));
        let segment = &segments[segments.len().saturating_sub(2)];
        let file = disk.open(segment, OpenMode::ReadWrite).expect("it exists");
        let applied = match self {
            Self::Flip(position, bits) => disk.flip(segment, position, bits),
            Self::Zeroed => file.write_at(&[0; 128], 0),
            Self::Truncated => file.truncate(30),
            Self::Unreadable => disk.fail_reads(segment, 0..1),
            Self::SegmentsMissing => segments.iter().try_for_each(|path| disk.remove_file(path)),
            Self::SnapshotsFlipped => snapshots.iter().try_for_each(|path| disk.flip(path, 65, 1)),
            Self::SnapshotsMissing => snapshots.iter().try_for_each(|path| disk.remove_file(path)),
            Self::VoteFlipped => disk.flip(&Path::new(LOG).join("quorum-state"), 3, 1),
        };
        applied.and_then(|()| file.sync()).and_then(|()| disk.sync_dir(Path::new(LOG))).expect("memory");
    }
}

/// Returns the logs that were set aside.
pub(crate) fn copies(disk: &MemDisk) -> Vec<PathBuf> {
    damaged_copies(disk, Path::new("/data")).expect("memory")
}

fn files(disk: &MemDisk, suffix: &str) -> Vec<PathBuf> {
    let entries = disk.list(Path::new(LOG)).expect("memory");
    entries.iter().filter(|it| it.name.ends_with(suffix)).map(|it| Path::new(LOG).join(&it.name)).collect()
}
