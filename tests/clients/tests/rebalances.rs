//! A group of ten members grows, shrinks and loses members under load, for each client and rebalance protocol.
//! Every record must be consumed at least once, and no committed offset may decrease.
//!
//! Each test writes 4,000 records by default. For the full run, with 100,000 records each:
//! `KASTLE_RECORDS=100000 cargo test -p kastle-clients --test clients rebalances:: -- --include-ignored --nocapture --test-threads 1`

use std::path::Path;

use anyhow::Result;
use kastle_clients::scenario::{RebalanceStyle, run_scenario};
use kastle_clients::{
    Client, confluent_kafka, franz_go, java, kafka_python, kafkajs, kcat_in_groups, rdkafka,
};

fn check(client: Result<Client>, style: RebalanceStyle) {
    let client = client.expect("the client");
    let stats = run_scenario(&client, style).expect("the group holds");
    // Three sizes on the way up, and every step after them: none without partitions that moved.
    assert!(stats.changes > 20, "{stats:?}");
}

fn kafka() -> Result<Client> {
    // One directory per process, so that no other test replaces the classes while a JVM loads them.
    java(&Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("classes-{}", std::process::id())))
}

fn rust_rdkafka() -> Result<Client> {
    Ok(rdkafka(env!("CARGO_BIN_EXE_rdkafka-member")))
}

fn kcat() -> Result<Client> {
    kcat_in_groups(rdkafka(env!("CARGO_BIN_EXE_rdkafka-member")))
}

#[test]
#[ignore = "needs confluent-kafka (pip install confluent-kafka); run with --include-ignored"]
fn confluent_kafka_is_eager() {
    check(confluent_kafka(), RebalanceStyle::Eager);
}

#[test]
#[ignore = "needs confluent-kafka (pip install confluent-kafka); run with --include-ignored"]
fn confluent_kafka_is_cooperative() {
    check(confluent_kafka(), RebalanceStyle::Cooperative);
}

#[test]
#[ignore = "needs confluent-kafka (pip install confluent-kafka); run with --include-ignored"]
fn confluent_kafka_is_static() {
    check(confluent_kafka(), RebalanceStyle::Static);
}

#[test]
#[ignore = "needs confluent-kafka (pip install confluent-kafka); run with --include-ignored"]
fn confluent_kafka_uses_the_consumer_protocol() {
    check(confluent_kafka(), RebalanceStyle::Consumer);
}

#[test]
#[ignore = "needs kcat (apt-get install kcat); run with --include-ignored"]
fn kcat_is_eager() {
    check(kcat(), RebalanceStyle::Eager);
}

#[test]
#[ignore = "needs kcat (apt-get install kcat); run with --include-ignored"]
fn kcat_is_cooperative() {
    check(kcat(), RebalanceStyle::Cooperative);
}

#[test]
#[ignore = "needs kcat (apt-get install kcat); run with --include-ignored"]
fn kcat_is_static() {
    check(kcat(), RebalanceStyle::Static);
}

#[test]
fn rdkafka_is_eager() {
    check(rust_rdkafka(), RebalanceStyle::Eager);
}

#[test]
fn rdkafka_is_cooperative() {
    check(rust_rdkafka(), RebalanceStyle::Cooperative);
}

#[test]
fn rdkafka_is_static() {
    check(rust_rdkafka(), RebalanceStyle::Static);
}

#[test]
fn rdkafka_uses_the_consumer_protocol() {
    check(rust_rdkafka(), RebalanceStyle::Consumer);
}

#[test]
#[ignore = "needs kafka-python (pip install kafka-python); run with --include-ignored"]
fn kafka_python_is_eager() {
    check(kafka_python(), RebalanceStyle::Eager);
}

#[test]
#[ignore = "needs kafka-python (pip install kafka-python); run with --include-ignored"]
fn kafka_python_is_cooperative() {
    check(kafka_python(), RebalanceStyle::Cooperative);
}

#[test]
#[ignore = "needs kafka-python (pip install kafka-python); run with --include-ignored"]
fn kafka_python_is_static() {
    check(kafka_python(), RebalanceStyle::Static);
}

#[test]
#[ignore = "needs kafkajs (npm install kafkajs); run with --include-ignored"]
fn kafkajs_is_eager() {
    check(kafkajs(), RebalanceStyle::Eager);
}

#[test]
#[ignore = "needs franz-go (see tests/README.md); run with --include-ignored"]
fn franz_go_is_eager() {
    check(franz_go(), RebalanceStyle::Eager);
}

#[test]
#[ignore = "needs franz-go (see tests/README.md); run with --include-ignored"]
fn franz_go_is_cooperative() {
    check(franz_go(), RebalanceStyle::Cooperative);
}

#[test]
#[ignore = "needs franz-go (see tests/README.md); run with --include-ignored"]
fn franz_go_is_static() {
    check(franz_go(), RebalanceStyle::Static);
}

#[test]
#[ignore = "needs franz-go (see tests/README.md); run with --include-ignored"]
fn franz_go_uses_the_consumer_protocol() {
    check(franz_go(), RebalanceStyle::Consumer);
}

#[test]
#[ignore = "needs a JDK and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn java_client_is_eager() {
    check(kafka(), RebalanceStyle::Eager);
}

#[test]
#[ignore = "needs a JDK and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn java_client_is_cooperative() {
    check(kafka(), RebalanceStyle::Cooperative);
}

#[test]
#[ignore = "needs a JDK and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn java_client_is_static() {
    check(kafka(), RebalanceStyle::Static);
}

#[test]
#[ignore = "needs a JDK and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn java_client_uses_the_consumer_protocol() {
    check(kafka(), RebalanceStyle::Consumer);
}
