//! A restored backup that runs beside the original, with the same remote storage.

use std::time::Duration;

use tokio::time::sleep;

use super::faulty::{objects, restart, stalls};
use super::{CONFIGS, read, wait_for_local_start, without_trash, write};
use crate::restored_offsets::delete;
use crate::support::records::{configure, create_on, leader};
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
            restart(&mut copy, 1).await;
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
            restart(&mut original, 1).await;
            let client = original.client(1).await;
            leader(&client, "t").await;
            write(&client, 40..60).await;
            wait_for_local_start(&client, 50).await;
            read(&client, id, 0, 60).await;
            original.stop_all().await;
        });
    }
}
