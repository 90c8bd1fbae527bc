//! Runs `kastle dev` as a test harness would, including the script in `docs/guides/testing.md`.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use needs::wait::{Wait, block_on, eventually, require};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};

const KASTLE: &str = env!("CARGO_BIN_EXE_kastle");
const PAGE: &str = include_str!("../../../docs/guides/testing.md");
const DEV: &str = "dev --port 0 --json --exit-with-parent";

/// The working directory and the temporary directory of a test's processes.
struct Sandbox(TempDir);

impl Sandbox {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a directory"))
    }

    fn command(&self, program: &str, words: &str) -> Command {
        let bin = Path::new(KASTLE).parent().expect("a directory");
        let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap_or_default());
        let mut command = Command::new(program);
        command
            .args(words.split_whitespace())
            .current_dir(&self.0)
            .env("TMPDIR", self.0.path())
            .env("PATH", path);
        command
    }

    fn run(&self, program: &str, words: &str) {
        assert!(self.command(program, words).status().expect("it starts").success(), "{program} {words}");
    }

    fn start(&self, options: &str) -> DevProcess {
        let cluster = DevProcess::spawn(&mut self.command(KASTLE, &format!("{DEV} {options}")));
        assert!(cluster.ready.is_object(), "{options}: no line of JSON");
        cluster
    }

    fn assert_refused(&self, options: &str, status: i32, cause: &str) {
        let mut cluster =
            DevProcess::spawn(self.command(KASTLE, &format!("{DEV} {options}")).stderr(Stdio::piped()));
        assert!(cluster.ready.is_null(), "{options} was accepted");
        let log = read_all(cluster.child.stderr.take().expect("piped"));
        assert!(log.contains(cause), "{options}: {log}");
        assert_eq!(cluster.child.wait().expect("it exits").code(), Some(status), "{options}: {log}");
    }

    fn assert_empty(&self) {
        let left: Vec<_> = fs::read_dir(&self.0).expect("readable").collect();
        assert!(left.is_empty(), "{left:?}");
    }
}

/// A `kastle dev` process that is killed on drop.
struct DevProcess {
    child: Child,
    stdout: BufReader<ChildStdout>,
    /// The first line of stdout, or null if that is not JSON.
    ready: Value,
}

impl DevProcess {
    fn spawn(command: &mut Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().expect("it starts");
        let (mut stdout, mut line) = (BufReader::new(child.stdout.take().expect("piped")), String::new());
        stdout.read_line(&mut line).expect("readable");
        Self { child, stdout, ready: serde_json::from_str(&line).unwrap_or_default() }
    }

    fn field(&self, name: &str) -> &str {
        self.ready[name].as_str().expect("a string")
    }

    fn produce(&self, lines: &str) {
        client(self.field("bootstrap_servers"), "produce orders", lines);
    }

    fn consume(&self) -> String {
        client(self.field("bootstrap_servers"), "consume orders --from-beginning --exit-at-end", "")
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("it runs");
    }

    fn stop(self) {
        self.signal(Signal::TERM);
        self.wait();
    }

    fn wait(mut self) {
        assert_eq!(read_all(&mut self.stdout), "", "stdout has only one line");
        assert!(self.child.wait().expect("it exits").success());
    }
}

impl Drop for DevProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn client(servers: &str, words: &str, input: &str) -> String {
    let mut command = Command::new(KASTLE);
    command.args(words.split(' ')).args(["--bootstrap-server", servers]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
    child.stdin.take().expect("piped").write_all(input.as_bytes()).expect("writable");
    let output = child.wait_with_output().expect("it exits");
    assert!(output.status.success(), "{words}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn read_all(reader: impl Read) -> String {
    std::io::read_to_string(reader).expect("readable")
}

fn block(language: &str) -> &'static str {
    PAGE.split("```").find_map(|block| block.strip_prefix(language)).expect("the page has the block")
}

#[test]
fn the_manuals_script_delivers_a_record_and_leaves_nothing_behind() {
    let sandbox = Sandbox::new();
    // The cluster shares the script's stderr, so this also waits for its exit.
    let output = sandbox.command("bash", "-c").arg(block("bash")).output().expect("bash starts");
    assert!(output.status.success() && output.stdout.ends_with(b"\n1 book\n"), "{output:?}");
    sandbox.assert_empty();
}

#[test]
fn every_node_has_the_topics_with_their_leaders_once_the_line_is_printed() {
    let sandbox = Sandbox::new();
    let cluster = sandbox.start("--nodes 3 --topic orders:5 --topic prices --set num.partitions=2");
    let servers: Vec<&str> = cluster.field("bootstrap_servers").split(',').collect();
    assert_eq!(servers.len(), 3);
    for (index, server) in servers.into_iter().enumerate() {
        assert_eq!(cluster.ready["nodes"][index], json!({"id": index + 1, "address": server}));
        let mut client = client::ClusterClient::new(server, &Default::default()).expect("an address");
        let topics = block_on(client.metadata(None, false)).expect("the node responds").topics;
        assert_eq!(topics.iter().map(|topic| topic.partitions.len()).collect::<Vec<_>>(), [5, 2]);
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        assert!(partitions.all(|it| it.leader_id.0 > 0 && it.replica_nodes.len() == 3));
    }
    let documented: Value = serde_json::from_str(block("json")).expect("JSON");
    let keys = |value: &Value| value.as_object().expect("an object").keys().cloned().collect::<Vec<_>>();
    assert_eq!(keys(&documented), keys(&cluster.ready));
    assert!(Path::new(cluster.field("data_dir")).join("node3/meta.properties").exists());
    cluster.stop();
    sandbox.assert_empty();
}

#[test]
fn the_schema_registry_takes_another_port_if_its_default_one_is_in_use() {
    // If this fails, another process has the port.
    let _taken = std::net::TcpListener::bind("127.0.0.1:8081");
    let (sandbox, port) = (Sandbox::new(), needs::ports::free_port().expect("a free port"));
    let cluster = DevProcess::spawn(
        &mut sandbox.command(KASTLE, &format!("dev --port {port} --json --exit-with-parent")),
    );
    let address = cluster.field("schema_registry_url").trim_start_matches("http://");
    assert_ne!(address, "127.0.0.1:8081");
    let mut stream = TcpStream::connect(address).expect("the registry listens");
    stream.write_all(b"GET /subjects HTTP/1.0\r\n\r\n").expect("writable");
    assert!(read_all(stream).ends_with("\r\n\r\n[]"));
}

#[test]
fn the_history_names_who_deleted_a_topic_and_the_open_console_is_no_warning() {
    let sandbox = Sandbox::new();
    let cluster = sandbox.start("--topic orders");
    let servers = cluster.field("bootstrap_servers");
    client(servers, "topics delete orders", "");
    assert_eq!(client(servers, "logs --search console.changes.enable", ""), "");
    let address = cluster.field("console_url").trim_start_matches("http://").trim_end_matches('/');
    // The audit log is written after the response.
    let audited = eventually(Wait::secs(120).every_ms(100), || {
        let mut stream = TcpStream::connect(address).expect("the console listens");
        stream
            .write_all(b"GET /api/v1/history?topic=orders HTTP/1.0\r\nHost: localhost\r\n\r\n")
            .expect("writable");
        require(read_all(stream).contains("User:ANONYMOUS"), "the history has the principal")
    });
    audited.expect("the deletion is audited");
}

#[test]
fn instances_start_at_once_and_outlive_the_threads_that_spawned_them() {
    let sandbox = Sandbox::new();
    let clusters = std::thread::scope(|scope| {
        [(); 6]
            .map(|()| scope.spawn(|| sandbox.start("--topic orders")))
            .map(|it| it.join().expect("started"))
    });
    for cluster in clusters {
        cluster.produce("one\n");
        assert_eq!(cluster.consume(), "one\n");
        let console = cluster.field("console_url").trim_start_matches("http://").trim_end_matches('/');
        let mut stream = TcpStream::connect(console).expect("the console listens");
        write!(stream, "GET / HTTP/1.1\r\nHost: {console}\r\nConnection: close\r\n\r\n").expect("writable");
        assert!(read_all(stream).starts_with("HTTP/1.1 200"));
    }
}

#[test]
fn a_killed_parent_stops_the_cluster_and_its_data_is_removed() {
    let sandbox = Sandbox::new();
    let mut parent = DevProcess::spawn(sandbox.command("sh", "-c").arg(format!("kastle {DEV} & wait")));
    assert!(Path::new(parent.field("data_dir")).exists());
    parent.child.kill().expect("it runs");
    assert_eq!(read_all(&mut parent.stdout), "");
    sandbox.assert_empty();
}

#[test]
fn invalid_options_are_explained_and_leave_no_directory() {
    let sandbox = Sandbox::new();
    for (options, status, cause) in [
        ("--data data --set num.partitons=2", 2, "did you mean num.partitions?"),
        ("--set num.partitions=many", 2, "--set: num.partitions=many"),
        ("--set num.partitions", 2, "write --set KEY=VALUE"),
        ("--set log.dirs=data", 2, "use --data"),
        ("--set metadata.log.dir=data", 2, "use --data"),
        ("--set offsets.topic.replication.factor=3", 2, "raise --nodes"),
        (
            "--nodes 3 --set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            2,
            "super.users",
        ),
        ("--data a,b", 2, "comma"),
        ("--nodes 0", 2, "--nodes"),
        ("--topic orders:0", 2, "positive number"),
        ("--topic a/b", 2, "--topic"),
        ("--topic __consumer_offsets", 1, "internal topic"),
        ("--topic a.b --topic a_b", 1, "collides"),
    ] {
        sandbox.assert_refused(options, status, cause);
        sandbox.assert_empty();
    }
}

#[test]
fn records_survive_a_stop_a_kill_and_mistaken_starts() {
    let (sandbox, options) = (Sandbox::new(), "--data data --nodes 3 --topic orders:1");
    let cluster = sandbox.start(options);
    cluster.produce("one\n");
    sandbox.assert_refused(options, 1, "in use");
    cluster.stop();
    sandbox.assert_refused("--data data", 1, "created with --nodes 3");
    sandbox.assert_refused("--data data/node1", 1, "not a single development node");
    sandbox.assert_refused("--data data/node1/run-2", 1, "inside the log directory of another node");
    sandbox.assert_refused("--data .", 1, "has the data of a node");
    sandbox.start(options).produce("two\n");
    let cluster = sandbox.start(options);
    cluster.produce("three\n");
    assert_eq!(cluster.consume(), "one\ntwo\nthree\n");
}

#[test]
fn a_topic_with_another_partition_count_is_served_with_a_warning() {
    let sandbox = Sandbox::new();
    sandbox.start("--data data --topic orders").produce("one\n");
    let log = sandbox.0.path().join("log");
    let mut command = sandbox.command(KASTLE, &format!("{DEV} --data data --topic orders:6"));
    let cluster = DevProcess::spawn(command.stderr(fs::File::create(&log).expect("writable")));
    assert_eq!(cluster.consume(), "one\n");
    assert!(fs::read_to_string(log).expect("readable").contains("partition count of 1 instead of 6"));
}

#[test]
fn a_forgotten_retention_setting_refuses_the_start() {
    let (sandbox, options) = (Sandbox::new(), "--data data --topic orders --set log.retention.ms=-1");
    sandbox.start("--data data").stop();
    sandbox.start(options).produce("one\n");
    sandbox.assert_refused("--data data", 1, "--set log.retention.ms");
    assert_eq!(sandbox.start(options).consume(), "one\n");
}

#[test]
fn unmarked_directories_that_earlier_releases_accepted_are_opened() {
    let sandbox = Sandbox::new();
    sandbox.run("mkdir", "-p data/.git");
    let cluster = sandbox.start("--data data --topic orders");
    cluster.produce("one\n");
    // This makes the quorum dynamic.
    client(cluster.field("bootstrap_servers"), "features upgrade --release-version 4.4", "");
    cluster.stop();
    sandbox.run("rm", "data/kastle-dev.json");
    assert_eq!(sandbox.start("--data data").consume(), "one\n");
}

#[test]
fn data_that_may_be_of_a_configured_node_is_refused_or_retained() {
    let sandbox = Sandbox::new();
    let is_unlimited = || {
        let cluster = sandbox.start("--data data --topic orders");
        let configs = client(cluster.field("bootstrap_servers"), "configs describe --topic orders --all", "");
        cluster.stop();
        configs.lines().any(|line| line.split_whitespace().skip(1).take(2).eq(["retention.ms", "-1"]))
    };
    assert!(!is_unlimited());
    sandbox.run("rm", "data/kastle-dev.json");
    assert!(is_unlimited() && is_unlimited());
    sandbox.run("mkdir", "-p new-disk unformatted/orders-0");
    sandbox.run("cp", "data/meta.properties data/bootstrap.checkpoint new-disk");
    sandbox.assert_refused("--data new-disk", 1, "not a single development node");
    sandbox.assert_refused("--data unformatted", 1, "may be a partition");
    assert!(!sandbox.0.path().join("new-disk/kastle-dev.json").exists());
}

#[test]
fn an_interrupted_first_start_is_completed() {
    let (sandbox, options) = (Sandbox::new(), "--data data --nodes 3 --topic orders");
    sandbox.run("mkdir", "data");
    sandbox.run("touch", "data/node2");
    sandbox.assert_refused(options, 1, "cannot format");
    assert!(sandbox.0.path().join("data/node1/meta.properties").exists());
    sandbox.run("rm", "data/node2");
    sandbox.start(options).produce("one\n");
}

/// The archive is the directory of version 0.3's `kastle dev --data data`, with one record in `orders`.
#[test]
fn a_directory_of_the_earlier_release_opens_as_one_node() {
    let sandbox = Sandbox::new();
    fs::write(sandbox.0.path().join("data.tar.gz"), include_bytes!("dev-0.3.tar.gz")).expect("writable");
    sandbox.run("tar", "xzf data.tar.gz");
    sandbox.assert_refused("--data data --nodes 3", 1, "created with --nodes 1");
    assert_eq!(sandbox.start("--data data --topic orders").consume(), "one\n");
}

#[test]
fn the_directory_of_a_configured_node_is_left_unchanged() {
    let sandbox = Sandbox::new();
    let archive = include_bytes!("../../../tests/cluster/tests/short/released-2.tar.gz");
    fs::write(sandbox.0.path().join("data.tar.gz"), archive).expect("writable");
    sandbox.run("tar", "xzf data.tar.gz");
    sandbox.run("cp", "-R data before");
    sandbox.assert_refused("--data data", 1, "kastle start");
    sandbox.run("diff", "-r data before");
}

#[test]
fn a_stop_or_a_closed_terminal_replicates_the_records_that_only_the_leader_acknowledged() {
    // The tests themselves may run under `nohup`, and a child inherits an ignored signal but not a handler.
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let _handler = runtime.block_on(async { signal(SignalKind::hangup()) }).expect("a handler");
    for signals in [&[Signal::TERM][..], &[Signal::HUP, Signal::HUP]] {
        let sandbox = Sandbox::new();
        // The follower fetches one batch every 500 ms.
        let slow = "--set replica.fetch.max.bytes=1 --set replica.fetch.min.bytes=1000000";
        let cluster = sandbox.start(&format!("--data data --nodes 2 --topic orders {slow}"));
        for _ in 0..5 {
            client(cluster.field("bootstrap_servers"), "produce orders --acks 1", "one\n");
        }
        signals.iter().for_each(|signal| cluster.signal(*signal));
        cluster.wait();
        let segment = "orders-0/00000000000000000000.log";
        sandbox.run("cmp", &format!("data/node1/{segment} data/node2/{segment}"));
    }
}

#[test]
fn a_cluster_under_nohup_outlives_its_terminal() {
    let sandbox = Sandbox::new();
    let cluster = DevProcess::spawn(&mut sandbox.command("nohup", &format!("kastle {DEV} --topic orders")));
    cluster.signal(Signal::HUP);
    cluster.produce("one\n");
    assert_eq!(cluster.consume(), "one\n");
}
