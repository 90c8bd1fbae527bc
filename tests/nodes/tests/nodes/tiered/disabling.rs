//! Disabling and re-enabling tiered storage for a topic.

use std::path::Path;
use std::time::Duration;

use disk::Disk;
use wire::messages::{DeleteTopicsRequest, ResponseKind, WireUuid, topic};

use super::{
    CONFIGS, EARLIEST, EARLIEST_LOCAL, TIERED, read, remote_paths, segments, start_tiered,
    wait_for_local_start, without_trash, write,
};
use crate::support::mounted::MOUNT;
use crate::support::records::{configure, create_on, delete_records, fetch, leader, offset_at, wait_for_isr};
use crate::support::{Client, Cluster, run};

/// Disables tiering with deletion and waits until the leader has applied it. Returns the new log start
/// offset.
async fn disable_tiering(client: &Client, leader: &Client) -> i64 {
    configure(client, 2, "t", "remote.log.delete.on.disable", "true").await;
    configure(client, 2, "t", "remote.storage.enable", "false").await;
    for _ in 0..400 {
        let start = offset_at(leader, "t", EARLIEST).await;
        if start > 0 {
            return start;
        }
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
    panic!("the log still starts at 0");
}

#[test]
fn reenabled_topic_keeps_the_log_start_it_had_while_disabled() {
    run(async {
        let (mut cluster, client, second, id) = start_tiered(3, TIERED, &CONFIGS).await;
        write(&second, 0..30).await;
        wait_for_local_start(&second, 20).await;
        // Remote storage is unavailable, so its manifest is not updated.
        cluster.shared.rename(Path::new(MOUNT), Path::new("/gone")).expect("no fault");
        let start = disable_tiering(&client, &second).await;
        assert!(start >= 20 && start == offset_at(&second, "t", EARLIEST_LOCAL).await, "{start}");
        assert_eq!(fetch(&second, id, 5, 500).await, "OFFSET_OUT_OF_RANGEhw=-1");
        configure(&client, 2, "t", "remote.storage.enable", "true").await;
        for _ in 0..8 {
            assert_eq!(offset_at(&second, "t", EARLIEST).await, start);
            assert_eq!(fetch(&second, id, 5, 500).await, "OFFSET_OUT_OF_RANGEhw=-1");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        cluster.shared.rename(Path::new("/gone"), Path::new(MOUNT)).expect("no fault");
        write(&second, 30..60).await;
        wait_for_local_start(&second, 50).await;
        assert_eq!(offset_at(&second, "t", EARLIEST).await, start);
        read(&second, id, start, 60).await;
        cluster.kill(2);
        wait_for_isr(&client, "t", "3 [3]").await;
        read(&cluster.client(3).await, id, start, 60).await;
        cluster.stop_all().await;
    });
}

#[test]
fn delete_records_on_a_disabled_topic_waits_for_remote_cleanup() {
    run(async {
        let (cluster, client, second, _) = start_tiered(3, without_trash(), &CONFIGS).await;
        write(&second, 0..30).await;
        wait_for_local_start(&second, 20).await;
        cluster.shared.rename(Path::new(MOUNT), Path::new("/gone")).expect("no fault");
        disable_tiering(&client, &second).await;
        assert_eq!(delete_records(&second, "t", 29, 1_000).await, "REQUEST_TIMED_OUT");
        cluster.shared.rename(Path::new("/gone"), Path::new(MOUNT)).expect("no fault");
        assert_eq!(delete_records(&second, "t", 29, 9_000).await, "low 29");
        assert_eq!(segments(&cluster), 0, "{:?}", remote_paths(&cluster));
        cluster.stop_all().await;
    });
}

/// Kills node 2 and restarts it isolated for one second. Checks that it then serves all records from `start`.
async fn check_restart(cluster: &mut Cluster, id: WireUuid, start: i64, end: i64) -> Client {
    cluster.kill_for_restart(2);
    cluster.network.isolate("n2");
    cluster.boot(2).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster.network.heal("n2");
    cluster.ready(2).await;
    let second = cluster.client(2).await;
    // The leader has to load the manifest first.
    wait_for_local_start(&second, start).await;
    read(&second, id, start, end).await;
    assert_eq!(offset_at(&second, "t", EARLIEST).await, start);
    second
}

#[test]
fn config_changes_replayed_at_startup_delete_no_remote_data() {
    run(async {
        let config = format!("{TIERED}metadata.log.max.snapshot.interval.ms=60000\n");
        let mut cluster = Cluster::start_configured(3, 3, config.leak()).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2], &CONFIGS[1..]).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        let (_, id) = leader(&client, "t").await;
        let second = cluster.client(2).await;
        write(&second, 0..20).await;
        tokio::time::sleep(Duration::from_secs(61)).await;
        configure(&client, 2, "t", "remote.storage.enable", "true").await;
        write(&second, 20..40).await;
        wait_for_local_start(&second, 30).await;
        let second = check_restart(&mut cluster, id, 0, 40).await;
        tokio::time::sleep(Duration::from_secs(61)).await;
        let start = disable_tiering(&client, &second).await;
        configure(&client, 2, "t", "remote.storage.enable", "true").await;
        write(&second, 40..60).await;
        wait_for_local_start(&second, 50).await;
        check_restart(&mut cluster, id, start, 60).await;
        cluster.stop_all().await;
    });
}

#[test]
fn disabled_topic_is_removed_from_remote_storage_despite_later_config_changes() {
    run(async {
        let (cluster, client, second, _) = start_tiered(2, without_trash(), &CONFIGS).await;
        write(&second, 0..30).await;
        wait_for_local_start(&second, 20).await;
        cluster.shared.rename(Path::new(MOUNT), Path::new("/gone")).expect("no fault");
        disable_tiering(&client, &second).await;
        configure(&client, 2, "t", "remote.log.delete.on.disable", "false").await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.shared.rename(Path::new("/gone"), Path::new(MOUNT)).expect("no fault");
        assert!(segments(&cluster) > 0);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(segments(&cluster), 0, "{:?}", remote_paths(&cluster));
        cluster.stop_all().await;
    });
}

#[test]
fn deleted_or_disabled_topic_leaves_no_remote_objects() {
    run(async {
        let (cluster, client, second, _) = start_tiered(2, without_trash(), &CONFIGS).await;
        write(&second, 0..30).await;
        wait_for_local_start(&second, 20).await;
        configure(&client, 2, "t", "remote.log.delete.on.disable", "true").await;
        configure(&client, 2, "t", "remote.storage.enable", "false").await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(segments(&cluster), 0, "{:?}", remote_paths(&cluster));
        assert!(offset_at(&second, "t", EARLIEST).await >= 20);
        // Enables tiering again from the new log start offset.
        configure(&client, 2, "t", "remote.storage.enable", "true").await;
        write(&second, 30..50).await;
        wait_for_local_start(&second, 40).await;
        assert!(segments(&cluster) > 0);
        let request =
            DeleteTopicsRequest::default().with_topic_names(vec![topic("t")]).with_timeout_ms(5_000);
        let ResponseKind::DeleteTopics(response) = client.send(5, request).await else {
            panic!("unexpected response type")
        };
        assert_eq!(response.responses[0].error_code, 0);
        tokio::time::sleep(Duration::from_secs(90)).await;
        assert!(
            remote_paths(&cluster)
                .iter()
                .filter(|it| !it.ends_with(".presence"))
                .map(|it| it.ends_with(".location"))
                .eq([true]),
            "{:?}",
            remote_paths(&cluster)
        );
        cluster.stop_all().await;
    });
}
