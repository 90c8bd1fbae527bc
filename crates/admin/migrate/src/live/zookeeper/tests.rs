//! Tests of the plan, the checks and the status, on a cluster of three brokers on three machines.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use disk::MemDisk;
use model::NodeId;
use zookeeper::{Severity, Znode, ZnodeTree};

use super::plan::voters_text;
use super::{JoinOptions, JoinSurvey, KastleZnodes, ZooKeeperCluster, parse_voter};
use crate::node::KafkaNode;

const TOPIC: &str =
    r#"/brokers/topics/t {"version":3,"topic_id":"MkU3OEVBNTcwNTJENDM2Qw","partitions":{"0":[1,2,3]}}"#;

/// Returns the file of a broker, whose control plane listener has the usual name.
fn file(id: i32, lines: &str) -> KafkaNode {
    let text = format!(
        "broker.id={id}\nzookeeper.connect=z\nlisteners=IN://:9092,CONTROLLER://:9093\ninter.broker.listener.name=IN\n\
         listener.security.protocol.map=IN:PLAINTEXT,CONTROLLER:PLAINTEXT\ncontrol.plane.listener.name=CONTROLLER\n{lines}"
    );
    KafkaNode::from_bytes(Path::new("/b.properties"), text.into_bytes()).expect("a valid file")
}

/// Builds a cluster. `brokers` has one character per broker: `k` for Kafka, `K` for Kastle, `-` if it is stopped.
/// `znodes` has further lines of a path and its data.
fn cluster(brokers: &str, znodes: &str, kastle: KastleZnodes) -> ZooKeeperCluster {
    let mut lines = format!(
        "/cluster/id {{\"id\":\"MkU3OEVBNTcwNTJENDM2Qg\"}}\n/controller {{\"brokerid\":2}}\n{TOPIC}\n\
         /brokers/topics/t/partitions/0/state {{\"leader\":2,\"leader_epoch\":1,\"isr\":[1,2,3]}}\n"
    );
    for (id, kind) in (1..).zip(brokers.chars()).filter(|(_, kind)| *kind != '-') {
        let kastle = if kind == 'K' { r#","kastle":{}"# } else { "" };
        let endpoints = format!(r#""endpoints":["IN://h{id}:9092","CONTROLLER://h{id}:9093"]"#);
        let protocols = r#""listener_security_protocol_map":{"IN":"PLAINTEXT","CONTROLLER":"PLAINTEXT"}"#;
        lines += &format!("/brokers/ids/{id} {{{endpoints},{protocols}{kastle}}}\n");
    }
    let znode = |line: &str| {
        let (path, data) = line.split_once(' ').expect("a path and its data");
        (path.to_owned(), Znode { data: data.into(), ephemeral_owner: 1, ..Znode::default() })
    };
    let tree: ZnodeTree = lines.lines().chain(znodes.lines()).map(znode).collect();
    ZooKeeperCluster::new(tree, kastle, &[file(1, "")]).expect("a valid cluster")
}

/// Surveys broker `id` on its own machine. Broker 2 reports the config `running`.
fn survey(cluster: &ZooKeeperCluster, id: i32, lines: &str, running: &str, voters: &[&str]) -> JoinSurvey {
    let voters: Vec<_> = voters.iter().map(|voter| parse_voter(voter).expect("a voter")).collect();
    let options = JoinOptions { connect: "z", hostname: &format!("h{id}"), voters: &voters, jaas: None };
    let (disk, node) = (MemDisk::new(), file(id, lines));
    disk::write_atomically(&disk, &node.file, &node.bytes).expect("the disk has space");
    let mut survey = JoinSurvey::new(&disk, cluster, vec![node], &options).expect("a survey");
    let settings = running.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
    survey.check_settings(cluster, &BTreeMap::from([(NodeId::new(2), settings.into_iter().collect())]));
    survey
}

fn check_refusal(survey: &JoinSurvey, expected: &str) {
    let blockers = survey.survey.findings.iter().filter(|finding| finding.severity == Severity::Blocker);
    let blockers: Vec<String> = blockers.map(ToString::to_string).collect();
    let is_expected =
        blockers.len() == usize::from(!expected.is_empty()) && blockers.concat().contains(expected);
    assert!(is_expected, "{expected}: {blockers:?}");
}

#[test]
fn every_machine_finds_the_same_plan() {
    for (brokers, id) in [("kkk", 1), ("-kk", 1), ("kk-", 3)] {
        let survey = survey(
            &cluster(brokers, "", KastleZnodes::default()),
            id,
            "",
            "inter.broker.protocol.version=3.3-IV3",
            &[],
        );
        check_refusal(&survey, "");
        assert_eq!(voters_text(&survey.plan.voters), "1@h1:9094,2@h2:9094,3@h3:9094");
        assert_eq!(survey.plan.inter_broker_protocol, "3.3");
        let (id, old) = &survey.survey.nodes[0];
        let new = old.with_changes(&survey.survey.import.changes[id]);
        assert_eq!(new.value("listeners"), Some("IN://:9092,CONTROLLER://:9093,KRAFT_CONTROLLER://:9094"));
        for key in ["zookeeper.connect", "control.plane.listener.name", config::LIVE_MIGRATION] {
            assert!(new.value(key).is_some(), "{key}");
        }
    }
}

#[test]
fn unsupported_clusters_are_refused() {
    let plain = cluster("kkk", "", KastleZnodes::default());
    for (running, expected) in [
        ("inter.broker.protocol.version=2.7-IV2", "broker 2: its inter.broker.protocol.version is 2.7-IV2"),
        ("log.message.format.version=0.10.2", "writes only format 2"),
        ("zookeeper.metadata.migration.enable=true", "Kafka's own migration"),
        ("remote.log.storage.system.enable=true", "tiered storage"),
        ("alter.config.policy.class.name=a.Policy", "a.Policy"),
        ("authorizer.class.name=kafka.security.authorizer.AclAuthorizer", ""),
    ] {
        check_refusal(&survey(&plain, 1, "", running, &[]), expected);
    }
    check_refusal(
        &survey(&plain, 1, "advertised.listeners=IN://h1:9092", "", &[]),
        "advertises the listeners IN:PLAINTEXT,",
    );
    check_refusal(&survey(&plain, 1, "", "", &["1@h1:1", "7@h7:1"]), "7 is not a broker");
    check_refusal(&survey(&plain, 1, "", "", &["1@h1:1", "2@h1:1"]), "appears twice");
    for (brokers, znodes, expected) in [
        ("kk-", "", "brokers 3: they have replicas but are not running"),
        ("kkk", r#"/brokers/topics/old {"partitions":{"0":[1]}}"#, "no topic_id: old"),
        ("kkk", r#"/config/topics/t {"config":{"message.format.version":"0.10.0"}}"#, "before 0.11"),
        ("kkk", r#"/migration {"kraft_metadata_offset":-1}"#, "Kafka's own migration"),
    ] {
        check_refusal(&survey(&cluster(brokers, znodes, KastleZnodes::default()), 1, "", "", &[]), expected);
    }
}

#[test]
fn later_nodes_use_the_stored_plan() {
    let first = survey(
        &cluster("-kk", "", KastleZnodes::default()),
        1,
        "inter.broker.protocol.version=3.6",
        "",
        &["1@h1:7000"],
    );
    let joined =
        cluster("Kk-", "", KastleZnodes { plan: Some(first.plan.clone()), ..KastleZnodes::default() });
    assert_eq!(survey(&joined, 3, "", "", &[]).plan, first.plan);
    check_refusal(&survey(&joined, 3, "", "", &["3@h3:7000"]), "has chosen 1@h1:7000");
    check_refusal(&survey(&joined, 3, "inter.broker.protocol.version=3.5", "", &[]), "needs 3.6 or later");
}

#[test]
fn status_says_what_is_safe_to_do_next() {
    let plan = survey(&cluster("kkk", "", KastleZnodes::default()), 1, "", "", &[]).plan;
    let check = |brokers: &str, znodes: &str, closed: &str, expected: &str| {
        let kastle = KastleZnodes {
            plan: Some(plan.clone()),
            joined: BTreeSet::from([NodeId::new(1)]),
            ..KastleZnodes::default()
        };
        let all = (1..=3).flat_map(|id| [9092, 9094].map(|port| (format!("h{id}"), port)));
        let reachable = all.filter(|(host, port)| format!("{host}:{port}") != closed).collect();
        let status = cluster(brokers, znodes, kastle).status(&reachable);
        let actual = format!("{} [{}] {}", status.phase.name(), status.waiting_for.join("; "), status.next);
        assert!(actual.contains(expected), "{actual}");
    };
    check("Kkk", "", "", "mixed [] stop Kafka on broker 3");
    check("-kk", "", "", "mixed [broker 1 is not running]");
    check("Kkk", "", "h3:9092", "mixed [broker 3 is not running]");
    check("Kkk", "", "h1:9094", "check the firewall: h1:9094");
    check("KKK", "", "", "brokers [] run `kastle migrate switch`");
    check("KKK", "", "h2:9094", "brokers [h2:9094, the controller port of node 2, is unreachable from here]");
    check("KKK", "/controller {}", "", "brokers [there is no controller]");
    let behind = r#"/brokers/topics/t/partitions/0/state {"leader":2,"leader_epoch":1,"isr":[2,3]}"#;
    check("Kkk", behind, "", "mixed [replicas are out of sync: t-0]");
}
