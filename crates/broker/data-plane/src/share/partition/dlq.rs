//! Writes the records that a group has given up on to its dead-letter queue, one set at a time.

use std::ops::Range;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use model::Offset;
use share_partition::DlqBatch;

use crate::partitions::partition::PartitionError;
use crate::share::dlq::{DlqProgress, PendingDlqRecords, SourceRecords};
use crate::share::partition::{READ_BYTES_MAX, SharePartitionRuntime, SharePhase};
use crate::share::stats::ShareCounter;

/// Starts a DLQ write, unless one is in progress or there is nothing to write.
pub fn start_if_needed(share_partition: &Arc<SharePartitionRuntime>) {
    let batches = match &mut *share_partition.phase() {
        SharePhase::Serving(serving) => serving.records.start_dlq_write(),
        _ => return,
    };
    if batches.is_empty() {
        return;
    }
    let (owner, stop) = (share_partition.clone(), share_partition.plane.stop.clone());
    share_partition.spawn(async move {
        tokio::select! {
            () = write_to_dlq(&owner, batches) => {}
            () = stop.cancelled() => {}
        }
    });
}

async fn write_to_dlq(share_partition: &Arc<SharePartitionRuntime>, batches: Vec<DlqBatch>) {
    let (group, name) = (&share_partition.key.group, &share_partition.partition.name);
    let pending = PendingDlqRecords::new(group, name, batches);
    let originals =
        |range| -> BoxFuture<'static, SourceRecords> { Box::pin(originals(share_partition.clone(), range)) };
    let report = |progress| report(share_partition, progress);
    let result =
        share_partition.services.dlq_writer.deliver(group, name.partition, pending, originals, report).await;
    if let Err(error) = result {
        share_partition.group_metrics.add(ShareCounter::DlqFailed, 1);
        tracing::error!(group, partition = %name, %error, "cannot write records to the dead-letter queue; they are archived without it");
    }
    {
        let mut phase = share_partition.phase();
        if let SharePhase::Serving(serving) = &mut *phase {
            serving.records.complete_dlq_write();
        }
        phase.close_if_done();
    }
    share_partition.flush_pending();
    // The share partition's start offset may have advanced.
    share_partition.waiters.wake();
}

/// Counts and logs the result of one write.
fn report(share_partition: &SharePartitionRuntime, progress: DlqProgress) {
    let (group, partition) = (&share_partition.key.group, &share_partition.partition.name);
    match progress {
        DlqProgress::Written(count) => share_partition
            .group_metrics
            .add(ShareCounter::DlqWritten, i64::try_from(count).unwrap_or(i64::MAX)),
        DlqProgress::Shrunk(offset) => {
            tracing::warn!(group, %partition, %offset, "a record is too large for the dead-letter topic and is not copied in full; raise max.message.bytes there");
        }
        DlqProgress::Rejected(offset, error) => {
            share_partition.group_metrics.add(ShareCounter::DlqFailed, 1);
            tracing::error!(group, %partition, %offset, %error, "the dead-letter topic rejected a record; it is archived without a DLQ record");
        }
    }
}

/// Reads the source records in `range`. For a tiered topic, this may wait for a download.
async fn originals(share_partition: Arc<SharePartitionRuntime>, range: Range<Offset>) -> SourceRecords {
    let (owner, offsets) = (share_partition.clone(), range.clone());
    let blocking = &share_partition.plane.options.blocking;
    let records =
        share_partition.partition.read_after_download(blocking, move || read(&owner, offsets)).await;
    records.unwrap_or_else(|| SourceRecords::read(range, &[], 0))
}

/// Returns `None` while a download, a verification or a repair is pending.
fn read(share_partition: &SharePartitionRuntime, range: Range<Offset>) -> Option<SourceRecords> {
    let at = share_partition.read_params(range.start, READ_BYTES_MAX, &share_partition.settings(), true);
    let now = share_partition.plane.options.clock.now();
    let (out, decompressed_bytes_max) = {
        let mut replica = share_partition.partition.peek();
        (replica.read_as_consumer(now, &at, false), replica.settings.topic.decompressed_record_bytes_max)
    };
    let bytes = match out {
        _ if !share_partition.plane.may_serve(&share_partition.partition, range.start, READ_BYTES_MAX) => {
            return None;
        }
        Ok(out) => out.records?.read().unwrap_or_default(),
        Err(PartitionError::Log(log::LogError::Damaged { .. })) => return None,
        Err(_) => Vec::new(),
    };
    Some(SourceRecords::read(range, &bytes, decompressed_bytes_max as usize))
}
