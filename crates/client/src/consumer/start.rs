//! Chooses the offset at which each partition starts, and reports every start that differs from the requested one.

use std::collections::BTreeSet;

use model::ErrorCode;

use super::coordinator::Notify;
use crate::ClusterClient;
use crate::error::Result;
use crate::offsets::{self, EARLIEST, LATEST, NamedPartition, Offsets};

/// The number of partitions that get a note of their own.
const NOTES_MAX: usize = 5;

/// The start of the partitions without a committed offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    Beginning,
    End,
    Offset(i64),
    /// This many offsets before the end.
    BeforeEnd(u64),
    /// The first record with at least this timestamp.
    Time(i64),
}

/// The inputs that determine the start offsets.
pub struct StartRequest<'a> {
    pub start: Start,
    pub committed: &'a Offsets,
    pub is_read_committed: bool,
    /// Whether it is an error if [`Start::Offset`] is past the end of all partitions.
    pub needs_valid_offset: bool,
}

/// Returns the start offsets. Partitions that no longer exist are omitted.
pub async fn positions(
    cluster: &mut ClusterClient,
    partition_ids: BTreeSet<NamedPartition>,
    request: StartRequest<'_>,
    notify: Notify,
) -> Result<Offsets> {
    let StartRequest { start, committed, is_read_committed, needs_valid_offset } = request;
    let ids = || partition_ids.clone();
    let firsts = offsets::list(cluster, ids(), EARLIEST, false).await?;
    let ends = offsets::list(cluster, ids(), LATEST, false).await?;
    let visible_ends =
        if is_read_committed { offsets::list(cluster, ids(), LATEST, true).await? } else { ends.clone() };
    let by_time = match start {
        Start::Time(time) => offsets::list(cluster, ids(), time, is_read_committed).await?,
        _ => Offsets::new(),
    };
    let (mut positions, mut notes, mut past_end) = (Offsets::new(), Vec::new(), 0);
    for (id, end) in ends {
        let (Some(&first), Some(&visible_end)) = (firsts.get(&id), visible_ends.get(&id)) else { continue };
        let default = match start {
            Start::Beginning => first,
            Start::End => visible_end,
            Start::Offset(offset) => offset,
            Start::BeforeEnd(count) => visible_end.saturating_sub_unsigned(count).max(first),
            // If no record is that recent, start at the end of the log.
            Start::Time(_) => by_time.get(&id).copied().filter(|offset| *offset >= 0).unwrap_or(visible_end),
        };
        let (name, wanted) =
            committed.get(&id).map_or(("offset", default), |offset| ("the committed offset", *offset));
        let position = if wanted > end { default.clamp(first, end.max(first)) } else { wanted.max(first) };
        if wanted > end {
            past_end += usize::from(!committed.contains_key(&id));
            notes.push((
                id.clone(),
                format!("{name} {wanted} is past the end of the log, which is at {end}"),
                position,
            ));
        } else if wanted < first {
            notes.push((id.clone(), format!("{name} {wanted} is before the start of the log"), position));
        }
        positions.insert(id, position);
    }
    if let Some((id, cause, _)) = notes.first().filter(|_| needs_valid_offset && past_end == positions.len())
    {
        return Err(id.error("read", ErrorCode::OffsetOutOfRange, Some(cause)));
    }
    for (id, cause, position) in notes.iter().take(NOTES_MAX) {
        notify(format!("{id}: {cause}; starting at {position}"));
    }
    if notes.len() > NOTES_MAX {
        notify(format!("the offsets of {} more partitions are outside the log", notes.len() - NOTES_MAX));
    }
    Ok(positions)
}
