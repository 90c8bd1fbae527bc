//! A KRaft cluster with one directory per machine, on which the commands of `docs/migration/from-kafka.md` run.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster::{Node, binary, create_ca, free_port, run};
use kastle_kafka_tests::page::section_steps;
use kastle_kafka_tests::{JavaServer, Kafka};

use super::workload::{ClientSettings, PREFIX, Workload, plaintext};

const PAGE: &str = include_str!("../../../../docs/migration/from-kafka.md");
pub const CLUSTER_ID: &str = "AAAAAAAAQACAAAAAAAAAAA";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// The shape of a cluster with three brokers and three voters.
#[derive(Clone, Copy)]
pub struct Layout {
    pub is_combined: bool,
    pub has_dynamic_voters: bool,
    /// Whether it uses TLS, SCRAM and ACLs.
    pub is_secured: bool,
}

/// A machine, with the processes that run on it.
pub struct Machine {
    pub id: i32,
    pub dir: PathBuf,
    pub is_broker: bool,
    pub is_controller: bool,
    /// The ports for Java clients and brokers, for librdkafka, and for controllers.
    ports: [u16; 3],
    pub kafka: Option<JavaServer>,
    pub kastle_broker: Option<Node>,
    pub kastle_controller: Option<Node>,
}

pub struct Machines {
    pub all: Vec<Machine>,
    pub kafka: Kafka,
    pub layout: Layout,
    pub dir: tempfile::TempDir,
}

impl Machines {
    /// Formats the nodes with Kafka's tool, and starts Kafka on them.
    pub fn start(kafka: Kafka, layout: Layout) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let machine = |id: i32| -> Result<Machine> {
            let (dir, ports) = (dir.path().join(id.to_string()), [free_port()?, free_port()?, free_port()?]);
            fs::create_dir(&dir)?;
            let (is_broker, is_controller) = (id <= 3, layout.is_combined || id > 3);
            Ok(Machine {
                id,
                dir,
                is_broker,
                is_controller,
                ports,
                kafka: None,
                kastle_broker: None,
                kastle_controller: None,
            })
        };
        let all = (1..=if layout.is_combined { 3 } else { 6 }).map(machine).collect::<Result<_>>()?;
        let mut machines = Self { all, kafka, layout, dir };
        if layout.is_secured {
            create_ca(machines.dir.path())?;
        }
        machines.all.iter().try_for_each(|machine| machines.format(machine))?;
        let everyone: Vec<usize> = (0..machines.all.len()).collect();
        machines.start_kafka(&everyone, "server.properties")?;
        Ok(machines)
    }

    /// Returns the indexes of the controllers' machines. Those of the brokers are 0, 1 and 2.
    pub fn controllers(&self) -> [usize; 3] {
        if self.layout.is_combined { [0, 1, 2] } else { [3, 4, 5] }
    }

    /// Starts Kafka with `file` on several machines at once.
    pub fn start_kafka(&mut self, indexes: &[usize], file: &str) -> Result<()> {
        let files: Vec<PathBuf> = indexes.iter().map(|at| self.all[*at].dir.join(file)).collect();
        for (at, server) in indexes.iter().zip(self.kafka.brokers(&files)?) {
            self.all[*at].kafka = Some(server);
        }
        Ok(())
    }

    /// Grants the clients their ACLs, and starts them.
    pub fn start_clients(&self) -> Result<Workload> {
        let (mut java, mut librdkafka) = (plaintext(&self.brokers(0)), plaintext(&self.brokers(1)));
        if self.layout.is_secured {
            for resource in ["--topic", "--group", "--transactional-id"] {
                self.admin(&["acls", "add", "app", "--allow", "All", resource, PREFIX, "--prefix"])?;
            }
            java.extend(self.scram_client("app"));
            let plain = [
                ("security.protocol", "SASL_PLAINTEXT"),
                ("sasl.mechanism", "PLAIN"),
                ("sasl.username", "app"),
                ("sasl.password", "app-secret"),
            ];
            librdkafka.extend(plain.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        Workload::start(&Kafka::find()?, self.dir.path(), &java, &librdkafka)
    }

    /// Runs an admin command of `kastle` as a super user.
    pub fn admin(&self, arguments: &[&str]) -> Result<String> {
        let file = self.dir.path().join("admin.properties");
        let settings = if self.layout.is_secured { self.scram_client("admin") } else { Vec::new() };
        fs::write(&file, settings.iter().map(|(key, value)| format!("{key}={value}\n")).collect::<String>())?;
        run(&[arguments, &["-b", &self.brokers(0), "--command-config", path_text(&file)?]].concat())
    }

    fn brokers(&self, listener: usize) -> String {
        let addresses = self.all[..3].iter().map(|machine| format!("localhost:{}", machine.ports[listener]));
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Describes each voter with `entry`, which gets its ID and its address.
    pub fn voters(&self, entry: impl Fn(i32, String) -> String) -> String {
        let voters = self.all.iter().filter(|machine| machine.is_controller);
        voters.map(|it| entry(it.id, format!("localhost:{}", it.ports[2]))).collect::<Vec<_>>().join(",")
    }

    fn scram_client(&self, user: &str) -> ClientSettings {
        let settings = [
            ("security.protocol", "SASL_SSL".to_owned()),
            ("sasl.mechanism", "SCRAM-SHA-256".to_owned()),
            ("sasl.jaas.config", format!("{SCRAM} username=\"{user}\" password=\"{user}-secret\";")),
            ("ssl.truststore.type", "PEM".to_owned()),
            ("ssl.truststore.location", self.dir.path().join("ca.pem").display().to_string()),
        ];
        settings.map(|(key, value)| (key.to_owned(), value)).to_vec()
    }

    fn format(&self, machine: &Machine) -> Result<()> {
        let file = machine.dir.join("server.properties");
        fs::write(&file, self.properties(machine))?;
        let mut arguments = vec!["format", "--cluster-id", CLUSTER_ID, "--config", path_text(&file)?];
        let voters = self.voters(|id, address| format!("{id}@{address}:AAAAAAAAQACAAAAAAAAB{id}A"));
        if self.layout.has_dynamic_voters && machine.is_controller {
            arguments.extend(["--initial-controllers", &voters]);
        }
        let users =
            ["admin", "app"].map(|user| format!("SCRAM-SHA-256=[name={user},password={user}-secret]"));
        arguments
            .extend(users.iter().filter(|_| self.layout.is_secured).flat_map(|user| ["--add-scram", user]));
        self.kafka.check("kafka.tools.StorageTool", &arguments, &[]).map(drop)
    }

    fn properties(&self, machine: &Machine) -> String {
        let [internal, client, controller] = machine.ports;
        let roles = [("broker", machine.is_broker), ("controller", machine.is_controller)];
        let listeners = [
            (format!("INTERNAL://localhost:{internal},CLIENT://localhost:{client}"), machine.is_broker),
            (format!("CONTROLLER://localhost:{controller}"), machine.is_controller),
        ];
        let roles = roles.iter().filter(|it| it.1).map(|it| it.0).collect::<Vec<_>>().join(",");
        let listeners = listeners.into_iter().filter(|it| it.1).map(|it| it.0).collect::<Vec<_>>().join(",");
        let quorum = match self.layout.has_dynamic_voters {
            true => format!("bootstrap.servers={}", self.voters(|_, address| address)),
            false => format!("voters={}", self.voters(|id, address| format!("{id}@{address}"))),
        };
        let security = match self.layout.is_secured {
            true => self.security(),
            false => {
                "listener.security.protocol.map=INTERNAL:PLAINTEXT,CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT"
                    .to_owned()
            }
        };
        format!(
            "node.id={}\nprocess.roles={roles}\nlisteners={listeners}\ncontroller.quorum.{quorum}\nlog.dirs={}\n\
             controller.listener.names=CONTROLLER\ninter.broker.listener.name=INTERNAL\nmin.insync.replicas=2\n\
             offsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=3\n\
             group.initial.rebalance.delay.ms=0\nlog.cleaner.dedupe.buffer.size=2097152\n{security}\n",
            machine.id,
            machine.dir.join("data").display(),
        )
    }

    /// The long fetch timeout is for a busy machine, on which a new JVM needs seconds for each TLS handshake.
    fn security(&self) -> String {
        let (dir, admin) = (self.dir.path().display(), "username=\"admin\" password=\"admin-secret\"");
        format!(
            "listener.security.protocol.map=INTERNAL:SASL_SSL,CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_SSL\n\
             ssl.keystore.type=PEM\nssl.keystore.location={dir}/node.pem\n\
             ssl.truststore.type=PEM\nssl.truststore.location={dir}/ca.pem\n\
             sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\nsasl.mechanism.controller.protocol=PLAIN\n\
             sasl.enabled.mechanisms=SCRAM-SHA-256\ncontroller.quorum.fetch.timeout.ms=10000\n\
             listener.name.internal.scram-sha-256.sasl.jaas.config={SCRAM} {admin};\n\
             listener.name.client.sasl.enabled.mechanisms=PLAIN\n\
             listener.name.client.plain.sasl.jaas.config={PLAIN} user_app=\"app-secret\";\n\
             listener.name.controller.sasl.enabled.mechanisms=PLAIN\n\
             listener.name.controller.plain.sasl.jaas.config={PLAIN} {admin} user_admin=\"admin-secret\";\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:admin"
        )
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        if std::env::var_os("KASTLE_KEEP").is_some() {
            self.dir.disable_cleanup(true);
            eprintln!("the files of the cluster are in {}", self.dir.path().display());
        }
    }
}

impl Machine {
    /// Runs `kastle migrate STEP --config server.properties`, and checks that the page shows it with this output.
    pub fn migrate(&self, step: &str) -> Result<String> {
        let (step, yes) = step.strip_suffix(" --yes").map_or((step, ""), |step| (step, " --yes"));
        let command = format!("migrate {step} --config server.properties{yes}");
        let (code, output) = self.kastle(&command)?;
        ensure!(code == 0, "node {}: kastle {command} exited with {code}:\n{output}", self.id);
        let mut shown =
            section_steps(PAGE).into_iter().filter(|it| it.command == format!("kastle {command}"));
        ensure!(
            shown.any(|it| it.difference(&output).is_none()),
            "the page lacks:\n$ kastle {command}\n{output}"
        );
        Ok(output)
    }

    /// Checks that the dry run of the switch refuses a key that the switch would refuse in a dedicated controller's file.
    pub fn check_dry_run_reviews_the_file(&self) -> Result<()> {
        let file = self.dir.join("server.properties");
        let saved = fs::read_to_string(&file)?;
        fs::write(&file, format!("{saved}\nldap.url=ldap://x\n"))?;
        self.check_refused("switch --dry-run", "ldap.url")?;
        Ok(fs::write(file, saved)?)
    }

    /// Checks that a step is refused with exit code 1 and this `reason`.
    pub fn check_refused(&self, step: &str, reason: &str) -> Result<()> {
        let (code, output) =
            self.kastle(&format!("migrate {step} --shutdown-timeout 0 --config server.properties"))?;
        ensure!(
            code == 1 && output.contains(reason),
            "node {}: {step} exited with {code}:\n{output}",
            self.id
        );
        Ok(())
    }

    /// Runs `kastle` in the machine's directory. Returns its exit code, and both of its outputs in order.
    pub fn kastle(&self, arguments: &str) -> Result<(i32, String)> {
        let command = format!("exec timeout 900 '{}' {arguments} 2>&1", binary()?.display());
        let output = Command::new("sh").current_dir(&self.dir).args(["-c", &command]).output()?;
        Ok((output.status.code().unwrap_or(-1), String::from_utf8(output.stdout)?))
    }

    /// Starts Kastle with `file`, without waiting.
    pub fn spawn(&self, file: &str) -> Result<Node> {
        let mut node = Node::from_config(self.id, self.dir.join(file), self.ports[0]);
        node.spawn()?;
        Ok(node)
    }

    pub fn stop_kafka(&mut self) -> Result<()> {
        self.kafka.take().context("Kafka is not running")?.stop()
    }
}

fn path_text(path: &Path) -> Result<&str> {
    path.to_str().context("a UTF-8 path")
}
