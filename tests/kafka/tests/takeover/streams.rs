//! A Kafka Streams application keeps its state through the migration to Kastle and the rollback.

use std::fs;

use kastle_kafka_tests::word_count::WordCount;

use super::kraft::start_single_node;

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn streams_application_keeps_its_counts_through_migration_and_rollback() {
    let mut kraft = start_single_node();
    let kafka = kraft.kafka.clone();
    let app_dir = kraft.dir.join("application");
    fs::create_dir(&app_dir).expect("a directory");
    let mut word_count = WordCount::new(kraft.bootstrap(), app_dir).expect("two topics");
    // Each instance restores its state from the changelog.
    let mut count = |name: &str| {
        let mut instance = word_count.start(&kafka, name).expect("the process runs");
        word_count.write(200).expect("the lines are produced");
        word_count.await_counts().expect("each word is counted once");
        instance.stop().expect("the process stops");
    };
    count("kafka");
    kraft.hand_over().expect("the migration succeeds");
    count("kastle");
    kraft.roll_back().expect("the rollback succeeds");
    count("again");
}
