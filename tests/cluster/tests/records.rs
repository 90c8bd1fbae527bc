//! Tests of `kastle produce`, `consume`, `perf` and `groups lag` on real nodes, checked with librdkafka.

mod groups;

use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use kastle_cluster::{Cluster, ClusterSpec, binary};
use needs::wait::{Wait, eventually, require};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::message::{Headers, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};
use serde_json::Value;
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(120);
const WAIT: Wait = Wait::secs(120).fail_fast();

/// A cluster, and a directory for the input and output of commands.
struct Tools {
    cluster: Cluster,
    dir: TempDir,
}

/// The output of a command.
struct Printed {
    stdout: String,
    stderr: String,
}

impl Tools {
    fn start(spec: ClusterSpec) -> Result<Self> {
        let settings = [
            "offsets.topic.replication.factor=1",
            "offsets.topic.num.partitions=3",
            "group.initial.rebalance.delay.ms=0",
        ];
        let spec = settings.into_iter().fold(spec, ClusterSpec::with);
        Ok(Self { cluster: Cluster::start(spec)?, dir: tempfile::tempdir()? })
    }

    fn command(&self, arguments: &str) -> Result<Command> {
        let mut command = Command::new(binary()?);
        command.args(arguments.split(' ')).args(["-b", &self.cluster.bootstrap()]).stdin(Stdio::null());
        Ok(command)
    }

    /// Runs a command with `input`, and checks its exit status.
    fn run(&self, arguments: &str, input: impl AsRef<[u8]>, status: i32) -> Result<Printed> {
        let path = self.dir.path().join("input");
        fs::write(&path, input)?;
        let output = self.command(arguments)?.stdin(File::open(path)?).output()?;
        let [stdout, stderr] =
            [output.stdout, output.stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
        ensure!(output.status.code() == Some(status), "{arguments}: {}\n{stderr}", output.status);
        Ok(Printed { stdout, stderr })
    }

    fn stdout(&self, arguments: &str) -> Result<String> {
        Ok(self.run(arguments, "", 0)?.stdout)
    }

    fn json(&self, arguments: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.stdout(&format!("{arguments} --json"))?)?)
    }

    /// Checks a command's exit status and stdout, and that its stderr contains `note`.
    fn check(&self, arguments: &str, input: &str, (status, stdout, note): (i32, &str, &str)) -> Result<()> {
        let printed = self.run(arguments, input, status)?;
        ensure!(
            printed.stdout == stdout && printed.stderr.contains(note),
            "{arguments}:\n{}{}",
            printed.stdout,
            printed.stderr
        );
        Ok(())
    }

    fn client(&self) -> ClientConfig {
        ClientConfig::new().set("bootstrap.servers", self.cluster.bootstrap()).clone()
    }

    /// Reads `count` records of two partitions with librdkafka, and describes all their parts.
    fn describe_records(&self, topic: &str, count: usize) -> Result<Vec<String>> {
        let consumer: BaseConsumer =
            self.client().set("group.id", "unused").set("enable.auto.commit", "false").create()?;
        let mut assignment = TopicPartitionList::new();
        (0..2)
            .try_for_each(|partition| assignment.add_partition_offset(topic, partition, Offset::Beginning))?;
        consumer.assign(&assignment)?;
        let mut records = Vec::new();
        for _ in 0..count {
            let it = consumer.poll(TIMEOUT).expect("a record")?;
            let headers: Vec<_> = it.headers().into_iter().flat_map(Headers::iter).collect();
            let parts = (it.partition(), it.offset(), it.timestamp(), it.key(), it.payload(), headers);
            records.push(format!("{parts:?}"));
        }
        records.sort();
        Ok(records)
    }
}

#[test]
fn json_output_is_produced_again_byte_for_byte() -> Result<()> {
    let tools = Tools::start(ClusterSpec::new(1))?;
    tools.stdout("topics create from to hex -p 2 -c retention.ms=-1")?;
    let all_bytes: Vec<u8> = (0..=255).collect();
    let samples = [None, Some(&b""[..]), Some(b"null"), Some("é\r\n\u{fffd}\"".as_bytes()), Some(&all_bytes)];
    let producer: BaseProducer = tools.client().create()?;
    for index in 0..25 {
        let (key, value) = (samples[index / 5], samples[index % 5]);
        let headers =
            OwnedHeaders::new().insert(Header { key: "h", value }).insert(Header { key: "h", value: key });
        let record =
            BaseRecord::<[u8], [u8]>::to("from").partition(index as i32 % 2).timestamp(5_000 - index as i64);
        producer
            .send(BaseRecord { key, payload: value, ..record.headers(headers) })
            .map_err(|(error, _)| error)?;
    }
    producer.flush(TIMEOUT)?;
    let expected = tools.describe_records("from", 25)?;
    for (topic, format) in [("to", "--json"), ("hex", "--json --format hex")] {
        let json = tools.stdout(&format!("consume from --from-beginning -e {format}"))?;
        tools.check(
            &format!("produce {topic} --format json"),
            &json,
            (0, "25 records acknowledged\n", ""),
        )?;
        assert_eq!(tools.describe_records(topic, 25)?, expected, "{format}");
    }
    let json = tools.stdout("consume from -p 1 --from-beginning -n 1 --json")?;
    tools.check("produce narrow --format json", &json, (2, "", "narrow has 1 partition ("))?;
    tools.check("produce narrow --format json --repartition", &json, (0, "1 record acknowledged\n", ""))?;
    tools.check("produce narrow", &json, (0, "1 record acknowledged\n", "use --format json"))
}

#[test]
fn produce_writes_all_lines_before_an_error_and_splits_large_batches() -> Result<()> {
    let tools = Tools::start(ClusterSpec::new(1).with("auto.create.topics.enable=false"))?;
    tools.stdout("topics create orders -c max.message.bytes=300")?;
    let lines: String = (0..200).map(|number| format!("{number}\n")).collect();
    tools.check("produce orders --dry-run", &lines, (0, "200 records would be written\n", "dry run"))?;
    tools.check(
        "produce orders",
        &format!("{lines}{}\n", "x".repeat(400)),
        (1, "", "200 records were written"),
    )?;
    let invalid_utf16 = tools.run("produce orders", b"\xff\xfea\0\n\0b", 1)?.stderr;
    assert!(
        invalid_utf16.contains("line 2") && invalid_utf16.contains("1 earlier record was"),
        "{invalid_utf16}"
    );
    tools.check(
        "produce orders --format json",
        "{\"value\":\"b\"}\n{\"vaule\":1}\n",
        (2, "", "1 earlier record was"),
    )?;
    tools.check("produce orders", "\u{feff}c\rd\r\r", (0, "2 records acknowledged\n", ""))?;
    assert_eq!(tools.stdout("consume orders --from-beginning -e")?, format!("{lines}a\nb\nc\nd\n"));
    tools.check("produce odrers", "a\n", (1, "", "did you mean orders?"))
}

#[test]
fn consume_selects_topics_and_times_and_reports_offsets_outside_the_log() -> Result<()> {
    let tools = Tools::start(ClusterSpec::new(1))?;
    tools.stdout("topics create a ab -c retention.ms=-1")?;
    let line = |time| format!("{{\"value\":\"{time}\",\"timestamp\":{time}}}\n");
    tools.run("produce a --format json", [10, 20, 5, 40, 25, 30].map(line).concat(), 0)?;
    tools.run("produce ab", "x\n", 0)?;
    tools.check("produce b", "y\n", (0, "1 record acknowledged\n", "topic b does not exist"))?;
    for (arguments, expected) in [
        ("a --since 20 --until 30", (0, "20\n25\n", "")),
        ("a --timestamp 30 -e", (0, "40\n25\n30\n", "")),
        ("a --until 30 -g early", (0, "10\n20\n5\n", "group early does not exist")),
        ("a -e -g early --from-beginning", (0, "40\n25\n30\n", "continue at the offsets of group early")),
        ("a --since 30 --until 20", (2, "", "not after the start")),
        ("a ab --offset -1 -e --format base64", (0, "MzA=\neA==\n", "")),
        ("--pattern .?b --from-beginning -e", (0, "x\ny\n", "")),
        ("--pattern nothing -e", (1, "", "no topic matches")),
        ("a missing -e", (1, "", "cannot find the topic missing")),
        ("a --offset 7", (1, "", "a-0: offset 7 is past the end of the log, which is at 6")),
        ("a b --offset 5 -e", (0, "30\n", "b-0: offset 5 is past the end")),
        ("a --format avro", (2, "", "unknown format name")),
        ("a --timeout 1ms", (0, "", "")),
    ] {
        let printed = tools.run(&format!("consume {arguments}"), "", expected.0)?;
        // Topics are interleaved in any order.
        let sorted = |text: &str| text.lines().map(str::to_owned).collect::<std::collections::BTreeSet<_>>();
        assert_eq!(
            (sorted(&printed.stdout), printed.stdout.len()),
            (sorted(expected.1), expected.1.len()),
            "{arguments}"
        );
        assert!(printed.stderr.contains(expected.2), "{arguments}: {}", printed.stderr);
    }
    assert!(!tools.stdout("topics list")?.contains("missing"));
    Ok(())
}

#[test]
fn perf_counts_the_records_in_the_topic_and_deletes_only_its_temporary_topics() -> Result<()> {
    let tools = Tools::start(ClusterSpec::new(1))?;
    tools.check(
        "perf produce t -n 5 --dry-run",
        "",
        (0, "would write 5 records of 1.0 kB (5.0 kB) to t\n", ""),
    )?;
    assert_eq!(tools.stdout("topics list")?.trim(), "");
    let produced =
        tools.json("perf produce t -n 5001 -s 10B --batch-size 1kB --partitions 3 --producers 2 -z lz4")?;
    assert_eq!((&produced["records"], &produced["bytes"]), (&5_001.into(), &50_010.into()));
    assert_eq!(tools.stdout("consume t --from-beginning -e")?.len(), 5_001 * 11);
    assert_eq!(tools.json("perf consume t")?["bytes"], 50_010);
    assert_eq!(tools.json("perf consume t -n 7")?["records"], 7);
    for arguments in ["latency t -n 20", "latency -n 20", "produce -n 20 --rate 1000 --acks 0"] {
        let measured = tools.json(&format!("perf {arguments}"))?;
        let latency = |name: &str| measured["latencyMs"][name].as_f64().expect("a number");
        assert!(
            measured["records"] == 20 && latency("p50") <= latency("max") && latency("max") > 0.0,
            "{measured}"
        );
    }
    tools.check("perf produce -n 1 -s 2MB", "", (1, "", "MESSAGE_TOO_LARGE"))?;
    eventually(WAIT, || require(tools.stdout("topics list")? == "t\n", "only the named topic is left"))
}
