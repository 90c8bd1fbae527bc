//! Clusters with the console enabled, with or without authentication.
//!
//! Invariant: no node outlives the test process, although the shared clusters are statics and are never dropped.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;

use anyhow::{Context, Result, ensure};
use cluster::{Node, binary, free_port, free_ports, run};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::api::Api;
use crate::eventually;

/// A SCRAM-SHA-256 user of the secured cluster.
#[derive(Clone, Copy, Debug)]
pub struct User {
    /// The name, without `User:`.
    pub name: &'static str,
    /// The password.
    pub password: &'static str,
}

/// The super user.
pub const ADMIN: User = User { name: "admin", password: "admin-secret" };
/// A user who may only describe and read the topics and groups whose names start with `public-`.
pub const RESTRICTED: User = User { name: "reader", password: "reader-secret" };

const CLUSTER_ID: &str = "q1Sh-9_ISia_zwGINzRvyQ";

/// Waits until its standard input closes, which happens however the test process ends, and then cleans up.
const WATCHDOG: &str = r#"trap '' INT TERM HUP; read -r _; dir=$1; shift; kill -9 "$@"; rm -rf "$dir" || { sleep 1; rm -rf "$dir"; }"#;

/// The security configuration of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// No authentication and no authorizer.
    Open,
    /// SASL/SCRAM, the standard authorizer and the audit log.
    Secured,
}

/// Returns the shared three-node cluster without authentication, and starts it at the first call.
pub fn open() -> &'static TestCluster {
    static CLUSTER: LazyLock<TestCluster> =
        LazyLock::new(|| TestCluster::start(Mode::Open, 3, &[]).expect("the open cluster starts"));
    &CLUSTER
}

/// Returns the shared three-node cluster with authentication, and starts it at the first call.
pub fn secured() -> &'static TestCluster {
    static CLUSTER: LazyLock<TestCluster> =
        LazyLock::new(|| TestCluster::start(Mode::Secured, 3, &[]).expect("the secured cluster starts"));
    &CLUSTER
}

/// A running cluster of combined nodes.
pub struct TestCluster {
    /// Its security configuration.
    pub mode: Mode,
    /// The nodes, ordered by ID from 1. The watchdog does not know the process of a restarted node.
    pub nodes: Vec<Node>,
    /// The port of `console.schema.registry.url`. Nothing listens there until a browser script does.
    pub registry_port: u16,
    http_ports: Vec<u16>,
    watchdog: Option<Child>,
    dir: TempDir,
}

impl TestCluster {
    /// Starts a cluster for a test that stops nodes or needs other `settings`. In those, `{id}` is the node ID,
    /// `{dir}` the cluster's directory, and `{listeners}` the usual listeners.
    pub fn start(mode: Mode, size: i32, settings: &[&str]) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let nodes = (1..=size).map(|id| Node::new(id, dir.path())).collect::<Result<Vec<_>>>()?;
        let http_ports = nodes.iter().map(|_| free_port()).collect::<Result<_>>()?;
        let mut cluster = Self { mode, nodes, registry_port: free_port()?, http_ports, watchdog: None, dir };
        for node in &cluster.nodes {
            fs::write(node.config(), cluster.properties(node, settings))?;
            cluster.format(node)?;
        }
        cluster.nodes.iter_mut().try_for_each(Node::spawn)?;
        cluster.watchdog = Some(cluster.spawn_watchdog()?);
        cluster.nodes.iter_mut().try_for_each(Node::await_serving)?;
        if mode == Mode::Secured {
            let client = format!(
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={}\n",
                admin_jaas()
            );
            fs::write(cluster.admin_config(), client)?;
            for resource in ["--topic", "--group"] {
                let acl = [
                    "acls",
                    "add",
                    RESTRICTED.name,
                    "--allow",
                    "Describe,Read",
                    "--prefix",
                    resource,
                    "public-",
                ];
                eventually(|| cluster.kastle(&acl))?;
            }
        }
        Ok(cluster)
    }

    /// Returns the value for a client's `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        let addresses: Vec<_> =
            self.nodes.iter().map(|node| format!("127.0.0.1:{}", node.client_port)).collect();
        addresses.join(",")
    }

    /// Returns `HOST:PORT` of the console of node `id`.
    pub fn http_address(&self, id: i32) -> String {
        format!("127.0.0.1:{}", self.http_ports[id as usize - 1])
    }

    /// Returns the cluster's directory. The audit log of node N is `auditN.log` in it.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns an API client for node 1, logged in as [`ADMIN`] if the cluster is secured.
    pub fn api(&self) -> Result<Api> {
        self.api_as(1, ADMIN)
    }

    /// Returns an API client for node `id`, logged in as `user` if the cluster is secured.
    pub fn api_as(&self, id: i32, user: User) -> Result<Api> {
        let mut api = Api::new(self.http_address(id));
        if self.mode == Mode::Secured {
            api.log_in(user.name, user.password)?;
        }
        Ok(api)
    }

    /// Runs a `kastle` command against the cluster, as [`ADMIN`] if it is secured. Returns its standard output.
    pub fn kastle(&self, arguments: &[&str]) -> Result<String> {
        self.kastle_with_input(arguments, b"")
    }

    /// Like [`Self::kastle`], with standard input.
    pub fn kastle_with_input(&self, arguments: &[&str], input: &[u8]) -> Result<String> {
        let mut file = tempfile::NamedTempFile::new_in(self.dir())?;
        file.write_all(input)?;
        let mut command = Command::new(binary()?);
        command.args(arguments).env("KASTLE_BOOTSTRAP_SERVER", self.bootstrap()).stdin(file.reopen()?);
        if self.mode == Mode::Secured {
            command.env("KASTLE_COMMAND_CONFIG", self.admin_config());
        }
        let output = command.output()?;
        ensure!(output.status.success(), "kastle {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Returns the description that `browser/harness.js` reads.
    pub fn describe(&self) -> Result<Value> {
        let user = |user: User| json!({ "name": user.name, "password": user.password });
        let urls: Vec<_> =
            self.nodes.iter().map(|node| format!("http://{}/", self.http_address(node.id))).collect();
        Ok(json!({
            "mode": if self.mode == Mode::Open { "open" } else { "secured" },
            "urls": urls,
            "bootstrap": self.bootstrap(),
            "binary": binary()?,
            "dir": self.dir(),
            "adminConfig": (self.mode == Mode::Secured).then(|| self.admin_config()),
            "admin": user(ADMIN),
            "restricted": user(RESTRICTED),
            "registryPort": self.registry_port,
            "sparePorts": free_ports::<3>()?,
        }))
    }

    fn admin_config(&self) -> PathBuf {
        self.dir().join("admin.properties")
    }

    fn format(&self, node: &Node) -> Result<()> {
        let config = node.config().to_str().context("the path is not UTF-8")?;
        let users = [ADMIN, RESTRICTED]
            .map(|user| format!("SCRAM-SHA-256=[name={},password={}]", user.name, user.password));
        let mut arguments = vec!["storage", "format", "--cluster-id", CLUSTER_ID, "--config", config];
        if self.mode == Mode::Secured {
            arguments.extend(users.iter().flat_map(|user| ["--add-scram", user.as_str()]));
        }
        run(&arguments).map(drop)
    }

    fn spawn_watchdog(&self) -> Result<Child> {
        let pids = self.nodes.iter().filter_map(Node::pid).map(|pid| pid.to_string());
        let mut command = Command::new("sh");
        command.args(["-c", WATCHDOG, "sh"]).arg(self.dir()).args(pids);
        Ok(command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?)
    }

    fn properties(&self, node: &Node, settings: &[&str]) -> String {
        let voters: Vec<_> =
            self.nodes.iter().map(|node| format!("{}@127.0.0.1:{}", node.id, node.controller_port)).collect();
        let protocol = if self.mode == Mode::Open { "PLAINTEXT" } else { "SASL_PLAINTEXT" };
        let replicas = self.nodes.len().min(3);
        // The long session keeps a stalled node from being fenced, and few internal partitions save CPU time.
        let mut text = format!(
            "process.roles=broker,controller\nnode.id={{id}}\nlog.dirs={{dir}}/data{{id}}\n\
             controller.quorum.voters={}\ncontroller.listener.names=CONTROLLER\ninter.broker.listener.name=CLIENTS\n\
             listeners={{listeners}}\n\
             listener.security.protocol.map=CLIENTS:{protocol},CONTROLLER:{protocol}\n\
             http.listener={}\nconsole.schema.registry.url=http://127.0.0.1:{}\n\
             default.replication.factor={replicas}\nmin.insync.replicas={}\n\
             broker.session.timeout.ms=60000\ngroup.initial.rebalance.delay.ms=0\n\
             offsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=3\n\
             share.coordinator.state.topic.num.partitions=3\n",
            voters.join(","),
            self.http_address(node.id),
            self.registry_port,
            replicas.div_ceil(2),
        );
        for topic in ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
            text += &format!("{topic}.replication.factor={replicas}\n");
        }
        text += "transaction.state.log.min.isr=1\nshare.coordinator.state.topic.min.isr=1\n";
        if self.mode == Mode::Secured {
            text += "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512\n\
                     sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\nsasl.mechanism.controller.protocol=SCRAM-SHA-256\n\
                     authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                     super.users=User:admin\ndelegation.token.secret.key=token-secret\naudit.log.file={dir}/audit{id}.log\n";
            for listener in ["clients", "controller"] {
                text +=
                    &format!("listener.name.{listener}.scram-sha-256.sasl.jaas.config={}\n", admin_jaas());
            }
        }
        text += &settings.join("\n");
        let listeners = format!(
            "CLIENTS://127.0.0.1:{},CONTROLLER://127.0.0.1:{}",
            node.client_port, node.controller_port
        );
        text.replace("{listeners}", &listeners)
            .replace("{id}", &node.id.to_string())
            .replace("{dir}", &self.dir().to_string_lossy())
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        // The nodes stop themselves when dropped, and the watchdog must not signal process IDs that are free again.
        if let Some(watchdog) = &mut self.watchdog {
            let _ = watchdog.kill();
            let _ = watchdog.wait();
        }
    }
}

fn admin_jaas() -> String {
    let User { name, password } = ADMIN;
    format!(
        r#"org.apache.kafka.common.security.scram.ScramLoginModule required username="{name}" password="{password}";"#
    )
}
