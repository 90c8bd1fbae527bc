//! Repairs of damaged partitions from other replicas and the remote storage, and accepted losses.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use disk::{Disk, read_file};
use model::{ErrorCode, Offset, PartitionIndex};
use private_rpc::operations::{AcceptLoss, ReadForRepair, RepairRange};
use records::batch::Batches;
use wire::messages::{WireUuid, from_wire_uuid};

use crate::support::content::{KeyValue, RecordWriter, latest_values, read_committed, read_committed_within};
use crate::support::records::{
    configure, create_on, delete_records, fetch, leader, leader_and_isr, reassign, wait_for_isr,
};
use crate::support::{Cluster, run, trash};
use crate::tiered::TIERED;

const CONFIG: &str = "transaction.partition.verification.enable=false\nlog.cleaner.backoff.ms=200\nlog.dir.reserve.bytes=200000\n";
const RATE: &str = "replica.repair.max.bytes.per.second";

/// Topic `t` with 60 batches of one record, about 13 in a segment. Offset 21 aborts offset 20. Node 1 is the controller.
struct Site {
    cluster: Cluster,
    id: WireUuid,
    committed: BTreeMap<i64, KeyValue>,
}

#[test]
fn replicas_with_damage_in_different_places_of_a_segment_repair_each_other() {
    run(async {
        let site = Site::start(&[2, 3, 4], &[]).await;
        let original = site.batches(2);
        site.damage(&[(2, 20), (2, 21), (3, 21), (3, 22), (4, 20), (4, 22), (4, 59)]).await;
        for node in 2..=4 {
            assert_eq!(site.batches(node), original);
            site.check_records(node).await;
            let counts = site.cluster.node(node).log_work().repairs;
            assert!(counts.completed > 0 && (1..900).contains(&counts.bytes_copied), "{counts:?}");
        }
        let entries = trash::entries(&site.cluster.client(1).await).await;
        assert!(entries.len() >= 3 && entries.iter().all(|it| it.cause == "replaced"), "{entries:?}");
    });
}

#[test]
fn killed_replicas_repair_each_other_above_their_checkpoints() {
    run(async {
        let mut site = Site::start(&[2, 3, 4], &[("min.insync.replicas", "2")]).await;
        let client = site.cluster.client(2).await;
        let mut writer = RecordWriter::new(&client, "t");
        for offset in 60..66 {
            writer.put(None, &format!("k{offset}"), Some("v")).await;
        }
        site.committed.extend(writer.committed);
        (2..=4).for_each(|node| site.cluster.kill_for_restart(node));
        for (node, offset) in [(2, 61), (3, 62), (4, 63)] {
            site.flip(node, offset);
            site.cluster.boot(node).await;
        }
        settle().await;
        for node in 2..=4 {
            assert_eq!(site.damaged(node).await, []);
            site.check_records(node).await;
        }
    });
}

#[test]
fn a_source_that_fails_a_read_repairs_itself() {
    run(async {
        let site = Site::start(&[2, 3, 4], &[]).await;
        let original = site.batches(2);
        site.flip(3, 5);
        site.damage(&[(2, 5)]).await;
        assert_eq!([site.batches(2), site.batches(3)], [original.clone(), original]);
    });
}

#[test]
fn a_repair_waits_for_space_and_its_throttle_and_survives_a_restart_of_the_source() {
    run(async {
        let mut site = Site::start(&[2, 3], &[]).await;
        let (client, disk) = (site.cluster.client(1).await, site.cluster.disk(3).clone());
        disk.set_capacity(Some(disk.used_bytes() + 300_000));
        site.damage(&[(3, 5)]).await;
        assert_eq!(site.damaged(3).await, [(5, 6)]);
        assert!(site.accept(false).await.expect_err("a copy exists").contains("broker 2 has an intact copy"));
        configure(&client, 4, "", RATE, "1").await;
        settle().await;
        disk.set_capacity(None);
        settle().await;
        site.cluster.stop(2).await;
        site.cluster.boot(2).await;
        assert_eq!(site.damaged(3).await, [(5, 6)]);
        configure(&client, 4, "", RATE, "1000000").await;
        settle().await;
        site.check_records(3).await;
    });
}

#[test]
fn a_new_follower_continues_after_the_repair_of_its_leader() {
    run(async {
        let mut site = Site::start(&[2, 3], &[]).await;
        site.cluster.stop(3).await;
        site.damage(&[(2, 5)]).await;
        let client = site.cluster.client(1).await;
        reassign(&client, "t", &[2, 3, 4]).await;
        settle().await;
        assert_eq!(leader_and_isr(&client, "t").await, "2 [2]");
        site.cluster.boot(3).await;
        settle().await;
        site.check_records(4).await;
    });
}

#[test]
fn a_reassignment_finds_and_repairs_unknown_damage_before_it_removes_the_intact_replica() {
    for (damaged, target) in [(2, vec![2]), (3, vec![3]), (2, vec![4]), (3, vec![3, 4])] {
        run(async move {
            let site = Site::start(&[2, 3], &[]).await;
            let (original, client) = (site.batches(2), site.cluster.client(1).await);
            site.flip(damaged, 5);
            reassign(&client, "t", &target).await;
            settle().await;
            assert!(leader_and_isr(&client, "t").await.ends_with(&format!("{target:?}")));
            for node in target {
                assert_eq!(site.batches(node), original);
            }
        });
    }
}

#[test]
fn a_reassigned_replica_survives_a_power_loss() {
    run(async {
        let mut site = Site::start(&[2], &[]).await;
        let client = site.cluster.client(1).await;
        reassign(&client, "t", &[3]).await;
        wait_for_isr(&client, "t", "3 [3]").await;
        site.cluster.lose_power(3);
        site.cluster.boot(3).await;
        settle().await;
        site.check_records(3).await;
    });
}

#[test]
fn a_missing_segment_comes_from_a_replica_that_has_compacted_it() {
    run(async {
        let configs = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")];
        let mut site = Site::start(&[2, 3], &configs).await;
        site.cluster.stop(3).await;
        site.cluster.disk(3).remove_file(&site.locate(3, 0).0).expect("it exists");
        let client = site.cluster.client(2).await;
        let mut writer = RecordWriter::new(&client, "t");
        for number in 0..40 {
            writer.put(None, &format!("k{}", number % 5), (number % 5 > 0).then_some("new")).await;
        }
        site.committed.extend(writer.committed);
        settle().await;
        site.cluster.boot(3).await;
        settle().await;
        let consumed = read_committed(&site.cluster.client(3).await, site.id, 0).await;
        assert_eq!(
            (consumed.error, latest_values(&consumed.records)),
            (None, latest_values(&site.committed))
        );
        assert!(site.cluster.node(3).log_work().repairs.completed > 0);
    });
}

#[test]
fn a_stalled_copy_revives_no_key_if_its_source_compacts_or_deletes_records_meanwhile() {
    for start in [0, 7] {
        run(async {
            let configs = [
                ("cleanup.policy", "compact,delete"),
                ("retention.ms", "-1"),
                ("min.cleanable.dirty.ratio", "0.01"),
            ];
            let mut site = Site::start(&[2, 3], &configs).await;
            let client = site.cluster.client(2).await;
            configure(&client, 4, "", RATE, "1").await;
            settle().await;
            site.damage(&[(3, 0), (3, 9)]).await;
            let mut writer = RecordWriter::new(&client, "t");
            for number in 0..40 {
                writer.put(None, &format!("k{}", number % 10), (number % 2 > 0).then_some("new")).await;
            }
            site.committed.extend(writer.committed);
            assert_eq!(delete_records(&client, "t", start, 5_000).await, format!("low {start}"));
            settle().await;
            assert!(!site.damaged(3).await.is_empty());
            configure(&client, 4, "", RATE, "1000000").await;
            settle().await;
            let consumed = read_committed(&site.cluster.client(3).await, site.id, start).await;
            assert_eq!(
                (consumed.error, latest_values(&consumed.records)),
                (None, latest_values(&site.committed))
            );
        });
    }
}

#[test]
fn a_single_replica_is_repaired_from_the_remote_storage() {
    run(async {
        let site = Site::start(&[2], &[("remote.storage.enable", "true")]).await;
        let original = site.batches(2);
        site.damage(&[(2, 5)]).await;
        assert_eq!(site.batches(2), original);
    });
}

#[test]
fn an_unlisted_gap_is_repaired_from_the_remote_storage_if_no_other_replica_covers_it() {
    run(async {
        let mut site = Site::start(&[2, 3], &[("remote.storage.enable", "true")]).await;
        let (path, end) = site.locate(2, 5);
        let manifest = path.with_file_name(log::integrity::MANIFEST_FILE);
        site.cluster.stop(3).await;
        site.cluster.stop(2).await;
        // Kafka's followers apply local retention by themselves.
        let follower = site.cluster.disk(3);
        for (file, _) in follower.files().iter().filter(|(it, _)| it.with_extension("log") == path) {
            follower.remove_file(file).expect("it exists");
        }
        follower.remove_file(&manifest).expect("it exists");
        let starts = PathBuf::from("/data/log-start-offset-checkpoint");
        disk::write_atomically(follower, &starts, b"0\n1\nt 0 14\n").expect("no fault");
        let disk = site.cluster.disk(2);
        let mut bytes = read_file(disk, &path, 1 << 20).expect("it exists");
        bytes.drain(site.locate(2, 4).1 as usize..end as usize);
        disk::write_atomically(disk, &path, &bytes).expect("no fault");
        disk.remove_file(&manifest).expect("it exists");
        site.cluster.boot(2).await;
        settle().await;
        site.cluster.boot(3).await;
        settle().await;
        site.verify(2, 0..60).await;
        settle().await;
        assert!(!site.cluster.disk(3).exists(&path).expect("no fault"));
        assert_eq!(site.cluster.node(2).log_work().integrity.detections, 1);
        assert!(site.damaged(2).await.is_empty());
        site.check_records(3).await;
    });
}

#[test]
fn an_accepted_loss_keeps_every_record_that_a_replica_has() {
    run(async {
        let mut site = Site::start(&[2, 3], &[]).await;
        site.damage(&[(2, 4), (2, 5), (2, 9), (3, 5), (3, 6)]).await;
        assert_eq!(site.damaged(2).await, [(4, 6)], "offset 9 is repaired");
        assert_eq!(site.accept(true).await, Ok(vec![(5, 6)]));
        site.cluster.stop(3).await;
        assert!(site.accept(false).await.expect_err("it is down").contains("broker 3 is unavailable"));
        assert_eq!(site.damaged(2).await, [(4, 6)]);
        site.cluster.boot(3).await;
        settle().await;
        assert_eq!(site.accept(false).await, Ok(vec![(5, 6)]));
        site.cluster.kill_for_restart(3);
        site.cluster.boot(3).await;
        settle().await;
        site.committed.remove(&5);
        site.check_records(2).await;
        assert_eq!(site.batches(2), site.batches(3));
    });
}

#[test]
fn a_replica_that_is_being_removed_counts_as_a_copy_until_a_user_accepts_the_loss() {
    run(async {
        let mut site = Site::start(&[2, 3], &[]).await;
        site.cluster.stop(3).await;
        site.damage(&[(2, 5)]).await;
        let client = site.cluster.client(2).await;
        reassign(&client, "t", &[2]).await;
        settle().await;
        assert!(fetch(&client, site.id, 5, 0).await.starts_with("KAFKA_STORAGE_ERROR"));
        assert_eq!(site.accept(false).await, Ok(vec![(5, 6)]));
        site.committed.remove(&5);
        site.check_records(2).await;
    });
}

#[test]
fn no_aborted_record_is_served_after_the_indexes_and_their_checksums_were_removed() {
    for keeps_other_files in [false, true] {
        run(async {
            let mut site = Site::start(&[2], &[]).await;
            site.cluster.stop(2).await;
            let disk = site.cluster.disk(2).clone();
            for (path, _) in disk.files().into_iter().filter(|(path, _)| path.starts_with("/data/t-0")) {
                let is_removed = match path.extension().and_then(|it| it.to_str()) {
                    Some("log" | "metadata") => false,
                    Some("txnindex") => true,
                    _ => !keeps_other_files || path.ends_with("aborted-transactions"),
                };
                if is_removed {
                    disk.remove_file(&path).expect("it exists");
                }
            }
            // A restart before the first read must not forget the loss.
            site.cluster.boot(2).await;
            site.cluster.ready(2).await;
            site.cluster.stop(2).await;
            site.cluster.boot(2).await;
            settle().await;
            site.check_records(2).await;
        });
    }
}

impl Site {
    async fn start(replicas: &[i32], configs: &[(&str, &str)]) -> Self {
        let cluster = Cluster::start_configured(1, 4, format!("{CONFIG}{TIERED}").leak()).await;
        let (first, client) = (cluster.client(1).await, cluster.client(2).await);
        let mut configs = configs.to_vec();
        configs.push(("internal.segment.bytes", "1000"));
        create_on(&first, "t", replicas, &configs).await;
        wait_for_isr(&client, "t", &format!("2 {replicas:?}")).await;
        let (_, id) = leader(&client, "t").await;
        let mut writer = RecordWriter::new(&client, "t");
        for offset in 0..60 {
            if offset == 21 {
                writer.end(7, false).await;
            } else {
                writer.put((offset == 20).then_some(7), &format!("k{offset}"), Some("v")).await;
            }
        }
        settle().await;
        Self { cluster, id, committed: writer.committed }
    }

    /// Returns the segment file with the batch at `offset`, and the position after that batch.
    fn locate(&self, node: i32, offset: i64) -> (PathBuf, u64) {
        let disk = self.cluster.disk(node);
        let mut files = disk.files();
        files.retain(|(path, _)| {
            path.starts_with("/data/t-0") && path.extension().is_some_and(|it| it == "log")
        });
        for (path, len) in files {
            let (bytes, mut end) = (read_file(disk, &path, len + 1).expect("it exists"), 0);
            for batch in Batches::new(&bytes).map_while(Result::ok) {
                end += batch.header.size_bytes as u64;
                if batch.header.base_offset.get() == offset {
                    return (path, end);
                }
            }
        }
        panic!("node {node} lacks offset {offset}")
    }

    fn flip(&self, node: i32, offset: i64) {
        let (path, end) = self.locate(node, offset);
        self.cluster.disk(node).flip(&path, end - 2, 1).expect("within the file");
    }

    /// Corrupts the batches of these nodes and offsets, has them verified, and waits for the repairs.
    async fn damage(&self, faults: &[(i32, i64)]) {
        faults.iter().for_each(|&(node, offset)| self.flip(node, offset));
        for &(node, offset) in faults {
            self.verify(node, offset..offset + 1).await;
        }
        settle().await;
    }

    async fn damaged(&self, node: i32) -> Vec<(i64, i64)> {
        self.verify(node, Range::default()).await
    }

    async fn verify(&self, node: i32, Range { start, end }: Range<i64>) -> Vec<(i64, i64)> {
        let (topic_id, offsets) = (from_wire_uuid(self.id), RepairRange { start, end });
        let request = ReadForRepair { topic_id, partition: 0, offsets, verifies: true };
        pairs(&self.cluster.client(node).await.invoke(request).await.expect("a replica").damage)
    }

    async fn accept(&self, is_dry_run: bool) -> Result<Vec<(i64, i64)>, String> {
        let request = AcceptLoss { topic: "t".to_owned(), partition: 0, ranges: Vec::new(), is_dry_run };
        let report = self.cluster.client(1).await.invoke(request).await.map_err(|error| {
            assert_eq!(error.code(), ErrorCode::PolicyViolation, "{error}");
            error.to_string()
        })?;
        assert_eq!(report.pending, "");
        Ok(pairs(&report.ranges))
    }

    fn batches(&self, node: i32) -> Vec<Vec<u8>> {
        let (node, key) = (self.cluster.node(node), (from_wire_uuid(self.id), PartitionIndex::new(0)));
        (0..60)
            .map(|it| node.read_log(key, Offset::new(it), Offset::new(60), 1).expect("no damage"))
            .collect()
    }

    async fn check_records(&self, node: i32) {
        let consumed = read_committed_within(&self.cluster.client(node).await, self.id, 0, 500).await;
        assert_eq!((consumed.error, &consumed.records), (None, &self.committed), "node {node}");
    }
}

fn pairs(ranges: &[RepairRange]) -> Vec<(i64, i64)> {
    ranges.iter().map(|it| (it.start, it.end)).collect()
}

/// Waits for longer than a restart and the longest backoff of a repair.
async fn settle() {
    tokio::time::sleep(Duration::from_secs(25)).await;
}
