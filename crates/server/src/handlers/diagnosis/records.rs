//! The facts about a broker's records: faults, open transactions, and the logs that it retains without serving them.
//!
//! Like DescribeLogDirs, they name partitions regardless of the ACLs on their topics.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use data_plane::FaultKind;
use disk::Disk;
use log::dirs::log_dir::DirName;
use log::set_aside::{self, SetAsideReason};
use metadata::Image;
use model::Offset;
use record_schemas::diagnosis::{OpenTransaction, RecordFacts, ReplicaFault, RetainedLog, fault_kind};

use crate::context::NodeContext;

/// The number of entries of each kind. A failed disk or an outage affects every partition.
const ENTRIES_MAX: usize = 200;
/// Limits an error, which may quote a response of the remote storage.
const ERROR_CHARS_MAX: usize = 500;
/// The longest validation, which occupies a blocking thread.
const VALIDATION_MAX: Duration = Duration::from_secs(15);

/// Validates the broker's records for up to `timeout_ms`.
pub(super) async fn validate(context: &NodeContext, timeout_ms: i32) {
    let limit = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0)).min(VALIDATION_MAX);
    if let Some(broker) = &context.broker {
        broker.data.validate_records(limit).await;
    }
}

/// Collects the facts. Blocks on the file system.
pub(super) fn collect(context: &NodeContext, image: &Image) -> RecordFacts {
    let Some(broker) = &context.broker else { return RecordFacts::default() };
    let mut counts: BTreeMap<i8, usize> = BTreeMap::new();
    let faults = broker.data.replica_faults().into_iter().map(|it| fault(image, it)).filter(|fault| {
        let count = counts.entry(fault.kind).or_default();
        *count += 1;
        *count <= ENTRIES_MAX
    });
    let transactions = broker.data.open_transactions().into_iter().map(|open| OpenTransaction {
        topic: open.partition.topic.to_string(),
        partition: open.partition.partition.get(),
        producer_id: open.producer.get(),
        start_offset: open.start.get(),
    });
    // A directory that cannot be listed is reported as offline.
    let disk = context.diagnosis.disk.as_ref();
    let retained = context.config.log_dirs.iter().flat_map(|dir| retained(disk, dir).unwrap_or_default());
    RecordFacts {
        faults: faults.collect(),
        retained: retained.collect(),
        transactions: transactions.take(ENTRIES_MAX).collect(),
        trash: Vec::new(),
    }
}

fn fault(image: &Image, fault: data_plane::ReplicaFault) -> ReplicaFault {
    let (topic, index) = (fault.partition.topic.as_str(), fault.partition.partition);
    let registration = image.topic(topic).and_then(|topic| image.partition(topic.id, index));
    ReplicaFault {
        kind: match fault.kind {
            FaultKind::Offline => fault_kind::OFFLINE,
            FaultKind::Corrupt => fault_kind::CORRUPT,
            FaultKind::Uncleanable => fault_kind::UNCLEANABLE,
            FaultKind::ShardNotLoaded => fault_kind::SHARD_NOT_LOADED,
            FaultKind::RemoteUnreadable => fault_kind::REMOTE_UNREADABLE,
            FaultKind::RemoteDiverged => fault_kind::REMOTE_DIVERGED,
            FaultKind::TieringUnset => fault_kind::TIERING_UNSET,
            FaultKind::SegmentMissing => fault_kind::SEGMENT_MISSING,
            FaultKind::Superseded => fault_kind::SUPERSEDED,
            FaultKind::DeletionHeld => fault_kind::DELETION_HELD,
        },
        topic: topic.to_owned(),
        partition: index.get(),
        path: absolute(&fault.path),
        error: fault.error.chars().take(ERROR_CHARS_MAX).collect(),
        resume_offset: fault.resume_offset.map_or(-1, Offset::get),
        isr: registration.map(|it| it.isr.iter().map(|id| id.get()).collect()).unwrap_or_default(),
    }
}

fn retained(disk: &dyn Disk, log_dir: &Path) -> io::Result<Vec<RetainedLog>> {
    let describe = |name: String, is_stray, bytes: u64| RetainedLog {
        log_dir: absolute(log_dir),
        name,
        is_stray,
        bytes: i64::try_from(bytes).unwrap_or(i64::MAX),
    };
    let strays =
        disk.list(log_dir)?.into_iter().filter(|entry| DirName::parse(&entry.name) == DirName::Stray);
    let strays = strays.take(ENTRIES_MAX).map(|entry| {
        let dir = log_dir.join(&entry.name);
        let segments = disk.list(&dir).unwrap_or_default().into_iter().filter(|it| it.name.ends_with(".log"));
        let bytes = segments.filter_map(|it| disk.file_len(&dir.join(it.name)).ok()).sum();
        describe(entry.name, true, bytes)
    });
    // An obsolete file has only records that were deleted, or that the log has too.
    let files =
        set_aside::list(disk, log_dir)?.into_iter().filter(|it| it.reason == SetAsideReason::Truncated);
    let files = files.take(ENTRIES_MAX).map(|file| {
        describe(file.path.file_name().unwrap_or_default().to_string_lossy().into_owned(), false, file.bytes)
    });
    Ok(strays.chain(files).collect())
}

/// Returns a path that is valid in any working directory, for the commands in a fix.
fn absolute(path: &Path) -> String {
    std::path::absolute(path).unwrap_or_default().to_string_lossy().into_owned()
}
