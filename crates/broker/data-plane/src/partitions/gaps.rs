//! Finds the offsets that a log skips, for the validation of the balancer's copies.

use std::ops::RangeInclusive;

use model::Offset;
use records::batch::BatchHeader;

/// Returns the offsets that are missing between `expected` and a batch. A message of format 0 or 1 shows none, because its
/// header may have only its last offset.
pub fn before(header: &BatchHeader, expected: Offset) -> Option<RangeInclusive<Offset>> {
    (header.base_offset > expected && !header.is_legacy()).then(|| expected..=header.base_offset.plus(-1))
}

#[cfg(test)]
mod tests {
    use model::Timestamp;

    use super::*;

    #[test]
    fn gaps_are_found_before_batches_of_the_current_format() {
        let mut header = BatchHeader::parse_unchecked(&crate::tests::batch(Timestamp::new(1), "v"))
            .expect("a valid batch");
        for (magic, base, last_delta, expected) in [
            (2, 5, 0, None),
            (2, 8, 0, Some(Offset::new(5)..=Offset::new(7))),
            (2, 4, 1, None),
            (1, 8, 1, None),
        ] {
            (header.magic, header.base_offset, header.last_offset_delta) =
                (magic, Offset::new(base), last_delta);
            assert_eq!(before(&header, Offset::new(5)), expected);
        }
    }
}
