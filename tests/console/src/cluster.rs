//! Clusters with the console enabled, with or without authentication.
//!
//! Invariant: no node outlives the test process, although the shared clusters are statics and are never dropped.

use std::fs;
use std::io::Write;
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;

use anyhow::{Result, ensure};
use cluster::{Cluster, ClusterSpec, Node, binary, free_ports};
use needs::wait::eventually;
use serde_json::{Value, json};

use crate::TIMEOUT;
use crate::api::Api;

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

/// A running [`Cluster`] with its consoles. The audit log of node N is `auditN.log` in its directory.
pub struct TestCluster {
    /// Its security configuration.
    pub mode: Mode,
    /// The watchdog does not know the process of a restarted node.
    watchdog: Child,
    cluster: Cluster,
}

impl TestCluster {
    /// Starts a cluster for a test that stops nodes or needs other `settings`. In those, `{id}` is the node ID,
    /// `{dir}` the cluster's directory, and `{listeners}` the usual listeners.
    pub fn start(mode: Mode, size: i32, settings: &[&str]) -> Result<Self> {
        let mut cluster = Cluster::prepare(spec(mode, size).with(&settings.join("\n")))?;
        cluster.format()?;
        cluster.nodes.iter_mut().try_for_each(Node::spawn)?;
        let mut cluster = Self { mode, watchdog: spawn_watchdog(&cluster)?, cluster };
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
                eventually(TIMEOUT, || cluster.kastle(&acl))?;
            }
        }
        Ok(cluster)
    }

    /// Returns `HOST:PORT` of the console of node `id`.
    pub fn http_address(&self, id: i32) -> String {
        format!("127.0.0.1:{}", self.nodes[id as usize - 1].client_port + 1)
    }

    /// Returns `HOST:PORT` of the schema registry of node `id`.
    pub fn registry_address(&self, id: i32) -> String {
        format!("127.0.0.1:{}", self.nodes[id as usize - 1].client_port + 2)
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
            "registryUrl": format!("http://{}/", self.registry_address(1)),
            "sparePorts": free_ports::<3>()?,
        }))
    }

    fn admin_config(&self) -> PathBuf {
        self.dir().join("admin.properties")
    }
}

impl Deref for TestCluster {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for TestCluster {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        // The nodes stop themselves when dropped, and the watchdog must not signal process IDs that are free again.
        let _ = self.watchdog.kill();
        let _ = self.watchdog.wait();
    }
}

fn spawn_watchdog(cluster: &Cluster) -> Result<Child> {
    let pids = cluster.nodes.iter().filter_map(Node::pid).map(|pid| pid.to_string());
    let mut command = Command::new("sh");
    command.args(["-c", WATCHDOG, "sh"]).arg(cluster.dir()).args(pids);
    Ok(command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?)
}

fn spec(mode: Mode, size: i32) -> ClusterSpec {
    let mut spec =
        ClusterSpec { id: Some(CLUSTER_ID), ..ClusterSpec::custom(size, "CLIENTS://127.0.0.1:{port}") };
    let protocol = if mode == Mode::Open { "PLAINTEXT" } else { "SASL_PLAINTEXT" };
    let replicas = size.min(3);
    // The long session keeps a stalled node from being fenced, and few internal partitions save CPU time.
    let mut text = format!(
        "inter.broker.listener.name=CLIENTS\n\
         listener.security.protocol.map=CLIENTS:{protocol},CONTROLLER:{protocol}\n\
         http.listener=127.0.0.1:{{port+1}}\nschema.registry.listener=127.0.0.1:{{port+2}}\n\
         default.replication.factor={replicas}\nmin.insync.replicas={}\n\
         broker.session.timeout.ms=60000\ngroup.initial.rebalance.delay.ms=0\n\
         offsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=3\n\
         share.coordinator.state.topic.num.partitions=3\n",
        (replicas + 1) / 2,
    );
    for topic in ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
        text += &format!("{topic}.replication.factor={replicas}\n");
    }
    text += "transaction.state.log.min.isr=1\nshare.coordinator.state.topic.min.isr=1\n";
    if mode == Mode::Secured {
        text += "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512\n\
                 sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\nsasl.mechanism.controller.protocol=SCRAM-SHA-256\n\
                 authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                 super.users=User:admin\ndelegation.token.secret.key=token-secret\naudit.log.file={dir}/audit{id}.log\n";
        for listener in ["clients", "controller"] {
            text += &format!("listener.name.{listener}.scram-sha-256.sasl.jaas.config={}\n", admin_jaas());
        }
        for User { name, password } in [ADMIN, RESTRICTED] {
            let user = format!("SCRAM-SHA-256=[name={name},password={password}]");
            spec.format_options.extend(["--add-scram".to_owned(), user]);
        }
    }
    spec.with(&text)
}

fn admin_jaas() -> String {
    let User { name, password } = ADMIN;
    format!(
        r#"org.apache.kafka.common.security.scram.ScramLoginModule required username="{name}" password="{password}";"#
    )
}
