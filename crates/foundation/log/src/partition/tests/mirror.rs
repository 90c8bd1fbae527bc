//! The end of a mirrored log.

use disk::MemDisk;
use model::{LeaderEpoch, Offset, Timestamp, Uuid};

use super::{append, new_log};

#[test]
fn a_repeated_promotion_returns_the_same_end_but_that_of_another_cluster_is_mirrored() {
    let mut log = new_log(&MemDisk::new(), 1_000);
    append(&mut log, 2, 0).expect("no fault");
    let ends = [1_000, 1_000, 2_000].map(|topic| {
        log.end_mirroring(Uuid::from_u128(topic), LeaderEpoch::new(0), Timestamp::new(5))
            .expect("no fault")
            .get()
    });
    assert_eq!((ends, log.end_offset()), ([2, 2, 3], Offset::new(4)));
}
