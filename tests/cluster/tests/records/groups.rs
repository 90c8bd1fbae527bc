//! Tests of `kastle consume --group` beside librdkafka's members, and of the requests of `kastle groups lag`.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::process::{Child, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Result;
use kastle_cluster::{ClusterSpec, Member, get, http_address};
use needs::wait::{eventually, require};
use rdkafka::consumer::Consumer;
use rdkafka::message::Message;
use rustix::process::{Pid, Signal, kill_process};

use super::{TIMEOUT, Tools, WAIT};

/// A command that is killed on drop.
struct Background(Child);

impl Background {
    fn wait(&mut self) -> Result<ExitStatus> {
        eventually(WAIT, || require(self.0.try_wait()?.is_some(), "the command exits"))?;
        Ok(self.0.wait()?)
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_group_commits_only_what_was_printed() -> Result<()> {
    let tools = Tools::start(ClusterSpec::new(1))?;
    tools.stdout("topics create t -p 3")?;
    tools.check("consume t -g late -e", "", (0, "", "only new records"))?;
    tools.run(
        "produce t -k :",
        (0..30).map(|number| format!("{number}:{number}\n")).collect::<String>(),
        0,
    )?;
    let mut full = tools.command("consume t -g g --from-beginning -e")?;
    assert_eq!(full.stdout(File::create("/dev/full")?).output()?.status.code(), Some(1));
    let mut unread = Background(full.stdout(Stdio::piped()).spawn()?);
    drop(unread.0.stdout.take());
    assert_eq!(unread.wait()?.code(), Some(1));
    let first = tools.stdout("consume t -g g --from-beginning -n 7")?;
    assert_eq!(tools.json("groups lag g")?[0]["lag"], 23);
    let (preview, rest) = (tools.stdout("consume t -g g -e --dry-run")?, tools.stdout("consume t -g g -e")?);
    assert_eq!((preview.lines().count(), rest.lines().count()), (23, 23));
    assert_eq!(first.lines().chain(rest.lines()).collect::<BTreeSet<_>>().len(), 30);
    assert_eq!(tools.stdout("consume t -g g -e")?, "");
    // The group that started at the end of the empty topic has missed nothing.
    assert_eq!(tools.stdout("consume t -g late -e")?.lines().count(), 30);
    assert!(tools.run("groups list --state Emtpy", "", 0)?.stderr.contains("--state Emtpy is unknown"));
    tools.check("consume t --share-group g", "", (1, "", "use --group"))
}

/// Runs the tool and a librdkafka member with `setting` in one group. The first to join leads a classic group.
fn check_sharing(tools: &Tools, name: &str, setting: (&str, &str), is_tool_first: bool) -> Result<()> {
    tools.stdout(&format!("topics create {name} -p 4"))?;
    let path = tools.dir.path().join(name);
    let mut config = tools.client();
    config.set("group.id", name).set("auto.offset.reset", "earliest").set(setting.0, setting.1);
    if setting.0 != "group.protocol" {
        config.set("heartbeat.interval.ms", "500");
    }
    let (other, received) = (Member::new(&config)?, RefCell::new(Vec::new()));
    let has_members = |counts: &[usize]| {
        eventually(WAIT, || {
            for record in std::iter::from_fn(|| other.poll(Duration::from_millis(50))).take(100) {
                received.borrow_mut().extend(record.ok().and_then(|it| Some(it.payload()?.to_vec())));
            }
            let members = tools.json(&format!("groups members {name}")).unwrap_or_default();
            let count = |member: &serde_json::Value| member["assigned"][name].as_array().map_or(0, Vec::len);
            let is_met = members.as_array().into_iter().flatten().map(count).eq(counts.iter().copied());
            require(is_met, format!("{name} has members with {counts:?} partitions"))
        })
    };
    if !is_tool_first {
        other.subscribe(&[name])?;
        has_members(&[4])?;
    }
    let mut command = tools.command(&format!("consume {name} -g {name} --from-beginning"))?;
    let mut tool = Background(command.stdout(File::create(&path)?).spawn()?);
    if is_tool_first {
        has_members(&[4])?;
        other.subscribe(&[name])?;
    }
    has_members(&[2, 2])?;
    let lines: String =
        (0..40).map(|it| format!("{{\"value\":\"{it}\",\"partition\":{}}}\n", it % 4)).collect();
    tools.run(&format!("produce {name} --format json"), lines, 0)?;
    let distinct = || -> Result<usize> {
        let printed = fs::read_to_string(&path)?;
        let values = printed.lines().map(|line| line.as_bytes().to_vec());
        Ok(values.chain(received.borrow().clone()).collect::<BTreeSet<_>>().len())
    };
    eventually(WAIT, || {
        require(has_members(&[2, 2]).and_then(|()| distinct())? == 40, "all records are consumed")
    })?;
    kill_process(Pid::from_child(&tool.0), Signal::INT)?;
    assert!(tool.wait()?.success());
    assert_eq!(fs::read_to_string(&path)?.lines().count(), 20, "{name}");
    has_members(&[4])?;
    eventually(WAIT, || {
        let is_met =
            has_members(&[4]).and_then(|()| tools.json(&format!("groups lag {name}")))?[0]["lag"] == 0;
        require(is_met, "the lag is 0")
    })?;
    assert_eq!(received.borrow().len(), 20, "{name}: the tool's records were delivered again");
    Ok(())
}

#[test]
fn a_member_shares_partitions_with_librdkafka_in_every_protocol() -> Result<()> {
    let spec = ClusterSpec::new(1).with("group.consumer.heartbeat.interval.ms=500");
    let tools = Tools::start(spec.with("group.consumer.min.heartbeat.interval.ms=500"))?;
    const STRATEGY: &str = "partition.assignment.strategy";
    check_sharing(&tools, "range", (STRATEGY, "range"), true)?;
    check_sharing(&tools, "roundrobin", (STRATEGY, "roundrobin"), false)?;
    check_sharing(&tools, "cooperative", (STRATEGY, "cooperative-sticky"), true)?;
    check_sharing(&tools, "cooperative-follower", (STRATEGY, "cooperative-sticky"), false)?;
    check_sharing(&tools, "consumer", ("group.protocol", "consumer"), false)
}

#[test]
fn the_lag_of_many_groups_takes_few_requests_and_has_the_age_of_each_offset() -> Result<()> {
    const GROUPS: i64 = 600;
    let tools = Tools::start(ClusterSpec::new(1))?;
    tools.stdout("topics create t -c retention.ms=-1")?;
    // The record at each offset is 1,000 s newer than the previous one.
    let line =
        |offset: i64| format!("{{\"value\":\"{offset:0200}\",\"timestamp\":{}}}\n", offset * 1_000_000);
    tools.run("produce t --format json", (0..GROUPS).map(line).collect::<String>(), 0)?;
    tools.stdout("groups reset-offsets g000 -t t --to-earliest --execute")?;
    kastle_cluster::commit_offsets(
        &tools.cluster,
        (0..GROUPS).map(|it| (format!("g{it:03}"), "t".to_owned(), vec![it])),
    )?;
    let requests = || -> Result<i64> {
        let (_, metrics) = get(&http_address(&tools.cluster.brokers()[0])?, "/metrics")?;
        let counts =
            metrics.lines().filter(|line| line.starts_with("kafka_network_requestmetrics_requests_total"));
        // The node's own requests, such as heartbeats, depend on time.
        let counts = counts.filter(|line| !line.contains("Broker") && !line.contains("FetchFollower"));
        Ok(counts.filter_map(|line| line.rsplit(' ').next()?.parse::<i64>().ok()).sum())
    };
    let before = requests()?;
    let lag = tools.json("groups lag")?;
    let sent = requests()? - before;
    assert!(sent < GROUPS / 6, "{sent} requests");
    let seconds = |group: usize| lag[group]["partitions"][0]["seconds"].as_f64().expect("an age");
    for group in 0..GROUPS as usize {
        assert_eq!(lag[group]["lag"], GROUPS - group as i64);
        assert_eq!((seconds(0) - seconds(group)).round(), group as f64 * 1_000.0);
    }
    Ok(())
}

#[test]
fn offsets_of_a_deleted_topic_are_not_committed_to_a_recreated_one() -> Result<()> {
    let tools = Tools::start(ClusterSpec::new(1))?;
    tools.stdout("topics create t")?;
    // More than a pipe holds, so that the command is still writing when the topic is recreated.
    tools.run("produce t", format!("{:0100}\n", 0).repeat(3_000), 0)?;
    let mut command = tools.command("consume t -g g --from-beginning -n 3000")?;
    let mut blocked = Background(command.stdout(Stdio::piped()).spawn()?);
    let mut output = blocked.0.stdout.take().expect("a pipe");
    output.read_exact(&mut [0])?;
    tools.stdout("topics delete t --yes")?;
    eventually(TIMEOUT, || tools.stdout("topics create t"))?;
    tools.run("produce t", "new\n".repeat(4_000), 0)?;
    let mut printed = String::new();
    output.read_to_string(&mut printed)?;
    blocked.wait()?;
    printed += &tools.stdout("consume t -g g --from-beginning -e")?;
    assert_eq!(printed.matches("new").count(), 4_000);
    Ok(())
}

#[test]
fn a_consumer_notices_a_truncation_and_a_listing_notices_a_missing_coordinator() -> Result<()> {
    let mut tools = Tools::start(ClusterSpec::new(3).with_controllers(1).with("min.insync.replicas=1"))?;
    let [first, second, _] = [0, 1, 2].map(|index| tools.cluster.brokers()[index].id);
    tools.stdout(&format!("topics create t --replica-assignment {first}:{second}"))?;
    // Gives each broker one partition of the offsets topic.
    tools.stdout("groups reset-offsets g -t t --to-earliest --execute")?;
    tools.run("produce t", "shared\n".repeat(10), 0)?;
    tools.cluster.node(second).stop()?;
    eventually(TIMEOUT, || tools.run("groups list", "", 1))?;
    tools.run("produce t", "lost\n".repeat(10), 0)?;
    let path = tools.dir.path().join("output");
    let consumer =
        Background(tools.command("consume t --from-beginning")?.stdout(File::create(&path)?).spawn()?);
    let has_printed = |value: &str, count: usize| {
        eventually(WAIT, || {
            require(fs::read_to_string(&path)?.matches(value).count() == count, format!("{count} {value}"))
        })
    };
    has_printed("lost", 10)?;
    kill_process(Pid::from_child(&consumer.0), Signal::STOP)?;
    tools.cluster.node(first).kill()?;
    tools.cluster.node(second).start()?;
    eventually(TIMEOUT, || {
        require(tools.stdout("topics describe t --offline --json")?.contains("\"t\""), "t is offline")
    })?;
    tools.stdout("leaders elect t --unclean --yes")?;
    tools.run("produce t", "new\n".repeat(20), 0)?;
    kill_process(Pid::from_child(&consumer.0), Signal::CONT)?;
    has_printed("new", 20)
}
