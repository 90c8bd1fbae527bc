//! Compares `kastle produce`, `consume`, `perf` and `groups lag` with Kafka's tools, and runs the commands of
//! `docs/guides/records.md`.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster::{Cluster, ClusterSpec, binary};
use kastle_kafka_tests::Kafka;
use kastle_kafka_tests::page::steps;
use needs::wait::{Wait, eventually, require};

const CONSUMER: &str = "org.apache.kafka.tools.consumer.ConsoleConsumer";
const GROUPS: &str = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand";
const SHARE_CONSUMER: &str = "org.apache.kafka.tools.consumer.ConsoleShareConsumer";
const PERFORMANCE: &str = "org.apache.kafka.tools.ProducerPerformance";
const PAGE: &str = include_str!("../../../docs/guides/records.md");
const WAIT: Wait = Wait::secs(120).every_ms(300).fail_fast();

fn one_node() -> Result<Cluster> {
    let settings = [
        "offsets.topic.replication.factor=1",
        "offsets.topic.num.partitions=1",
        "share.coordinator.state.topic.replication.factor=1",
        "share.coordinator.state.topic.min.isr=1",
        "share.coordinator.state.topic.num.partitions=1",
        "group.initial.rebalance.delay.ms=0",
        // The page's records have fixed timestamps.
        "log.retention.ms=-1",
    ];
    Cluster::start(settings.into_iter().fold(ClusterSpec::new(1), ClusterSpec::with))
}

/// Runs a shell command, and returns its stdout.
fn shell(cluster: &Cluster, command: &str) -> Result<String> {
    let dir = binary()?.parent().context("the binary has no directory")?.display();
    let path = format!("{dir}:{}", std::env::var("PATH").unwrap_or_default());
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).env("PATH", path).env("KASTLE_BOOTSTRAP_SERVER", cluster.bootstrap());
    let output = shell.output()?;
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn documented_record_commands_print_the_documented_output() -> Result<()> {
    let cluster = one_node()?;
    let mut mismatches = Vec::new();
    for step in steps(PAGE) {
        mismatches.extend(step.difference(&shell(&cluster, &format!("exec 2>&1; {}", step.command))?));
    }
    ensure!(
        mismatches.is_empty(),
        "docs/guides/records.md differs from the actual output:\n{}",
        mismatches.join("\n")
    );
    Ok(())
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn record_commands_have_the_effects_of_kafkas_tools() -> Result<()> {
    let (kafka, cluster, dir) = (Kafka::find()?, one_node()?, tempfile::tempdir()?);
    let server = format!("--bootstrap-server {}", cluster.bootstrap());
    let kastle = |command: &str| shell(&cluster, command);
    let java = |class, arguments: &str| {
        kafka.check(class, &format!("{server} {arguments}").split(' ').collect::<Vec<_>>(), &[])
    };
    // The Java member leads the group. It prints what `produce` wrote, in the form of the pattern below.
    kastle("kastle topics create t -p 2")?;
    let printed = ["timestamp", "partition", "headers", "key"]
        .map(|it| format!("--formatter-property print.{it}=true"));
    let arguments = format!("{server} --topic t --group g --from-beginning {}", printed.join(" "));
    let mut member =
        kafka.start(CONSUMER, &arguments.split(' ').collect::<Vec<_>>(), &dir.path().join("member"))?;
    eventually(WAIT, || {
        require(kastle("kastle groups members g")?.contains("t:0,1"), "the Java member has both partitions")
    })?;
    let format = r"--format 'CreateTime:%T\tPartition:%p\t%h\t%k\t%v\n'";
    let line =
        |it: i32| format!(r#"{{"key":"k{it}","value":"{it}","partition":{},"timestamp":{it}}}"#, it % 2);
    let lines = (1..=10).map(line).collect::<Vec<_>>().join("\n");
    let own = std::thread::scope(|scope| {
        let own = scope
            .spawn(|| kastle(&format!("kastle consume t -g g --from-beginning -n 4 --timeout 2m {format}")));
        eventually(WAIT, || {
            let members = kastle("kastle groups members g")?;
            require(members.contains("t:0 ") && members.contains("t:1 "), "the partitions are shared")
        })?;
        kastle(&format!("echo '{lines}' | kastle produce t --format json -H h=v"))?;
        own.join().expect("the thread does not panic")
    })?;
    let java_records = |text: String| {
        text.lines().filter(|it| it.starts_with("CreateTime")).map(str::to_owned).collect::<Vec<_>>()
    };
    eventually(WAIT, || require(java_records(member.text()).len() >= 6, "the Java member has the rest"))?;
    member.stop()?;
    let mut consumed = [java_records(member.text()), java_records(own.replace("h=v", "h:v"))].concat();
    let mut expected: Vec<_> =
        (1..=10).map(|it| format!("CreateTime:{it}\tPartition:{}\th:v\tk{it}\t{it}", it % 2)).collect();
    consumed.sort();
    expected.sort();
    assert_eq!((own.lines().count(), consumed), (4, expected));

    // Both load generators write the same amount, and both tools report the same lag for it.
    java(PERFORMANCE, "--topic t --num-records 100 --record-size 50 --throughput -1")?;
    kastle("kastle perf produce t --num-records 100 --record-size 50 --throughput -1")?;
    assert_eq!(kastle("kastle consume t -g g -e --dry-run | grep -cE '^[A-Z]{50}$'")?, "200\n");
    let rows = |text: String| -> BTreeSet<Vec<String>> {
        let rows =
            text.lines().map(|line| line.split_whitespace().take(6).map(str::to_owned).collect::<Vec<_>>());
        rows.filter(|row| row.first().is_some_and(|group| group == "g")).collect()
    };
    let lag = rows(kastle("kastle groups lag")?);
    assert_eq!((lag.len(), &lag), (2, &rows(java(GROUPS, "--describe --group g")?)));

    // Kafka's share consumer gets exactly the records that were not accepted or rejected.
    kastle("kastle topics create jobs; seq 5 | kastle produce jobs")?;
    kastle("kastle groups reset-offsets workers --type share --topic jobs --to-earliest --execute")?;
    for (arguments, expected) in [("-n 2", "1\n2\n"), ("-n 1 --reject", "3\n"), ("-n 1 --release", "4\n")] {
        assert_eq!(
            kastle(&format!("kastle consume jobs --share-group workers --timeout 2m {arguments}"))?,
            expected
        );
    }
    let rest = java(SHARE_CONSUMER, "--topic jobs --group workers --max-messages 2 --timeout-ms 120000")?;
    assert!(rest.starts_with("4\n5\n"), "{rest}");
    assert_eq!(kastle("kastle consume jobs --share-group workers -e && echo done")?, "done\n");
    Ok(())
}
