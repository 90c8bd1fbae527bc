//! Mistakes and dry runs change nothing, and each error names its cause.

use anyhow::Result;

use crate::admin::nodes::{AdminShell, contains, same};

/// Commands with their exit status and a part of their message. `ours` has records, and is on broker 1.
const MISTAKES: [(&str, i32, &str); 34] = [
    ("configs set --topic ours retenton.ms=1", 1, "did you mean retention.ms?"),
    ("configs set --broker-defaults retention.ms=1", 1, "did you mean log.retention.ms?"),
    ("configs unset --topic ours retenton.ms", 1, "there is no key retenton.ms"),
    ("configs describe --topic ours retenton.ms", 1, "there is no key retenton.ms"),
    ("configs set --topic ours,unknown retention.ms=1", 1, "topic unknown: UNKNOWN_TOPIC"),
    ("configs set --topic ours retention.ms=1 segment.ms=x", 1, "segment.ms"),
    ("configs set --topic ours retention.ms=1 retention.ms=2", 2, "changed twice"),
    ("configs set --broker '' log.retention.ms=1", 2, "is empty"),
    ("configs set --entity-type brokers log.retention.ms=1", 2, "no name is given"),
    ("configs set --broker 9 log.retention.ms=1", 1, "the brokers are 1,2"),
    ("configs set --broker 1 num.recovery.threads=1 node.id=3", 1, "there is no key num.recovery.threads"),
    ("configs set --broker 1 node.id=3", 1, "restart the node"),
    ("configs describe --entity-type users", 2, "kastle quotas"),
    ("features upgrade --feature group.version=0", 1, "needs `kastle features downgrade`"),
    ("features upgrade --feature group.version=9", 1, "only supports versions"),
    ("features disable --feature groups.version", 1, "no such feature"),
    ("features upgrade --release-version 9.9", 2, "expected a Kafka release"),
    ("records delete ours --before-offset 5", 1, "ours-1: the offset 5 is past its end, 0"),
    ("records delete ours:0 compacted --all", 1, "its cleanup.policy is compact"),
    ("records delete ours:0,2 --all", 1, "ours has no partition 2; choose 0 to 1"),
    ("records delete ours-0 --all", 1, "write ours:0 for a partition"),
    ("records delete ours --older-than 7", 2, "with a unit"),
    ("records delete ours --before-time 2999-01-01", 2, "in the future"),
    ("records delete ours:0 --before-offset -2", 2, "-2"),
    ("records delete --all", 2, "no topic is given"),
    ("leaders elect --unclean", 2, "add --all"),
    ("leaders elect unknown", 1, "there is no topic unknown"),
    ("reassign execute ours --replicas 2,2", 2, "has broker 2 twice"),
    ("reassign execute ours --replicas 2,9", 1, "there is no broker 9"),
    ("reassign execute ours --brokers 2 -r 2", 1, "too few brokers"),
    ("reassign execute ours --replicas 1,2 --disallow-replication-factor-change", 1, "from 1 to 2"),
    (
        "reassign execute ours --replicas 2 --save-rollback node1.properties",
        1,
        "choose another --save-rollback",
    ),
    ("log-dirs move ours --broker 1 --to /elsewhere", 1, "its online directories are"),
    ("log-dirs move ours --broker 2 --to $PWD/data2/a", 1, "it has no online replica of ours-0,ours-1"),
];

/// Second entries of a file whose first entry is valid, both as a plan and as offsets.
const BAD_ENTRIES: [(&str, i32, &str); 4] = [
    (r#"{"topic":"unknown","partition":0,"replicas":[2],"offset":0}"#, 1, "there is no topic unknown"),
    (r#"{"topic":"ours","partition":7,"replicas":[2],"offset":0}"#, 1, "ours has no partition 7"),
    (r#"{"topic":"ours","partition":0,"replicas":[1],"offset":2}"#, 2, "ours-0 is listed twice"),
    (r#"{"topic":"ours","partition":1}"#, 2, "ours-1 has no"),
];

const DRY_RUNS: [&str; 7] = [
    "configs set --topic ours retention.ms=1",
    "configs unset --topic compacted --all",
    "features disable --feature group.version",
    "records delete ours --all",
    "reassign execute ours --brokers 2 --throttle 1MB",
    "log-dirs move ours --broker 1 --to $PWD/data1/a",
    "log-dirs move ours --broker 1 --to $PWD/data1/b",
];

const STATE: &str = "kastle topics describe && kastle topics offsets ours && kastle features describe && \
                     kastle configs describe --entity-type brokers && kastle configs describe --broker-defaults && \
                     kastle reassign list && kastle log-dirs describe";

#[test]
fn mistakes_and_dry_runs_change_nothing() -> Result<()> {
    let cluster = AdminShell::start(2, "4.4")?;
    cluster
        .sh("kastle topics create ours -p 2 && kastle topics create compacted -c cleanup.policy=compact")?;
    cluster.sh(
        "kastle reassign execute ours compacted --replicas 1 && seq 10 | kastle produce ours --partition 0",
    )?;
    cluster.await_output("kastle log-dirs list --broker 2 --json | grep -o '\"replicas\":0' | wc -l", "2")?;
    let before = cluster.sh(STATE)?;
    for (command, status, part) in MISTAKES {
        cluster.check_fails(&format!("kastle {command}"), status, part)?;
    }
    let first = r#"{"topic":"ours","partition":0,"replicas":[2],"offset":5}"#;
    for (entry, status, part) in BAD_ENTRIES {
        cluster.write("file.json", &format!("{{\"partitions\":[{first},{entry}]}}"))?;
        cluster.check_fails("kastle reassign execute --plan file.json", status, part)?;
        cluster.check_fails("kastle records delete --from-file - < file.json", status, part)?;
    }
    cluster.write(
        "file.json",
        r#"{"partitions":[{"topic":"ours","partition":0,"replicas":[2],"log_dirs":["/none"]}]}"#,
    )?;
    cluster.check_fails(
        "kastle reassign execute --plan file.json",
        1,
        "cannot find the log directory /none on broker 2",
    )?;
    for command in DRY_RUNS {
        contains(&cluster.sh(&format!("kastle {command} --dry-run --json"))?, r#""dryRun":true"#)?;
    }
    same(cluster.sh(STATE)?, before)?;
    delete_by_time(&cluster)?;
    change_a_controller_and_a_secret(&cluster)
}

fn delete_by_time(cluster: &AdminShell) -> Result<()> {
    let time = cluster.sh("kastle consume ours --from-beginning --max 1 --format '%T\\n'")?;
    contains(
        &cluster.sh(&format!("kastle records delete ours:0 --json --before-time {time}"))?,
        r#""newStart":0,"#,
    )?;
    contains(&cluster.sh("kastle records delete ours:0 --json --before-offset 4")?, r#""newStart":4,"#)?;
    contains(&cluster.sh("kastle records delete ours:0 --json --before-offset 2")?, r#""newStart":4,"#)?;
    cluster.await_output("kastle records delete ours:0 --json --older-than 1ms", r#""newStart":10,"#)
}

fn change_a_controller_and_a_secret(cluster: &AdminShell) -> Result<()> {
    let controller = format!("--bootstrap-controller {}", cluster.controller());
    cluster.sh(&format!("kastle configs set --broker-logger 1 root=error {controller}"))?;
    contains(&cluster.sh(&format!("kastle configs describe --broker-logger 1 root {controller}"))?, "ERROR")?;
    contains(&cluster.sh(&format!("kastle cluster describe {controller}"))?, "active controller: 1")?;
    cluster.write("secret.properties", "\u{feff}listener.name.plaintext.ssl.key.password=hunter2\r\n")?;
    let printed = cluster.sh("kastle configs set --broker 1 --from-file secret.properties --dry-run 2>&1")?;
    contains(&printed, "would set listener.name.plaintext.ssl.key.password=[hidden] on broker 1")
}
