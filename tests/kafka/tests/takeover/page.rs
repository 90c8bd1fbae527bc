//! Runs `docs/migration/offline.md`: migrates a Kafka 3 cluster on ZooKeeper, rolls it back and migrates it
//! permanently, checking the output of each command.

use kastle_kafka_tests::Kafka;
use kastle_kafka_tests::page::steps;

use super::machines::Machines;

const PAGE: &str = include_str!("../../../../docs/migration/offline.md");

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn documented_commands_migrate_and_roll_back_a_zookeeper_cluster() {
    let kafka = Kafka::find_3().expect("Kafka's jars, and Java");
    let mut machines = Machines::start(kafka).expect("Kafka starts");
    let mut mismatches = Vec::new();
    for step in steps(PAGE) {
        let output = machines.run_command(&step.command);
        let output = output.unwrap_or_else(|error| panic!("{}: {error:#}", step.command));
        mismatches.extend(step.difference(&output));
    }
    assert!(
        mismatches.is_empty(),
        "docs/migration/offline.md differs from the actual output:\n{}",
        mismatches.join("\n")
    );
}
