//! Tests the space that a busy log occupies on a real disk. Only on ext4 is it larger than the records.

use std::os::unix::fs::MetadataExt;

use disk::{OpenMode, RealDisk};

use super::*;

const MIB: u64 = 1 << 20;

/// Returns the MiB that the segments occupy beyond their length.
fn excess(dir: &Path) -> u64 {
    let files = std::fs::read_dir(dir).expect("it exists").map(|it| it.and_then(|it| it.metadata()));
    files.map(|it| it.map_or(0, |it| (it.blocks() * 512).saturating_sub(it.len()))).sum::<u64>() / MIB
}

/// Appends `mebibytes` within one millisecond.
fn append_burst(log: &mut Log, mebibytes: u64, now: i64) {
    let (end, bytes) = (log.size_bytes() + mebibytes * MIB, batch(1_000_000, 10_000));
    while log.size_bytes() < end {
        log.append_as_leader(&bytes, LeaderEpoch::new(0), Timestamp::new(now), &RULES)
            .expect("enough disk space");
    }
}

#[test]
fn unused_space_is_released_after_a_burst_a_roll_a_shutdown_and_a_crash() {
    let root = tempfile::tempdir().expect("a temporary directory");
    let probe = RealDisk.open(&root.path().join("probe"), OpenMode::ReadWrite).expect("a new file");
    let preallocates = probe.reserve_ahead(0, 16 * MIB..=16 * MIB).is_some();
    let (dir, config) = (root.path().join("t-0"), options(1 << 30));
    let mut log =
        Log::create(Arc::new(RealDisk), dir.clone(), config.clone(), Some(topic_id())).expect("no fault");
    let burst = |log: &mut Log, now| {
        append_burst(log, 2, now);
        assert_eq!(excess(&dir) >= 8, preallocates, "{} MiB after a burst at {now}", excess(&dir));
    };
    burst(&mut log, 1_000);
    log.release_stale_preallocation(Timestamp::new(2_000)).expect("no fault");
    assert_eq!(excess(&dir) >= 8, preallocates, "the burst may continue");
    log.release_stale_preallocation(Timestamp::new(100_000)).expect("no fault");
    assert_eq!(excess(&dir), 0);

    append_burst(&mut log, 1, 100_000);
    burst(&mut log, 100_000);
    let backup = root.path().join("backup");
    std::fs::hard_link(log.active_segment().path(&dir), backup).expect("the file system has hard links");
    log.roll(log.end_offset()).expect("no fault");
    assert_eq!(excess(&dir), 0);

    burst(&mut log, 100_000);
    let (end, size) = (log.end_offset(), log.size_bytes());
    drop(log);
    let (mut log, _) =
        Log::open(Arc::new(RealDisk), dir.clone(), config, RecoveryParams::default()).expect("it opens");
    log.release_stale_preallocation(Timestamp::new(100_000)).expect("no fault");
    assert_eq!((excess(&dir), log.end_offset(), log.size_bytes()), (0, end, size));

    burst(&mut log, 100_000);
    log.close().expect("no fault");
    assert_eq!(excess(&dir), 0);
}
