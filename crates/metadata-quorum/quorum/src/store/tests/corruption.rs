//! Truncates each file of a voter's metadata log at every byte, and flips bits in it. The log must be
//! unchanged, or startup must fail with an error that names the file.
//!
//! `KASTLE_FLIPS=10000 cargo test --release -p kastle-quorum corrupt` runs the full-size test.

use disk::Corruption;

use super::*;

#[test]
fn voter_with_one_corrupt_file_is_intact_or_fails_to_start() {
    run(async {
        let disk = MemDisk::new();
        let mut store = open(&disk);
        // Use only two epochs: no checksum covers them, and with more, one could change to a value that its
        // neighbors allow.
        for epoch in 1..3 {
            store.save_vote(&vote(epoch)).await.expect("the disk works");
            let entries = [0, 1, 2, 3].map(|number| records(epoch, 4 * epoch as u64 - 4 + number, 2));
            store.blocking_append(entries).await.expect("the disk works");
        }
        drop(store);
        let before = contents(&mut reopen(&disk, 300).expect("the log is intact")).await;
        for (path, len) in disk.files() {
            let name = path.file_name().and_then(|name| name.to_str()).expect("ours");
            // An epoch has no checksum, and the first one has no predecessor to show that it is too small.
            let is_first = name.starts_with("00000000000000000000.");
            let is_unguarded =
                |corruption: &Corruption| is_first && matches!(corruption, Corruption::Flip(12..16, _));
            for corruption in Corruption::all(len).filter(|corruption| !is_unguarded(corruption)) {
                let corrupted = disk.deep_copy();
                corruption.apply(&corrupted, &path);
                match reopen(&corrupted, 300) {
                    Ok(mut store) => assert_eq!(contents(&mut store).await, before, "{name} {corruption:?}"),
                    Err(error) => {
                        // Truncation at a batch boundary only shows that data is missing, and it is unknown
                        // which of two inconsistent epochs is wrong.
                        let message = error.to_string();
                        let ambiguous = ["was written up to", "a segment is missing", "after one of epoch"];
                        let is_named =
                            message.contains(name) || ambiguous.iter().any(|it| message.contains(it));
                        assert!(is_named && message.contains(DIR), "{name} {corruption:?}: {message}");
                    }
                }
            }
        }
    });
}

#[test]
fn batch_with_a_lower_epoch_is_rejected_before_it_is_written() {
    run(async {
        let disk = MemDisk::new();
        let mut store = open(&disk);
        store.blocking_append([records(2, 0, 1)]).await.expect("the disk works");
        let before = contents(&mut store).await;
        let error =
            store.append([records(1, 1, 1)], IOFlushed::noop()).await.expect_err("the epoch decreases");
        assert!(error.to_string().contains("has epoch 1, but the log ends in epoch 2"), "{error}");
        drop(store);
        assert_eq!(contents(&mut reopen(&disk, 300).expect("the log is intact")).await, before);
    });
}
