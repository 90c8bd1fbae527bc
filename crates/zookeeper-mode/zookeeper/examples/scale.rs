//! Writes a large cluster to a ZooKeeper server, and measures how long its export and translation take.
//!
//! ```text
//! cargo run --release -p kastle-zookeeper --example scale -- HOST:PORT/CHROOT [TOPICS] [PARTITIONS]
//! ```
//!
//! The default is 10,000 topics with 10 partitions each. The chroot must exist and be empty.

use std::error::Error;
use std::time::Instant;

use kastle_zookeeper::{
    ClientOptions, TranslateOptions, ZnodeTree, ZnodeWrite, read_ensemble, translate, write,
};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let connect = arguments.next().ok_or("pass the connect string of an empty ZooKeeper chroot")?;
    let mut number = |default: u32| arguments.next().map_or(Ok(default), |text| text.parse());
    let (topics, partitions) = (number(10_000)?, number(10)?);
    let options = ClientOptions::default();
    if !read_ensemble(&connect, &options).await?.is_empty() {
        return Err("the chroot is not empty".into());
    }
    let (writes, seconds) = timed(Instant::now(), cluster(topics, partitions));
    write(&connect, &options, &writes).await?;
    println!("{} znodes generated in {seconds:.1} s", writes.len());

    let begin = Instant::now();
    let (tree, seconds) = timed(begin, read_ensemble(&connect, &options).await?);
    println!("{} znodes read in {seconds:.1} s", tree.len());
    let begin = Instant::now();
    let mut export = Vec::new();
    tree.write_export(&mut export)?;
    let (tree, seconds) = timed(begin, ZnodeTree::read_export(export.as_slice())?);
    println!("an export of {} MiB written and read in {seconds:.1} s", export.len() >> 20);
    let begin = Instant::now();
    let (translation, seconds) = timed(begin, translate(&tree, &TranslateOptions::default())?);
    println!("{} records translated in {seconds:.1} s", translation.records.len());
    println!("{} MiB of peak memory", peak_kib()? >> 10);
    Ok(())
}

fn timed<T>(begin: Instant, value: T) -> (T, f64) {
    (value, begin.elapsed().as_secs_f64())
}

/// Returns the peak resident memory of the process.
fn peak_kib() -> Result<u64, Box<dyn Error>> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).ok_or("no VmHWM")?;
    Ok(line.trim().trim_end_matches(" kB").parse()?)
}

/// Generates topics in the format of Kafka 3.9, with each partition on three of nine brokers.
fn cluster(topics: u32, partitions: u32) -> Vec<ZnodeWrite> {
    let put = |path: String, data: String| ZnodeWrite::Put { path, data: data.into_bytes() };
    let mut writes: Vec<ZnodeWrite> =
        ["/brokers", "/brokers/topics", "/config", "/config/topics", "/cluster"]
            .map(|path| put(path.into(), String::new()))
            .into();
    writes.push(put("/cluster/id".into(), r#"{"version":"1","id":"scale"}"#.into()));
    for topic in 0..topics {
        let path = format!("/brokers/topics/topic-{topic:05}");
        let replicas = |partition: u32| {
            let first = (topic + partition) % 9;
            format!("[{},{},{}]", first, (first + 1) % 9, (first + 2) % 9)
        };
        let assignment: Vec<String> =
            (0..partitions).map(|partition| format!(r#""{partition}":{}"#, replicas(partition))).collect();
        let id = model::Uuid::from_u128(1 << 100 | u128::from(topic));
        let assignment = assignment.join(",");
        writes.push(put(
            path.clone(),
            format!(r#"{{"version":3,"topic_id":"{id}","partitions":{{{assignment}}},"adding_replicas":{{}},"removing_replicas":{{}}}}"#),
        ));
        writes.push(put(
            format!("/config/topics/topic-{topic:05}"),
            r#"{"version":1,"config":{"retention.ms":"86400000"}}"#.into(),
        ));
        writes.push(put(format!("{path}/partitions"), String::new()));
        for partition in 0..partitions {
            let state = format!(
                r#"{{"version":1,"leader":{},"leader_epoch":3,"controller_epoch":7,"isr":{}}}"#,
                (topic + partition) % 9,
                replicas(partition)
            );
            writes.push(put(format!("{path}/partitions/{partition}"), String::new()));
            writes.push(put(format!("{path}/partitions/{partition}/state"), state));
        }
    }
    writes
}
