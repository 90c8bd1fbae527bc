//! `kastle explain` and `kastle metadata`: the page, real causes, deleted and damaged logs, and permissions.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cluster::{Cluster, ClusterSpec, Member, SecureCluster, binary};
use kastle_kafka_tests::page::steps;
use needs::wait::eventually;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::Consumer;
use serde_json::Value;

use super::{DOCTOR, WAIT, items, kastle, steady_cluster};

const PAGE: &str = include_str!("../../../../docs/operations/diagnosis.md");

/// Checks that the causes of a topic's changes include these, in this order.
fn check_causes(bootstrap: &str, topic: &str, expected: &[&str]) -> Result<()> {
    let output = kastle(bootstrap, &format!("explain partition {topic} 0 --limit 1000 --json"))?.json()?;
    let causes: Vec<&str> =
        items(&output, "events").filter_map(|event| event["cause"]["code"].as_str()).collect();
    assert!(!causes.contains(&"unknown"), "{output:#}");
    let mut rest = causes.iter();
    ensure!(expected.iter().all(|cause| rest.any(|found| found == cause)), "{output:#}");
    Ok(())
}

#[test]
fn documented_commands_diagnose_a_crash() -> Result<()> {
    let mut cluster = Cluster::start(steady_cluster())?;
    let (bootstrap, dir) =
        (format!("127.0.0.1:{}", cluster.node(1).client_port), cluster.data_dir(1).join(".."));
    // Every node must have the topics before one is killed.
    let has_topics = |cluster: &Cluster| {
        let history =
            kastle(&bootstrap, &format!("metadata history --log-dir {}", cluster.data_dir(2).display()))?;
        ensure!(history.stdout.contains("scratch"), "{}", history.stdout);
        Ok(())
    };
    for step in steps(PAGE) {
        if step.command.starts_with("kill") {
            eventually(WAIT, || has_topics(&cluster))?;
            cluster.node(2).kill()?;
            continue;
        }
        let arguments = step.command.replacen("kastle doctor", &format!("kastle {DOCTOR}"), 1);
        let run = || {
            let mut command = Command::new(binary()?);
            command.args(arguments.split(' ').skip(1)).args(["-b", &bootstrap]).env("KASTLE_PROFILE", "");
            let output = command.current_dir(&dir).output()?;
            let text = String::from_utf8([output.stdout, output.stderr].concat())?;
            ensure!(output.status.success() || text.contains("problem"), "{}: {text}", step.command);
            step.difference(&text).map_or(Ok(()), |difference| bail!("the page differs:\n{difference}"))
        };
        if step.command.starts_with("kastle topics") { run()? } else { eventually(WAIT, run)? }
    }
    Ok(())
}

#[test]
fn causes_are_true_and_survive_the_controller_that_decided_them() -> Result<()> {
    let mut spec = steady_cluster();
    spec.extra.retain(|line| !line.starts_with("replica.lag"));
    let mut cluster = Cluster::start(spec.with("replica.lag.time.max.ms=2000").with_controllers(1))?;
    let bootstrap = format!("127.0.0.1:{}", cluster.node(1).client_port);
    kastle(&bootstrap, "topics create orders --replica-assignment 1:2 --config min.insync.replicas=1")?
        .succeeded()?;

    kastle(&bootstrap, "topics create solo --replica-assignment 3")?.succeeded()?;
    let (orders, solo) = (
        ["follower-lagged", "follower-caught-up"],
        ["broker-down", "broker-unfenced", "controlled-shutdown"],
    );

    // The controller does not fence the paused follower, so the leader removes it once it lacks a record.
    cluster.node(2).pause()?;
    let input = cluster.data_dir(1).with_file_name("record.txt");
    fs::write(&input, "record\n")?;
    eventually(WAIT, || {
        kastle(&bootstrap, &format!("produce orders --acks 1 --file {}", input.display()))?.succeeded()?;
        check_causes(&bootstrap, "orders", &orders[..1])
    })?;
    cluster.node(2).resume()?;
    eventually(WAIT, || check_causes(&bootstrap, "orders", &orders))?;

    cluster.node(3).kill()?;
    eventually(WAIT, || check_causes(&bootstrap, "solo", &solo[..1]))?;
    cluster.node(3).start()?;
    cluster.node(3).stop()?;
    let check_all =
        || check_causes(&bootstrap, "solo", &solo).and(check_causes(&bootstrap, "orders", &orders));
    eventually(WAIT, check_all)?;

    // The broker still explains everything without a controller, and after its own restart with the next one.
    cluster.node(4).kill()?;
    eventually(WAIT, check_all)?;
    cluster.node(1).kill()?;
    cluster.node(4).start()?;
    cluster.node(1).start()?;
    eventually(WAIT, check_all)
}

#[test]
fn a_group_is_explained_by_its_members_and_its_coordinator() -> Result<()> {
    let mut cluster = Cluster::start(steady_cluster())?;
    let bootstrap = cluster.bootstrap();
    kastle(&bootstrap, "topics create orders")?.succeeded()?;
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &bootstrap).set("group.id", "billing").set("client.id", "invoicer");
    let consumer = Member::new(config.set("session.timeout.ms", "300000"))?;
    consumer.subscribe(&["orders"])?;
    let coordinator = eventually(WAIT, || {
        consumer.poll(Duration::from_millis(100));
        let output = kastle(&bootstrap, "explain group billing --json")?.json()?;
        let is_join =
            |it: &Value| it["client"] == "invoicer" && it["reason"].to_string().contains("a member joined");
        ensure!(items(&output, "rebalances").any(is_join) && output["state"] == "Stable", "{output:#}");
        output["coordinator"].as_i64().context("the group has a coordinator")
    })?;
    cluster.node(i32::try_from(coordinator)?).stop()?;
    eventually(WAIT, || {
        consumer.poll(Duration::from_millis(100));
        let text = kastle(&bootstrap, "explain group billing")?.stdout;
        let cause = format!("cause: broker {coordinator} was ");
        ensure!(text.contains(&format!("coordinator {coordinator} -> ")) && text.contains(&cause), "{text}");
        Ok(())
    })
}

#[test]
fn a_log_without_its_beginning_or_with_damage_is_read_as_far_as_possible() -> Result<()> {
    let mut cluster = Cluster::start(
        ClusterSpec::new(1).with("http.listener=").with("metadata.log.max.record.bytes.between.snapshots=1"),
    )?;
    let (bootstrap, dir) = (cluster.bootstrap(), cluster.data_dir(1).join("__cluster_metadata-0"));
    kastle(&bootstrap, "topics create orders --config retention.ms=1")?.succeeded()?;
    kastle(&bootstrap, "topics alter orders --set retention.ms=2")?.succeeded()?;
    let history = |options: &str| {
        kastle(&bootstrap, &format!("metadata history --type config --topic orders --json{options}"))
    };
    let last = eventually(WAIT, || {
        items(&history("")?.json()?, "events").nth(1).and_then(|it| it["offset"].as_i64()).context("no event")
    })?;
    let snapshots = || -> Result<Vec<(i64, PathBuf)>> {
        let paths = fs::read_dir(&dir)?.flatten().map(|entry| entry.path());
        let end =
            |path: &Path| path.file_name()?.to_str()?.strip_suffix(".checkpoint")?.get(..20)?.parse().ok();
        Ok(paths.filter_map(|path| Some((end(&path)?, path))).collect())
    };
    let mut fillers = 0..;
    eventually(WAIT, || {
        kastle(&bootstrap, &format!("topics create filler{}", fillers.next().unwrap_or_default()))?;
        ensure!(snapshots()?.iter().any(|(end, _)| *end > last), "there is no snapshot yet");
        Ok(())
    })?;
    cluster.node(1).kill()?;
    snapshots()?
        .into_iter()
        .filter(|(end, _)| *end <= last)
        .try_for_each(|(_, path)| fs::remove_file(path))?;

    // Splits the segment before the last config change, as if it had rolled there.
    let (first, second) = (dir.join(format!("{:020}.log", 0)), dir.join(format!("{last:020}.log")));
    let mut bytes = fs::read(&first)?;
    let mut position = 0;
    while i64::from_be_bytes(bytes[position..position + 8].try_into()?) < last {
        position += 12 + usize::try_from(i32::from_be_bytes(bytes[position + 8..position + 12].try_into()?))?;
    }
    fs::write(&second, [&bytes[position..], &bytes[..30]].concat())?;
    bytes.truncate(position);
    bytes[position - 1] ^= 1;
    fs::write(&first, &bytes)?;
    let offline = format!(" --log-dir {}", dir.display());
    let damaged = history(&offline)?;
    assert!(
        damaged.status == 1 && damaged.stderr.contains("00000000000000000000.log is corrupt at byte"),
        "{}",
        damaged.stderr
    );
    assert_eq!(items(&damaged.json()?, "events").last().map(|event| &event["offset"]), Some(&last.into()));

    fs::remove_file(&first)?;
    let output = history(&offline)?.succeeded()?.json()?;
    assert_eq!((&output["log"]["startOffset"], &output["complete"]), (&last.into(), &false.into()));
    assert_eq!(output["events"][0]["fields"].to_string(), r#"[{"after":"2","name":"retention.ms"}]"#);
    let text = kastle(&bootstrap, &format!("metadata diff{offline}"))?.succeeded()?.stdout;
    assert!(
        text.contains("retention.ms ? -> 2")
            && text.contains("no longer retained")
            && text.contains("incomplete batch"),
        "{text}"
    );
    Ok(())
}

#[test]
#[ignore = "needs openssl"]
fn a_principal_sees_only_what_its_acls_allow_and_nobody_sees_secrets() -> Result<()> {
    let cluster = SecureCluster::start()?;
    let bootstrap = cluster.server(SecureCluster::SASL_SSL);
    let (admin, paul) =
        (cluster.client("admin", "SCRAM-SHA-256", "adm1n")?, cluster.client("paul", "PLAIN", "paul-secret")?);
    let as_admin = |arguments: &str| kastle(&bootstrap, &format!("{arguments} --command-config {admin}"));
    let as_paul = |arguments: &str| kastle(&bootstrap, &format!("{arguments} --command-config {paul}"));
    eventually(WAIT, || as_admin("topics create orders payroll --if-not-exists")?.succeeded())?;
    let token = eventually(WAIT, || as_admin("tokens create --json")?.json())?;
    let secret = |key: &str| token[0][key].as_str().with_context(|| token.to_string());
    let secrets = [secret("token")?, secret("password")?];
    eventually(WAIT, || {
        let text = as_admin("metadata history")?.stdout;
        assert!(!secrets.iter().any(|secret| text.contains(secret)), "{text}");
        ensure!(
            text.contains("user admin  SCRAM-SHA-256 none -> [hidden]")
                && text.contains("created: owner User:admin"),
            "{text}"
        );
        Ok(())
    })?;

    for denied in ["metadata history", "metadata diff", "explain partition orders 0"] {
        eventually(WAIT, || {
            let output = as_paul(denied)?;
            assert_ne!(output.status, 0, "{denied}: {}", output.stdout);
            ensure!(
                output.status == 1 && output.stderr.contains("AUTHORIZATION_FAILED"),
                "{denied}: {}",
                output.stderr
            );
            Ok(())
        })?;
    }
    eventually(WAIT, || {
        let report = as_paul(&format!("{DOCTOR} --json"))?.json()?;
        let is_denied = |it: &Value| {
            it["check"] == "certificates" && it["reason"].to_string().contains("the principal lacks")
        };
        ensure!(report["status"] == "incomplete" && items(&report, "skipped").any(is_denied), "{report:#}");
        Ok(())
    })?;

    eventually(WAIT, || as_admin("acls add User:paul --allow Describe --topic orders")?.succeeded())?;
    eventually(WAIT, || as_paul("explain partition orders 0")?.succeeded())?;
    assert_ne!(as_paul("metadata history --topic orders")?.status, 0);
    eventually(WAIT, || {
        as_admin("acls add User:paul --allow Describe,DescribeConfigs --cluster")?.succeeded()
    })?;
    let text = eventually(WAIT, || as_paul("metadata history")?.succeeded())?.stdout;
    assert!(text.contains("topic orders") && text.contains("records are hidden"), "{text}");
    assert!(!text.contains("payroll") && !text.contains("owner"), "{text}");

    // The brokers query each other's controller listeners with their own credentials.
    eventually(WAIT, || {
        let report = as_paul(&format!("{DOCTOR} --json"))?.json()?;
        ensure!(items(&report, "problems").any(|it| it["code"] == "certificate-expiring"), "{report:#}");
        let is_about_addresses = |it: &Value| it["check"] == "addresses";
        ensure!(
            !items(&report, "problems").chain(items(&report, "skipped")).any(is_about_addresses),
            "{report:#}"
        );
        ensure!(report["skipped"].to_string().contains("lacks Describe on 1 of the topics"), "{report:#}");
        Ok(())
    })
}
