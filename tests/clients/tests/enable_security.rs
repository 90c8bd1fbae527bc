//! Rolling restarts move a running cluster from plaintext to TLS, SASL and ACLs and rotate its certificates
//! while clients produce, as described in `docs/operations/security.md`.

use std::collections::BTreeSet;
use std::process::{Child, Stdio};

use anyhow::{Context, Result, ensure};
use cluster::{Cluster, ClusterSpec, Node, certify, create_ca, run};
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

/// Returns a node's ports: plaintext client, plaintext controller, secured client and secured controller.
fn ports(node: &Node) -> [u16; 4] {
    [node.client_port, node.controller_port, node.client_port + 1, node.controller_port + 1]
}

fn node_config(cluster: &Cluster, node: &Node, step: Stage) -> String {
    let (open, secured) = (step < Stage::Secured, step > Stage::Plain);
    let is_used = step > Stage::BothOpen;
    let [clients, controllers, safe_clients, safe_controllers] = ports(node);
    let mut listeners = Vec::new();
    if open {
        listeners.push(format!("OPEN://localhost:{clients},VOTERS://localhost:{controllers}"));
    }
    if secured {
        listeners.push(format!("SAFE://localhost:{safe_clients},SAFE_VOTERS://localhost:{safe_controllers}"));
    }
    let voters = cluster
        .nodes
        .iter()
        .map(|it| format!("{}@localhost:{}", it.id, ports(it)[if is_used { 3 } else { 1 }]));
    let controllers = match step {
        Stage::Plain => "VOTERS",
        Stage::BothOpen => "VOTERS,SAFE_VOTERS",
        Stage::BothUsed => "SAFE_VOTERS,VOTERS",
        Stage::Secured => "SAFE_VOTERS",
    };
    let (id, dir_path) = (node.id, cluster.dir().display());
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

fn start() -> Result<Cluster> {
    let mut cluster = Cluster::prepare(ClusterSpec::new(3))?;
    create_ca(cluster.dir())?;
    for node in &cluster.nodes {
        std::fs::write(node.config(), node_config(&cluster, node, Stage::Plain))?;
    }
    cluster.format()?;
    cluster.spawn_all()?;
    Ok(cluster)
}

fn server(cluster: &Cluster, listener: usize) -> String {
    let all = cluster.nodes.iter().map(|node| format!("localhost:{}", ports(node)[listener]));
    all.collect::<Vec<_>>().join(",")
}

/// Restarts the nodes one at a time with the configuration of `step`.
fn roll(cluster: &mut Cluster, step: Stage) -> Result<()> {
    for index in 0..cluster.nodes.len() {
        let config = node_config(cluster, &cluster.nodes[index], step);
        let node = &mut cluster.nodes[index];
        ensure!(node.stop()?.success(), "{}", node.log());
        std::fs::write(node.config(), config)?;
        node.start()?;
    }
    Ok(())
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
    let mut cluster = start()?;
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/python/steady.py");
    let write = |python: &Client, args: &[&str]| {
        let mut command = python.command(&[&[script, "write"], args].concat());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()
    };
    let (open, secured_servers) = (server(&cluster, 0), server(&cluster, 2));
    let ca = cluster.dir().join("ca.pem");
    let secured_args =
        [secured_servers.as_str(), "t", ca.to_str().context("a UTF-8 path")?, "admin", "adm1n"];
    run(&["topics", "create", "t", "--partitions", "6", "--bootstrap-server", &open])?;
    let kastle = Client::find(cluster::binary()?, &["--version"], "build it")?;
    kastle.run(&["users", "set", "admin", "--bootstrap-server", &open], b"adm1n\n")?;
    let before = write(&python, &[&open, "t"])?;
    roll(&mut cluster, Stage::BothOpen)?;
    let after = write(&python, &secured_args)?;
    roll(&mut cluster, Stage::BothUsed)?;
    let mut acknowledged = stop_writer(before)?;
    roll(&mut cluster, Stage::Secured)?;
    certify(cluster.dir())?;
    roll(&mut cluster, Stage::Secured)?;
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
