//! Confirmations of the remote storage end when a copy replaces it under a running broker, and otherwise continue.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use wire::messages::WireUuid;

use super::faulty::{Fault, FaultyStore, check_stalled, stalls};
use super::missing_objects::{check_resumed, config_warnings, copy_location, start_with_one_replica};
use super::{segments, wait_for_local_start, write};
use crate::support::{Client, Cluster, run, trash};

/// Starts three brokers, and copies their storage. Broker 2 has the only replica, and uses the returned store.
async fn start_with_copy() -> (Cluster, Arc<FaultyStore>, Client, WireUuid) {
    let (mut cluster, _, id) = start_with_one_replica().await;
    let store = Arc::new(FaultyStore::new(&cluster));
    cluster.store = Some(store.clone());
    cluster.restart(2).await;
    sleep(Duration::from_secs(15)).await;
    copy_location(&cluster);
    let leader = cluster.client(2).await;
    (cluster, store, leader, id)
}

#[test]
fn an_older_copy_under_a_running_broker_gets_no_segment() {
    run(async {
        let (mut cluster, store, leader, id) = start_with_copy().await;
        sleep(Duration::from_secs(40)).await;
        let before = segments(&cluster);
        store.set(Fault::Swapped);
        write(&leader, 40..60).await;
        check_stalled(&cluster, 2, "not seen by broker 1, broker 3").await;
        assert_eq!(segments(&cluster), before);
        store.set(Fault::None);
        cluster.restart(2).await;
        check_resumed(&cluster.client(2).await, id, 60).await;
        cluster.stop_all().await;
    });
}

#[test]
fn uploads_to_an_exact_copy_stay_in_the_trash_and_are_reported_after_the_correction_too() {
    run(async {
        let (mut cluster, store, leader, _) = start_with_copy().await;
        store.set(Fault::Swapped);
        sleep(Duration::from_secs(80)).await;
        write(&leader, 40..60).await;
        wait_for_local_start(&leader, 50).await;
        sleep(Duration::from_secs(10)).await;
        let reported = config_warnings(&leader).await;
        assert!(reported.contains("segments of t-0;"), "{reported}");
        store.set(Fault::None);
        check_stalled(&cluster, 2, "the listing lacks").await;
        cluster.restart(2).await;
        check_stalled(&cluster, 2, "kastle trash restore t").await;
        cluster.stop_all().await;
    });
}

#[test]
fn confirmations_are_renewed_while_one_broker_of_three_is_down() {
    run(async {
        let (mut cluster, leader, id) = start_with_one_replica().await;
        cluster.stop(3).await;
        for end in [40, 60, 80, 100] {
            check_resumed(&leader, id, end).await;
        }
        assert_eq!(trash::describe(&leader).await, [""; 0]);
        assert_eq!(config_warnings(&leader).await, "");
        assert_eq!(stalls(&cluster.client(1).await).await, "");
        cluster.stop_all().await;
    });
}
