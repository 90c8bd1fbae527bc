//! Each command has the effect of Kafka's tool. `kastle` changes the resources named `ours` and broker 2, and
//! Kafka's tool those named `theirs` and broker 3.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use kastle_kafka_tests::Kafka;
use kastle_kafka_tests::tool_runner::ToolRunner;
use needs::wait::eventually;
use serde_json::{Value, json};

use crate::admin::nodes::{AdminShell, CLUSTER_ID, WAIT, contains, same};

const REASSIGN: &str = "reassign.ReassignPartitionsCommand";

struct Comparison {
    cluster: AdminShell,
    tools: ToolRunner,
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn admin_commands_have_the_effects_of_kafkas_tools() -> Result<()> {
    let tools = ToolRunner::start(&Kafka::find()?)?;
    let mut both = Comparison { cluster: AdminShell::start(3, "4.4")?, tools };
    for topic in ["ours", "theirs"] {
        both.kafka(&format!(
            "TopicCommand --create --if-not-exists --topic {topic} --replica-assignment 1,1"
        ))?;
        both.cluster.await_output("kastle topics list", topic)?;
        both.cluster.sh(&format!("seq -f %01000g 4000 | kastle produce {topic} --partition 0"))?;
    }
    both.compare_cluster().context("cluster")?;
    both.compare_configs().context("configs")?;
    both.compare_broker_defaults().context("broker defaults")?;
    both.compare_records().context("records")?;
    both.compare_canceled_plans().context("canceled plans")?;
    both.compare_completed_plans().context("completed plans")?;
    both.compare_log_dirs().context("log directories")?;
    both.compare_elections().context("elections")?;
    drop(both.cluster);
    compare_features(&mut both.tools).context("features")
}

impl Comparison {
    fn try_kafka(&mut self, command: &str) -> Result<String> {
        self.tools.run(&format!("{command} --bootstrap-server {}", self.cluster.server()))
    }

    /// Kafka's tools query any broker, which may not know a topic yet.
    fn kafka(&mut self, command: &str) -> Result<String> {
        eventually(WAIT, || self.try_kafka(command))
    }

    /// Waits until Kafka's tool prints `part`, and prints the same for both resources. `{}` is their name.
    fn await_twins(&mut self, command: &str, names: [&str; 2], part: &str) -> Result<()> {
        eventually(WAIT, || {
            let mut lines = |name| -> Result<BTreeSet<String>> {
                let text = self.try_kafka(&command.replace("{}", name))?;
                contains(&text, part)?;
                let details = text.lines().filter(|line| line.starts_with([' ', '\t']));
                Ok(details.map(|line| line.replace("theirs", "ours")).collect())
            };
            same(lines(names[0])?, lines(names[1])?)
        })
    }

    fn await_same_partitions(&mut self, part: &str) -> Result<()> {
        self.await_twins("TopicCommand --describe --topic {}", ["ours", "theirs"], part)
    }

    fn compare_cluster(&mut self) -> Result<()> {
        let described = self.cluster.json("kastle cluster describe")?;
        same(&described["clusterId"], &json!(CLUSTER_ID))?;
        contains(&self.kafka("ClusterTool cluster-id")?, CLUSTER_ID)?;
        let addresses =
            elements(&described["brokers"]).map(|it| format!("{} {}", it["node"], text(&it["address"])));
        let addresses: BTreeSet<String> = addresses.collect();
        eventually(WAIT, || {
            let endpoints = self.try_kafka("ClusterTool list-endpoints")?;
            let rows = endpoints.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
            let rows =
                rows.filter(|row| !row.is_empty()).map(|row| format!("{} {}:{}", row[0], row[1], row[2]));
            same(&addresses, &rows.collect())
        })?;
        let listed = self.kafka("BrokerApiVersionsCommand")?;
        let apis = self.cluster.json("kastle cluster api-versions --node-id 2")?;
        for api in elements(&apis) {
            let range = if api["min"] == api["max"] {
                api["min"].to_string()
            } else {
                format!("{} to {}", api["min"], api["max"])
            };
            contains(&listed, &format!("({}): {range} ", api["key"]))?;
        }
        same(elements(&apis).count() * 3, listed.matches("[usable").count())?;
        let unregistered =
            self.try_kafka("ClusterTool unregister-controller --id 9").err().context("no such controller")?;
        contains(&unregistered.to_string(), "not currently registered")?;
        self.cluster.check_fails("kastle cluster unregister-controller --id 9", 1, "it is not registered")
    }

    fn compare_configs(&mut self) -> Result<()> {
        let (named, nodes) = (["ours", "theirs"], ["2", "3"]);
        let cases = [
            (
                "topics",
                named,
                "retention.ms=2d cleanup.policy=compact,delete",
                "retention.ms=172800000,cleanup.policy=[compact,delete]",
            ),
            ("brokers", nodes, "message.max.bytes=2MB", "message.max.bytes=2000000"),
            ("groups", named, "consumer.session.timeout.ms=50s", "consumer.session.timeout.ms=50000"),
            ("client-metrics", named, "interval.ms=1m metrics=a,b", "interval.ms=60000,metrics=[a,b]"),
            ("broker-loggers", nodes, "root=warn", "root=WARN"),
        ];
        for (kind, names @ [ours, theirs], our_changes, their_changes) in cases {
            let entity = format!("--entity-type {kind} --entity-name");
            let (describe, first) = (
                format!("ConfigCommand --describe {entity} {{}}"),
                their_changes.split(',').next().unwrap_or_default(),
            );
            self.cluster.sh(&format!("kastle configs set {entity} {ours} {our_changes}"))?;
            self.kafka(&format!("ConfigCommand --alter {entity} {theirs} --add-config {their_changes}"))?;
            if kind == "broker-loggers" {
                // Kafka's brokers create their loggers on first use, so their lists differ.
                contains(&self.kafka(&describe.replace("{}", ours))?, first)?;
                continue;
            }
            self.await_twins(&describe, names, first)?;
            eventually(WAIT, || {
                let printed = self.try_kafka(&format!("{} --all", describe.replace("{}", ours)))?;
                let described = self
                    .cluster
                    .json(&format!("kastle configs describe {entity} {ours} --all --synonyms"))?;
                let lines = printed.lines().filter_map(|line| Some(line.strip_prefix("  ")?.to_owned()));
                same(
                    elements(&described[0]["configs"]).map(config_line).collect::<BTreeSet<_>>(),
                    lines.collect(),
                )
            })?;
            let key = first.split('=').next().unwrap_or_default();
            self.cluster.sh(&format!("kastle configs unset {entity} {ours} {key}"))?;
            self.kafka(&format!("ConfigCommand --alter {entity} {theirs} --delete-config {key}"))?;
            self.await_twins(&describe, names, "")?;
            self.cluster.await_output(
                &format!("kastle configs describe --entity-type {kind} | grep -c ' {key}' || true"),
                "0",
            )?;
        }
        Ok(())
    }

    fn compare_broker_defaults(&mut self) -> Result<()> {
        let defaults = "--entity-type brokers --entity-default";
        self.cluster.sh(&format!("kastle configs alter {defaults} --add-config log.segment.bytes=200MB"))?;
        eventually(WAIT, || {
            contains(
                &self.try_kafka(&format!("ConfigCommand --describe {defaults}"))?,
                "log.segment.bytes=200000000",
            )
        })?;
        self.kafka(&format!("ConfigCommand --alter {defaults} --add-config log.segment.bytes=300000000"))?;
        self.cluster.await_output(
            "kastle configs describe --broker 2 log.segment.bytes",
            "300000000  DYNAMIC_DEFAULT_BROKER_CONFIG",
        )
    }

    fn compare_records(&mut self) -> Result<()> {
        let offsets = |topic| {
            format!(
                "{{\"partitions\":[{{\"topic\":\"{topic}\",\"partition\":0,\"offset\":7}},\r\n{{\"topic\":\"{topic}\",\"partition\":1,\"offset\":-1}}],\"version\":1}}\r\n"
            )
        };
        self.cluster.sh("for topic in ours theirs; do seq -f %g: 5 | kastle produce $topic --key-separator : --partition 1; done")?;
        self.cluster.write("ours.json", &format!("\u{feff}{}", offsets("ours")))?;
        self.cluster.sh("kastle records delete --offset-json-file ours.json")?;
        let file = self.cluster.write("theirs.json", &offsets("theirs"))?;
        self.kafka(&format!("DeleteRecordsCommand --offset-json-file {file}"))?;
        let starts = self.kafka("GetOffsetShell --topic ours|theirs --time earliest")?;
        same(starts.trim(), "ours:0:7\nours:1:5\ntheirs:0:7\ntheirs:1:5")
    }

    /// Writes the same plan for both topics, and returns the options that name the files.
    fn write_plans(&self, replicas: [&str; 2]) -> Result<[String; 2]> {
        let write = |topic: &str| -> Result<String> {
            let entry = |index: usize| {
                format!(r#"{{"topic":"{topic}","partition":{index},"replicas":{}}}"#, replicas[index])
            };
            let plan = format!(r#"{{"version":1,"partitions":[{},{}]}}"#, entry(0), entry(1));
            Ok(format!("--reassignment-json-file {}", self.cluster.write(&format!("{topic}.json"), &plan)?))
        };
        Ok([write("ours")?, write("theirs")?])
    }

    fn throttled_replicas(&self, topic: &str) -> Result<BTreeSet<String>> {
        let described = self.cluster.json(&format!("kastle configs describe --topic {topic}"))?;
        let lists = elements(&described[0]["configs"]).filter(|it| text(&it["name"]).contains("throttled"));
        Ok(lists
            .flat_map(|it| text(&it["value"]).split(',').map(|entry| format!("{} {entry}", it["name"])))
            .collect())
    }

    fn compare_canceled_plans(&mut self) -> Result<()> {
        // At this rate, the first partition takes an hour.
        let [ours, theirs] = self.write_plans(["[2]", "[1]"])?;
        self.cluster.sh(&format!("kastle reassign execute {ours} --throttle 1kB --no-wait"))?;
        self.kafka(&format!("{REASSIGN} --execute {theirs} --throttle 1000 --additional"))?;
        self.await_same_partitions("Adding Replicas: 2")?;
        eventually(WAIT, || {
            // Kafka's tool also lists the replicas of the partition that does not move.
            let mut theirs = self.throttled_replicas("theirs")?;
            theirs.retain(|entry| !entry.ends_with(" 1:1"));
            same((self.throttled_replicas("ours")?, 2), (theirs.clone(), theirs.len()))
        })?;
        eventually(WAIT, || {
            contains(
                &self.try_kafka(&format!("{REASSIGN} --list"))?,
                "ours-0: replicas: 2,1. adding: 2. removing: 1.",
            )
        })?;
        self.cluster.await_output(
            "kastle reassign list --json",
            r#""from":[1],"partition":0,"replicas":[2],"topic":"theirs""#,
        )?;
        self.cluster.await_output(
            "kastle configs describe --broker 2",
            "follower.replication.throttled.rate  1000 ",
        )?;
        self.compare_filter("--under-replicated-partitions", "")?;
        self.cluster.check_fails(&format!("kastle reassign verify {ours}"), 1, "in-progress")?;
        self.cluster.check_fails(
            "kastle reassign execute ours:0 --replicas 3",
            1,
            "to other replicas is in progress",
        )?;
        self.kafka(&format!("{REASSIGN} --cancel {theirs} --preserve-throttles"))?;
        same(self.cluster.sh(&format!("kastle reassign cancel {ours}"))?.as_str(), "cancelled ours-0\n")?;
        self.kafka(&format!("{REASSIGN} --cancel {theirs}"))?;
        self.await_same_partitions("Partition: 0\tLeader: 1\tReplicas: 1\t")?;
        eventually(WAIT, || {
            same([self.throttled_replicas("ours")?, self.throttled_replicas("theirs")?], Default::default())
        })
    }

    fn compare_completed_plans(&mut self) -> Result<()> {
        let in_dir = format!(
            r#"[1,2],"log_dirs":["{}","{}"]"#,
            self.cluster.path("data1/b"),
            self.cluster.path("data2/a")
        );
        let [ours, theirs] = self.write_plans([&in_dir, "[2,3]"])?;
        self.cluster.sh(&format!("kastle reassign execute {ours} --throttle 100MB"))?;
        eventually(WAIT, || same(self.throttled_replicas("ours")?, BTreeSet::new()))?;
        self.cluster
            .await_output("kastle configs describe --entity-type brokers | grep -c throttled || true", "0")?;
        self.kafka(&format!("{REASSIGN} --execute {theirs} --additional"))?;
        // Each tool verifies the work of the other.
        eventually(WAIT, || self.cluster.sh(&format!("kastle reassign verify {theirs}")))?;
        eventually(WAIT, || {
            same(self.try_kafka(&format!("{REASSIGN} --verify {ours}"))?.matches("completed").count(), 4)
        })?;
        self.cluster.sh("kastle reassign plan theirs:1 --brokers 1,3 --save saved.json")?;
        self.kafka(&format!(
            "{REASSIGN} --execute --reassignment-json-file {}",
            self.cluster.path("saved.json")
        ))?;
        eventually(WAIT, || self.cluster.sh("kastle reassign verify --plan saved.json"))?;
        let topics = self.cluster.write("topics.json", r#"{"version":1,"topics":[{"topic":"ours"}]}"#)?;
        let generated = self
            .kafka(&format!("{REASSIGN} --generate --topics-to-move-json-file {topics} --broker-list 2,3"))?;
        self.cluster.write("generated.json", generated.trim().lines().last().context("a plan")?)?;
        let counts = |plan: Value| {
            elements(&plan["partitions"])
                .filter(|it| text(&it["topic"]) == "ours" && it["partition"] == 0)
                .count()
        };
        let ours = self.cluster.json(&format!(
            "kastle reassign generate --topics-to-move-json-file {topics} --broker-list 2,3"
        ))?;
        same(
            counts(ours),
            counts(self.cluster.json("kastle reassign execute --plan generated.json --dry-run")?),
        )
    }

    fn compare_log_dirs(&mut self) -> Result<()> {
        self.cluster
            .sh("kastle log-dirs move --broker 2 --from $PWD/data2/a --to $PWD/data2/b/ --throttle 100MB")?;
        self.cluster.await_output("kastle log-dirs list --broker 2 --json", r#"a","replicas":0"#)?;
        let replicas = |described: &Value| -> BTreeSet<String> {
            let dirs = elements(&described["brokers"]).flat_map(|broker| elements(&broker["logDirs"]));
            dirs.flat_map(|dir| elements(&dir["partitions"]).map(|it| format!("{} {it}", dir["logDir"])))
                .collect()
        };
        eventually(WAIT, || {
            let printed = self.try_kafka("LogDirsCommand --describe --topic-list ours")?;
            let theirs = replicas(&serde_json::from_str(printed.trim().lines().last().context("JSON")?)?);
            same(theirs.len(), 4)?;
            same(replicas(&self.cluster.json("kastle log-dirs describe --topic-list ours")?), theirs)
        })
    }

    /// Checks that both tools select the `expected` partitions.
    fn compare_filter(&mut self, filter: &str, expected: &str) -> Result<()> {
        eventually(WAIT, || {
            let described = self.cluster.json(&format!("kastle topics describe {filter}"))?;
            let ours = elements(&described).flat_map(|topic| {
                elements(&topic["partitions"])
                    .map(|it| format!("{}-{}", text(&topic["name"]), it["partition"]))
            });
            let printed = self.try_kafka(&format!("TopicCommand --describe {filter}"))?;
            let rows = printed.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
            let theirs = rows.filter(|row| row.len() > 3).map(|row| format!("{}-{}", row[1], row[3]));
            let expected: BTreeSet<String> = expected.split_whitespace().map(str::to_owned).collect();
            same((&ours.collect(), &expected), (&expected, &theirs.collect()))?;
            let topics: BTreeSet<&str> = expected.iter().filter_map(|name| name.split('-').next()).collect();
            same(self.cluster.json(&format!("kastle topics list {filter}"))?, json!(topics))
        })
    }

    fn compare_elections(&mut self) -> Result<()> {
        for topic in ["ours", "theirs"] {
            self.cluster.sh(&format!("kastle reassign execute {topic}:1 --replicas 2,3"))?;
            self.cluster.sh(&format!("kastle reassign execute {topic}:0 --replicas 2,1 --no-wait"))?;
            self.cluster.await_output(&format!("kastle leaders elect {topic} --dry-run"), "-0  ")?;
        }
        self.cluster.sh("kastle leaders elect ours")?;
        self.kafka("LeaderElectionCommand --election-type preferred --topic theirs --partition 0")?;
        for topic in ["ours", "theirs"] {
            eventually(WAIT, || {
                contains(
                    &self.try_kafka(&format!("TopicCommand --describe --topic {topic}"))?,
                    "Partition: 0\tLeader: 2",
                )
            })?;
        }
        self.cluster.stop_node(3)?;
        self.compare_filter("--under-replicated-partitions", "ours-1 theirs-1")?;
        self.compare_filter("--at-min-isr-partitions", "ours-1 theirs-1")?;
        self.cluster.stop_node(2)?;
        self.cluster.start_node(3)?;
        self.compare_filter("--unavailable-partitions", "ours-1 theirs-1")?;
        self.compare_filter("--under-min-isr-partitions", "ours-1 theirs-1")?;
        self.cluster.check_fails("kastle leaders elect ours:0", 1, "the preferred replica is down")?;
        self.cluster.check_fails("kastle records delete ours --all", 1, "ours-1 has no leader")?;
        self.cluster.check_fails(
            "kastle reassign execute ours:0 --replicas 2",
            1,
            "on brokers that are down",
        )?;
        eventually(WAIT, || self.cluster.sh("kastle leaders elect ours:1 --unclean --dry-run"))?;
        self.compare_filter("--unavailable-partitions", "ours-1 theirs-1")?;
        self.cluster.sh("kastle leaders elect --election-type UNCLEAN --topic ours --partition 1")?;
        self.kafka("LeaderElectionCommand --election-type unclean --topic theirs --partition 1")?;
        self.await_same_partitions("Partition: 1\tLeader: 3")?;
        // A broker that is down does not prevent a throttled reassignment away from it.
        self.cluster.sh("kastle reassign execute ours:0 --replicas 1,3 --throttle 100MB").map(drop)
    }
}

/// Makes the same changes to two clusters, one with each tool.
fn compare_features(tools: &mut ToolRunner) -> Result<()> {
    let (ours, theirs) = (AdminShell::start(1, "4.0")?, AdminShell::start(1, "4.0")?);
    let changes = [
        ("upgrade --release-version 4.4 --dry-run", "FinalizedVersionLevel: 4.0-IV3"),
        ("upgrade --metadata 4.1", "FinalizedVersionLevel: 4.1-IV1"),
        ("downgrade --feature transaction.version=1", ""),
        ("disable --feature group.version", ""),
        ("upgrade --release-version 4.4", "FinalizedVersionLevel: 4.4-IV2"),
    ];
    for (change, part) in changes {
        ours.sh(&format!("kastle features {change}"))?;
        tools.run(&format!("FeatureCommand --bootstrap-server {} {change}", theirs.server()))?;
        eventually(WAIT, || {
            let printed =
                tools.run(&format!("FeatureCommand --bootstrap-server {} describe", theirs.server()))?;
            contains(&printed, part)?;
            let rows = printed.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
            let levels =
                rows.filter(|row| row.len() > 7).map(|row| [row[1], row[7], row[3], row[5]].join(" "));
            let table = ours.sh("kastle features describe")?;
            let rows =
                table.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
            same(rows.collect::<Vec<_>>(), levels.collect())
        })?;
    }
    for release in ["3.9", "4.0", "4.1", "4.2", "4.4"] {
        let printed = tools.run(&format!(
            "FeatureCommand --bootstrap-server {} version-mapping --release-version {release}",
            ours.server()
        ))?;
        let mapping = ours.json(&format!("kastle features version-mapping --release-version {release}"))?;
        let levels =
            mapping.as_object().context("levels")?.iter().map(|(name, level)| format!("{name}={level}"));
        let lines = printed.lines().filter_map(|line| Some(line.split_whitespace().next()?.to_owned()));
        same(levels.collect::<BTreeSet<_>>(), lines.collect())?;
    }
    Ok(())
}

/// Formats a config as Kafka's tool does.
fn config_line(config: &Value) -> String {
    let pair = |it: &Value| format!("{}={}", text(&it["name"]), text(&it["value"]));
    let synonyms: Vec<_> =
        elements(&config["synonyms"]).map(|it| format!("{}:{}", text(&it["source"]), pair(it))).collect();
    format!("{} sensitive={} synonyms={{{}}}", pair(config), config["sensitive"], synonyms.join(", "))
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or("null")
}
