//! Missing manifests, wrong listings and wrong locations: nothing is deleted or hidden, and the stall is reported.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use config::alter::LOCATION_ID;
use disk::{Disk, read_file, write_atomically};
use private_rpc::diagnosis::TrashQuery;
use private_rpc::operations::{DescribeNode, RestoreRecords};
use tokio::time::sleep;
use wire::messages::create_acls_request::AclCreation;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{CreateAclsRequest, IncrementalAlterConfigsRequest, ResponseKind, WireUuid, text};

use super::faulty::{Fault, RETRIES, check_stalled, fail_over, objects, remove_all, stalls, start, touch};
use super::{
    CONFIGS, EARLIEST, EARLIEST_LOCAL, TIERED, read, remote_paths, segments, start_tiered,
    wait_for_local_start, write,
};
use crate::support::mounted::MOUNT;
use crate::support::records::{configure, create_on, delete_records, fetch, offset_at, wait_for_isr};
use crate::support::{Client, Cluster, run, trash};

/// A size limit that nothing reaches.
const SIZED: [(&str, &str); 4] = [CONFIGS[0], CONFIGS[1], CONFIGS[2], ("retention.bytes", "1000000000")];

/// Writes 40 records, and waits until all closed segments are uploaded.
async fn fill(cluster: &Cluster) -> Client {
    let second = cluster.client(2).await;
    write(&second, 0..40).await;
    wait_for_local_start(&second, 30).await;
    sleep(Duration::from_secs(2)).await;
    second
}

/// Checks that uploads resume, and that all records from offset 0 to `end` can be read.
pub async fn check_resumed(leader: &Client, id: WireUuid, end: i64) {
    sleep(Duration::from_secs(31)).await;
    write(leader, end..end + 20).await;
    wait_for_local_start(leader, end + 10).await;
    assert_eq!(offset_at(leader, "t", EARLIEST).await, 0);
    read(leader, id, 0, end + 20).await;
    assert_eq!(stalls(leader).await, "");
}

/// Sets or deletes the binding, and returns the error code.
async fn set_binding(client: &Client, value: Option<&str>) -> i16 {
    let change = AlterableConfig::default().with_name(text(LOCATION_ID)).with_value(value.map(text));
    let change = change.with_config_operation(i8::from(value.is_none()));
    let resource = AlterConfigsResource::default().with_resource_type(4).with_configs(vec![change]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let ResponseKind::IncrementalAlterConfigs(response) = client.send(1, request).await else {
        panic!("unexpected response type")
    };
    response.responses[0].error_code
}

#[test]
fn a_new_leader_that_gets_a_wrong_listing_deletes_and_hides_nothing() {
    type Filter = fn(&str) -> bool;
    let filters: [(Filter, &str); 4] = [
        (|_| false, "the listing lacks"),
        (|name| name != "end-of-listing", "the listing lacks end-of-listing"),
        (|name| !name.starts_with("0000000000-"), "no manifest was found"),
        (|name| !name.starts_with("0000000000-") && !name.ends_with(".segment"), "no manifest was found"),
    ];
    for (filter, reason) in filters {
        run(async {
            let (mut cluster, store, client, id) = start(&SIZED).await;
            fill(&cluster).await;
            let before = objects(&cluster, ".segment");
            store.set(Fault::Lists(filter));
            let third = fail_over(&mut cluster, &client).await;
            write(&third, 40..50).await;
            check_stalled(&cluster, 3, reason).await;
            assert_eq!(objects(&cluster, ".segment"), before);
            assert_eq!(fetch(&third, id, 0, 500).await, "KAFKA_STORAGE_ERRORhw=-1");
            assert_eq!(offset_at(&third, "t", EARLIEST).await, -1);
            store.set(Fault::None);
            check_resumed(&third, id, 50).await;
            cluster.stop_all().await;
        });
    }
}

#[test]
fn stale_manifest_is_detected_and_recovery_restores_the_rest() {
    run(async {
        let (mut cluster, _, client, id) = start(&SIZED).await;
        let second = fill(&cluster).await;
        let old = objects(&cluster, ".manifest").pop().expect("a manifest");
        let text = read_file(&cluster.shared, &old, 1 << 20).expect("the path exists");
        write(&second, 40..80).await;
        wait_for_local_start(&second, 70).await;
        sleep(Duration::from_secs(2)).await;
        remove_all(&cluster, ".manifest");
        write_atomically(&cluster.shared, &old, &text).expect("writable");
        let before = objects(&cluster, ".segment");
        let third = fail_over(&mut cluster, &client).await;
        check_stalled(&cluster, 3, "the manifest ends at offset 39").await;
        // A limit that has just changed must not erase the segments that the manifest lacks.
        for bytes in ["250", SIZED[3].1] {
            configure(&client, 2, "t", "retention.bytes", bytes).await;
            check_stalled(&cluster, 3, "the manifest ends at offset 39").await;
        }
        assert_eq!(objects(&cluster, ".segment"), before);
        touch(&cluster, "recover");
        check_resumed(&third, id, 80).await;
        assert_eq!(objects(&cluster, "/recover").len(), 0);
        cluster.stop_all().await;
    });
}

#[test]
fn recovery_stops_at_a_lost_segment_until_the_earlier_records_are_deleted() {
    run(async {
        let (mut cluster, _, client, id) = start(&CONFIGS).await;
        fill(&cluster).await;
        remove_all(&cluster, ".manifest");
        cluster.shared.remove_file(&objects(&cluster, ".segment")[2]).expect("the path exists");
        touch(&cluster, "recover");
        let third = fail_over(&mut cluster, &client).await;
        check_stalled(&cluster, 3, "no segment has the records from offset 6 up to offset 9").await;
        assert_eq!(delete_records(&third, "t", 9, 40_000).await, "low 9");
        assert_eq!(offset_at(&third, "t", EARLIEST).await, 9);
        read(&third, id, 9, 40).await;
        cluster.stop_all().await;
    });
}

#[test]
fn partition_with_a_missing_folder_stalls_until_its_older_records_are_deleted() {
    run(async {
        let (mut cluster, _, client, id) = start(&CONFIGS).await;
        let local = offset_at(&fill(&cluster).await, "t", EARLIEST_LOCAL).await;
        let segment = objects(&cluster, ".segment").remove(0);
        cluster.shared.remove_dir_all(segment.parent().expect("a folder")).expect("the path exists");
        let third = fail_over(&mut cluster, &client).await;
        write(&third, 40..60).await;
        check_stalled(
            &cluster,
            3,
            &format!("no manifest was found, and the local log starts at offset {local}"),
        )
        .await;
        assert_eq!(segments(&cluster), 0);
        read(&third, id, local, 60).await;
        assert_eq!(delete_records(&third, "t", local, 40_000).await, format!("low {local}"));
        wait_for_local_start(&third, 50).await;
        read(&third, id, local, 60).await;
        cluster.stop_all().await;
    });
}

#[test]
fn a_log_that_was_trimmed_before_it_was_tiered_needs_no_manifest() {
    run(async {
        let (mut cluster, store, client, id) = start(&CONFIGS[1..]).await;
        let second = cluster.client(2).await;
        write(&second, 0..40).await;
        assert_eq!(delete_records(&second, "t", 10, 5_000).await, "low 10");
        store.set(Fault::Hangs);
        configure(&client, 2, "t", "remote.storage.enable", "true").await;
        sleep(Duration::from_secs(1)).await;
        let third = fail_over(&mut cluster, &client).await;
        store.set(Fault::None);
        wait_for_local_start(&third, 30).await;
        read(&third, id, 10, 40).await;
        cluster.stop_all().await;
    });
}

#[test]
fn a_log_that_starts_again_on_a_new_disk_keeps_its_new_records() {
    run(async {
        let (mut cluster, client, second, id) = start_tiered(2, TIERED, &CONFIGS).await;
        fill(&cluster).await;
        assert_eq!(delete_records(&second, "t", 20, 5_000).await, "low 20");
        configure(&client, 2, "t", "unclean.leader.election.enable", "true").await;
        let before = objects(&cluster, ".segment");
        cluster.kill(2);
        cluster.replace_disk(2, crate::support::formatted(2));
        cluster.boot(2).await;
        cluster.ready(2).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        check_resumed(&cluster.client(2).await, id, 0).await;
        assert!(before.iter().all(|path| objects(&cluster, ".segment").contains(path)));
        cluster.stop_all().await;
    });
}

#[test]
fn an_empty_mount_point_gets_no_commit() {
    run(async {
        let (cluster, _, second, id) = start_tiered(2, TIERED, &CONFIGS).await;
        fill(&cluster).await;
        let local = offset_at(&second, "t", EARLIEST_LOCAL).await;
        cluster.shared.rename(Path::new(MOUNT), Path::new("/gone")).expect("no fault");
        cluster.shared.create_dir_all(Path::new(MOUNT)).expect("no fault");
        write(&second, 40..60).await;
        check_stalled(&cluster, 2, "this cluster's marker").await;
        assert!(offset_at(&second, "t", EARLIEST_LOCAL).await <= local + 6);
        let misplaced = remote_paths(&cluster).into_iter().filter(|path| path.starts_with(MOUNT));
        assert!(misplaced.count() <= 1, "{:?}", remote_paths(&cluster));
        cluster.shared.remove_dir_all(Path::new(MOUNT)).expect("no fault");
        cluster.shared.rename(Path::new("/gone"), Path::new(MOUNT)).expect("no fault");
        check_resumed(&second, id, 60).await;
        cluster.stop_all().await;
    });
}

/// Makes node 3 lead with a mistyped storage location after `prepare` has run, and then with the correct one.
async fn check_typo(reason: &str, prepare: impl AsyncFnOnce(&Cluster, &Client)) {
    let (mut cluster, client, _, id) = start_tiered(3, TIERED, &SIZED).await;
    fill(&cluster).await;
    cluster.shared.create_dir_all(Path::new("/store/typo")).expect("no fault");
    cluster.extra = TIERED.replace("=/store", "=/store/typo").leak();
    cluster.restart(3).await;
    wait_for_isr(&client, "t", "2 [2, 3]").await;
    let reported = stalls(&cluster.client(3).await).await;
    assert!(reported.starts_with("cannot use the remote storage: this cluster's marker"), "{reported}");
    prepare(&cluster, &client).await;
    let third = fail_over(&mut cluster, &client).await;
    write(&third, 40..60).await;
    check_stalled(&cluster, 3, reason).await;
    assert!(!remote_paths(&cluster).iter().any(|path| path.contains("/typo/") && path.contains("/t-")));
    cluster.extra = TIERED;
    cluster.restart(3).await;
    check_resumed(&cluster.client(3).await, id, 60).await;
    assert_eq!(
        objects(&cluster, ".location").iter().filter(|path| !path.starts_with("/store/typo")).count(),
        1
    );
    cluster.stop_all().await;
}

#[test]
fn a_broker_with_another_folder_reports_it_at_startup_and_uploads_nothing() {
    run(check_typo("this cluster's marker", async |_, _| {}));
}

#[test]
fn the_marker_of_another_cluster_with_the_same_id_is_not_accepted() {
    run(check_typo("this cluster's marker", async |cluster, _| {
        let marker = objects(cluster, ".location").remove(0).with_file_name("0123456789abcdef.location");
        let foreign = Path::new("/store/typo")
            .join(marker.strip_prefix(MOUNT).expect("the marker is under the mount point"));
        cluster.shared.create_dir_all(foreign.parent().expect("a folder")).expect("no fault");
        write_atomically(&cluster.shared, &foreign, b"").expect("writable");
    }));
}

#[test]
fn a_cluster_from_before_markers_binds_only_the_location_that_has_its_manifests() {
    run(check_typo("it has no manifest of t-0", async |cluster, client| {
        assert_eq!(set_binding(client, None).await, 0);
        remove_all(cluster, ".location");
        remove_all(cluster, "/end-of-listing");
    }));
}

/// Starts three brokers, and fills a partition that only broker 2 has.
pub async fn start_with_one_replica() -> (Cluster, Client, WireUuid) {
    let cluster = Cluster::start_configured(1, 3, TIERED).await;
    let client = cluster.client(2).await;
    create_on(&client, "t", &[2], &CONFIGS).await;
    wait_for_isr(&client, "t", "2 [2]").await;
    let (_, id) = crate::support::records::leader(&client, "t").await;
    let second = fill(&cluster).await;
    (cluster, second, id)
}

/// Copies all objects of `/store` to `/store/new`.
pub fn copy_location(cluster: &Cluster) {
    for path in objects(cluster, "").into_iter().filter(|path| !path.starts_with("/store/new")) {
        let copy =
            Path::new("/store/new").join(path.strip_prefix(MOUNT).expect("it is under the mount point"));
        cluster.shared.create_dir_all(copy.parent().expect("a folder")).expect("no fault");
        let content = read_file(&cluster.shared, &path, 1 << 20).expect("the path exists");
        write_atomically(&cluster.shared, &copy, &content).expect("writable");
    }
}

pub async fn config_warnings(client: &Client) -> String {
    client.invoke(DescribeNode {}).await.expect("the facts").config_warnings.join("\n")
}

#[test]
fn a_broker_on_a_copy_of_the_location_reports_it_and_uploads_nothing() {
    run(async {
        let (mut cluster, _, id) = start_with_one_replica().await;
        copy_location(&cluster);
        cluster.extra = TIERED.replace("=/store", "=/store/new").leak();
        cluster.restart(2).await;
        sleep(Duration::from_secs(30)).await;
        let second = cluster.client(2).await;
        let reported = stalls(&second).await;
        assert!(reported.contains("not seen by broker 1, broker 3"), "{reported}");
        // Neither a refreshed copy nor a stopped broker changes the result.
        copy_location(&cluster);
        cluster.stop(3).await;
        let before = objects(&cluster, ".segment");
        write(&second, 40..60).await;
        check_stalled(&cluster, 2, "is not shared by a majority").await;
        assert_eq!(objects(&cluster, ".segment"), before);
        assert_eq!(stalls(&cluster.client(1).await).await, "");
        cluster.extra = TIERED;
        cluster.restart(2).await;
        check_resumed(&cluster.client(2).await, id, 60).await;
        cluster.stop_all().await;
    });
}

/// Restarts broker 2 with an unchanged file, on a copy of the location.
async fn restart_on_a_stale_mount(cluster: &mut Cluster) -> Client {
    copy_location(cluster);
    let disk = Arc::new(cluster.shared.clone());
    cluster.store =
        Some(Arc::new(remote_storage::Directory::new(disk, net::Blocking::Inline, "/store/new".into())));
    cluster.restart(2).await;
    cluster.store = None;
    let second = cluster.client(2).await;
    wait_for_isr(&second, "t", "2 [2]").await;
    second
}

#[test]
fn a_copy_behind_the_same_path_gets_no_segment() {
    run(async {
        let (mut cluster, _, id) = start_with_one_replica().await;
        let before = segments(&cluster);
        write(&restart_on_a_stale_mount(&mut cluster).await, 40..60).await;
        check_stalled(&cluster, 2, "not seen by broker 1, broker 3").await;
        assert_eq!(segments(&cluster), 2 * before);
        cluster.restart(2).await;
        check_resumed(&cluster.client(2).await, id, 60).await;
        cluster.stop_all().await;
    });
}

#[test]
fn a_broker_that_starts_before_its_peers_moves_uploaded_segments_to_the_trash() {
    run(async {
        let (mut cluster, _, id) = start_with_one_replica().await;
        // The controller's node must run, so it stops being a peer.
        cluster.extra = "";
        cluster.restart(1).await;
        cluster.extra = TIERED;
        cluster.stop(3).await;
        sleep(Duration::from_secs(30)).await;
        let second = restart_on_a_stale_mount(&mut cluster).await;
        // The mount still has the presence object of its last process, as after a crash.
        sleep(Duration::from_secs(10)).await;
        write(&second, 40..60).await;
        wait_for_local_start(&second, 50).await;
        let entries = trash::describe(&second).await.join(", ");
        assert!(entries.contains("2 unconfirmed"), "{entries}");
        assert_eq!(stalls(&second).await, "");
        assert_eq!(config_warnings(&second).await, "");
        cluster.boot(3).await;
        cluster.ready(3).await;
        sleep(Duration::from_secs(40)).await;
        let reported = config_warnings(&second).await;
        assert!(
            reported.contains("copy its segments") && reported.contains("segments of t-0;"),
            "{reported}"
        );
        cluster.restart(2).await;
        check_stalled(&cluster, 2, "from any other remote storage").await;
        let second = cluster.client(2).await;
        let query = TrashQuery { topic: "t".to_owned(), ..TrashQuery::default() };
        second.invoke(RestoreRecords { query }).await.expect("the records are restored");
        check_resumed(&second, id, 60).await;
        cluster.stop_all().await;
    });
}

#[test]
fn an_empty_location_in_a_log_directory_is_not_taken_for_a_partition() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 1, "").await;
        let location = Path::new("/data/tier-1");
        cluster.disk(1).create_dir_all(location).expect("no fault");
        cluster.extra = TIERED.replace("=/store", "=/data/tier-1").leak();
        cluster.restart(1).await;
        sleep(Duration::from_secs(10)).await;
        assert!(cluster.disk(1).exists(location).expect("no fault"));
        assert_eq!(stalls(&cluster.client(1).await).await, "");
        cluster.stop_all().await;
    });
}

#[test]
fn the_path_to_a_location_may_change_while_a_broker_is_down() {
    run(async {
        let (mut cluster, _, id) = start_with_one_replica().await;
        cluster.stop(3).await;
        cluster.extra = TIERED.replace("=/store", "=/store/").leak();
        cluster.restart(2).await;
        let second = cluster.client(2).await;
        check_resumed(&second, id, 40).await;
        assert_eq!(config_warnings(&second).await, "");
        assert_eq!(trash::describe(&second).await, [""; 0]);
        // Only the broker that is down shares the storage now.
        cluster.extra = TIERED.replace("=/store", "=/store/typo").leak();
        cluster.restart(1).await;
        check_resumed(&second, id, 60).await;
        assert!(config_warnings(&second).await.contains("not seen by broker 1)"));
        cluster.stop_all().await;
    });
}

#[test]
fn a_broker_that_keeps_the_old_location_after_a_move_reports_it_and_uploads_nothing() {
    run(async {
        let (mut cluster, second, id) = start_with_one_replica().await;
        copy_location(&cluster);
        cluster.extra = TIERED.replace("=/store", "=/store/new").leak();
        cluster.restart(3).await;
        cluster.restart(1).await;
        sleep(Duration::from_secs(30)).await;
        // A broker that is down still counts.
        cluster.stop(3).await;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(stalls(&cluster.client(1).await).await, "");
        let (reported, before) = (stalls(&second).await, objects(&cluster, ".segment"));
        assert!(reported.contains("not seen by broker 1, broker 3"), "{reported}");
        write(&second, 40..60).await;
        check_stalled(&cluster, 2, "is not shared by a majority").await;
        assert_eq!(objects(&cluster, ".segment"), before);
        cluster.restart(2).await;
        check_resumed(&cluster.client(2).await, id, 60).await;
        cluster.stop_all().await;
    });
}

#[test]
fn one_wrong_location_of_two_does_not_stop_the_uploads_of_the_other_broker() {
    run(async {
        let (mut cluster, _, _, id) = start_tiered(2, TIERED, &CONFIGS).await;
        let second = fill(&cluster).await;
        cluster.extra = TIERED.replace("=/store", "=/store/typo").leak();
        cluster.restart(1).await;
        sleep(Duration::from_secs(30)).await;
        write(&second, 40..60).await;
        wait_for_local_start(&second, 50).await;
        read(&second, id, 0, 60).await;
        let reported = config_warnings(&second).await;
        assert!(reported.contains("not seen by broker 1)"), "{reported}");
        assert_eq!(stalls(&second).await, "");
        assert!(!cluster.node(2).log_work().remote.expect("tiered storage is enabled").is_location_failing);
        cluster.extra = TIERED;
        cluster.restart(1).await;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(config_warnings(&second).await, "");
        cluster.stop_all().await;
    });
}

#[test]
fn brokers_may_have_different_paths_to_one_location() {
    run(async {
        let (mut cluster, _, _, id) = start_tiered(2, TIERED, &CONFIGS).await;
        cluster.extra = TIERED.replace("=/store", "=/store/").leak();
        cluster.restart(2).await;
        check_resumed(&cluster.client(2).await, id, 0).await;
        assert_eq!(remote_paths(&cluster).iter().filter(|path| path.contains("/brokers/")).count(), 2);
        for node in [1, 2] {
            assert_eq!(config_warnings(&cluster.client(node).await).await, "");
        }
        cluster.stop_all().await;
    });
}

#[test]
fn a_binding_is_not_replaced() {
    run(async {
        let (cluster, client, _, _) = start_tiered(2, TIERED, &CONFIGS).await;
        fill(&cluster).await;
        assert_eq!(set_binding(&client, Some("other")).await, model::ErrorCode::InvalidConfig.code());
        cluster.stop_all().await;
    });
}

#[test]
fn brokers_need_only_cluster_action_to_bind_the_cluster() {
    run(async {
        let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let config = format!("{TIERED}{authorizer}\nallow.everyone.if.no.acl.found=true\n");
        let (cluster, client, _, _) = start_tiered(2, config.leak(), &CONFIGS).await;
        let (on_cluster, literal, cluster_action, allow) = (4, 3, 9, 3);
        let acl = AclCreation::default()
            .with_resource_type(on_cluster)
            .with_resource_name(text("kafka-cluster"))
            .with_resource_pattern_type(literal)
            .with_principal(text("User:ANONYMOUS"))
            .with_host(text("*"))
            .with_operation(cluster_action)
            .with_permission_type(allow);
        client.send(3, CreateAclsRequest::default().with_creations(vec![acl])).await;
        fill(&cluster).await;
        assert_eq!(set_binding(&client, None).await, model::ErrorCode::ClusterAuthorizationFailed.code());
        cluster.stop_all().await;
    });
}

#[test]
fn uploads_that_keep_failing_do_not_pile_up() {
    let faults = [
        (Fault::WritesFail(".segment"), "the response was lost"),
        (Fault::WritesFail(".manifest"), "the response was lost"),
        (Fault::WritesVanish(".segment"), ""),
        (Fault::WritesVanish(".manifest"), "the listing lacks"),
        (Fault::Lists(|name| !name.ends_with(".segment")), "the listing lacks"),
        (Fault::Lists(|name| !name.ends_with(".manifest")), "the listing lacks"),
    ];
    for (fault, reason) in faults {
        run(async {
            let (cluster, store, _, id) = start(&CONFIGS).await;
            let second = fill(&cluster).await;
            let before = remote_paths(&cluster).len();
            store.set(fault);
            write(&second, 40..60).await;
            check_stalled(&cluster, 2, reason).await;
            sleep(RETRIES).await;
            assert!(remote_paths(&cluster).len() <= before + 3, "{fault:?}: {:?}", remote_paths(&cluster));
            assert!(offset_at(&second, "t", EARLIEST_LOCAL).await < 40, "{fault:?}");
            store.set(Fault::None);
            check_resumed(&second, id, 60).await;
            sleep(Duration::from_secs(2)).await;
            assert_eq!((segments(&cluster), objects(&cluster, ".manifest").len()), (26, 2), "{fault:?}");
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_manifest_of_a_higher_epoch_or_of_a_copy_of_the_cluster_stalls_uploads_visibly() {
    for foreign in ["0000000099-0000000000.manifest", "0000000000-0000000999.manifest"] {
        run(async {
            let (cluster, _, second, id) = start_tiered(2, TIERED, &CONFIGS).await;
            fill(&cluster).await;
            let (foreign, before) = (touch(&cluster, foreign), segments(&cluster));
            write(&second, 40..60).await;
            check_stalled(&cluster, 2, "was written by another leader").await;
            sleep(RETRIES).await;
            assert!(segments(&cluster) <= before + 1, "{:?}", remote_paths(&cluster));
            read(&second, id, 0, 60).await;
            cluster.shared.remove_file(&foreign).expect("the path exists");
            check_resumed(&second, id, 60).await;
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_leader_without_tiered_storage_reports_its_tiered_partitions() {
    run(async {
        let (mut cluster, client, _, _) = start_tiered(3, TIERED, &CONFIGS).await;
        cluster.extra = "";
        cluster.restart(3).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        assert_eq!(stalls(&cluster.client(3).await).await, "");
        fail_over(&mut cluster, &client).await;
        check_stalled(&cluster, 3, "tiered storage is not enabled on this broker").await;
        cluster.stop_all().await;
    });
}

#[test]
fn a_high_watermark_that_does_not_advance_is_reported() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 3, TIERED).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3], &[CONFIGS[0], CONFIGS[1], ("min.insync.replicas", "2")]).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let second = cluster.client(2).await;
        write(&second, 0..10).await;
        cluster.stop(3).await;
        for _ in 0..10 {
            let batch = crate::support::records::batch(&["uncommitted"], None);
            assert!(crate::support::records::is_acknowledged(&second, "t", batch).await);
        }
        sleep(RETRIES).await;
        assert_eq!(stalls(&second).await, "");
        check_stalled(&cluster, 2, "the last stable offset stays at 10").await;
        cluster.stop_all().await;
    });
}
