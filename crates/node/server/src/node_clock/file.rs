//! The file `.kastle_clock`, by which a node detects a jump across a restart.
//!
//! It has one line: the reference time, the cluster's uptime, whether the time may be behind, its origin,
//! the wall clock's lag, the size and the age of a pending jump, of each step and of each unconfirmed downtime, and a CRC-32.
//! Times are in milliseconds.
//! The line fits one block and is overwritten in place, which needs no free space.
//! It is never synced. Without a valid line, the modification times of the node's other files replace it.

use std::io;
use std::path::Path;
use std::time::Duration;

use config::NodeConfig;
use disk::{Disk, OpenMode, read_file};
use log::checkpoint::PER_LOG_CHECKPOINTS;
use log::dirs::log_dir::DirName;
use log::dirs::{CLOCK_FILE, MARKER_FILES};
use model::Timestamp;

use super::steps::Jump;
use super::tracker::{DOWNTIME_MAX_MS, SavedTime, TimeOrigin};

/// More than the longest line.
const BYTES_MAX: u64 = 4 << 10;

/// Returns the time of the node's last run, or `None` if there was none.
pub(crate) fn load(disk: &dyn Disk, config: &NodeConfig, wall: Timestamp) -> Option<SavedTime> {
    let dir = &config.metadata_log_dir;
    read(disk, dir).or_else(|| {
        let written = last_write(disk, config)?;
        // A file server has its own clock, so a small difference in either direction proves nothing.
        let is_close = written.get().abs_diff(wall.get()) <= DOWNTIME_MAX_MS.unsigned_abs();
        let saved = SavedTime {
            time: if is_close { written.min(wall) } else { written },
            uptime_ms: 0,
            may_be_behind: is_close,
            // A new broker fetches the metadata log even if it cannot register.
            origin: if has_logs(disk, config) { TimeOrigin::Files } else { TimeOrigin::WallClock },
            lag_ms: 0,
            jump: Jump::default(),
            steps: Vec::new(),
            downtimes: Vec::new(),
        };
        // This run replaces the modification times, and may end before its first periodic save.
        if let Err(error) = write(disk, dir, &saved) {
            let dir = dir.display();
            tracing::warn!(%dir, %error, "cannot save the time; the next start may not detect a clock jump");
        }
        Some(saved)
    })
}

/// Returns the latest modification time of the files that a running node writes, or `None` if it has no data.
/// Snapshots and `meta.properties` are excluded, because formatting and migration write them.
fn last_write(disk: &dyn Disk, config: &NodeConfig) -> Option<Timestamp> {
    let metadata_log = quorum::format::log_dir(&config.metadata_log_dir);
    let entries = disk.list(&metadata_log).unwrap_or_default();
    let segments = entries
        .iter()
        .map(|entry| metadata_log.join(&entry.name))
        .filter(|path| path.extension().is_some_and(|it| it == "log"))
        .filter(|path| disk.file_len(path).is_ok_and(|len| len > 0));
    let checkpoints = config.log_dirs.iter().flat_map(|dir| PER_LOG_CHECKPOINTS.map(|name| dir.join(name)));
    // They date the last run of an idle broker, which rewrites no checkpoint.
    let markers = config.all_dirs().into_iter().flat_map(|dir| MARKER_FILES.map(|name| dir.join(name)));
    let data = segments.chain(checkpoints).filter_map(|path| disk.modified(&path).ok()).max()?;
    let latest = markers.filter_map(|path| disk.modified(&path).ok()).fold(data, Timestamp::max);
    // A disk without modification times returns the maximum.
    (latest.get() < i64::MAX).then_some(latest)
}

fn has_logs(disk: &dyn Disk, config: &NodeConfig) -> bool {
    let mut entries = config.log_dirs.iter().flat_map(|dir| disk.list(dir).unwrap_or_default());
    entries.any(|it| matches!(DirName::parse(&it.name), DirName::Current(_)))
}

/// Returns `None` if the file is missing or invalid.
fn read(disk: &dyn Disk, dir: &Path) -> Option<SavedTime> {
    decode(&read_file(disk, &dir.join(CLOCK_FILE), BYTES_MAX).ok()?)
}

pub(crate) fn write(disk: &dyn Disk, dir: &Path, saved: &SavedTime) -> io::Result<()> {
    disk.open(&dir.join(CLOCK_FILE), OpenMode::ReadWrite)?.write_at(encode(saved).as_bytes(), 0)
}

fn encode(saved: &SavedTime) -> String {
    let fields = format!(
        "{:020} {:020} {} {} {:020} {} {} {}",
        saved.time.get(),
        saved.uptime_ms,
        u8::from(saved.may_be_behind),
        saved.origin as u8,
        saved.lag_ms,
        encode_jumps(&[saved.jump]),
        encode_jumps(&saved.steps),
        encode_jumps(&saved.downtimes),
    );
    let mut crc = flate2::Crc::new();
    crc.update(fields.as_bytes());
    format!("{fields} {:08x}\n", crc.sum())
}

fn encode_jumps(jumps: &[Jump]) -> String {
    let jumps: Vec<_> =
        jumps.iter().map(|it| format!("{:020}/{:020}", it.size_ms, it.age.as_millis())).collect();
    jumps.join(",")
}

fn decode(bytes: &[u8]) -> Option<SavedTime> {
    let text = String::from_utf8_lossy(bytes);
    let mut fields = text.split(' ');
    let time = Timestamp::new(fields.next()?.parse().ok()?);
    let uptime_ms = fields.next()?.parse().ok()?;
    let may_be_behind = fields.next()? == "1";
    let origin = match fields.next()? {
        "0" => TimeOrigin::WallClock,
        "1" => TimeOrigin::Files,
        "2" => TimeOrigin::Compared,
        _ => TimeOrigin::Unconfirmed,
    };
    let lag_ms = fields.next()?.parse().ok()?;
    let jump = decode_jumps(fields.next()?).pop()?;
    let (steps, downtimes) = (decode_jumps(fields.next()?), decode_jumps(fields.next()?));
    let saved = SavedTime { time, uptime_ms, may_be_behind, origin, lag_ms, jump, steps, downtimes };
    text.starts_with(&encode(&saved)).then_some(saved)
}

fn decode_jumps(field: &str) -> Vec<Jump> {
    let decode = |jump: &str| {
        let (size_ms, age_ms) = jump.split_once('/')?;
        Some(Jump { size_ms: size_ms.parse().ok()?, age: Duration::from_millis(age_ms.parse().ok()?) })
    };
    field.split(',').filter_map(decode).collect()
}

#[cfg(test)]
mod tests {
    use config::Properties;
    use disk::MemDisk;

    use super::*;
    use crate::node_clock::steps::{DOWNTIMES_MAX, STEPS_MAX};

    #[test]
    fn a_broker_with_only_a_metadata_log_is_still_new() {
        let text = b"process.roles=broker\nnode.id=1\nlog.dirs=/data\nlisteners=PLAINTEXT://n1:9092\n\
            controller.listener.names=CONTROLLER\ncontroller.quorum.voters=2@n2:9093\n\
            listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n";
        let properties = Properties::parse("test.properties", text).expect("well-formed");
        let config = NodeConfig::from_properties(&properties).unwrap_or_else(|error| panic!("{error}"));
        let written = Timestamp::new(1_700_000_000_000);
        for (other_dir, origin) in [("lost+found", TimeOrigin::WallClock), ("t-0", TimeOrigin::Files)] {
            let (disk, metadata_log) = (MemDisk::new(), quorum::format::log_dir(Path::new("/data")));
            for dir in [&metadata_log, &Path::new("/data").join(other_dir)] {
                disk.create_dir_all(dir).expect("no fault");
            }
            let path = metadata_log.join("00000000000000000000.log");
            let segment = disk.open(&path, OpenMode::ReadWrite).expect("no fault");
            segment.write_at(b"batch", 0).and_then(|()| segment.set_modified(written)).expect("no fault");
            assert_eq!(load(&disk, &config, written).map(|it| (it.time, it.origin)), Some((written, origin)));
        }
    }

    #[test]
    fn only_an_intact_line_is_read() {
        let jump = Jump { size_ms: -9_000, age: Duration::from_secs(7) };
        let saved = SavedTime {
            time: Timestamp::new(1_700_000_000_000),
            uptime_ms: 6_000,
            may_be_behind: true,
            origin: TimeOrigin::Compared,
            lag_ms: 9_000,
            jump,
            steps: vec![Jump { size_ms: 8_000, ..jump }; STEPS_MAX],
            downtimes: vec![Jump { size_ms: 7_000, ..jump }; DOWNTIMES_MAX],
        };
        let line = encode(&saved).into_bytes();
        assert!((line.len() as u64) < BYTES_MAX);
        assert_eq!(decode(&line), Some(saved));
        for (at, byte) in line.iter().enumerate() {
            let mut flipped = line.clone();
            flipped[at] = byte ^ 1;
            assert_eq!((decode(&flipped), decode(&line[..at])), (None, None), "byte {at}");
        }
    }
}
