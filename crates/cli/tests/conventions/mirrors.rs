//! Runs the commands of `docs/guides/mirroring.md`, and mirrors sources that require authentication.

use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};

use super::{await_output, check, kastle, page};
use crate::support::{FORMAT, Node, TestSite, run};

const PAGE: &str = include_str!("../../../../docs/guides/mirroring.md");
const SETTINGS: &str = "offsets.topic.replication.factor=1\noffsets.topic.num.partitions=1\ngroup.initial.rebalance.delay.ms=0\n";

/// Starts a node. A source needs a cluster ID of its own.
fn start(site: &TestSite, protocols: &[&str], settings: &str, is_source: bool) -> Node {
    site.configure(protocols, &format!("{SETTINGS}{settings}"));
    site.succeed(&if is_source { FORMAT.replace("JEXY", "SRCE") } else { FORMAT.to_owned() });
    site.start("error")
}

fn produce(site: &TestSite, topic: &str, lines: &str) {
    site.succeed(&format!("topics create {topic}"));
    check(run(&mut site.command(&format!("produce {topic}")), lines), 0, "acknowledged");
}

#[test]
fn the_page_shows_the_actual_output() {
    let (source, site) = (TestSite::new(), TestSite::new());
    let _nodes = [start(&source, &[], "", true), start(&site, &[], "", false)];
    produce(&source, "orders", "first\nsecond\n");
    produce(&source, "payments", "paid\n");
    source.succeed("consume orders --group billing --from-beginning --max 1");
    let page = PAGE
        .replace(":19092", &format!(":{}", source.ports[1]))
        .replace(":9092", &format!(":{}", site.ports[1]));
    let (_, file) = page.split_once("```properties\n").expect("the page has a file");
    site.write("source.properties", file.split("```").next().expect("the block ends"));
    let binaries = Path::new(env!("CARGO_BIN_EXE_kastle")).parent().expect("a directory");
    for step in page::steps(&page) {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("exec 2>&1; {}", step.command)]).current_dir(site.path(""));
        shell
            .env_clear()
            .env("PATH", binaries)
            .env("KASTLE_BOOTSTRAP_SERVER", format!("localhost:{}", site.ports[1]));
        assert_eq!(step.difference(&run(&mut shell, "").1), None);
    }
}

#[test]
#[ignore = "needs openssl"]
fn the_brokers_need_none_of_the_commands_files_and_show_no_secret() {
    let (source, site) = (TestSite::new(), TestSite::new());
    ["server", "client"].into_iter().for_each(|name| source.certificate(name));
    let security = "ssl.keystore.type=PEM\nssl.keystore.location=server.pem\nssl.truststore.type=PEM\nssl.truststore.location=client.crt\n\
                    listener.name.sasl_ssl.ssl.client.auth=required\nsasl.enabled.mechanisms=SCRAM-SHA-512";
    let _nodes = [start(&source, &["SASL_SSL"], security, true), start(&site, &[], "", false)];
    check(run(&mut source.command("users set mirror"), "s3cret-word\n"), 0, "mirror");
    produce(&source, "orders", "first\n");
    let (ca, identity) = (source.path("server.crt"), source.path("client.pem"));
    let settings = format!(
        "bootstrap.servers=localhost:{}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=mirror password=\"s3cret-word\";\n\
         ssl.truststore.type=PEM\nssl.truststore.location={}\nssl.keystore.type=PEM\nssl.keystore.location={}\n",
        source.ports[2],
        ca.display(),
        identity.display()
    );
    site.write("wrong.properties", &settings.replace("s3cret-word", "wrong-word"));
    let denied =
        check(kastle(&site, "mirrors create m --source-config wrong.properties"), 1, "cannot use the source");
    site.write("source.properties", &settings);
    site.succeed("mirrors create m --source-config source.properties");
    [ca, identity].into_iter().for_each(|file| std::fs::remove_file(file).expect("it exists"));
    site.succeed("mirrors alter m --rate 1MB/s");
    await_output(&site, "consume orders --from-beginning --exit-at-end", "first");
    site.succeed("mirrors verify m");
    let dump = "log dump data/__cluster_metadata-0/00000000000000000000.log";
    let shown = ["mirrors describe m --json", "mirrors list", "metadata history", "logs", dump]
        .map(|it| site.succeed(it))
        .concat()
        + &denied;
    assert!(
        shown.contains("[hidden]") && !shown.contains("-word") && !shown.contains("PRIVATE KEY"),
        "{shown}"
    );
}

#[test]
#[ignore = "needs openssl, and Python with botocore"]
fn aws_own_library_accepts_the_iam_login() {
    let (source, site) = (TestSite::new(), TestSite::new());
    source.certificate("server");
    let [_, plain, behind, login, _] = source.ports;
    let listeners = format!(
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,IAM:PLAINTEXT\n\
         advertised.listeners=PLAINTEXT://localhost:{plain},IAM://localhost:{login}"
    );
    let _source = start(&source, &["IAM"], &listeners, true);
    produce(&source, "orders", "first\n");
    let python = std::env::var_os("KASTLE_PYTHON").unwrap_or("python3".into());
    needs::program(python.as_ref(), &["-c", "import botocore"], "pip install botocore").expect("botocore");
    let mut mock = Command::new(python);
    mock.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/conventions/msk_login.py"))
        .args([login, behind].map(|it| it.to_string()));
    let mut mock = mock
        .arg(source.path("server.pem"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("Python runs");
    mock.stdout.as_mut().expect("piped").read_exact(&mut [0; 10]).expect("it listens");
    // As in AWS's documentation.
    let settings = format!(
        "bootstrap.servers=localhost:{login}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM\n\
         sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required;\n\
         sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler\n\
         ssl.truststore.type=PEM\nssl.truststore.location={}\n",
        source.path("server.crt").display()
    );
    site.write("msk.properties", &settings);
    site.configure(&[], SETTINGS);
    site.succeed(FORMAT);
    let start_with = |secret| {
        let mut command = site.command("start server.properties");
        command.envs([
            ("AWS_REGION", "eu-west-1"),
            ("AWS_ACCESS_KEY_ID", "key"),
            ("AWS_SECRET_ACCESS_KEY", secret),
        ]);
        site.try_start(
            command.envs([("AWS_SESSION_TOKEN", "session/token+="), ("AWS_EC2_METADATA_DISABLED", "true")]),
        )
        .0
    };
    let node = start_with("wrong-key");
    check(kastle(&site, "mirrors create m --source-config msk.properties"), 1, "rejected the OAuth token");
    drop(node);
    let _node = start_with("s3cret-key");
    site.succeed("mirrors create m --source-config msk.properties");
    await_output(&site, "consume orders --from-beginning --exit-at-end", "first");
    site.succeed("mirrors promote m --yes");
    drop(mock.stdin.take());
    mock.wait().expect("it ends");
}

#[test]
fn a_failback_keeps_older_records_and_a_failover_assigns_no_schema_id_again() {
    let (main, standby) = (TestSite::new(), TestSite::new());
    let settings = |site: &TestSite| format!("schema.registry.listener=127.0.0.1:{}", site.ports[2]);
    let _nodes =
        [start(&main, &[], &settings(&main), true), start(&standby, &[], &settings(&standby), false)];
    let register = |site: &TestSite, kind: &str| {
        run(&mut site.command(&format!("schemas register {kind} --type avro")), &format!("\"{kind}\""))
    };
    check(register(&main, "int"), 0, "with ID 1");
    produce(&main, "orders", "old\nnew\n");
    standby.succeed(&format!("mirrors create dr --source localhost:{} --wait", main.ports[1]));
    standby.succeed("mirrors pause dr");
    check(register(&main, "long"), 0, "with ID 2");
    standby.succeed("mirrors failover dr --yes");
    check(register(&standby, "string"), 0, "with ID 1000");
    standby.succeed("records delete orders --before-offset 1 --yes");
    main.succeed(&format!(
        "mirrors reverse back --source localhost:{} --topics orders --wait --yes",
        standby.ports[1]
    ));
    main.succeed("mirrors promote back --yes");
    assert!(main.succeed("consume orders --from-beginning --exit-at-end").starts_with("old\nnew\n"));
}

#[test]
fn no_group_skips_records_after_a_truncation_or_a_promotion() {
    let (source, site) = (TestSite::new(), TestSite::new());
    let shares = "share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1\nshare.coordinator.state.topic.num.partitions=1";
    let _nodes = [start(&source, &[], shares, true), start(&site, &[], shares, false)];
    produce(&source, "orders", "theirs\n");
    produce(&site, "orders", "a\nb\n");
    site.succeed("groups reset-offsets workers --type share --topic orders --to-latest --execute");
    let member = |arguments: &str| site.command(arguments).stdout(Stdio::null()).spawn().expect("it runs");
    site.succeed("topics create stop");
    let mut reader = member("consume orders stop --group readers --from-beginning --max 3 --timeout 60s");
    await_output(&site, "groups list", "Stable");
    let reverse =
        format!("mirrors reverse back --source localhost:{} --truncate --wait --yes", source.ports[1]);
    check(kastle(&site, &reverse), 1, "stop the members of group readers first");
    check(run(&mut site.command("produce stop"), "last\n"), 0, "acknowledged");
    reader.wait().expect("it ends");
    site.succeed("mirrors resume back --truncate --yes");
    assert!(site.succeed("consume orders --share-group workers --max 1 --timeout 60s").starts_with("theirs"));
    produce(&source, "jobs", "1\n");
    source.succeed("groups reset-offsets workers --type share --topic jobs --to-earliest --execute");
    site.succeed("mirrors alter back --topics orders,jobs");
    let mut worker = member("consume stop --share-group workers --timeout 60s");
    await_output(&site, "groups list", "Stable");
    await_output(&site, "consume jobs --from-beginning --exit-at-end", "1");
    check(
        kastle(&site, "mirrors promote back --yes --timeout 6s"),
        1,
        "share group 'workers' has members here",
    );
    worker.kill().and_then(|()| worker.wait()).expect("it ends");
}

#[test]
fn a_topic_is_copied_again_beside_its_old_copy() {
    let (source, site) = (TestSite::new(), TestSite::new());
    let _nodes = [start(&source, &[], "", true), start(&site, &[], "", false)];
    produce(&source, "orders", "old\n");
    site.succeed(&format!("mirrors create dr --source localhost:{} --wait", source.ports[1]));
    check(
        kastle(&site, "topics delete orders --yes"),
        1,
        "first run `kastle mirrors failover dr --topic orders`",
    );
    source.succeed("topics delete orders --yes");
    produce(&source, "orders", "new\n");
    for step in [
        "mirrors failover dr --topic orders --yes",
        "topics delete orders --yes",
        "topics restore orders --as orders-old --yes",
    ] {
        site.succeed(step);
    }
    await_output(&site, "consume orders --from-beginning --exit-at-end", "new");
    await_output(&site, "consume orders-old --from-beginning --exit-at-end", "old");
}
