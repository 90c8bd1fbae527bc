//! A rolling upgrade of three nodes under the load of [`chaos`], which compares the commands of both releases.
//!
//! The reference is the output of a [`Script`] with the old binary on the old cluster. At every stage, both binaries run
//! that script against a node of each release. A mixed cluster has two stages: one with the active controller on an old
//! node, and one with it on a new node.

mod compare;
mod flags;
mod report;
mod runner;
mod script;

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use needs::wait::{Wait, block_on, eventually};

pub use self::report::UpgradeReport;
use self::report::{Combination, Comparison, Release};
use self::runner::{Runner, StepOutput};
pub use self::script::Script;
use self::script::Step;
use crate::binary::binary;
use crate::cluster::{Cluster, ClusterSpec, run_binary};
use crate::integrity::verify_logs;
use crate::node::Node;
use crate::scenarios::chaos::{self, Load};

/// The default script.
pub const SCRIPT: &str = include_str!("upgrade/script.txt");

const LOAD: Load = Load { records: 500, duration: Duration::from_secs(1), idempotent: true };
/// In this order, nodes 2 and 3 run different releases whenever the cluster is mixed. The script relies on that.
const UPGRADE_ORDER: [i32; 3] = [3, 1, 2];
/// One restart moves the active controller to the other release, unless another election follows.
const CONTROLLER_RESTARTS_MAX: usize = 10;

/// The listener `USERS` makes the console require a login, which it hands over to the other nodes. The long election
/// timeout keeps the active controller in place on a busy machine.
const SETTINGS: &str = r#"listeners={listeners},USERS://127.0.0.1:{port+1}
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT
sasl.enabled.mechanisms=PLAIN
listener.name.users.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="admin" user_guest="guest";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:admin
audit.log.file={dir}/audit{id}.log
http.listener=127.0.0.1:{port+2}
schema.registry.listener=127.0.0.1:{port+3}
offsets.topic.num.partitions=3
controller.quorum.election.timeout.ms=5000
group.initial.rebalance.delay.ms=0
auto.leader.rebalance.enable=false
log.retention.check.interval.ms=1000
balancer.window.ms=4000"#;
const GUEST: &str =
    "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=guest\nsasl.password=guest\n";

/// Upgrades a cluster from the binary `old` to this build.
pub fn run(old: &Path, script: &Script, progress: &dyn Fn(&str)) -> Result<UpgradeReport> {
    let new = std::path::absolute(binary()?)?;
    progress("comparing the flags");
    let old_flags = flags::list(old)?;
    let missing_flags = old_flags.difference(&flags::list(&new)?).cloned().collect();

    progress("starting the old release");
    let source = ClusterSpec::new(1)
        .with("http.listener=\noffsets.topic.num.partitions=1\noffsets.topic.replication.factor=1");
    let source = Cluster::start_release(source, Some(old))?;
    let mut cluster = chaos::start(ClusterSpec::new(3).with(SETTINGS), Some(old))?;
    fs::write(cluster.dir().join("guest.properties"), GUEST)?;
    let mut upgrade =
        Upgrade { old, new: &new, source, script, progress, reference: Vec::new(), comparisons: Vec::new() };
    let records = chaos::under_load(&mut cluster, LOAD, |cluster| upgrade.run(cluster))?;
    cluster.nodes.iter().try_for_each(verify_logs)?;
    Ok(UpgradeReport { flags: old_flags.len(), missing_flags, comparisons: upgrade.comparisons, records })
}

struct Upgrade<'a> {
    old: &'a Path,
    new: &'a Path,
    /// The source of the script's mirrors.
    source: Cluster,
    script: &'a Script,
    progress: &'a dyn Fn(&str),
    /// The outputs of the very first run of each section.
    reference: Vec<Vec<StepOutput>>,
    comparisons: Vec<Comparison>,
}

impl Upgrade<'_> {
    fn run(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.await_healthy(cluster)?;
        self.prepare(cluster, &self.script.setup)?;
        self.run_stage(cluster)?;
        for id in UPGRADE_ORDER {
            (self.progress)(&format!("upgrading node {id}"));
            cluster.node(id).release = None;
            cluster.node(id).restart()?;
            self.await_healthy(cluster)?;
            self.run_stage(cluster)?;
            if cluster.nodes.iter().any(|node| release(node) == Release::Old) {
                self.move_controller(cluster)?;
                self.run_stage(cluster)?;
            }
        }
        Ok(())
    }

    fn await_healthy(&self, cluster: &Cluster) -> Result<()> {
        let check = ["cluster", "check", "--bootstrap-server", &cluster.bootstrap()];
        eventually(Wait::secs(120), || run_binary(self.old, &check)).map(drop)
    }

    /// Moves the active controller to the other release. It stops last among the nodes of its own release, so that none
    /// of them can succeed it.
    fn move_controller(&self, cluster: &mut Cluster) -> Result<()> {
        let before = release(controller(cluster)?);
        for _ in 0..CONTROLLER_RESTARTS_MAX {
            let id = controller(cluster)?.id;
            (self.progress)(&format!("restarting the {before} nodes to move the active controller"));
            let mut nodes = Vec::from_iter(cluster.nodes.iter_mut().filter(|node| release(node) == before));
            nodes.sort_by_key(|node| node.id == id);
            nodes.into_iter().try_for_each(Node::stop_cleanly)?;
            cluster.spawn_all()?;
            self.await_healthy(cluster)?;
            if release(controller(cluster)?) != before {
                return Ok(());
            }
        }
        bail!(
            "the active controller still runs the {before} release after {CONTROLLER_RESTARTS_MAX} restarts"
        )
    }

    /// Runs steps whose output is not compared.
    fn prepare(&self, cluster: &Cluster, steps: &[Step]) -> Result<()> {
        let runner = self.runner(cluster, Release::Old, &cluster.nodes[0], 0)?;
        steps.iter().try_for_each(|step| runner.run(step).map(drop))
    }

    fn run_stage(&mut self, cluster: &Cluster) -> Result<()> {
        let active = controller(cluster)?;
        let upgraded = cluster.nodes.iter().filter(|node| release(node) == Release::New).count();
        (self.progress)(&format!("{upgraded} of 3 nodes upgraded, {} controller", release(active)));
        self.prepare(cluster, &self.script.stage)?;
        let (first, mut runners) = (self.comparisons.len(), Vec::new());
        for node in targets(cluster, active) {
            for binary in Release::BOTH {
                runners.push(self.runner(cluster, binary, node, self.comparisons.len())?);
                let combination =
                    Combination { upgraded, controller: release(active), binary, node: release(node) };
                self.comparisons.push(Comparison { combination, steps: 0, differences: Vec::new() });
            }
        }
        for (index, section) in self.script.sections.iter().enumerate() {
            let results = runner::run_in_parallel(&runners, &section.steps);
            if self.reference.len() == index {
                let outputs =
                    results[0].iter().cloned().collect::<Result<_, _>>().map_err(anyhow::Error::msg);
                self.reference.push(outputs.context("the script fails with the old release alone")?);
            }
            (self.progress)(&format!("  {}", section.name));
            for (comparison, results) in self.comparisons[first..].iter_mut().zip(results) {
                let differences = compare::section(&section.steps, &self.reference[index], &results);
                differences.iter().for_each(|it| (self.progress)(&format!("    {it}")));
                comparison.steps += results.len();
                comparison.differences.extend(differences);
            }
        }
        ensure!(controller(cluster)?.id == active.id, "node {} lost the quorum's leadership", active.id);
        Ok(())
    }

    fn runner(&self, cluster: &Cluster, binary: Release, node: &Node, number: usize) -> Result<Runner> {
        let active = release(controller(cluster)?);
        let mut replicas = Vec::from_iter(&cluster.nodes);
        replicas.sort_by_key(|node| release(node) == active);
        let replicas = Vec::from_iter(replicas.iter().map(|node| node.id.to_string()));
        let address = |port: u16| format!("127.0.0.1:{port}");
        Ok(Runner {
            binary: if binary == Release::Old { self.old } else { self.new }.to_owned(),
            dir: cluster.dir().to_owned(),
            name: format!("run{number:02}"),
            server: address(node.client_port),
            console: address(node.client_port + 2),
            placeholders: vec![
                ("{source}", self.source.bootstrap()),
                ("{controller}", address(node.controller_port)),
                (
                    "{guest}",
                    format!("-b {} --command-config guest.properties", address(node.client_port + 1)),
                ),
                ("{replicas}", replicas.join(",")),
            ],
        })
    }
}

/// Returns a node of each release. Prefers one that must forward to the active controller.
fn targets<'a>(cluster: &'a Cluster, active: &Node) -> impl Iterator<Item = &'a Node> {
    Release::BOTH.into_iter().filter_map(|wanted| {
        cluster.nodes.iter().filter(|node| release(node) == wanted).min_by_key(|node| node.id == active.id)
    })
}

fn controller(cluster: &Cluster) -> Result<&Node> {
    let id = block_on(cluster.controller())?;
    cluster.nodes.iter().find(|node| node.id == id).context("the active controller is not a known node")
}

fn release(node: &Node) -> Release {
    if node.release.is_some() { Release::Old } else { Release::New }
}
