//! Wrong wall clocks: they expire nothing early, and they stop neither expiry nor producers.

use std::path::Path;
use std::time::Duration;

use disk::{Disk, MemDisk, OpenMode};
use log::dirs::CLOCK_FILE;
use model::Timestamp;
use private_rpc::diagnosis::{TrashQuery, fault_kind};
use private_rpc::operations::{DescribeNode, ListTrash};
use tokio::time::{sleep, timeout};

use crate::restored_offsets::delete;
use crate::share_groups::join;
use crate::support::groups::TestGroup;
use crate::support::records::{batch, configure, create_on, leader, offset_at, produce};
use crate::support::{Cluster, formatted, run, trash};
use crate::tiered::share_consume;

const SETTINGS: &str = "offsets.topic.num.partitions=1\noffsets.topic.replication.factor=1\n\
    offsets.retention.minutes=1\noffsets.retention.check.interval.ms=500\nlog.retention.check.interval.ms=1000\n";
const SHARE_STATE: &str = "share.coordinator.state.topic.num.partitions=1\n\
    share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1\n";
const EIGHT_DAYS_MS: i64 = 8 * 24 * 3_600_000;
/// The wall clock when a test cluster starts.
const START_MS: i64 = 1_700_000_000_000;
/// Longer than a few exchanges and expiry checks.
const SETTLE: Duration = Duration::from_secs(3);

/// Starts a cluster in which a group without members has offset 7. Also returns the group's coordinator.
async fn cluster_with_offset(size: i32) -> (Cluster, TestGroup, i32) {
    let cluster = Cluster::start_configured(size, size, SETTINGS).await;
    let (client, group) = (cluster.client(1).await, TestGroup::new("g"));
    create_on(&client, "t", &[1], &[]).await;
    sleep(SETTLE).await;
    assert_eq!(group.commit(&cluster, "t", &[(0, 7)]).await, "t-0 NONE");
    let coordinator = group.coordinator(&cluster).await;
    (cluster, group, coordinator)
}

#[test]
fn offsets_expire_on_time_although_the_coordinators_clock_is_ahead() {
    for size in [1, 2, 3] {
        run(async {
            let (mut cluster, group, coordinator) = cluster_with_offset(size).await;
            cluster.set_clock_error(coordinator, EIGHT_DAYS_MS);
            sleep(SETTLE).await;
            assert_eq!(group.offsets(&cluster, "t", &[0]).await, "7", "{size} nodes");
            let is_skewed = |id: &i32| cluster.node(*id).clock_skew_ms().abs() > 1_000;
            assert_eq!((1..=size).filter(is_skewed).collect::<Vec<_>>(), [coordinator]);

            cluster.stop(coordinator).await;
            cluster.boot(coordinator).await;
            cluster.ready(coordinator).await;
            sleep(SETTLE).await;
            assert_eq!(group.offsets(&cluster, "t", &[0]).await, "7", "{size} nodes, after a restart");

            sleep(Duration::from_secs(70)).await;
            assert_eq!(group.offsets(&cluster, "t", &[0]).await, "-1", "{size} nodes");
            cluster.stop_all().await;
        });
    }
}

#[test]
fn two_nodes_keep_the_clusters_time_in_a_rolling_restart_with_one_clock_ahead() {
    for (correct, ahead) in [(1, 2), (2, 1)] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 2, SETTINGS).await;
            let client = cluster.client(ahead).await;
            create_on(&client, "t", &[ahead], &[]).await;
            sleep(SETTLE).await;
            assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
            cluster.set_clock_error(ahead, EIGHT_DAYS_MS);
            for id in [correct, ahead] {
                sleep(SETTLE).await;
                cluster.stop(id).await;
                cluster.boot(id).await;
                cluster.ready(id).await;
            }
            sleep(10 * SETTLE).await;
            assert_eq!(offset_at(&cluster.client(ahead).await, "t", -2).await, 0);
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_clock_that_is_behind_does_not_delay_expiry_on_the_other_node() {
    run(async {
        let (mut cluster, group, coordinator) = cluster_with_offset(2).await;
        cluster.set_clock_error(3 - coordinator, -EIGHT_DAYS_MS);
        sleep(Duration::from_secs(65)).await;
        assert_eq!(group.offsets(&cluster, "t", &[0]).await, "-1");
        cluster.stop_all().await;
    });
}

#[test]
fn a_new_share_group_skips_no_records_by_a_clock_in_doubt() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 1, format!("{SETTINGS}{SHARE_STATE}").leak()).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[1], &[("retention.ms", "-1")]).await;
        let (_, id) = leader(&client, "t").await;
        assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
        configure(&client, 32, "g", "share.auto.offset.reset", "by_duration:P1D").await;
        cluster.set_clock_error(1, EIGHT_DAYS_MS);
        join(&cluster, &TestGroup::new("g"), &[0]).await;
        share_consume(&client, id, "g", 0, 1).await;
        cluster.stop_all().await;
    });
}

#[test]
fn a_new_share_group_starts_by_the_clusters_time_if_the_leaders_clock_is_behind() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 2, format!("{SETTINGS}{SHARE_STATE}").leak()).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[1], &[("message.timestamp.type", "LogAppendTime")]).await;
        let (_, id) = leader(&client, "t").await;
        assert_eq!(produce(&client, "t", -1, batch(&["old"], None)).await, Ok(0));
        sleep(Duration::from_secs(60)).await;
        assert_eq!(produce(&client, "t", -1, batch(&["new"], None)).await, Ok(1));
        configure(&client, 32, "g", "share.auto.offset.reset", "by_duration:PT50S").await;
        cluster.set_clock_error(1, -EIGHT_DAYS_MS);
        join(&cluster, &TestGroup::new("g"), &[0]).await;
        share_consume(&client, id, "g", 1, 2).await;
        cluster.stop_all().await;
    });
}

#[test]
fn the_console_stamps_records_by_the_clusters_time() {
    for error_ms in [-EIGHT_DAYS_MS, EIGHT_DAYS_MS] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 2, SETTINGS).await;
            sleep(SETTLE).await;
            cluster.set_clock_error(2, error_ms);
            let [correct, wrong] = [1, 2].map(|id| cluster.node(id).user_access().record_timestamp().get());
            assert!(correct.abs_diff(wrong) < 1_000, "{correct} {wrong}");
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_step_of_the_time_does_not_count_as_the_age_of_records_or_offsets() {
    run(async {
        let (mut cluster, group, _) = cluster_with_offset(2).await;
        let client = cluster.client(1).await;
        let configs = [("message.timestamp.type", "LogAppendTime"), ("retention.ms", "60000")];
        create_on(&client, "stamped", &[1], &configs).await;
        leader(&client, "stamped").await;
        assert_eq!(produce(&client, "stamped", -1, batch(&["a"], None)).await, Ok(0));
        cluster.set_clock_error(1, 40_000);
        cluster.set_clock_error(2, 40_000);
        sleep(Duration::from_secs(40)).await;
        assert_eq!(trash::describe(&client).await, ["1 clock-in-doubt 0..1"]);
        assert_eq!(group.offsets(&cluster, "t", &[0]).await, "7");

        // A record from after the step expires in the ordinary way.
        assert_eq!(produce(&client, "stamped", -1, batch(&["b"], None)).await, Ok(1));
        sleep(Duration::from_secs(75)).await;
        assert_eq!(offset_at(&client, "stamped", -2).await, 2);
        assert_eq!(trash::describe(&client).await, ["1 clock-in-doubt 0..1"]);
        assert_eq!(group.offsets(&cluster, "t", &[0]).await, "-1");
        cluster.stop_all().await;
    });
}

#[test]
fn records_that_a_step_removed_stay_in_the_trash_until_they_expire() {
    run(async {
        let settings = format!("{SETTINGS}log.trash.retention.ms=10000\n").leak();
        let mut cluster = Cluster::start_configured(1, 2, settings).await;
        let client = cluster.client(1).await;
        create_on(
            &client,
            "t",
            &[1],
            &[("message.timestamp.type", "LogAppendTime"), ("retention.ms", "90000")],
        )
        .await;
        sleep(SETTLE).await;
        assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
        cluster.set_clock_error(1, EIGHT_DAYS_MS);
        cluster.set_clock_error(2, EIGHT_DAYS_MS);
        sleep(Duration::from_secs(30)).await;
        cluster.restart(1).await;
        sleep(Duration::from_secs(30)).await;

        let client = cluster.client(1).await;
        assert_eq!(trash::describe(&client).await, ["1 clock-in-doubt 0..1"]);
        let remaining_ms =
            trash::entries(&client).await[0].expires_at - EIGHT_DAYS_MS - cluster.wall_time().get();
        assert!((15_000..45_000).contains(&remaining_ms), "{remaining_ms}");
        sleep(Duration::from_secs(45)).await;
        assert_eq!(trash::describe(&client).await, [""; 0]);
        cluster.stop_all().await;
    });
}

#[test]
fn a_leader_with_a_wrong_clock_validates_and_stamps_by_the_clusters_time() {
    run(async {
        let mut cluster = Cluster::start(3).await;
        let client = cluster.client(1).await;
        create_on(&client, "checked", &[1], &[("message.timestamp.before.max.ms", "3600000")]).await;
        create_on(&client, "stamped", &[1], &[("message.timestamp.type", "LogAppendTime")]).await;
        leader(&client, "stamped").await;
        sleep(SETTLE).await;
        for (offset, error) in [(0, -EIGHT_DAYS_MS), (1, EIGHT_DAYS_MS)] {
            cluster.set_clock_error(1, error);
            for name in ["checked", "stamped"] {
                assert_eq!(produce(&client, name, -1, batch(&["a"], None)).await, Ok(offset));
            }
        }
        assert_eq!(offset_at(&client, "stamped", START_MS).await, 0);
        assert_eq!(offset_at(&client, "stamped", START_MS + 3_600_000).await, -1);
        cluster.stop_all().await;
    });
}

#[test]
fn a_future_timestamp_that_stops_retention_is_reported_as_a_wait() {
    run(async {
        let mut cluster = Cluster::start(1).await;
        let client = cluster.client(1).await;
        for (name, retention, error) in
            [("now", "8000", 0), ("ahead", "8000", EIGHT_DAYS_MS), ("unlimited", "-1", EIGHT_DAYS_MS)]
        {
            let configs = [("message.timestamp.type", "LogAppendTime"), ("retention.ms", retention)];
            create_on(&client, name, &[1], &configs).await;
            sleep(5 * SETTLE).await;
            cluster.set_clock_error(1, error);
            assert_eq!(produce(&client, name, -1, batch(&["a"], None)).await, Ok(0));
            cluster.set_clock_error(1, 0);
        }
        let facts = client.invoke(DescribeNode {}).await.expect("the facts");
        let faults = facts.records.expect("it is a broker").faults;
        let waits: Vec<_> = faults.iter().map(|it| (it.kind, it.topic.as_str())).collect();
        assert_eq!(waits, [(fault_kind::REMOVAL_WAITING, "ahead")]);
        assert!(faults[0].error.contains("in the future"), "{faults:?}");
        cluster.stop_all().await;
    });
}

#[test]
fn old_records_that_arrive_before_the_clusters_time_is_known_go_to_the_trash() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 2, "log.retention.check.interval.ms=1000\n").await;
        // Until the nodes have saved a time at which the record has expired.
        sleep(Duration::from_secs(360)).await;
        // The clocks disagree, and the record has expired even without their jumps.
        for (id, error) in [(2, 2 * EIGHT_DAYS_MS), (1, EIGHT_DAYS_MS)] {
            cluster.stop(id).await;
            cluster.set_clock_error(id, error);
        }
        cluster.boot(1).await;
        cluster.boot(2).await;
        cluster.ready(1).await;
        cluster.ready(2).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[1], &[("retention.ms", "30000")]).await;
        leader(&client, "t").await;
        assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
        sleep(10 * SETTLE).await;
        assert_eq!(trash::describe(&client).await, ["1 expired-on-arrival 0..1"]);
        cluster.stop_all().await;
    });
}

#[test]
fn a_broker_stays_fenced_until_it_has_seen_another_clock() {
    run(async {
        let mut cluster = Cluster::start_with(1, 2).await;
        create_on(&cluster.client(1).await, "t", &[1], &[("message.timestamp.type", "LogAppendTime")]).await;
        sleep(SETTLE).await;
        cluster.stop(2).await;
        cluster.stop(1).await;
        sleep(Duration::from_secs(300)).await;
        cluster.set_clock_error(1, -EIGHT_DAYS_MS);
        cluster.boot(1).await;
        assert!(timeout(Duration::from_secs(1), cluster.ready(1)).await.is_err());
        cluster.boot(2).await;
        cluster.ready(1).await;
        let client = cluster.client(1).await;
        leader(&client, "t").await;
        assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
        assert_eq!(offset_at(&client, "t", START_MS + 300_000).await, 0);
        cluster.stop_all().await;
    });
}

#[test]
fn a_starting_broker_waits_for_a_third_clock_before_it_stamps_by_one_that_is_ahead() {
    run(async {
        let mut cluster = Cluster::start_with(1, 3).await;
        create_on(&cluster.client(1).await, "t", &[2], &[("message.timestamp.type", "LogAppendTime")]).await;
        sleep(SETTLE).await;
        for id in [3, 2, 1] {
            cluster.stop(id).await;
        }
        cluster.set_clock_error(1, EIGHT_DAYS_MS);
        cluster.boot(1).await;
        cluster.boot(2).await;
        assert!(timeout(Duration::from_secs(2), cluster.ready(2)).await.is_err());
        cluster.boot(3).await;
        cluster.ready(2).await;
        let client = cluster.client(2).await;
        leader(&client, "t").await;
        assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
        assert_eq!(offset_at(&client, "t", START_MS + EIGHT_DAYS_MS).await, -1);
        cluster.stop_all().await;
    });
}

#[test]
fn a_broker_waits_briefly_for_stopped_nodes_and_a_single_node_does_not_wait() {
    for (size, seconds) in [(1, 1), (2, 4)] {
        run(async {
            let mut cluster = Cluster::start_with(1, size).await;
            for id in (1..=size).rev() {
                cluster.stop(id).await;
            }
            cluster.boot(1).await;
            assert!(timeout(Duration::from_secs(seconds), cluster.ready(1)).await.is_ok(), "{size} nodes");
            cluster.stop_all().await;
        });
    }
}

#[test]
fn records_expire_as_usual_after_a_restart_even_in_1970() {
    for error in [0, -START_MS] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 3, SETTINGS).await;
            let client = cluster.client(3).await;
            let configs = [("message.timestamp.type", "LogAppendTime"), ("retention.ms", "60000")];
            create_on(&client, "t", &[3], &configs).await;
            sleep(SETTLE).await;
            assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
            cluster.stop(3).await;
            sleep(Duration::from_secs(30)).await;
            cluster.set_clock_error(3, error);
            cluster.boot(3).await;
            cluster.ready(3).await;
            cluster.set_clock_error(3, 0);
            sleep(Duration::from_secs(50)).await;
            let client = cluster.client(3).await;
            assert_eq!(offset_at(&client, "t", -2).await, 1);
            assert_eq!(trash::describe(&client).await.join(", "), "");
            cluster.stop_all().await;
        });
    }
}

/// Sets the modification time of all files below `dir`.
fn date_files(disk: &MemDisk, dir: &Path, time_ms: i64) {
    for entry in disk.list(dir).expect("a directory") {
        let path = dir.join(&entry.name);
        if entry.is_dir {
            date_files(disk, &path, time_ms);
        } else {
            let file = disk.open(&path, OpenMode::ReadWrite).expect("a file");
            file.set_modified(Timestamp::new(time_ms)).expect("writable");
        }
    }
}

#[test]
fn a_node_without_its_clock_file_compares_its_clock_with_its_last_write() {
    // The clock has jumped, or the node was idle for eight days and has just shut down.
    for (stopped_ms, expected) in [(START_MS, "1 clock-in-doubt 0..1"), (START_MS + EIGHT_DAYS_MS, "")] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 1, "log.retention.check.interval.ms=1000\n").await;
            let client = cluster.client(1).await;
            create_on(&client, "t", &[1], &[]).await;
            sleep(SETTLE).await;
            assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
            cluster.stop(1).await;

            let (disk, dir) = (cluster.disk(1), Path::new("/data"));
            disk.remove_file(&dir.join(CLOCK_FILE)).expect("the time was saved");
            date_files(disk, dir, START_MS);
            disk.open(&dir.join(".kafka_cleanshutdown"), OpenMode::Read)
                .and_then(|marker| marker.set_modified(Timestamp::new(stopped_ms)))
                .expect("the shutdown was clean");
            cluster.set_clock_error(1, EIGHT_DAYS_MS);
            cluster.boot(1).await;
            cluster.ready(1).await;
            sleep(20 * SETTLE).await;

            let client = cluster.client(1).await;
            assert_eq!(offset_at(&client, "t", -2).await, 1, "retention continues");
            assert_eq!(trash::describe(&client).await.join(", "), expected);
            cluster.stop_all().await;
        });
    }
}

/// Starts a cluster in which each broker has the only replica of a topic `t<ID>` with one record.
async fn cluster_with_records(voters: i32, size: i32, retention_ms: &str) -> Cluster {
    let cluster = Cluster::start_configured(voters, size, "log.retention.check.interval.ms=1000\n").await;
    let configs = [("message.timestamp.type", "LogAppendTime"), ("retention.ms", retention_ms)];
    for id in 1..=size {
        let (client, name) = (cluster.client(id).await, format!("t{id}"));
        create_on(&client, &name, &[id], &configs).await;
        sleep(SETTLE).await;
        assert_eq!(produce(&client, &name, -1, batch(&["a"], None)).await, Ok(0));
    }
    cluster
}

async fn log_starts(cluster: &Cluster, ids: &[i32]) -> Vec<i64> {
    let mut starts = Vec::new();
    for id in ids {
        starts.push(offset_at(&cluster.client(*id).await, &format!("t{id}"), -2).await);
    }
    starts
}

async fn stop_nodes(cluster: &mut Cluster, ids: &[i32]) {
    for id in ids {
        cluster.stop(*id).await;
    }
}

/// Starts nodes whose clocks have the same error, and lets them run for a minute.
async fn run_nodes(cluster: &mut Cluster, ids: &[i32], error_ms: i64) {
    for id in ids {
        cluster.set_clock_error(*id, error_ms);
        cluster.boot(*id).await;
    }
    sleep(20 * SETTLE).await;
}

#[test]
fn two_nodes_that_reboot_with_one_wrong_clock_get_the_time_from_a_running_broker() {
    for error in [EIGHT_DAYS_MS, -EIGHT_DAYS_MS] {
        run(async {
            let mut cluster = cluster_with_records(1, 4, "3600000").await;
            stop_nodes(&mut cluster, &[4, 2, 1]).await;
            run_nodes(&mut cluster, &[1, 2], error).await;
            assert_eq!(log_starts(&cluster, &[1, 2, 3]).await, [0, 0, 0]);
            assert_eq!(
                [1, 2, 3].map(|id| cluster.node(id).clock_skew_ms().abs() > 1_000),
                [true, true, false]
            );
        });
    }
}

#[test]
fn two_nodes_with_one_wrong_clock_erase_nothing_while_the_other_brokers_start_late() {
    run(async {
        let mut cluster = cluster_with_records(1, 4, "3600000").await;
        stop_nodes(&mut cluster, &[4, 3, 2, 1]).await;
        run_nodes(&mut cluster, &[1, 2], EIGHT_DAYS_MS).await;
        sleep(40 * SETTLE).await;
        run_nodes(&mut cluster, &[3, 4], 0).await;
        assert_eq!(log_starts(&cluster, &[3, 4]).await, [0, 0]);
        let mut entries = trash::describe(&cluster.client(1).await).await;
        entries.sort();
        assert_eq!(entries, ["1 clock-in-doubt 0..1", "2 clock-in-doubt 0..1"]);
    });
}

#[test]
fn a_majority_that_reboots_ahead_erases_nothing() {
    for size in [2, 3] {
        run(async {
            let mut cluster = cluster_with_records(1, size, "3600000").await;
            for error in [EIGHT_DAYS_MS, EIGHT_DAYS_MS, 0] {
                stop_nodes(&mut cluster, &[2, 1]).await;
                run_nodes(&mut cluster, &[1, 2], error).await;
                let mut entries = trash::describe(&cluster.client(1).await).await;
                entries.sort();
                let expected: Vec<_> = (1..=size).map(|id| format!("{id} clock-in-doubt 0..1")).collect();
                assert_eq!(entries, expected);
            }
        });
    }
}

#[test]
fn a_controller_that_was_behind_corrects_the_time_of_a_deletion() {
    run(async {
        let mut cluster = cluster_with_records(1, 3, "3600000").await;
        stop_nodes(&mut cluster, &[3, 2, 1]).await;
        sleep(Duration::from_secs(300)).await;
        cluster.set_clock_error(1, -EIGHT_DAYS_MS);
        cluster.boot(1).await;
        cluster.ready(1).await;
        let client = cluster.client(1).await;
        delete(&client, "t2").await;
        run_nodes(&mut cluster, &[2, 3], 0).await;
        let listing = client.invoke(ListTrash { query: TrashQuery::default() }).await.expect("a listing");
        assert!(listing.deleted_topics[0].time > START_MS + 300_000);
    });
}

#[test]
fn two_nodes_with_one_wrong_clock_remove_nothing_after_a_controller_failover() {
    run(async {
        let mut cluster = cluster_with_records(3, 5, "3600000").await;
        let controller = cluster.controller().await;
        let running: Vec<i32> = (1..=4).filter(|id| *id != controller).collect();
        cluster.set_clock_error(running[0], EIGHT_DAYS_MS);
        cluster.set_clock_error(4, EIGHT_DAYS_MS);
        stop_nodes(&mut cluster, &[5, controller]).await;
        sleep(20 * SETTLE).await;
        assert_eq!(log_starts(&cluster, &running).await, [0, 0, 0]);
    });
}

#[test]
fn retention_erases_on_nodes_that_restart_without_a_majority() {
    run(async {
        let mut cluster = cluster_with_records(1, 4, "50000").await;
        stop_nodes(&mut cluster, &[4, 3, 2, 1]).await;
        run_nodes(&mut cluster, &[1, 2], 0).await;
        assert_eq!(log_starts(&cluster, &[1, 2]).await, [1, 1]);
        assert_eq!(trash::describe(&cluster.client(1).await).await.join(", "), "");
    });
}

#[test]
fn a_single_node_that_boots_less_than_an_hour_ahead_expires_data_on_time() {
    for (error_ms, restarts) in [(50_000, 1), (50 * 60_000, 1), (50 * 60_000, 2)] {
        run(async {
            let (mut cluster, group, _) = cluster_with_offset(1).await;
            let client = cluster.client(1).await;
            let configs = [("message.timestamp.type", "LogAppendTime"), ("retention.ms", "60000")];
            create_on(&client, "t1", &[1], &configs).await;
            leader(&client, "t1").await;
            assert_eq!(produce(&client, "t1", -1, batch(&["a"], None)).await, Ok(0));
            for _ in 0..restarts {
                cluster.stop(1).await;
                cluster.set_clock_error(1, error_ms);
                cluster.boot(1).await;
                cluster.ready(1).await;
                sleep(Duration::from_secs(20)).await;
                assert_eq!(log_starts(&cluster, &[1]).await, [0], "{error_ms} ms");
                assert_eq!(group.offsets(&cluster, "t", &[0]).await, "7", "{error_ms} ms");
            }
            sleep(Duration::from_secs(50)).await;
            assert_eq!(log_starts(&cluster, &[1]).await, [1], "{error_ms} ms");
            assert_eq!(group.offsets(&cluster, "t", &[0]).await, "-1", "{error_ms} ms");
            assert_eq!(trash::describe(&cluster.client(1).await).await.join(", "), "");
        });
    }
}

#[test]
fn a_single_node_whose_corrected_clock_is_ahead_again_uses_the_trash() {
    for restarts in [false, true] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 1, SETTINGS).await;
            cluster.stop(1).await;
            cluster.replace_disk(1, formatted(1));
            run_nodes(&mut cluster, &[1], EIGHT_DAYS_MS).await;
            cluster.set_clock_error(1, 0);
            let client = cluster.client(1).await;
            create_on(&client, "t", &[1], &[]).await;
            sleep(SETTLE).await;
            assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
            if restarts {
                cluster.stop(1).await;
                run_nodes(&mut cluster, &[1], EIGHT_DAYS_MS).await;
            }
            cluster.set_clock_error(1, EIGHT_DAYS_MS);
            sleep(SETTLE).await;
            assert_eq!(trash::describe(&cluster.client(1).await).await, ["1 clock-in-doubt 0..1"]);
        });
    }
}
