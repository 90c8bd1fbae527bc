//! Metrics pushed by Java clients (KIP-714), as described in `docs/operations/monitoring.md`.

use std::process::Command;

use cluster::{Cluster, ClusterSpec, Collector, binary, free_port, http_address};
use kastle_kafka_tests::Kafka;
use kastle_kafka_tests::page::section_steps;

const PAGE: &str = include_str!("../../../docs/operations/monitoring.md");
const PRODUCER: &str = "org.apache.kafka.tools.ProducerPerformance";

#[test]
#[ignore = "needs Java, Kafka's jars, opentelemetry-proto and curl (see tests/README.md); run with --include-ignored"]
fn java_producer_metrics_reach_the_collector() {
    let kafka = Kafka::find().expect("Kafka's jars, and Java");
    let python = Collector::find().expect("a Python with the definitions");
    needs::program("curl".as_ref(), &["--version"], "apt-get install curl").expect("curl");
    let port = free_port().expect("a port");
    let collector = Collector::start(&python, port, None).expect("the process starts");
    let lines = [&format!("otlp.endpoint=http://127.0.0.1:{port}"), "otlp.metrics.interval.ms=600000"];
    let shape = lines.iter().fold(ClusterSpec::new(1), |shape, line| shape.with(line));
    let cluster = Cluster::start(shape).expect("a node");
    let (server, http) =
        (cluster.bootstrap(), http_address(&cluster.brokers()[0]).expect("the node logs its HTTP address"));
    let dir = tempfile::tempdir().expect("a directory");
    let produce = || {
        let args = "--topic orders --num-records 100000 --record-size 10 --throughput 10 --bootstrap-server SERVER \
                     --command-property client.id=shop-1";
        let args = args.split(' ').map(|word| if word == "SERVER" { &server } else { word });
        let program = kafka.start(PRODUCER, &args.collect::<Vec<_>>(), &dir.path().join("log"));
        program.expect("the process starts")
    };
    let section = PAGE.split("\n## Client metrics\n").nth(1).expect("the page has the section");
    let steps = section_steps(section.split("\n## ").next().expect("the section exists"));
    assert_eq!(steps.len(), 3);
    let mut producer = None;
    for step in &steps {
        let args: Vec<&str> = step.command.split(' ').collect();
        let output = if args[0] == "curl" {
            producer.get_or_insert_with(produce);
            let arrived = std::iter::repeat_with(|| {
                collector.next().expect("the collector receives a request").to_string()
            });
            let of_client = arrived.take(100).find(|request| request.contains("\"shop-1\""));
            let request = of_client.expect("the producer's metrics arrive");
            for part in ["apache-kafka-java", "org.apache.kafka.producer.record.queue.time.avg"] {
                assert!(request.contains(part), "no {part} in {request}");
            }
            let command = step.command.replace("localhost:9644", &http);
            let output = Command::new("sh").args(["-c", &command]).output().expect("sh runs");
            String::from_utf8_lossy(&output.stdout).into_owned()
        } else {
            let command = format!("exec \"$0\" {} -b {server} 2>&1", args[1..].join(" "));
            let output =
                Command::new("sh").args(["-c", &command]).arg(binary().expect("the binary")).output();
            String::from_utf8_lossy(&output.expect("sh runs").stdout).into_owned()
        };
        assert_eq!(step.difference(&output), None);
    }
}
