//! Copies trash entries into an empty partition that this broker leads. This needs no Kastle controller.

use std::io;
use std::time::Duration;

use log::trash::EntryReader;
use model::{Offset, PartitionIndex};
use private_rpc::diagnosis::TrashQuery;
use tokio::time::{Instant, sleep};

use crate::DataPlane;
use crate::apply::restore::{entries_of, live_dir};
use crate::partitions::leader_handle::{LeaderHandle, MirrorWriteError};
use crate::trash_space::{SpaceShortage, check_space};

/// The size of one append. The next one waits until it is committed, so that the followers stay in the ISR.
const APPEND_BYTES: usize = 4 << 20;
/// The time for the leadership or a commit. It is twice the default time after which a follower leaves the ISR.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The reason why a copy is rejected or incomplete.
#[derive(Debug, thiserror::Error)]
pub enum TrashCopyError {
    #[error("its trash entry no longer exists")]
    NoEntry,
    #[error("its trash entry is unreadable: {0}. `kastle trash list --entries` shows other copies (--entry)")]
    Unreadable(#[from] io::Error),
    #[error(
        "the outcome of the transaction at offset {0} is unknown. If you allow it (--allow-missing), the copy omits such transactions"
    )]
    InDoubt(Offset),
    #[error("the new topic has other records. Choose a name (--as) that no producer or mirror uses")]
    NotEmpty,
    #[error("the broker does not lead the new partition, or its followers do not replicate it")]
    Unavailable,
    #[error("{0}. Add disk space, or copy a single entry (--entry)")]
    NoSpace(#[from] SpaceShortage),
    #[error("{0}")]
    Append(String),
}

impl DataPlane {
    /// Copies the records from `start` to the end of the entry of `query` to its target, and waits until they are
    /// committed. A dry run only reads them. Returns their size, and the first offsets of the transactions with an
    /// unknown outcome.
    pub async fn copy_trash(
        &self,
        query: &TrashQuery,
        index: PartitionIndex,
        start: Offset,
    ) -> Result<(u64, Vec<Offset>), TrashCopyError> {
        let (plane, selected) = (self.plane.clone(), query.clone());
        let open = move || -> Result<Box<EntryReader>, TrashCopyError> {
            let entries = entries_of(&plane, &[(selected.topic.as_str(), selected.topic_id)], index);
            let found = entries.iter().find(|it| it.1.id == selected.entry_id);
            let (dir, mut entry) = found.cloned().ok_or(TrashCopyError::NoEntry)?;
            let live = live_dir(&plane, (selected.topic_id, index), &mut entry, &entries);
            Ok(Box::new(EntryReader::open(plane.trash.dirs[dir].clone(), entry, live.as_deref(), start)?))
        };
        let reader = self.plane.options.blocking.run(open).await?;
        let (size_bytes, in_doubt) = (reader.size_bytes, reader.in_doubt.clone());
        if let Some(first) = in_doubt.iter().min().filter(|_| !query.allows_missing) {
            return Err(TrashCopyError::InDoubt(*first));
        }
        if !query.is_dry_run {
            let find = || {
                let id = self.plane.options.published.get().image.topic(&query.target)?.id;
                self.leaders(id).into_iter().find(|it| it.index() == index)
            };
            let leader = poll(find).await?;
            append_all(&leader, reader, start).await?;
        }
        Ok((size_bytes, in_doubt))
    }
}

async fn append_all(
    leader: &LeaderHandle,
    mut reader: Box<EntryReader>,
    start: Offset,
) -> Result<(), TrashCopyError> {
    let mut end = Offset::ZERO;
    loop {
        let handle = leader.clone();
        let append = move || append_next(&handle, &mut reader, end).map(|next| (reader, next));
        let (returned, next) = leader.blocking().run(append).await?;
        reader = returned;
        let Some(next) = next else { break };
        end = next;
        poll(|| leader.offsets().filter(|it| it.high_watermark >= next)).await?;
    }
    let start = start.max(reader.first_offset.unwrap_or(start)).min(end);
    if start > Offset::ZERO {
        // Below it are a gap, and possibly records of an earlier deletion in the first batch.
        leader.delete_below(start).await.map_err(|error| TrashCopyError::Append(error.to_string()))?;
    }
    Ok(())
}

/// Appends the next batches if the log ends at `end`, and returns its new end. Blocks on the file system.
fn append_next(
    leader: &LeaderHandle,
    reader: &mut EntryReader,
    end: Offset,
) -> Result<Option<Offset>, TrashCopyError> {
    // Only a single batch can be appended more than `i32::MAX` offsets after the log's end.
    let bytes_max = if end == Offset::ZERO { 1 } else { APPEND_BYTES };
    let Some((mut batches, next)) = reader.read(bytes_max)? else { return Ok(None) };
    check_space(batches.len() as u64, 0, leader.appendable_bytes())?;
    match leader.append_copied(None, end, &mut batches) {
        Ok(()) => Ok(Some(next)),
        Err(MirrorWriteError::Outdated) => Err(TrashCopyError::NotEmpty),
        Err(error) => Err(TrashCopyError::Append(error.to_string())),
    }
}

async fn poll<T>(check: impl Fn() -> Option<T>) -> Result<T, TrashCopyError> {
    let deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline {
        if let Some(found) = check() {
            return Ok(found);
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(TrashCopyError::Unavailable)
}
