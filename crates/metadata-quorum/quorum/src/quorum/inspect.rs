//! Exposes a controller's log and quorum state for metrics and invariant checks.

use std::io;
use std::time::Duration;

use metrics::HistogramSnapshot;
use model::Offset;
use openraft::async_runtime::WatchReceiver;
use record_schemas::metadata::MetadataRecord;

use crate::applier::decode_batch;
use crate::inspect::QuorumInspection;
use crate::quorum::Quorum;
use crate::quorum::observe::SILENT_TIMEOUTS_MAX;
use crate::raft::types::LogId;
use crate::store::{LogRead, total_length};

/// The number of bytes read at a time.
const READ_BYTES: usize = 1 << 20;
/// The wait after which an inspection omits the log's bounds, so that a hung disk does not block the metrics.
const STORE_WAIT_MAX: Duration = Duration::from_secs(1);

impl Quorum {
    /// Returns this controller's current state.
    pub fn inspect(&self) -> QuorumInspection {
        let mut log = self.store().inspect_within(STORE_WAIT_MAX).unwrap_or_default();
        log.snapshot = self.last_snapshot();
        log.catching_up = self.is_catching_up();
        let voters = self.shared.metrics.borrow_watched().membership_config.clone();
        let voter = voters.membership().get_node(&self.shared.node.into());
        log.votes = voter.is_some_and(|voter| voter.is_in(self.shared.directory_id));
        log.voters_index = voters.log_id().as_ref().map(LogId::index);
        let status = self.current();
        let silence_max = self.shared.election_timeout * SILENT_TIMEOUTS_MAX;
        let has_live_leader = match status.leader {
            Some(leader) if leader == self.shared.node => self.has_leader_lease(),
            Some(_) => self.shared.contacts.iter().any(|contact| contact.is_within(silence_max)),
            None => false,
        };
        QuorumInspection { status, has_live_leader, log: Some(log) }
    }

    /// Describes the hang of the metadata log's disk, if there is one. Waits for neither the disk nor the quorum's thread.
    pub fn disk_hang(&self) -> Option<String> {
        let dir = self.shared.store.hung_dir()?;
        Some(format!("the disk of the metadata log in {} does not complete IO", dir.display()))
    }

    /// Returns the histogram of log sync latencies since startup.
    pub fn sync_times(&self) -> HistogramSnapshot {
        self.store().sync_times()
    }

    /// Reads whole batches, committed or not, from the one that contains `from` up to `upto`. Returns at most
    /// `bytes_max` bytes, but at least one batch unless the range is empty.
    pub fn read_log(&self, from: Offset, upto: Offset, bytes_max: usize) -> io::Result<Vec<u8>> {
        match self.store().read(from, None, upto, bytes_max)? {
            LogRead::Batches(bytes) => Ok(bytes.to_vec()),
            LogRead::BelowStart | LogRead::AboveEnd | LogRead::Diverging { .. } => Err(io::Error::new(
                io::ErrorKind::NotFound,
                format!("offset {from} is not in the metadata log"),
            )),
        }
    }

    /// Calls `each` for every record, committed or not, from `from` on, which must be a batch boundary.
    pub fn replay_log(&self, from: Offset, mut each: impl FnMut(MetadataRecord)) -> io::Result<()> {
        let (mut at, end) = (from, self.store().inspect().end);
        while at < end {
            let bytes = self.read_log(at, end, READ_BYTES)?;
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                let (batch, others) = rest.split_at(total_length(rest).map_err(io::Error::other)?);
                let (batch, _) = decode_batch(batch, at)?;
                batch.records.into_iter().for_each(&mut each);
                (at, rest) = (batch.last_offset.next(), others);
            }
        }
        Ok(())
    }
}
