//! Finds the offset from which a local log and its source differ.

use std::ops::Range;

use mirror::compare::DivergenceSearch;
use model::Offset;

use super::partition::CopiedPartition;
use crate::reads::compare_once;
use crate::source::{Route, Source};

/// The size of a probe on each side. Several batches leave evidence even after compaction.
const PROBE_BYTES: usize = 64 << 10;

/// Returns the first offset that is not known to have the source's record. `offsets` are those that both may have.
pub(super) async fn find(
    source: &mut Source,
    partition: &CopiedPartition,
    route: &Route,
    offsets: Range<Offset>,
) -> Result<Offset, String> {
    let mut search = DivergenceSearch::new(offsets);
    while let Some(probe) = search.probe() {
        search.observe(&compare_once(source, (&partition.handle, route), probe, PROBE_BYTES).await?);
    }
    Ok(search.result())
}
