//! A restored backup that runs beside the original, with the same remote storage.

use std::time::Duration;

use disk::{Disk, MemDisk};
use tokio::time::sleep;
use wire::messages::WireUuid;

use super::faulty::{objects, stalls};
use super::{CONFIGS, read, wait_for_local_start, without_trash, write};
use crate::restored_offsets::delete;
use crate::support::records::{batch, configure, create_on, leader, produce};
use crate::support::{Cluster, run};

#[test]
fn a_running_copy_deletes_no_segments_of_the_original() {
    for (deletes_topic, precedes_uploads) in [(true, false), (false, false), (true, true), (false, true)] {
        run(async {
            let mut original = Cluster::start_configured(1, 1, without_trash()).await;
            let client = original.client(1).await;
            create_on(&client, "t", &[1], &CONFIGS).await;
            let (_, id) = leader(&client, "t").await;
            let upload = async |original: &Cluster| {
                let client = original.client(1).await;
                leader(&client, "t").await;
                write(&client, 0..40).await;
                wait_for_local_start(&client, 30).await;
                sleep(Duration::from_secs(10)).await;
            };
            if !precedes_uploads {
                upload(&original).await;
            }
            original.stop(1).await;
            let backup = original.disk(1).deep_copy();
            original.boot(1).await;
            original.ready(1).await;
            if precedes_uploads {
                upload(&original).await;
            }
            sleep(Duration::from_secs(10)).await;
            let segments = objects(&original, ".segment");
            assert!(!segments.is_empty());
            let manifests = objects(&original, ".manifest");

            let mut copy = original.start_copy(backup).await;
            // Its first process must leave the evidence of the original.
            sleep(Duration::from_secs(1)).await;
            copy.restart(1).await;
            let of_copy = copy.client(1).await;
            if deletes_topic {
                delete(&of_copy, "t").await;
            } else {
                configure(&of_copy, 2, "t", "retention.ms", "1000").await;
            }
            sleep(Duration::from_secs(120)).await;
            assert_eq!(objects(&original, ".manifest"), manifests);
            // The copy does not take over while the original is down.
            original.stop(1).await;
            sleep(Duration::from_secs(120)).await;
            original.boot(1).await;
            original.ready(1).await;
            sleep(Duration::from_secs(60)).await;
            assert_eq!(objects(&original, ".segment"), segments);
            let reported = stalls(&of_copy).await;
            assert!(reported.contains("this cluster and a copy of it"), "{reported}");
            assert_eq!(stalls(&original.client(1).await).await, "");

            copy.stop_all().await;
            original.restart(1).await;
            let client = original.client(1).await;
            leader(&client, "t").await;
            write(&client, 40..60).await;
            wait_for_local_start(&client, 50).await;
            read(&client, id, 0, 60).await;
            original.stop_all().await;
        });
    }
}

/// Starts a cluster with the empty topics `t` and `u`, which are not tiered yet, and returns a backup and the ID of `t`.
async fn start_with_backup() -> (Cluster, MemDisk, WireUuid) {
    let mut original = Cluster::start_configured(1, 1, without_trash()).await;
    let client = original.client(1).await;
    for name in ["t", "u"] {
        create_on(&client, name, &[1], &CONFIGS[1..2]).await;
    }
    let (_, id) = leader(&client, "t").await;
    original.stop(1).await;
    let backup = original.disk(1).deep_copy();
    original.boot(1).await;
    original.ready(1).await;
    (original, backup, id)
}

async fn enable_tiering(cluster: &Cluster, name: &str) {
    let client = cluster.client(1).await;
    for (key, value) in [CONFIGS[0], CONFIGS[2]] {
        configure(&client, 2, name, key, value).await;
    }
}

/// Enables tiering and writes a little more than a segment, which the leader uploads if it may.
async fn upload_a_segment(cluster: &Cluster, name: &str) {
    enable_tiering(cluster, name).await;
    let client = cluster.client(1).await;
    for offset in 0..5 {
        assert_eq!(produce(&client, name, -1, batch(&[&format!("r{offset}")], None)).await, Ok(offset));
    }
    sleep(Duration::from_secs(30)).await;
}

#[test]
fn a_copy_that_ran_before_the_first_upload_deletes_no_segments_of_the_original() {
    for (has_own_marker, error) in [(false, "this cluster and a copy of it"), (true, "has bound the folder")]
    {
        run(async {
            let (original, backup, id) = start_with_backup().await;
            let copy = original.start_copy(backup).await;
            sleep(Duration::from_secs(20)).await;
            if has_own_marker {
                create_on(&copy.client(1).await, "own", &[1], &CONFIGS[1..2]).await;
                upload_a_segment(&copy, "own").await;
            }
            enable_tiering(&original, "t").await;
            let client = original.client(1).await;
            write(&client, 0..40).await;
            wait_for_local_start(&client, 30).await;
            let of_t =
                || objects(&original, "").into_iter().filter(|it| it.to_string_lossy().contains("/t-"));
            sleep(Duration::from_secs(10)).await;
            let before: Vec<_> = of_t().collect();

            upload_a_segment(&copy, "t").await;
            sleep(Duration::from_secs(60)).await;
            let reported = stalls(&copy.client(1).await).await;
            assert!(reported.contains(error), "{reported}");
            assert_eq!(objects(&original, ".location").len(), 1 + usize::from(has_own_marker));
            delete(&copy.client(1).await, "t").await;
            sleep(Duration::from_secs(180)).await;
            assert_eq!(of_t().collect::<Vec<_>>(), before);
            assert_eq!(stalls(&client).await, "");
            read(&client, id, 0, 40).await;
            copy.stop_all().await;
            original.stop_all().await;
        });
    }
}

#[test]
fn an_early_backup_takes_the_place_of_an_original_that_is_gone() {
    for has_own_marker in [false, true] {
        run(async {
            let (mut original, backup, id) = start_with_backup().await;
            let mut copy = original.start_copy(backup).await;
            if has_own_marker {
                create_on(&copy.client(1).await, "own", &[1], &CONFIGS[1..2]).await;
                upload_a_segment(&copy, "own").await;
            }
            upload_a_segment(&original, "t").await;
            original.stop(1).await;
            // It finds the original's ID in the folder of another topic.
            upload_a_segment(&copy, "u").await;
            // The original's leader epoch was this high.
            copy.restart(1).await;
            upload_a_segment(&copy, "t").await;
            let client = copy.client(1).await;
            assert_eq!(stalls(&client).await.contains("has bound the folder"), has_own_marker);
            if has_own_marker {
                let bindings = objects(&copy, "").into_iter().filter(|it| {
                    let path = it.to_string_lossy();
                    path.contains("/t-") && path.contains("/binding-")
                });
                bindings.for_each(|it| copy.shared.remove_file(&it).expect("the path exists"));
            }
            sleep(Duration::from_secs(31)).await;
            write(&client, 5..40).await;
            wait_for_local_start(&client, 30).await;
            read(&client, id, 0, 40).await;
            assert_eq!(objects(&copy, ".location").len(), 1 + usize::from(has_own_marker));
            copy.stop_all().await;
        });
    }
}
