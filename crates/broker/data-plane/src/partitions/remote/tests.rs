//! Tests of reads from a downloaded chunk.

use bytes::Bytes;
use model::{LeaderEpoch, Offset};
use records::batch::{BatchBuilder, NewRecord};

use super::slice_chunk;

/// Builds three batches of two records and 75 bytes each, from offset 10.
fn chunk() -> Bytes {
    let mut chunk = Vec::new();
    for base in [10, 12, 14] {
        let mut builder = BatchBuilder::new(Offset::new(base), LeaderEpoch::new(0));
        (0..2).for_each(|_| builder.push(&NewRecord::default()));
        builder.finish(&mut chunk).expect("no codec");
    }
    assert_eq!(chunk.len(), 225);
    chunk.into()
}

fn check(range: (i64, i64), limits: (usize, bool), expected: Option<(u64, usize, i64)>) {
    let range = (Offset::new(range.0), Offset::new(range.1));
    let actual =
        slice_chunk(&chunk(), range, limits).map(|slice| (slice.position, slice.len, slice.end_offset.get()));
    assert_eq!(actual, expected, "{range:?} {limits:?}");
}

#[test]
fn a_read_returns_whole_batches_from_the_one_with_its_offset() {
    check((10, 16), (1_000, false), Some((0, 225, 16)));
    check((13, 16), (1_000, false), Some((75, 150, 16)));
    check((13, 16), (149, false), Some((75, 75, 14)));
    check((13, 16), (74, false), None);
    check((13, 16), (74, true), Some((75, 75, 14)));
    check((16, 20), (1_000, true), None);
}

#[test]
fn diverged_batches_after_the_segment_end_are_omitted() {
    check((10, 14), (1_000, true), Some((0, 150, 14)));
    check((14, 14), (1_000, true), None);
}
