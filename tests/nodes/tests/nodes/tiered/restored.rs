//! Clusters whose disks or metadata are older than their remote storage: the log's own history is served, and the
//! objects of the other one stay.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use disk::{Disk, MemDisk, read_file, write_atomically};
use private_rpc::diagnosis::TrashQuery;
use private_rpc::operations::PurgeTrash;
use tokio::time::sleep;
use wire::messages::WireUuid;

use super::faulty::{check_stalled, objects, remove_all, stalls, touch};
use super::{
    CONFIGS, EARLIEST, EARLIEST_LOCAL, TIERED, read, segments, start_tiered, wait_for_local_start, write,
};
use crate::restored_offsets::{delete, restore};
use crate::support::mounted::MOUNT;
use crate::support::records::{
    batch, configure, delete_records, leader, offset_at, produce, reassign, wait_for_isr,
};
use crate::support::{Client, Cluster, run, trash};

/// Longer than the longest backoff.
const RETRY: Duration = Duration::from_secs(31);

/// A controller and the replicas of the topic `t`, of which node 2 leads.
struct Site {
    cluster: Cluster,
    nodes: i32,
    leader: Client,
    id: WireUuid,
}

impl Site {
    async fn start(nodes: i32, configs: &[(&str, &str)]) -> Self {
        let (cluster, _, leader, id) = start_tiered(nodes, TIERED, configs).await;
        Self { cluster, nodes, leader, id }
    }

    /// Stops all nodes, node 2 as the last replica, and starts them on the disks that `choose` returns for their own.
    async fn boot_on(&mut self, choose: impl Fn(i32, &MemDisk) -> MemDisk) -> Vec<MemDisk> {
        sleep(Duration::from_secs(2)).await;
        for node in (1..=self.nodes).rev() {
            self.cluster.stop(node).await;
        }
        let before = (1..=self.nodes).map(|node| self.cluster.disk(node).deep_copy()).collect();
        for node in 1..=self.nodes {
            self.cluster.replace_disk(node, choose(node, self.cluster.disk(node)));
            self.cluster.boot(node).await;
            self.cluster.ready(node).await;
        }
        self.leader = self.cluster.client(2).await;
        before
    }

    /// Calls [`Self::boot_on`], and waits until node 2 leads.
    async fn restart_on(&mut self, choose: impl Fn(i32, &MemDisk) -> MemDisk) -> Vec<MemDisk> {
        let before = self.boot_on(choose).await;
        wait_for_isr(&self.leader, "t", &format!("2 {:?}", Vec::from_iter(2..=self.nodes))).await;
        self.id = leader(&self.leader, "t").await.1;
        before
    }

    /// Turns the trash off, and waits until its entries are erased.
    async fn empty_trash(&self) {
        configure(&self.leader, 4, "", "log.trash.retention.ms", "0").await;
        sleep(Duration::from_secs(2)).await;
    }

    /// Restarts all nodes, and returns a cold backup.
    async fn restart(&mut self) -> Vec<MemDisk> {
        self.restart_on(|_, disk| disk.clone()).await
    }

    async fn restore(&mut self, backup: &[MemDisk]) -> Vec<MemDisk> {
        self.restart_on(|node, _| backup[node as usize - 1].deep_copy()).await
    }

    /// Restores the metadata, but not the partition's log.
    async fn restore_metadata(&mut self, backup: &[MemDisk]) {
        self.restart_on(|node, current| {
            let (disk, dir) = (backup[node as usize - 1].deep_copy(), Path::new("/data/t-0"));
            if node > 1 {
                disk.create_dir_all(dir).expect("no fault");
            }
            for (path, len) in current.files().into_iter().filter(|(path, _)| path.starts_with(dir)) {
                let bytes = read_file(current, &path, len).expect("the file exists");
                write_atomically(&disk, &path, &bytes).expect("writable");
            }
            disk
        })
        .await;
    }

    /// Moves the only replica away and back, so that it knows nothing of the records before its start.
    async fn replace_log(&self) {
        for node in [1, 2] {
            reassign(&self.leader, "t", &[node]).await;
            wait_for_isr(&self.leader, "t", &format!("{node} [{node}]")).await;
        }
    }

    /// Writes records of the same size as those of `write`, but with other values.
    async fn write_other(&self, offsets: Range<i64>) {
        for offset in offsets {
            assert_eq!(
                produce(&self.leader, "t", -1, batch(&[&format!("x{offset}")], None)).await,
                Ok(offset)
            );
        }
    }

    async fn set(&self, key: &str, value: &str) {
        configure(&self.leader, 2, "t", key, value).await;
    }

    async fn enable_tiering(&mut self, is_leader_down: bool) {
        if !is_leader_down {
            return self.set("remote.storage.enable", "true").await;
        }
        self.cluster.stop(2).await;
        configure(&self.cluster.client(1).await, 2, "t", "remote.storage.enable", "true").await;
        self.cluster.boot(2).await;
        self.cluster.ready(2).await;
        self.leader = self.cluster.client(2).await;
        wait_for_isr(&self.leader, "t", "2 [2]").await;
    }

    async fn uploaded(&self) -> Vec<PathBuf> {
        sleep(Duration::from_secs(2)).await;
        objects(&self.cluster, ".segment")
    }

    fn rename_store(&self, from: &str, to: &str) {
        self.cluster.shared.rename(Path::new(from), Path::new(to)).expect("no fault");
    }

    /// Checks that tiering works, that all records up to `end` are those of `write`, and that `kept` still exist.
    async fn check(&self, offsets: Range<i64>, kept: &[PathBuf]) {
        sleep(RETRY).await;
        write(&self.leader, offsets.end..offsets.end + 20).await;
        wait_for_local_start(&self.leader, offsets.end + 10).await;
        assert_eq!(offset_at(&self.leader, "t", EARLIEST).await, offsets.start);
        read(&self.leader, self.id, offsets.start, offsets.end + 20).await;
        assert_eq!(stalls(&self.leader).await, "");
        let remaining = self.uploaded().await;
        assert_eq!(Vec::from_iter(kept.iter().filter(|path| !remaining.contains(path))), [] as [&PathBuf; 0]);
    }
}

/// Returns a cluster with a backup at offset 20.
async fn backed_up(nodes: i32) -> (Site, Vec<MemDisk>) {
    let mut site = Site::start(nodes, &CONFIGS).await;
    write(&site.leader, 0..20).await;
    let backup = site.restart().await;
    (site, backup)
}

#[test]
fn records_written_after_a_restore_are_not_replaced_by_those_with_the_same_offsets_and_epochs() {
    // The last case differs only in records that a new leader does not compare at once.
    for (other, end) in [(20..60, 40), (20..60, 80), (30..31, 60)] {
        run(async {
            let (mut site, backup) = backed_up(3).await;
            write(&site.leader, 20..other.start).await;
            site.write_other(other.clone()).await;
            write(&site.leader, other.end..60).await;
            let lost = site.uploaded().await;
            site.rename_store(MOUNT, "/gone");
            site.restore(&backup).await;
            // The segment boundaries differ too.
            site.set("internal.segment.bytes", "330").await;
            write(&site.leader, 20..end).await;
            site.rename_store("/gone", MOUNT);
            site.check(0..end, &lost).await;
            site.cluster.stop(2).await;
            site.leader = site.cluster.client(3).await;
            wait_for_isr(&site.leader, "t", "3 [3]").await;
            site.check(0..end + 20, &lost).await;
            site.cluster.stop_all().await;
        });
    }
}

#[test]
fn a_restored_cluster_in_an_earlier_epoch_resumes_by_the_advice_or_in_a_later_epoch() {
    for follows_advice in [true, false] {
        run(async {
            let (mut site, backup) = backed_up(2).await;
            let shared = site.uploaded().await.len();
            site.write_other(20..60).await;
            site.restart().await;
            site.write_other(60..70).await;
            let lost = site.uploaded().await.split_off(shared);
            site.restore(&backup).await;
            write(&site.leader, 20..50).await;
            check_stalled(&site.cluster, 2, "out of the folder, and create the object").await;
            assert!(offset_at(&site.leader, "t", EARLIEST_LOCAL).await <= 20);
            if follows_advice {
                remove_all(&site.cluster, ".manifest");
                touch(&site.cluster, "recover");
            } else {
                site.restart().await;
            }
            site.check(0..50, &lost).await;
            site.restart().await;
            site.check(0..70, &lost).await;
            site.cluster.stop_all().await;
        });
    }
}

#[test]
fn a_deletion_in_the_lost_history_does_not_delete_new_records() {
    for deleted_below in [40, 60] {
        run(async {
            let (mut site, backup) = backed_up(2).await;
            let local = offset_at(&site.leader, "t", EARLIEST_LOCAL).await;
            site.write_other(20..60).await;
            let deleted = delete_records(&site.leader, "t", deleted_below, 5_000).await;
            assert_eq!(deleted, format!("low {deleted_below}"));
            let lost = site.uploaded().await;
            site.rename_store(MOUNT, "/gone");
            site.restore(&backup).await;
            write(&site.leader, 20..70).await;
            site.restart().await;
            site.rename_store("/gone", MOUNT);
            site.check(local..70, &lost).await;
            site.cluster.stop_all().await;
        });
    }
}

#[test]
fn a_restored_log_keeps_the_records_that_the_lost_history_has_deleted() {
    run(async {
        let mut site = Site::start(2, &CONFIGS[..2]).await;
        write(&site.leader, 0..20).await;
        let backup = site.restart().await;
        assert_eq!(delete_records(&site.leader, "t", 15, 5_000).await, "low 15");
        site.restore(&backup).await;
        site.set(CONFIGS[2].0, CONFIGS[2].1).await;
        site.check(0..20, &[]).await;
        site.cluster.stop_all().await;
    });
}

#[test]
fn a_log_that_is_tiered_for_the_first_time_keeps_its_start() {
    // The other history ends at or after the start of this one, or has deleted records that this one has.
    let cases = [(0..31, 30), (0..40, 30), (15..40, 0), (15..40, 6)];
    let variants = [(false, false), (true, false), (false, true), (true, true)];
    for ((other, own_start), (is_new_replica, is_leader_down)) in
        cases.into_iter().flat_map(|case| variants.map(|it| (case.clone(), it)))
    {
        // No remote batch can be compared, so a later leader needs an epoch that shows the restore.
        let needs_epoch = other.end == 31;
        if needs_epoch && is_new_replica && is_leader_down {
            continue;
        }
        run(async {
            let mut site = Site::start(2, &CONFIGS[1..]).await;
            write(&site.leader, 0..20).await;
            let backup = site.restart().await;
            site.enable_tiering(is_leader_down && needs_epoch).await;
            site.write_other(20..other.end).await;
            delete_records(&site.leader, "t", other.start, 5_000).await;
            let others = site.uploaded().await;
            site.restore(&backup).await;
            write(&site.leader, 20..50).await;
            delete_records(&site.leader, "t", own_start, 5_000).await;
            if is_new_replica {
                site.replace_log().await;
            }
            site.enable_tiering(is_leader_down).await;
            site.check(own_start..50, &others).await;
            site.cluster.stop_all().await;
        });
    }
}

#[test]
fn a_rebuilt_manifest_puts_no_other_history_before_a_log_that_is_tiered_for_the_first_time() {
    // The other history has the offset of the first local record, or ends before it.
    for other_end in [40, 31, 25] {
        run(async {
            let mut site = Site::start(2, &CONFIGS[1..]).await;
            write(&site.leader, 0..20).await;
            let backup = site.restart().await;
            site.enable_tiering(true).await;
            site.write_other(20..other_end).await;
            let others = site.uploaded().await;
            site.restore(&backup).await;
            write(&site.leader, 20..50).await;
            delete_records(&site.leader, "t", 30, 5_000).await;
            site.enable_tiering(false).await;
            check_stalled(&site.cluster, 2, "out of the folder, and create the object").await;
            remove_all(&site.cluster, ".manifest");
            touch(&site.cluster, "recover");
            site.check(30..50, &others).await;
            site.cluster.stop_all().await;
        });
    }
}

#[test]
fn a_newer_backup_gets_its_history_back_after_an_older_one_was_restored() {
    run(async {
        let (mut site, older) = backed_up(3).await;
        write(&site.leader, 20..60).await;
        let newer = site.restore(&older).await;
        site.write_other(20..90).await;
        let both = site.uploaded().await;
        site.rename_store(MOUNT, "/gone");
        site.restore(&newer).await;
        // A follower knows its history too.
        site.cluster.stop(2).await;
        site.leader = site.cluster.client(3).await;
        wait_for_isr(&site.leader, "t", "3 [3]").await;
        site.rename_store("/gone", MOUNT);
        site.check(0..60, &both).await;
        site.cluster.stop_all().await;
    });
}

#[test]
fn a_newer_backup_is_served_after_an_older_one_wrote_little_or_nothing() {
    for end in [20, 30] {
        run(async {
            let (mut site, older) = backed_up(2).await;
            write(&site.leader, 20..60).await;
            wait_for_local_start(&site.leader, 50).await;
            let newer = site.restore(&older).await;
            site.write_other(20..end).await;
            let both = site.uploaded().await;
            site.restore(&newer).await;
            site.check(0..60, &both).await;
            if end == 20 {
                // Only copies of the local log remain listed.
                let entries = trash::entries(&site.leader).await;
                assert!(entries.iter().all(|it| it.start_offset >= 50), "{entries:?}");
            }
            site.cluster.stop_all().await;
        });
    }
}

#[test]
fn an_older_backup_keeps_the_folder_of_a_topic_that_was_restored_since() {
    for end in [20, 40] {
        run(async {
            let (mut site, _) = backed_up(2).await;
            delete(&site.leader, "t").await;
            let older = site.boot_on(|_, disk| disk.clone()).await;
            sleep(RETRY).await;
            restore(&site.leader, "t", "t").await;
            sleep(Duration::from_secs(2)).await;
            write(&site.leader, 20..end).await;
            let uploaded = site.uploaded().await;
            let newer = site.boot_on(|node, _| older[node as usize - 1].deep_copy()).await;
            site.empty_trash().await;
            // Long enough for both passes over the folder.
            sleep(4 * RETRY).await;
            assert_eq!(site.uploaded().await, uploaded);
            site.restore(&newer).await;
            site.check(0..end, &uploaded).await;
            site.cluster.stop_all().await;
        });
    }
}

#[test]
fn local_records_are_uploaded_again_if_their_remote_segment_is_missing() {
    for is_new_leader in [true, false] {
        run(async {
            let mut site = Site::start(2, &CONFIGS[..2]).await;
            write(&site.leader, 0..20).await;
            if is_new_leader {
                site.restart().await;
            }
            site.cluster.shared.remove_file(&site.uploaded().await[2]).expect("the path exists");
            site.set(CONFIGS[2].0, CONFIGS[2].1).await;
            site.check(0..20, &[]).await;
            site.cluster.stop_all().await;
        });
    }
}

#[test]
fn equal_remote_segments_are_not_uploaded_again() {
    run(async {
        let mut site = Site::start(2, &CONFIGS[..2]).await;
        write(&site.leader, 0..20).await;
        site.restart().await;
        site.set(CONFIGS[2].0, CONFIGS[2].1).await;
        site.check(0..20, &[]).await;
        assert_eq!(segments(&site.cluster), 13);
        site.cluster.stop_all().await;
    });
}

#[test]
fn setting_lost_configs_again_makes_the_remote_records_readable() {
    for deletes_on_disable in [false, true] {
        run(async {
            let mut site = Site::start(2, &CONFIGS[1..]).await;
            // The leader epoch does not change after this backup, so the broker cannot tell that it is older than the log.
            let backup = [1, 2].map(|node| site.cluster.disk(node).deep_copy());
            site.set("remote.storage.enable", "true").await;
            write(&site.leader, 0..40).await;
            let uploaded = site.uploaded().await;
            site.restore_metadata(&backup).await;
            site.restart().await;
            assert!(offset_at(&site.leader, "t", EARLIEST).await >= 30);
            write(&site.leader, 40..50).await;
            if !deletes_on_disable {
                // Retention would leave a gap after the remote segments.
                site.set("retention.bytes", "250").await;
                sleep(Duration::from_secs(2)).await;
                site.set("retention.bytes", "-1").await;
            } else {
                site.set("remote.log.delete.on.disable", "true").await;
                check_stalled(&site.cluster, 2, "Set remote.storage.enable=true").await;
            }
            site.set("remote.storage.enable", "true").await;
            site.check(0..50, &uploaded).await;
            site.cluster.stop_all().await;
        });
    }
}

#[test]
fn a_new_replica_continues_the_remote_records_after_a_lost_config_by_its_first_batch() {
    run(async {
        let mut site = Site::start(2, &[CONFIGS[1], ("local.retention.bytes", "1000")]).await;
        let backup = [1, 2].map(|node| site.cluster.disk(node).deep_copy());
        site.set("remote.storage.enable", "true").await;
        write(&site.leader, 0..40).await;
        let uploaded = site.uploaded().await;
        site.restore_metadata(&backup).await;
        assert!(offset_at(&site.leader, "t", EARLIEST).await > 0);
        site.replace_log().await;
        site.set(CONFIGS[2].0, CONFIGS[2].1).await;
        site.set("remote.storage.enable", "true").await;
        site.check(0..40, &uploaded).await;
        site.cluster.stop_all().await;
    });
}

#[test]
fn a_backup_in_which_tiering_is_disabled_deletes_no_later_upload() {
    run(async {
        let disabled = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
        let mut site = Site::start(2, &[&CONFIGS[1..], &disabled].concat()).await;
        let backup = site.restart().await;
        site.set("remote.storage.enable", "true").await;
        site.write_other(0..40).await;
        let lost = site.uploaded().await;
        site.restore(&backup).await;
        site.restart().await;
        check_stalled(&site.cluster, 2, "Set remote.storage.enable=true").await;
        site.set("remote.storage.enable", "true").await;
        site.check(0..0, &lost).await;
        site.set("remote.storage.enable", "false").await;
        assert!(!site.uploaded().await.is_empty());
        site.empty_trash().await;
        assert_eq!(site.uploaded().await, [] as [PathBuf; 0]);
        site.cluster.stop_all().await;
    });
}

#[test]
fn a_deletion_that_waits_for_the_remote_storage_survives_a_restart() {
    run(async {
        let (mut site, _) = backed_up(2).await;
        site.rename_store(MOUNT, "/gone");
        site.set("remote.log.delete.on.disable", "true").await;
        site.set("remote.storage.enable", "false").await;
        site.restart().await;
        site.rename_store("/gone", MOUNT);
        sleep(RETRY).await;
        assert!(segments(&site.cluster) > 0);
        site.empty_trash().await;
        assert_eq!(segments(&site.cluster), 0);
        site.cluster.stop_all().await;
    });
}

#[test]
fn a_postponed_retention_check_also_postpones_remote_retention() {
    run(async {
        let postponed = TIERED.replace("check.interval.ms=100", "check.interval.ms=86400000").leak();
        let configs = [&CONFIGS[..], &[("retention.bytes", "500")]].concat();
        let (cluster, _, leader, id) = start_tiered(2, postponed, &configs).await;
        write(&leader, 0..40).await;
        wait_for_local_start(&leader, 30).await;
        sleep(RETRY).await;
        read(&leader, id, 0, 40).await;
        cluster.stop_all().await;
    });
}

#[test]
fn deleting_a_topic_on_an_older_backup_keeps_the_newer_segments_until_a_purge() {
    run(async {
        let (mut site, older) = backed_up(2).await;
        let shared = site.uploaded().await.len();
        write(&site.leader, 20..60).await;
        let newer = site.uploaded().await.split_off(shared);
        site.restore(&older).await;
        sleep(RETRY).await;
        delete(&site.leader, "t").await;
        configure(&site.leader, 4, "", "log.trash.retention.ms", "1000").await;
        sleep(4 * RETRY).await;
        assert_eq!(site.uploaded().await, newer);
        let query = TrashQuery { topic: "t".to_owned(), ..TrashQuery::default() };
        site.leader.invoke(PurgeTrash { query }).await.expect("the trash is purged");
        sleep(RETRY).await;
        assert_eq!(segments(&site.cluster), 0);
        site.cluster.stop_all().await;
    });
}

#[test]
fn an_expired_topic_keeps_the_newer_segments_without_a_readable_manifest_or_trash_notes() {
    for (suffix, is_missing) in [(".manifest", true), (".manifest", false), (".trash", true)] {
        run(async {
            let (mut site, older) = backed_up(2).await;
            let shared = site.uploaded().await.len();
            write(&site.leader, 20..60).await;
            let newer = site.uploaded().await.split_off(shared);
            site.restore(&older).await;
            sleep(RETRY).await;
            delete(&site.leader, "t").await;
            if is_missing {
                remove_all(&site.cluster, suffix);
            }
            for path in objects(&site.cluster, suffix) {
                write_atomically(&site.cluster.shared, &path, b"damaged").expect("writable");
            }
            configure(&site.leader, 4, "", "log.trash.retention.ms", "1000").await;
            sleep(4 * RETRY).await;
            let remaining = site.uploaded().await;
            assert!(newer.iter().all(|it| remaining.contains(it)), "{suffix}: {remaining:?}");
            site.cluster.stop_all().await;
        });
    }
}
