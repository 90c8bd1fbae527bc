//! Measures the live migration from ZooKeeper mode, on three brokers of Kafka 3.9.
//!
//! `cargo bench -p kastle-kafka-tests --bench zookeeper_migration [-- waits|scale]`
//!
//! `waits` reports the longest wait of a producer during a rolling restart of Kafka, Kafka's own migration to KRaft
//! (KIP-866), and the migration to Kastle, as medians of three rounds. `scale` reports the times of a start, a failover
//! and the switch with `KASTLE_PARTITIONS` partitions, 100,000 by default.

#[allow(dead_code, reason = "shared with the tests")]
#[path = "../tests/live/zookeeper/cluster.rs"]
mod cluster;
#[allow(dead_code, reason = "shared with the tests")]
#[path = "../tests/live/zookeeper/requests.rs"]
mod requests;

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use kastle_kafka_tests::{JavaServer, Kafka, KafkaSpec, cluster_id};
use needs::wait::{block_on, eventually, require};
use rdkafka::ClientConfig;
use rdkafka::producer::{FutureProducer, FutureRecord};

use self::cluster::{IDS, LiveMigration, WAIT, spec};

const ROUNDS: usize = 3;
const TOPIC: &str = "measured";
const PARTITIONS: i32 = 12;
/// The pause between two rounds of the producer.
const PAUSE: Duration = Duration::from_millis(10);
const PARTITIONS_PER_TOPIC: usize = 1_000;
const DUAL_WRITE: &str = "zookeeper.metadata.migration.enable=true\n";

type Procedure = fn(&mut LiveMigration) -> Result<Vec<JavaServer>>;

fn main() -> Result<()> {
    let selected: Vec<String> =
        std::env::args().skip(1).filter(|argument| !argument.starts_with('-')).collect();
    let is_selected = |name: &str| selected.is_empty() || selected.iter().any(|argument| argument == name);
    if is_selected("waits") {
        compare_waits()?;
    }
    if is_selected("scale") {
        let partitions = std::env::var("KASTLE_PARTITIONS").map_or(Ok(100_000), |count| count.parse());
        measure_scale(partitions.context("KASTLE_PARTITIONS")?)?;
    }
    Ok(())
}

/// Measures the procedures in turn, so that a change in the machine's load affects all of them.
fn compare_waits() -> Result<()> {
    let procedures: [(&str, Procedure); 3] = [
        ("rolling restart of Kafka", restart_kafka),
        ("Kafka's migration to KRaft", migrate_to_kraft),
        ("live migration to Kastle", migrate_to_kastle),
    ];
    let mut waits = procedures.map(|_| Vec::new());
    for round in 1..=ROUNDS {
        for ((name, procedure), waits) in procedures.iter().zip(&mut waits) {
            let wait = measure_wait(*procedure).context(*name)?.as_millis();
            eprintln!("round {round} of {ROUNDS}, {name}: {wait} ms");
            waits.push(wait);
        }
    }
    println!("{:34}{:>8}{:>8}{:>8}", "longest wait in ms", "median", "min", "max");
    for ((name, _), mut waits) in procedures.into_iter().zip(waits) {
        waits.sort_unstable();
        println!("{name:34}{:>8}{:>8}{:>8}", waits[ROUNDS / 2], waits[0], waits[ROUNDS - 1]);
    }
    Ok(())
}

/// Runs `procedure` on a new cluster while a producer writes to all partitions of a topic. Returns its longest wait.
fn measure_wait(procedure: Procedure) -> Result<Duration> {
    let dir = tempfile::tempdir()?;
    let mut cluster = LiveMigration::start(Kafka::find_3()?, dir.path())?;
    cluster.kastle(1, &format!("topics create {TOPIC} -p {PARTITIONS} -c min.insync.replicas=2"))?;
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", cluster.bootstrap())
        .set("enable.idempotence", "true")
        .set("linger.ms", "0");
    let producer: FutureProducer =
        config.set("reconnect.backoff.max.ms", "1000").set("log_level", "0").create()?;
    block_on(produce_round(&producer))?;
    let is_done = AtomicBool::new(false);
    let (longest, controllers) = std::thread::scope(|scope| {
        let producing = scope.spawn(|| block_on(produce(&producer, &is_done)));
        let controllers = procedure(&mut cluster);
        is_done.store(true, Ordering::Relaxed);
        (producing.join().expect("the producer does not panic"), controllers)
    });
    controllers.and(longest)
}

/// Returns the duration of the longest round.
async fn produce(producer: &FutureProducer, is_done: &AtomicBool) -> Result<Duration> {
    let mut longest = Duration::ZERO;
    while !is_done.load(Ordering::Relaxed) {
        let started = Instant::now();
        produce_round(producer).await?;
        longest = longest.max(started.elapsed());
        tokio::time::sleep(PAUSE).await;
    }
    Ok(longest)
}

async fn produce_round(producer: &FutureProducer) -> Result<()> {
    let record = |partition| FutureRecord::<(), _>::to(TOPIC).partition(partition).payload("record");
    let sent =
        (0..PARTITIONS).map(|partition| producer.send_result(record(partition)).map_err(|(error, _)| error));
    for delivery in sent.collect::<Result<Vec<_>, _>>()? {
        delivery.await?.map_err(|(error, _)| error)?;
    }
    Ok(())
}

/// Restarts each Kafka broker with the file that `edit` returns.
fn roll(cluster: &mut LiveMigration, edit: impl Fn(String) -> String) -> Result<()> {
    for id in IDS {
        cluster.stop(id)?;
        fs::write(cluster.file(id), edit(fs::read_to_string(cluster.file(id))?))?;
        cluster.start_kafka([id])?;
        eventually(WAIT, || {
            let topics = requests::metadata(cluster, id)?.topics;
            let mut partitions = topics.iter().flat_map(|topic| &topic.partitions).peekable();
            let is_met = partitions.peek().is_some()
                && partitions.all(|partition| partition.isr_nodes.len() == IDS.len());
            require(is_met, "all replicas are in sync")
        })?;
        requests::elect_preferred_leaders(cluster)?;
    }
    Ok(())
}

fn restart_kafka(cluster: &mut LiveMigration) -> Result<Vec<JavaServer>> {
    roll(cluster, |lines| lines).map(|()| Vec::new())
}

/// Adds three controllers, restarts each broker twice, and then each controller. Returns the controllers.
fn migrate_to_kraft(cluster: &mut LiveMigration) -> Result<Vec<JavaServer>> {
    let cluster_id = cluster_id(&cluster.data(1))?;
    let voters = IDS.map(|id| format!("10{id}@127.0.0.1:{}", cluster.port(id) + 1)).join(",");
    let quorum = format!(
        "controller.quorum.voters={voters}\ncontroller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n"
    );
    let zookeeper = format!("zookeeper.connect={}\n", cluster.connect);
    let files = IDS.map(|id| cluster.dir.join(format!("c{id}.properties")));
    for (id, file) in IDS.into_iter().zip(&files) {
        let (port, data) = (cluster.port(id) + 1, file.with_extension("data"));
        let own =
            format!("process.roles=controller\nnode.id=10{id}\nlisteners=CONTROLLER://127.0.0.1:{port}\n");
        fs::write(file, format!("{own}log.dirs={}\n{quorum}{zookeeper}{DUAL_WRITE}", data.display()))?;
        cluster.kafka.format(file, &cluster_id, &[])?;
    }
    let mut controllers = cluster.kafka.brokers(&[], &files)?;
    roll(cluster, |lines| lines + &quorum + DUAL_WRITE)?;
    eventually(WAIT, || {
        let is_met = controllers
            .iter()
            .any(|it| it.log().is_ok_and(|log| log.contains("Completed migration of metadata")));
        require(is_met, "the metadata is copied")
    })?;
    let without_zookeeper = |lines: String| lines.replace(&zookeeper, "").replace(DUAL_WRITE, "");
    roll(cluster, |lines| {
        without_zookeeper(lines).replace("broker.id", "node.id")
            + "process.roles=broker\nauthorizer.class.name=\n"
    })?;
    for (controller, file) in controllers.iter_mut().zip(&files) {
        controller.stop()?;
        fs::write(file, without_zookeeper(fs::read_to_string(file)?))?;
        *controller = cluster.kafka.broker(file)?;
    }
    Ok(controllers)
}

fn migrate_to_kastle(cluster: &mut LiveMigration) -> Result<Vec<JavaServer>> {
    IDS.into_iter().try_for_each(|id| cluster.join(id))?;
    cluster.migrate(1, "switch")?;
    IDS.into_iter().try_for_each(|id| cluster.migrate(id, "finalize").map(drop))?;
    cluster.kill_zookeeper();
    Ok(Vec::new())
}

/// Creates the partitions once all brokers run Kastle, because Kafka would need more memory maps than Linux allows
/// by default. Each partition has three replicas.
fn measure_scale(partitions: usize) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let spec = KafkaSpec {
        zookeeper_properties: "maxSessionTimeout=18000",
        zookeeper_flag: Some("-Xmx2g".to_owned()),
        ..spec(dir.path(), "")
    };
    let mut cluster = LiveMigration::prepare(Kafka::find_3()?, spec)?;
    cluster.start_all_kafka()?;
    IDS.into_iter().try_for_each(|id| cluster.join(id))?;
    println!("{partitions} partitions");
    timed("create the topics", || {
        for first in (0..partitions).step_by(PARTITIONS_PER_TOPIC) {
            cluster.kastle(
                1,
                &format!("topics create t{first} -p {}", PARTITIONS_PER_TOPIC.min(partitions - first)),
            )?;
        }
        cluster.await_phase(1).map(drop)
    })?;
    let controller = requests::controller(&cluster)?;
    let other = controller % 3 + 1;
    cluster.kill(controller);
    timed("fail over from the killed controller, with a session timeout of 18 s", || {
        eventually(WAIT, || {
            let is_met = requests::leaders(&cluster, other)?
                .values()
                .all(|(leader, _)| *leader >= 0 && *leader != controller);
            require(is_met, "all partitions have another leader")
        })
    })?;
    timed("start the killed node, until it is ready", || cluster.start_kastle([controller]))?;
    timed("then, until all replicas are in sync", || cluster.await_phase(controller).map(drop))?;
    timed("switch, including the command's checks", || cluster.migrate(1, "switch").map(drop))
}

fn timed(name: &str, step: impl FnOnce() -> Result<()>) -> Result<()> {
    let started = Instant::now();
    // Printed at once, because removing the directories takes minutes.
    step().inspect_err(|error| eprintln!("{name}: {error:#}")).context(name.to_owned())?;
    println!("{name:72}{:>8.1} s", started.elapsed().as_secs_f64());
    Ok(())
}
