//! Chooses the offset at which each partition starts, and reports every start that differs from the requested one.

use std::collections::BTreeSet;

use crate::failure::{CommandResult, Failure, print_note};
use client::ClusterClient;
use client::offsets::NamedPartition;
use client::offsets::{self, EARLIEST, LATEST, Offsets};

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

impl Start {
    /// Parses the value of `--offset`.
    pub fn parse_offset(text: &str) -> Result<Self, String> {
        match (text.parse::<i64>(), text) {
            (Ok(offset @ 0..), _) => Ok(Self::Offset(offset)),
            (Ok(offset), _) => Ok(Self::BeforeEnd(offset.unsigned_abs())),
            (_, "earliest" | "beginning") => Ok(Self::Beginning),
            (_, "latest" | "end") => Ok(Self::End),
            _ => Err("expected a number, earliest or latest".to_owned()),
        }
    }
}

/// Returns the start offsets. Partitions that no longer exist are omitted.
pub async fn positions(
    cluster: &mut ClusterClient,
    partition_ids: BTreeSet<NamedPartition>,
    request: StartRequest<'_>,
) -> CommandResult<Offsets> {
    let StartRequest { start, committed, is_read_committed, needs_valid_offset } = request;
    let mut list = async |timestamp, committed_only| {
        Box::pin(offsets::list(cluster, partition_ids.clone(), timestamp, committed_only)).await
    };
    let (firsts, ends) = (list(EARLIEST, false).await?, list(LATEST, false).await?);
    let visible_ends = if is_read_committed { list(LATEST, true).await? } else { ends.clone() };
    let by_time =
        if let Start::Time(time) = start { list(time, is_read_committed).await? } else { Offsets::new() };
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
                format!("{id}: {name} {wanted} is past the end of the log, which is at {end}"),
                position,
            ));
        } else if wanted < first {
            notes.push((format!("{id}: {name} {wanted} is before the start of the log"), position));
        }
        positions.insert(id, position);
    }
    if let Some((cause, _)) = notes.first().filter(|_| needs_valid_offset && past_end == positions.len()) {
        return Err(Failure::rejected(format!(
            "cannot read {cause} (OFFSET_OUT_OF_RANGE); see `kastle topics offsets`"
        )));
    }
    for (cause, position) in notes.iter().take(NOTES_MAX) {
        print_note(format_args!("{cause}; starting at {position}"));
    }
    if notes.len() > NOTES_MAX {
        print_note(format_args!(
            "the offsets of {} more partitions are outside the log",
            notes.len() - NOTES_MAX
        ));
    }
    Ok(positions)
}
