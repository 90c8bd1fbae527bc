//! Configs that Kafka gets from `--override`, which its file does not show.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use cluster::{Node, free_port, run};
use kastle_kafka_tests::Kafka;

use super::preflight::migrate;

/// Kafka describes and logs the first two. Only its command line shows the others, because the file has them too.
const OVERRIDES: [&str; 4] = [
    "log.retention.hours=-1",
    "min.insync.replicas=2",
    "allow.everyone.if.no.acl.found=false",
    "password.encoder.secret=hunter2",
];

/// Checks that a step is refused for exactly the keys of `overrides`.
fn check_refused(arguments: &[&str], file: &Path, overrides: &[&str]) -> Result<()> {
    let text = migrate(arguments, &[file], 1, &[])?;
    let refused = text.lines().filter_map(|line| line.strip_prefix("error   ")?.split(' ').next());
    let mut keys: Vec<&str> = overrides.iter().filter_map(|pair| pair.split('=').next()).collect();
    keys.sort_unstable();
    ensure!(refused.eq(keys) && !text.contains("hunter"), "{arguments:?}: {text}");
    Ok(())
}

fn check_release(kafka: &Kafka, dir: &Path, connect: &str) -> Result<()> {
    let (file, copy) = (dir.join("b.properties"), dir.join("copy.properties"));
    let server = format!("127.0.0.1:{}", free_port()?);
    let lines = format!(
        "broker.id=1\nzookeeper.connect={connect}\nzookeeper.connection.timeout.ms=90000\nlog.dirs={}/log\n\
         listeners=PLAINTEXT://{server}\nhttp.listener=\nlog.cleaner.dedupe.buffer.size=4000000\nlog.retention.hours=168\n\
         authorizer.class.name=kafka.security.authorizer.AclAuthorizer\nsuper.users=User:ANONYMOUS\n\
         allow.everyone.if.no.acl.found=true\npassword.encoder.secret=hunter1\n",
        dir.display()
    );
    let write = |file: &Path, more: &[&str]| fs::write(file, format!("{lines}{}\n", more.join("\n")));
    write(&file, &[])?;
    let mut broker = kafka.broker_with_overrides(&file, &OVERRIDES)?;
    run(&["topics", "create", "ledger", "-p", "1", "-b", &server])?;
    check_refused(&["preflight", "--live"], &file, &OVERRIDES)?;
    write(&file, &OVERRIDES)?;
    let text =
        migrate(&["preflight"], &[&file], 0, &["min.insync.replicas of topics ledger: as since Kafka 3.7"])?;
    ensure!(!text.contains("did not") && !text.contains("not compared"), "{text}");
    broker.stop()?;

    // A container writes the file again at each start.
    write(&file, &[])?;
    check_refused(&["--yes"], &file, &OVERRIDES)?;
    check_refused(&["join", "--yes"], &file, &OVERRIDES)?;

    write(&copy, &[])?;
    migrate(&[], &[&copy], 0, &["would miss any --override"])?;
    let log = file.with_extension("kafka");
    check_refused(&["preflight", "--kafka-log", log.to_str().context("UTF-8")?], &copy, &OVERRIDES[..2])?;
    migrate(&[], &[&copy], 1, &["Kafka hides the values of allow.everyone"])?;
    let acls = format!("authorizer.zookeeper.url={connect}-acls");
    write(&copy, &[OVERRIDES[0], OVERRIDES[1], &acls])?;
    check_refused(&["--yes"], &copy, &[&acls])?;

    write(&file, &[&OVERRIDES[..3], &["migration.accepted.configs=password.encoder.secret"]].concat())?;
    migrate(&["--yes"], &[&file], 0, &["Kastle will follow the file"])?;
    let mut node = Node::from_config(1, file.with_extension("kastle.properties"), 0);
    node.start()?;
    let configs = run(&["configs", "describe", "--topic", "ledger", "--all", "-b", &server])?;
    let is_unlimited = |line: &str| line.split_whitespace().skip(1).take(2).eq(["retention.ms", "-1"]);
    ensure!(configs.lines().any(is_unlimited), "{configs}");
    Ok(())
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn overrides_block_the_migration_until_the_file_has_them() -> Result<()> {
    let home = tempfile::tempdir()?;
    let (_zookeeper, connect) = Kafka::find_3()?.zookeeper(&home.path().join("zoo"))?;
    for (kafka, chroot) in [(Kafka::find_2()?, "two"), (Kafka::find_3()?, "three")] {
        check_release(&kafka, tempfile::tempdir()?.path(), &format!("{connect}/{chroot}"))?;
    }
    Ok(())
}
