//! Share group state survives the migration to Kastle and the rollback.

use kastle_kafka_tests::Kafka;

use super::kraft::start_single_node;

const SHARE: &str = "org.apache.kafka.tools.consumer.group.ShareGroupCommand";
const CONSUMER: &str = "org.apache.kafka.tools.consumer.ConsoleShareConsumer";

/// A share group, accessed with Kafka's tools.
struct ShareGroup {
    kafka: Kafka,
    server: String,
}

impl ShareGroup {
    /// Consumes `count` records, accepts or rejects them, and returns their values.
    fn consume(&self, count: usize, rejects: bool) -> Vec<String> {
        let count = count.to_string();
        let mut arguments = vec!["--bootstrap-server", &self.server, "--topic", "jobs", "--group", "g"];
        arguments.extend(["--max-messages", &count, "--timeout-ms", "60000"]);
        arguments.extend(rejects.then_some("--reject"));
        let printed =
            self.kafka.check(CONSUMER, &arguments, &["Processed a total of"]).expect("there are records");
        let records = printed.lines().filter(|line| line.parse::<u32>().is_ok());
        records.map(str::to_owned).collect()
    }

    /// Returns the group's lag as its coordinator reports it.
    fn lag(&self) -> u32 {
        let arguments = ["--bootstrap-server", &self.server, "--describe", "--group", "g"];
        let printed = self.kafka.check(SHARE, &arguments, &["jobs"]).expect("the group exists");
        let line = printed.lines().find(|line| line.contains("jobs")).expect("the output has the topic");
        let lag = line.split_whitespace().last().expect("the line is not empty");
        lag.parse().unwrap_or_else(|_| panic!("no lag in {line}"))
    }
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn share_group_keeps_its_progress_through_migration_and_rollback() {
    let mut kraft = start_single_node();
    let kafka = kraft.kafka.clone();
    let server = kraft.bootstrap();
    let group = ShareGroup { kafka, server: server.clone() };
    cluster::run(&["topics", "create", "jobs", "-p", "1", "-b", &server]).expect("the topic is created");
    let lines: String = (0..12).map(|number| format!("{number}\n")).collect();
    let input = kraft.dir.join("lines");
    std::fs::write(&input, lines).expect("writable");
    let input = input.to_str().expect("a UTF-8 path");
    cluster::run(&["produce", "jobs", "--file", input, "-b", &server]).expect("the records are produced");
    let reset =
        ["groups", "reset-offsets", "g", "--type", "share", "--topic", "jobs", "--to-earliest", "--execute"];
    cluster::run(&[&reset[..], &["-b", &server]].concat()).expect("the group is created");
    assert_eq!(group.consume(3, false), ["0", "1", "2"]);
    assert_eq!(group.consume(1, true), ["3"]);
    assert_eq!(group.lag(), 8);

    kraft.hand_over().expect("the migration succeeds");
    assert_eq!(group.lag(), 8);
    assert_eq!(group.consume(3, false), ["4", "5", "6"]);
    assert_eq!(group.consume(1, true), ["7"]);
    assert_eq!(group.lag(), 4);

    kraft.roll_back().expect("the rollback succeeds");
    assert_eq!(group.lag(), 4);
    assert_eq!(group.consume(4, false), ["8", "9", "10", "11"]);
    assert_eq!(group.lag(), 0);
}
