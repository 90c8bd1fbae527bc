//! A log is damaged between the migration from ZooKeeper and the first start, on the broker that stopped last.
//!
//! That broker is the only ISR member, and ZooKeeper has no record of the earlier ones.

use std::fs;

use anyhow::{Result, ensure};
use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec};

use super::replicas::await_in_sync;

const PROPERTIES: &str = "log.dirs={dir}/{id}
default.replication.factor=3
min.insync.replicas=2
zookeeper.connection.timeout.ms=120000
";
const LINES: &str = "a\nb\nc\n";

/// Changes a segment whose last batch starts at the given position.
type Damage = fn(&mut Vec<u8>, usize);

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn damaged_last_isr_member_does_not_lead_after_the_import() -> Result<()> {
    let topics: [(&str, Damage); 2] =
        [("shortened", |log, last| log.truncate(last)), ("raised", |log, last| log[last + 6] ^= 1)];
    let mut cluster = KafkaCluster::prepare(Kafka::find_3()?, KafkaSpec::zookeeper(3, PROPERTIES))?;
    cluster.start_all_kafka()?;
    let (dir, server) = (cluster.dir.clone(), cluster.bootstrap());
    let segment = |topic: &str| dir.join(format!("3/{topic}-0/00000000000000000000.log"));
    let lines = dir.join("lines");
    fs::write(&lines, LINES)?;
    let mut last_batches = Vec::new();
    for (topic, _) in topics {
        let produce = format!("produce {topic} -f {}", lines.display());
        cluster.client(&format!("topics create {topic} -p 1"))?;
        await_in_sync(&server, topic)?;
        cluster.client(&produce)?;
        last_batches.push(fs::read(segment(topic))?.len());
        cluster.client(&produce)?;
    }
    cluster.stop_all()?;
    cluster.migrate_all("--yes")?;
    for ((topic, damage), last_batch) in topics.into_iter().zip(last_batches) {
        let mut log = fs::read(segment(topic))?;
        damage(&mut log, last_batch);
        fs::write(segment(topic), log)?;
    }

    cluster.start_kastle([1, 2, 3])?;
    for (topic, _) in topics {
        await_in_sync(&server, topic)?;
        let records = cluster.client(&format!("consume {topic} --from-beginning --exit-at-end"))?;
        ensure!(records.contains(&LINES.repeat(2)), "{topic}: {records}");
    }
    cluster.verify_logs()
}
