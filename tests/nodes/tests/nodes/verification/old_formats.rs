//! Kafka records no start for a log of message format 0 or 1, so the replicas must tell a loss from retention.

use ::records::batch::Batches;

use super::*;
use crate::support::records::offset_at;

/// A log from Kafka with format 0 from offset 5, format 1 from offset 25, and format 2 from offset 50 to 55.
const MIXED: &str = include_str!("../../../../../crates/foundation/records/src/batch/golden/kafka_mixed.hex");
const BASES: [i64; 4] = [25, 30, 50, 55];
/// The ListOffsets timestamp of the log start offset.
const EARLIEST: i64 = -2;

/// Replaces the log on a stopped `node` by Kafka's files from offset `start` on.
fn write_kafka_log(cluster: &Cluster, node: i32, start: i64) {
    let disk = cluster.disk(node);
    for (path, _) in disk.files() {
        let is_checkpoint = path.to_string_lossy().ends_with("-checkpoint");
        let is_kastles =
            path.parent() == Some(Path::new("/data")) && path.to_string_lossy().contains("kastle");
        if is_checkpoint || is_kastles || (path.starts_with(LOG) && !path.ends_with("partition.metadata")) {
            disk.remove_file(&path).expect("it exists");
        }
    }
    let digits = MIXED.trim().as_bytes().chunks(2).map(|pair| str::from_utf8(pair).expect("hex"));
    let bytes: Vec<u8> = digits.map(|pair| u8::from_str_radix(pair, 16).expect("hex")).collect();
    for [base, end] in BASES.array_windows().filter(|[base, _]| *base >= start) {
        let batches = Batches::new(&bytes).map(|it| it.expect("complete"));
        let selected = batches.filter(|it| (*base..*end).contains(&it.header.last_offset().get()));
        let segment: Vec<u8> = selected.flat_map(|it| it.bytes().to_vec()).collect();
        let path = Path::new(LOG).join(format!("{base:020}.log"));
        disk::write_atomically(disk, &path, &segment).expect("no fault");
    }
    let epochs = Path::new(LOG).join("leader-epoch-checkpoint");
    disk::write_atomically(disk, &epochs, b"0\n1\n0 50\n").expect("no fault");
}

fn write_start_checkpoint(cluster: &Cluster, node: i32, start: i64) {
    let (path, text) = (Path::new("/data/log-start-offset-checkpoint"), format!("0\n1\nt 0 {start}\n"));
    disk::write_atomically(cluster.disk(node), path, text.as_bytes()).expect("no fault");
}

/// Returns a cluster whose brokers 2, 3 and so on are stopped, and have logs from these `starts`.
async fn migrate(starts: &[i64], (key, limit): (&str, &str)) -> Cluster {
    let cluster_config = "log.initial.task.delay.ms=3600000\nlog.retention.ms=-1\n";
    let nodes = &[2, 3, 4][..starts.len()];
    let size = nodes.iter().copied().fold(3, i32::max);
    let mut cluster = Cluster::start_configured(1, size, cluster_config).await;
    create_on(&cluster.client(2).await, "t", nodes, &[(key, limit)]).await;
    wait_for_isr(&cluster.client(2).await, "t", &format!("2 {nodes:?}")).await;
    for (node, start) in nodes.iter().zip(starts).rev() {
        cluster.stop(*node).await;
        write_kafka_log(&cluster, *node, *start);
    }
    cluster
}

/// Returns the log start offset after those brokers have started.
async fn start_after(starts: &[i64], limit: (&str, &str)) -> i64 {
    boot_and_find_start(migrate(starts, limit).await, &[2, 3][..starts.len()]).await
}

async fn boot_and_find_start(mut cluster: Cluster, nodes: &[i32]) -> i64 {
    for node in nodes {
        cluster.boot(*node).await;
    }
    sleep(Duration::from_secs(60)).await;
    for node in nodes {
        // The last timestamp of the log is ahead of the test's clock.
        let found = faults(&cluster, *node).await;
        assert!(found.iter().all(|it| *it == fault_kind::REMOVAL_WAITING), "{node}: {found:?}");
    }
    let client = cluster.client(2).await;
    wait_for_isr(&client, "t", &format!("2 {nodes:?}")).await;
    offset_at(&client, "t", EARLIEST).await
}

#[test]
fn an_oldest_segment_that_was_lost_under_kafka_is_repaired() {
    // The second log has lost all its old messages, so that it starts at its first epoch.
    for start in [30, 50] {
        run(async move { assert_eq!(start_after(&[start, 25], ("retention.bytes", "1000000")).await, 25) });
    }
}

#[test]
fn a_damaged_log_start_checkpoint_hides_no_old_messages() {
    // Kafka checkpoints only a start within a segment.
    for (starts, expected) in [([29, 27], 27), ([47, 27], 27), ([57, 27], 27), ([27, 27], 27), ([37, 37], 37)]
    {
        run(async move {
            let cluster = migrate(&[25, 25], ("retention.bytes", "1000000")).await;
            for (node, start) in [2, 3].into_iter().zip(starts) {
                write_start_checkpoint(&cluster, node, start);
            }
            assert_eq!(boot_and_find_start(cluster, &[2, 3]).await, expected, "{starts:?}");
        });
    }
}

#[test]
fn an_oldest_segment_that_retention_has_removed_is_no_damage() {
    for limit in [("retention.ms", "1000"), ("retention.bytes", "100")] {
        run(async move { assert_eq!(start_after(&[30, 25], limit).await, 30, "{limit:?}") });
    }
    // Some of the messages below 50 are ahead of the test's clock, so only the size can explain their removal.
    run(async { assert_eq!(start_after(&[50, 25], ("retention.bytes", "100")).await, 50) });
    for starts in [&[30][..], &[30, 30]] {
        run(async move { assert_eq!(start_after(starts, ("retention.ms", "-1")).await, 30, "{starts:?}") });
    }
}

#[test]
fn a_consumer_skips_no_old_messages_before_the_start_is_compared() {
    run(async {
        let mut cluster = migrate(&[50, 25], ("retention.bytes", "1000000")).await;
        cluster.boot(2).await;
        let client = cluster.client(1).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        // Longer than the wait at a gap in a compacted log.
        sleep(Duration::from_secs(400)).await;
        let (client, (_, id)) = (cluster.client(2).await, leader(&client, "t").await);
        assert_eq!(fetch(&client, id, 30, 0).await, "KAFKA_STORAGE_ERRORhw=-1");
        assert_eq!(offset_at(&client, "t", EARLIEST).await, 50);
        cluster.boot(3).await;
        sleep(Duration::from_secs(60)).await;
        let (node, _) = leader(&client, "t").await;
        assert_eq!(offset_at(&cluster.client(node).await, "t", EARLIEST).await, 25);
        for node in [2, 3] {
            let oldest = Path::new(LOG).join(format!("{:020}.log", 25));
            assert!(cluster.disk(node).exists(&oldest).expect("no fault"), "{node}");
        }
    });
}

/// Returns a cluster in which only broker 2 runs, and the other replicas have missed a deletion up to offset 52.
async fn migrate_after_deletion(replicas: usize) -> Cluster {
    let mut cluster = migrate(&vec![50; replicas], ("retention.bytes", "1000000")).await;
    write_start_checkpoint(&cluster, 2, 52);
    let epochs = Path::new(LOG).join("leader-epoch-checkpoint");
    disk::write_atomically(cluster.disk(2), &epochs, b"0\n1\n0 52\n").expect("no fault");
    cluster.boot(2).await;
    cluster
}

#[test]
fn a_follower_joins_the_isr_although_the_leader_cannot_read_its_start() {
    run(async {
        let mut cluster = migrate_after_deletion(2).await;
        sleep(Duration::from_secs(100)).await;
        cluster.extra = format!("{}advertised.listeners=PLAINTEXT://n3:9\n", cluster.extra).leak();
        cluster.boot(3).await;
        sleep(Duration::from_secs(30)).await;
        wait_for_isr(&cluster.client(1).await, "t", "2 [2, 3]").await;
    });
}

#[test]
fn an_unresponsive_replica_does_not_keep_another_out_of_the_isr() {
    run(async {
        let mut cluster = migrate_after_deletion(3).await;
        sleep(Duration::from_secs(100)).await;
        cluster.network.partition("n2", "n3");
        for node in [3, 4] {
            cluster.boot(node).await;
            cluster.ready(node).await;
        }
        sleep(Duration::from_secs(1)).await;
        // A consumer below the start makes the leader compare it at once.
        let client = cluster.client(2).await;
        let (_, id) = leader(&client, "t").await;
        assert_eq!(fetch(&client, id, 50, 0).await, "KAFKA_STORAGE_ERRORhw=-1");
        // Shorter than the timeout of a query.
        sleep(Duration::from_secs(5)).await;
        assert_eq!(leader_and_isr(&cluster.client(1).await, "t").await, "2 [2, 4]");
    });
}

#[test]
fn a_follower_that_missed_a_deletion_joins_the_isr_only_with_the_leaders_start() {
    run(async {
        let mut cluster = migrate_after_deletion(2).await;
        // The attempts to compare the start become rare.
        sleep(Duration::from_secs(100)).await;
        cluster.boot(3).await;
        let client = cluster.client(1).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        sleep(Duration::from_secs(1)).await;
        cluster.stop(2).await;
        wait_for_isr(&client, "t", "3 [3]").await;
        assert_eq!(offset_at(&cluster.client(3).await, "t", EARLIEST).await, 52);
    });
}

#[test]
fn an_unavailable_replica_delays_the_consumers_only_briefly() {
    run(async {
        let mut cluster = migrate(&[30, 30], ("retention.bytes", "1000000")).await;
        cluster.boot(2).await;
        let client = cluster.client(1).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        sleep(Duration::from_secs(30)).await;
        let (client, (_, id)) = (cluster.client(2).await, leader(&client, "t").await);
        assert_eq!(fetch(&client, id, 0, 0).await, "KAFKA_STORAGE_ERRORhw=-1");
        sleep(Duration::from_secs(10)).await;
        let fetched = fetch(&client, id, 0, 500).await;
        assert!(fetched.starts_with("OFFSET_OUT_OF_RANGE"), "{fetched}");
        assert_eq!(offset_at(&client, "t", EARLIEST).await, 30);
        assert!(!faults(&cluster, 2).await.contains(&fault_kind::SEGMENT_MISSING));
    });
}
