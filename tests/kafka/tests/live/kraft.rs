//! KRaft clusters go to Kastle and back node by node while clients run, with an operator's mistakes on the way.

use std::fs;

use anyhow::{Context, Result, ensure};
use cluster::{Node, free_port};
use kastle_kafka_tests::{Kafka, KafkaCluster};
use needs::wait::{Wait, eventually, require};
use serde_json::Value;

use super::machines::{self, CLUSTER_ID, Commands, Layout, admin};
use super::workload::Workload;

const WAIT: Wait = Wait::secs(120);
const KAFKA_LEADS: &str = "leads the quorum, and Kastle's controllers cannot vote with Kafka's";

/// A cluster with its clients.
struct Migration {
    workload: Workload,
    cluster: KafkaCluster,
    layout: Layout,
    /// The number of topics that were created to show that the controllers work.
    topics: usize,
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_3_with_separate_static_controllers_goes_to_kastle_and_back() -> Result<()> {
    let _permit = super::ClusterPermit::acquire();
    let layout = Layout { is_combined: false, has_dynamic_voters: false, is_secured: false };
    let mut migration = Migration::start(Kafka::find_3()?, layout)?;
    let [broker, .., controller] = &migration.cluster.machines[..] else {
        unreachable!("there are six machines")
    };
    broker.check_refused("join --yes", "is running; stop it")?;
    controller.check_refused("join --yes", "only a controller")?;
    controller.check_refused("switch --dry-run", "broker 1: it still runs Kafka")?;
    migration.start_without_join()?;
    migration.join(0)?;
    // The registration of a killed broker remains valid for a while.
    migration.cluster.machines[1].kafka.take().context("Kafka runs")?.kill()?;
    migration.cluster.machines[0].check_refused("status --wait 0", "broker 2 is not running")?;
    migration.join(1)?;
    migration.check_unresponsive_broker(1)?;
    migration.join(2)?;
    migration.cluster.machines[0]
        .check_refused("finalize", "Kafka's controllers still store the metadata")?;
    migration.cluster.machines[5].check_dry_run_reviews_the_file()?;
    migration.switch()?;
    migration.fail_over()?;
    migration.return_to_kafka()?;
    migration.finish()
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_4_with_separate_dynamic_controllers_goes_to_kastle_and_back() -> Result<()> {
    let _permit = super::ClusterPermit::acquire();
    let layout = Layout { is_combined: false, has_dynamic_voters: true, is_secured: false };
    let mut migration = Migration::start(Kafka::find()?, layout)?;
    migration.check_new_controller_is_refused()?;
    migration.join(0)?;
    migration.check_compression()?;
    (1..3).try_for_each(|at| migration.join(at))?;
    migration.check_retention()?;
    migration.check_restore()?;
    migration.switch()?;
    migration.remove_and_add_the_leader()?;
    migration.return_to_kafka()?;
    migration.finish()
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn secured_kafka_4_with_combined_dynamic_nodes_goes_to_kastle_and_back() -> Result<()> {
    let _permit = super::ClusterPermit::acquire();
    let layout = Layout { is_combined: true, has_dynamic_voters: true, is_secured: true };
    let mut migration = Migration::start(Kafka::find()?, layout)?;
    let first = &mut migration.cluster.machines[0];
    first.stop_kafka()?;
    let (code, output) = first.kastle("start server.properties")?;
    ensure!(code == 1 && output.contains(KAFKA_LEADS), "{output}");
    (0..3).try_for_each(|at| migration.join(at))?;
    migration.switch()?;
    migration.fail_over()?;
    migration.return_to_kafka()?;
    migration.finish()
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_3_with_combined_static_nodes_goes_to_kastle_and_back_and_is_then_finalized() -> Result<()> {
    let _permit = super::ClusterPermit::acquire();
    let layout = Layout { is_combined: true, has_dynamic_voters: false, is_secured: false };
    let mut migration = Migration::start(Kafka::find_3()?, layout)?;
    migration.cluster.machines[0].check_refused("switch", "has not joined")?;
    (0..3).try_for_each(|at| migration.join(at))?;
    migration.switch()?;
    migration.return_to_kafka()?;
    (0..3).try_for_each(|at| migration.join(at))?;
    migration.switch()?;
    migration.finalize_and_merge()?;
    migration.finish()
}

impl Migration {
    fn start(kafka: Kafka, layout: Layout) -> Result<Self> {
        let cluster = machines::start(kafka, layout)?;
        let migration =
            Self { workload: machines::start_clients(&cluster, layout)?, cluster, layout, topics: 0 };
        migration.workload.tolerate_kafka_coordinator()?;
        for machine in &migration.cluster.machines {
            machine.migrate("preflight --live")?;
        }
        migration.workload.await_new_producer()?;
        Ok(migration)
    }

    fn finish(self) -> Result<()> {
        println!("the longest wait of a producer was {:?}", self.workload.finish()?);
        Ok(())
    }

    /// Waits as an operator would, and checks that the clients and the controllers work.
    fn settle(&mut self, at: usize, phase: &str) -> Result<()> {
        let status = self.cluster.machines[at].migrate("status --wait")?;
        ensure!(status.contains(&format!("Phase: {phase} ")), "expected the phase {phase}:\n{status}");
        self.create_topic()?;
        self.await_progress()
            .with_context(|| format!("in the phase {phase}, after a change of node {}", node_id(at)))
    }

    /// Keeps the logs if a client fails, because the cause can be in either program.
    fn await_progress(&mut self) -> Result<()> {
        self.workload.await_progress().with_context(|| {
            self.cluster.keep_files();
            let joined = self.cluster.machines.iter().filter(|it| it.kastle.is_some()).map(|it| it.id);
            let (joined, dir) = (Vec::from_iter(joined), self.cluster.dir.display());
            format!("the brokers {joined:?} run Kastle, and the logs are in {dir}")
        })
    }

    fn create_topic(&mut self) -> Result<()> {
        self.topics += 1;
        // A broker may not have found the new active controller yet.
        let name = format!("step-{}", self.topics);
        eventually(WAIT, || {
            match admin(&self.cluster, &format!("topics create {name} --replication-factor 3")) {
                Err(error) if !error.to_string().contains("exists") => Err(error),
                _ => Ok(()),
            }
        })
    }

    /// Checks that the first broker compares its compression with that of Kafka's brokers.
    fn check_compression(&self) -> Result<()> {
        let run = |command: &str| admin(&self.cluster, command);
        run("topics create sized --partitions 1 --replication-factor 3 --config retention.bytes=1000000000")?;
        run("configs set --broker 2 compression.type=zstd --yes")?;
        let (node, line) =
            (self.cluster.machines[0].kastle.as_ref().context("it runs")?, "other compression settings");
        eventually(WAIT, || require(node.log().contains(line), line))?;
        run("configs unset --broker 2 compression.type --yes").map(drop)
    }

    /// Checks that retention erases records under Kafka's controllers, which provide no agreed settings and no time.
    fn check_retention(&self) -> Result<()> {
        admin(
            &self.cluster,
            "topics create brief --partitions 1 --replication-factor 3 --config retention.ms=10000",
        )?;
        admin(&self.cluster, "perf produce brief --records 10 --record-size 100B --yes")?;
        eventually(WAIT, || {
            let offsets: Value = serde_json::from_str(&admin(&self.cluster, "topics offsets brief --json")?)?;
            require(offsets.to_string().contains(r#""start":10"#), format!("all records expire: {offsets}"))
        })?;
        let listing: Value = serde_json::from_str(&admin(&self.cluster, "trash list brief --json")?)?;
        ensure!(listing["trash"].as_array().is_some_and(Vec::is_empty), "{listing}");
        Ok(())
    }

    /// Checks that a deleted topic's records are copied from the trash under Kafka's controllers.
    fn check_restore(&self) -> Result<()> {
        let run = |command: &str| admin(&self.cluster, command);
        run("topics create mistake --partitions 1 --replication-factor 3")?;
        run("perf produce mistake --records 10 --record-size 100B --yes")?;
        run("topics delete mistake")?;
        eventually(WAIT, || run("trash restore mistake --dry-run").map(drop))?;
        run("trash restore mistake")?;
        eventually(WAIT, || {
            let offsets: Value = serde_json::from_str(&run("topics offsets mistake-restored --json")?)?;
            require(offsets.to_string().contains(r#""end":10"#), format!("all records return: {offsets}"))
        })
    }

    fn quorum(&self) -> Result<Value> {
        Ok(serde_json::from_str(&admin(&self.cluster, "quorum describe --json")?)?)
    }

    /// Returns the index of the active controller's machine.
    fn leader(&self) -> Result<usize> {
        Ok(usize::try_from(self.quorum()?["leader"].as_i64().context("no leader")? - 1)?)
    }

    /// Returns the indexes of the controllers' machines. Those of the brokers are 0, 1 and 2.
    fn controllers(&self) -> [usize; 3] {
        if self.layout.is_combined { [0, 1, 2] } else { [3, 4, 5] }
    }

    /// Returns the extensions of a controller's files for Kafka and for Kastle.
    fn controller_files(&self) -> [&'static str; 2] {
        match self.layout.is_combined {
            true => ["controller.properties", "controller.kastle.properties"],
            false => ["properties", "kastle.properties"],
        }
    }

    /// Runs Kastle on the first broker with Kafka's unchanged file.
    fn start_without_join(&mut self) -> Result<()> {
        let machine = &mut self.cluster.machines[0];
        machine.stop_kafka()?;
        let mut node = machine.spawn("properties")?;
        node.await_serving()?;
        ensure!(node.log().contains("run `kastle migrate join`"), "{}", node.log());
        let status = machine.migrate("status --wait")?;
        ensure!(status.contains("started without checks") && !status.contains(" final "), "{status}");
        node.stop()?;
        self.cluster.start_kafka([1])?;
        self.settle(0, "kafka")?;
        let (_, json) =
            self.cluster.machines[0].kastle("migrate status --json --config server.properties")?;
        let status: Value = serde_json::from_str(&json)?;
        ensure!(
            status[0]["standing"] == "untouched" && status[0]["cluster"]["may_stop_node"] == true,
            "{json}"
        );
        Ok(())
    }

    fn join(&mut self, at: usize) -> Result<()> {
        let machine = &mut self.cluster.machines[at];
        if machine.kafka.is_some() {
            machine.stop_kafka()?;
        }
        if at == 2 {
            self.workload.expect_kastle_coordinator()?;
        }
        machine.migrate("join --yes")?;
        machine.migrate("join --yes").context("a repeated join")?;
        let mut broker = machine.spawn("kastle.properties")?;
        if machine.is_controller {
            self.cluster.start_kafka_with([node_id(at)], "controller.properties")?;
        }
        broker.await_serving()?;
        let (phase, address) = (if at == 2 { "brokers" } else { "mixed" }, cluster::http_address(&broker)?);
        self.cluster.machines[at].kastle = Some(broker);
        self.settle(at, phase)?;
        if !self.layout.is_secured {
            super::check_console(&address, "kraft", phase)?;
        }
        self.cluster.machines[at].migrate("verify").map(drop)
    }

    /// Like a restarted broker that waits for its previous session, a paused one has open ports and a valid registration.
    fn check_unresponsive_broker(&mut self, at: usize) -> Result<()> {
        let machine = &self.cluster.machines[at];
        let broker = machine.kastle.as_ref().context("it runs")?;
        broker.pause()?;
        machine.check_refused("status --wait 0", &format!("broker {} is not running", machine.id))?;
        broker.resume()?;
        self.settle(at, "mixed")
    }

    fn switch(&mut self) -> Result<()> {
        let controllers = self.controllers();
        controllers
            .iter()
            .try_for_each(|at| self.cluster.machines[*at].migrate("switch --dry-run").map(drop))?;
        // The quorum survives the loss of its leader, whose log then lacks the next topic.
        let first = self.leader()?;
        self.cluster.machines[first].stop_kafka()?;
        self.create_topic()?;
        let quorum = self.quorum()?;
        let replicas = quorum["replicas"].as_array().context("no replicas")?;
        let stopped = replicas.iter().find(|it| it["node"] == first + 1 && it["role"] == "voter");
        let lag = stopped.and_then(|it| it["lag"].as_i64());
        ensure!(lag > Some(0), "the fetches of a broker count as those of its stopped voter: {quorum}");
        self.cluster.machines[first].check_refused("switch", "it still runs Kafka")?;
        controllers
            .iter()
            .filter(|at| **at != first)
            .try_for_each(|at| self.cluster.machines[*at].stop_kafka())?;
        self.await_progress().context("without a controller")?;
        let [_, file] = self.controller_files();
        for at in controllers {
            let machine = &mut self.cluster.machines[at];
            machine.migrate("switch")?;
            machine.kastle_controller = Some(machine.spawn(file)?);
        }
        self.settle(first, "switched")?;
        let topics = admin(&self.cluster, "topics list")?;
        ensure!(topics.matches("step-").count() == self.topics, "a topic was lost:\n{topics}");
        Ok(())
    }

    /// Kills Kastle's active controller, and restarts a broker under the next one.
    fn fail_over(&mut self) -> Result<()> {
        let (leader, [_, file]) = (self.leader()?, self.controller_files());
        self.cluster.machines[leader].kastle_controller.take().context("it runs")?.kill()?;
        self.create_topic()?;
        let broker = self.cluster.machines[0].kastle.as_mut().context("it runs")?;
        broker.stop()?;
        broker.start()?;
        let machine = &mut self.cluster.machines[leader];
        machine.kastle_controller = Some(machine.spawn(file)?);
        self.settle(0, "switched")
    }

    fn remove_and_add_the_leader(&mut self) -> Result<()> {
        let id = (self.leader()? + 1).to_string();
        admin(&self.cluster, &format!("quorum remove {id}"))?;
        self.create_topic()?;
        eventually(WAIT, || admin(&self.cluster, &format!("quorum add {id}")))?;
        self.settle(0, "switched")
    }

    fn return_to_kafka(&mut self) -> Result<()> {
        let (controllers, [file, _]) = (self.controllers(), self.controller_files());
        for (index, at) in controllers.into_iter().enumerate() {
            let machine = &mut self.cluster.machines[at];
            machine.check_refused("leave", "is running; stop it first")?;
            stop(&mut machine.kastle_controller)?;
            if index == 0 {
                machine.check_refused("leave", "still run Kastle")?;
            }
        }
        controllers.iter().try_for_each(|at| self.cluster.machines[*at].migrate("leave").map(drop))?;
        self.cluster.start_kafka_with(controllers.map(node_id), file)?;
        self.settle(0, "brokers")?;
        for at in 0..3 {
            let machine = &mut self.cluster.machines[at];
            stop(&mut machine.kastle)?;
            if machine.is_controller {
                machine
                    .check_refused("leave", "the controller of server.controller.properties is running")?;
                machine.stop_kafka()?;
            }
            if machine.is_controller && at == 0 {
                ensure!(self.cluster.start_kafka([node_id(at)]).is_err(), "Kafka ran on a split node");
                let log = fs::read_to_string(self.cluster.machines[at].dir().join("server.kafka"))?;
                ensure!(log.contains("NotAVoter"), "{log}");
            }
            self.cluster.machines[at].migrate("leave")?;
            self.workload.tolerate_kafka_coordinator()?;
            self.cluster.start_kafka([node_id(at)])?;
            self.settle(at, if at == 2 { "kafka" } else { "mixed" })?;
        }
        Ok(())
    }

    fn finalize_and_merge(&mut self) -> Result<()> {
        for at in 0..3 {
            let machine = &mut self.cluster.machines[at];
            machine.migrate("finalize")?;
            stop(&mut machine.kastle_controller)?;
            let node = machine.kastle.as_mut().context("it runs")?;
            node.stop()?;
            node.start()?;
            let names = fs::read_dir(machine.dir().join("data"))?.flatten().map(|entry| entry.file_name());
            let logs: Vec<_> =
                names.filter(|name| name.to_string_lossy().starts_with("__cluster_metadata")).collect();
            ensure!(logs == ["__cluster_metadata-0"], "{logs:?}");
            self.settle(at, "switched")?;
        }
        Ok(())
    }

    /// Checks that a controller which Kastle has formatted does not join Kafka's quorum.
    fn check_new_controller_is_refused(&self) -> Result<()> {
        let machine = &self.cluster.machines[0];
        let text = format!(
            "node.id=9\nprocess.roles=controller\ncontroller.listener.names=CONTROLLER\nlog.dirs=new\n\
             listeners=CONTROLLER://localhost:{}\ncontroller.quorum.bootstrap.servers={}\n",
            free_port()?,
            self.cluster.voters(|_, address| address)
        );
        fs::write(machine.dir().join("new.properties"), text)?;
        machine
            .kastle(&format!("storage format -t {CLUSTER_ID} -c new.properties --no-initial-controllers"))?;
        let (code, output) = machine.kastle("start new.properties")?;
        ensure!(code == 1 && output.contains(KAFKA_LEADS), "{output}");
        Ok(())
    }
}

fn node_id(index: usize) -> i32 {
    index as i32 + 1
}

fn stop(node: &mut Option<Node>) -> Result<()> {
    node.take().context("Kastle is not running")?.stop().map(drop)
}
