//! Replicas compare samples of their compacted parts.

use ::records::batch::{BatchBuilder, NewRecord};
use model::{LeaderEpoch, Timestamp};

use super::*;

/// The offset of the only record whose key is not overwritten.
const COLD: i64 = 25;

fn keyed(key: &str, value: &str) -> Vec<u8> {
    let (mut builder, mut bytes) = (BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)), Vec::new());
    let (key, value) = (Some(key.as_bytes()), Some(value.as_bytes()));
    builder.push(&NewRecord {
        timestamp: Timestamp::new(1_700_000_000_000),
        key,
        value,
        ..NewRecord::default()
    });
    builder.finish(&mut bytes).expect("no codec");
    bytes
}

/// Returns a cluster in which nodes 2 and 3 have compacted `t` into several segments.
async fn start_compacted() -> Cluster {
    let config = "log.cleaner.backoff.ms=200\nauto.leader.rebalance.enable=false\n";
    let cluster = Cluster::start_configured(1, 3, config).await;
    let client = cluster.client(2).await;
    let configs = [
        ("cleanup.policy", "compact"),
        ("internal.segment.bytes", "500"),
        ("min.cleanable.dirty.ratio", "0.01"),
    ];
    create_on(&client, "t", &[2, 3], &configs).await;
    wait_for_isr(&client, "t", "2 [2, 3]").await;
    for offset in 0..60 {
        let key = match offset {
            COLD => "cold".to_owned(),
            0..20 => offset.to_string(),
            _ => "hot".to_owned(),
        };
        assert_eq!(produce(&client, "t", -1, keyed(&key, "a").into()).await, Ok(offset));
    }
    sleep(Duration::from_secs(30)).await;
    cluster
}

/// Gives `node` another value at [`COLD`], which no manifest contradicts.
async fn plant_compacted_difference(cluster: &mut Cluster, node: i32) {
    cluster.stop(node).await;
    let (disk, original) = (cluster.disk(node), keyed("cold", "a"));
    for (path, _) in
        disk.files().iter().filter(|(it, _)| it.starts_with(LOG) && it.extension() == Some("log".as_ref()))
    {
        let bytes = read_file(disk, path, 1 << 20).expect("it exists");
        if let Some(position) = bytes.windows(original.len() - 16).position(|it| *it == original[16..]) {
            let file = disk.open(path, OpenMode::ReadWrite).expect("it exists");
            file.write_at(&keyed("cold", "x")[16..], position as u64).expect("no fault");
        }
    }
    disk.remove_file(&Path::new(LOG).join(MANIFEST_FILE)).expect("it exists");
    cluster.boot(node).await;
    sleep(Duration::from_secs(30)).await;
}

#[test]
fn the_command_finds_another_record_in_the_compacted_part_until_the_replica_is_replaced() {
    run(async {
        let mut cluster = start_compacted().await;
        let report = verify(&cluster).await;
        assert!(report.compacted_partitions == 1 && report.differences.is_empty(), "{report:?}");
        plant_compacted_difference(&mut cluster, 3).await;
        let found = verify(&cluster).await.differences;
        assert!(matches!(&found[..], [it] if it.offsets == (COLD..COLD + 1)), "{found:?}");
        for node in [2, 3] {
            assert_eq!(faults(&cluster, node).await, [fault_kind::REPLICAS_DIFFER]);
        }
        cluster.stop(3).await;
        cluster.disk(3).remove_dir_all(Path::new(LOG)).expect("it exists");
        cluster.boot(3).await;
        sleep(Duration::from_secs(60)).await;
        let report = verify(&cluster).await;
        assert!(report.differences.is_empty() && report.skipped.is_empty(), "{report:?}");
        assert!(faults(&cluster, 2).await.is_empty());
    });
}

#[test]
fn a_move_keeps_a_replica_whose_compacted_part_differs() {
    run(async {
        let mut cluster = start_compacted().await;
        plant_compacted_difference(&mut cluster, 3).await;
        let client = cluster.client(1).await;
        reassign(&client, "t", &[3]).await;
        sleep(Duration::from_secs(60)).await;
        assert_eq!(leader_and_isr(&client, "t").await, "2 [2, 3]");
        assert!(faults(&cluster, 3).await.contains(&fault_kind::REPLICAS_DIFFER));
    });
}
