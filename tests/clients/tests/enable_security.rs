//! Rolling restarts move a running cluster from plaintext to TLS, SASL and ACLs and rotate its certificates
//! while clients produce, as described in `docs/operations/security.md`.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Child, Stdio};

use anyhow::{Context, Result, ensure};
use cluster::{Node, certify, create_ca, free_ports, run};
use kastle_clients::{Client, python};

/// The stages of the rollout. Nodes at adjacent stages can still connect to each other.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Stage {
    Plain,
    /// A secured listener exists next to each plaintext one.
    BothOpen,
    /// The nodes use the secured listeners for inter-node traffic.
    BothUsed,
    Secured,
}

/// A node's ports: plaintext client, plaintext controller, secured client and secured controller.
type Ports = [u16; 4];

struct RollingCluster {
    dir: tempfile::TempDir,
    ports: Vec<Ports>,
    nodes: Vec<Node>,
}

fn node_config(dir: &Path, ports: &[Ports], index: usize, step: Stage) -> String {
    let (open, secured) = (step < Stage::Secured, step > Stage::Plain);
    let is_used = step > Stage::BothOpen;
    let [clients, controllers, safe_clients, safe_controllers] = ports[index];
    let mut listeners = Vec::new();
    if open {
        listeners.push(format!("OPEN://localhost:{clients},VOTERS://localhost:{controllers}"));
    }
    if secured {
        listeners.push(format!("SAFE://localhost:{safe_clients},SAFE_VOTERS://localhost:{safe_controllers}"));
    }
    let voters =
        (1..).zip(ports).map(|(id, ports)| format!("{id}@localhost:{}", ports[if is_used { 3 } else { 1 }]));
    let controllers = match step {
        Stage::Plain => "VOTERS",
        Stage::BothOpen => "VOTERS,SAFE_VOTERS",
        Stage::BothUsed => "SAFE_VOTERS,VOTERS",
        Stage::Secured => "SAFE_VOTERS",
    };
    let (id, dir_path) = (index + 1, dir.display());
    let mut text = format!(
        "process.roles=broker,controller\nnode.id={id}\nlog.dirs={dir_path}/d{id}\nmin.insync.replicas=2\n\
         default.replication.factor=3\nlisteners={}\ncontroller.quorum.voters={}\n\
         controller.listener.names={controllers}\ninter.broker.listener.name={}\n\
         listener.security.protocol.map=OPEN:PLAINTEXT,VOTERS:PLAINTEXT,SAFE:SASL_SSL,SAFE_VOTERS:SASL_SSL\n",
        listeners.join(","),
        voters.collect::<Vec<_>>().join(","),
        if is_used { "SAFE" } else { "OPEN" },
    );
    if secured {
        text += &format!(
            "ssl.keystore.location={dir_path}/node.pem\nssl.truststore.location={dir_path}/ca.pem\n\
             sasl.enabled.mechanisms=SCRAM-SHA-256\nsasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\n\
             sasl.mechanism.controller.protocol=SCRAM-SHA-256\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:admin{}\n",
            if open { ";User:ANONYMOUS" } else { "" }
        );
        for listener in ["safe", "safe_voters"] {
            text += &format!(
                "listener.name.{listener}.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.\
                 ScramLoginModule required username=\"admin\" password=\"adm1n\";\n"
            );
        }
    }
    text
}

impl RollingCluster {
    fn start() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        create_ca(dir.path())?;
        let ports: Vec<Ports> = (0..3).map(|_| free_ports()).collect::<Result<_>>()?;
        let mut nodes = Vec::new();
        for index in 0..3 {
            let config = dir.path().join(format!("n{index}.properties"));
            std::fs::write(&config, node_config(dir.path(), &ports, index, Stage::Plain))?;
            run(&["storage", "format", "-t", "AAAAAAAAQACAAAAAAAAAAA", "-c", &config.display().to_string()])?;
            nodes.push(Node::from_config(i32::try_from(index)? + 1, config, ports[index][0]));
        }
        nodes.iter_mut().try_for_each(Node::spawn)?;
        nodes.iter_mut().try_for_each(Node::await_serving)?;
        Ok(Self { dir, ports, nodes })
    }

    fn server(&self, listener: usize) -> String {
        let all = self.ports.iter().map(|ports| format!("localhost:{}", ports[listener]));
        all.collect::<Vec<_>>().join(",")
    }

    /// Restarts the nodes one at a time with the configuration of `step`.
    fn roll(&mut self, step: Stage) -> Result<()> {
        for index in 0..self.nodes.len() {
            let status = self.nodes[index].stop()?;
            ensure!(status.success(), "{}", self.nodes[index].log());
            std::fs::write(
                self.nodes[index].config(),
                node_config(self.dir.path(), &self.ports, index, step),
            )?;
            self.nodes[index].start()?;
        }
        Ok(())
    }
}

/// Stops a producer and returns the values that were acknowledged.
fn stop_writer(mut writer: Child) -> Result<Vec<String>> {
    drop(writer.stdin.take());
    let output = writer.wait_with_output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    lines(output.stdout)
}

fn lines(output: Vec<u8>) -> Result<Vec<String>> {
    Ok(String::from_utf8(output)?.lines().map(str::to_owned).collect())
}

#[test]
#[ignore = "needs openssl and confluent-kafka (apt-get install openssl; pip install confluent-kafka); run with --include-ignored"]
fn security_is_enabled_by_rolling_restarts_without_data_loss() -> Result<()> {
    let python = python()?;
    let mut rolling = RollingCluster::start()?;
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/python/steady.py");
    let write = |python: &Client, args: &[&str]| {
        let mut command = python.command(&[&[script, "write"], args].concat());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()
    };
    let (open, secured_servers) = (rolling.server(0), rolling.server(2));
    let ca = rolling.dir.path().join("ca.pem");
    let secured_args =
        [secured_servers.as_str(), "t", ca.to_str().context("a UTF-8 path")?, "admin", "adm1n"];
    run(&["topics", "create", "t", "--partitions", "6", "--bootstrap-server", &open])?;
    let kastle = Client::find(cluster::binary()?, &["--version"], "build it")?;
    kastle.run(&["users", "set", "admin", "--bootstrap-server", &open], b"adm1n\n")?;
    let before = write(&python, &[&open, "t"])?;
    rolling.roll(Stage::BothOpen)?;
    let after = write(&python, &secured_args)?;
    rolling.roll(Stage::BothUsed)?;
    let mut acknowledged = stop_writer(before)?;
    rolling.roll(Stage::Secured)?;
    certify(rolling.dir.path())?;
    rolling.roll(Stage::Secured)?;
    acknowledged.extend(stop_writer(after)?);
    let read = lines(python.run(&[&[script, "read"], &secured_args[..]].concat(), b"")?)?;
    let count = read.len();
    let read: BTreeSet<String> = read.into_iter().collect();
    ensure!(read.len() == count, "{} records are duplicated", count - read.len());
    let lost: Vec<&String> = acknowledged.iter().filter(|value| !read.contains(*value)).collect();
    ensure!(
        lost.is_empty() && acknowledged.len() > 1_000,
        "{} acknowledged, lost: {lost:?}",
        acknowledged.len()
    );
    Ok(())
}
