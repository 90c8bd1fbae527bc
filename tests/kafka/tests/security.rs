//! Secured clusters: the setup in `docs/operations/security.md`, and Kafka's tools and clients with TLS, SASL and ACLs.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster::{Node, SecureCluster, binary, free_port};
use kastle_kafka_tests::Kafka;
use kastle_kafka_tests::page::steps;
use tempfile::TempDir;

const PAGE: &str = include_str!("../../../docs/operations/security.md");

/// A working directory for the page's commands, with free ports in place of the page's.
struct Workspace {
    dir: TempDir,
    ports: [u16; 2],
    /// The environment variables that earlier commands exported.
    exported: Vec<(String, String)>,
    node: Option<Node>,
}

impl Workspace {
    fn new() -> Result<Self> {
        let ports = [free_port()?, free_port()?];
        Ok(Self { dir: tempfile::tempdir()?, ports, exported: Vec::new(), node: None })
    }

    fn replace_ports(&self, text: &str) -> String {
        let [clients, controllers] = self.ports.map(|port| port.to_string());
        text.replace("9092", &clients).replace("9093", &controllers)
    }

    /// Writes the files that the page shows, each under the name in its first line.
    fn save_files(&self) -> Result<()> {
        for block in PAGE.split("```properties\n").skip(1) {
            let (text, _) = block.split_once("```").context("unterminated code block")?;
            let name = text.lines().next().and_then(|line| line.strip_prefix("# ")).context("a name")?;
            // The node has a different working directory, so paths must be absolute.
            let here = |file: &str| self.dir.path().join(file).display().to_string();
            let text = ["node.pem", "ca.pem", "data", "audit.log"]
                .iter()
                .fold(self.replace_ports(text), |text, file| {
                    text.replace(&format!("={file}\n"), &format!("={}\n", here(file)))
                });
            fs::write(self.dir.path().join(name), text)?;
        }
        Ok(())
    }

    fn run_command(&mut self, command: &str) -> Result<String> {
        if let Some(exported) = command.strip_prefix("export ") {
            let (name, value) = exported.split_once('=').context("NAME=VALUE")?;
            self.exported.push((name.to_owned(), value.to_owned()));
            return Ok(String::new());
        }
        if let Some(file) = command.strip_prefix("kastle start ") {
            let mut node = Node::from_config(1, self.dir.path().join(file), self.ports[0]);
            node.start()?;
            self.node = Some(node);
            return Ok(String::new());
        }
        let tools = binary()?;
        let tools = tools.parent().context("a directory")?.display().to_string();
        let path = format!("{tools}:{}", std::env::var("PATH").unwrap_or_default());
        let output = Command::new("sh")
            .current_dir(self.dir.path())
            .args(["-c", &format!("exec 2>&1; {command}")])
            .env("PATH", path)
            // Cargo points this variable at the tests' librdkafka, which has no TLS. `kcat` must not load it.
            .env_remove("LD_LIBRARY_PATH")
            .env("KASTLE_BOOTSTRAP_SERVER", format!("localhost:{}", self.ports[0]))
            .envs(self.exported.iter().cloned())
            .output()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(output.status.success(), "{text}");
        // The progress output of `openssl` is not compared.
        Ok(if command.starts_with("openssl") { String::new() } else { text })
    }
}

#[test]
#[ignore = "needs openssl and kcat (apt-get install openssl kcat); run with --include-ignored"]
fn documented_commands_set_up_a_secured_node_and_its_users() -> Result<()> {
    let openssl = Path::new("openssl");
    needs::program(openssl, &["version"], "apt-get install openssl")?;
    needs::program(Path::new("kcat"), &["-V"], "apt-get install kcat")?;
    let mut workspace = Workspace::new()?;
    workspace.save_files()?;
    let mut mismatches = Vec::new();
    for step in steps(PAGE) {
        let output = workspace.run_command(&step.command).with_context(|| step.command.clone())?;
        let here = workspace.dir.path().display().to_string() + "/";
        mismatches.extend(step.difference(&output.replace(&here, "")));
    }
    assert!(
        mismatches.is_empty(),
        "docs/operations/security.md differs from the actual output:\n{}",
        mismatches.join("\n")
    );
    let readable = workspace
        .run_command("find ca/ca.key node.key node.pem server.properties data -maxdepth 0 -perm /077")?;
    assert_eq!(readable, "", "other users can read secrets");
    let constraints = workspace.run_command("exec openssl x509 -in node.crt -noout -ext basicConstraints")?;
    assert!(constraints.contains("CA:FALSE"), "{constraints}");
    Ok(())
}

const ACLS: &str = "org.apache.kafka.tools.AclCommand";
const CONFIGS: &str = "org.apache.kafka.tools.ConfigCommand";
const TOKENS: &str = "org.apache.kafka.tools.DelegationTokenCommand";
const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";
const PRODUCER: &str = "org.apache.kafka.tools.VerifiableProducer";
const CONSUMER: &str = "org.apache.kafka.tools.consumer.ConsoleConsumer";

#[test]
#[ignore = "needs Java, Kafka's jars and openssl (cargo run -p kastle-needs; apt-get install openssl); run with --include-ignored"]
fn kafka_tools_manage_users_and_acls_that_apply_to_java_clients() -> Result<()> {
    let kafka = Kafka::find()?;
    let secured = SecureCluster::start()?;
    let server = secured.server(SecureCluster::SASL_SSL);
    let admin = secured.client("admin", "SCRAM-SHA-256", "adm1n")?;
    let tool = |class: &str, arguments: &str, expected: &[&str]| {
        let mut args = vec!["--bootstrap-server", server.as_str(), "--command-config", admin.as_str()];
        args.extend(arguments.split(' '));
        kafka.check(class, &args, expected)
    };
    tool(TOPICS, "--create --topic t --partitions 1 --replication-factor 3", &["Created topic t."])?;
    let alice = "--entity-type users --entity-name alice";
    tool(
        CONFIGS,
        &format!("--alter {alice} --add-config SCRAM-SHA-512=[iterations=8192,password=al1ce]"),
        &["Completed"],
    )?;
    tool(CONFIGS, &format!("--describe {alice}"), &["SCRAM-SHA-512=iterations=8192"])?;
    let allow = "--add --allow-principal User:alice --allow-principal User:paul";
    tool(ACLS, &format!("{allow} --producer --consumer --group g --topic t"), &["Adding ACLs"])?;
    tool(ACLS, "--list --topic t", &["principal=User:alice, host=*, operation=WRITE, permissionType=ALLOW"])?;
    let clients =
        [secured.client("alice", "SCRAM-SHA-512", "al1ce")?, secured.client("paul", "PLAIN", "paul-secret")?];
    for config in &clients {
        let produce = ["--bootstrap-server", &server, "--command-config", config, "--topic", "t"];
        let produce = [&produce[..], &["--max-messages", "5"]].concat();
        kafka.check(PRODUCER, &produce, &["\"acked\":5"])?;
        let consume = ["--bootstrap-server", &server, "--command-config", config, "--topic", "t", "--group"];
        let consume = [&consume[..], &["g", "--from-beginning", "--max-messages", "5"]].concat();
        kafka.check(CONSUMER, &consume, &["Processed a total of 5 messages"])?;
    }
    tool(ACLS, "--remove --force --allow-principal User:alice --producer --topic t", &[])?;
    let denied = ["--bootstrap-server", &server, "--command-config", &clients[0], "--topic", "t"];
    let denied = kafka.tool(PRODUCER, &[&denied[..], &["--max-messages", "1"]].concat())?;
    ensure!(denied.text.contains("Not authorized to access topics: [t]"), "{denied:?}");
    let wrong_password = secured.client("alice", "SCRAM-SHA-512", "alice")?;
    let wrong_password = ["--bootstrap-server", &server, "--command-config", &wrong_password];
    let denied = kafka.tool(TOPICS, &[&["--list"], &wrong_password[..]].concat())?;
    ensure!(denied.text.contains("invalid credentials with SASL mechanism SCRAM-SHA-512"), "{denied:?}");
    let denied = cluster::run(&[&["topics", "list"], &wrong_password[..]].concat());
    let denied = denied.err().context("a wrong password was accepted")?.to_string();
    ensure!(denied.contains("SASL authentication failed") && denied.contains("--command-config"), "{denied}");
    Ok(())
}

#[test]
#[ignore = "needs Java, Kafka's jars and openssl (cargo run -p kastle-needs; apt-get install openssl); run with --include-ignored"]
fn oauth_token_authenticates_java_and_kastle_clients() -> Result<()> {
    let kafka = Kafka::find()?;
    let secured = SecureCluster::start()?;
    secured.admin(&["topics", "create", "t"])?;
    secured.admin(&["acls", "add", "User:tom", "--allow", "Read,Write", "--topic", "t"])?;
    let server = secured.server(SecureCluster::SASL_SSL);
    let (config, token) = secured.oauth_client("tom")?;
    let produce = |expected: &str| -> Result<()> {
        let args = [
            "--bootstrap-server",
            &server,
            "--command-config",
            &config,
            "--topic",
            "t",
            "--max-messages",
            "5",
        ];
        // The Java client reads tokens only from files that a system property allows.
        let (allowed, file) = ("-Dorg.apache.kafka.sasl.oauthbearer.allowed", token.display());
        let allowed = format!("{allowed}.urls=file:{file} {allowed}.files={file}");
        let printed = kafka.command(PRODUCER, &args).env("JAVA_TOOL_OPTIONS", allowed).output()?;
        let text = String::from_utf8_lossy(&printed.stdout) + String::from_utf8_lossy(&printed.stderr);
        ensure!(text.contains(expected), "{text}");
        Ok(())
    };
    produce("\"acked\":5")?;
    let listed =
        cluster::run(&["topics", "list", "--command-config", &config, "--bootstrap-server", &server])?;
    ensure!(listed.trim() == "t", "{listed}");
    // A token with an invalid signature.
    let forged =
        fs::read_to_string(&token)?.rsplit_once('.').context("a signature")?.0.to_owned() + ".c2lnbmVk";
    fs::write(&token, forged)?;
    produce("invalid_token")
}

#[test]
#[ignore = "needs Java, Kafka's jars and openssl (cargo run -p kastle-needs; apt-get install openssl); run with --include-ignored"]
fn delegation_token_authenticates_as_its_owner_until_it_expires() -> Result<()> {
    let kafka = Kafka::find()?;
    let secured = SecureCluster::start()?;
    secured.admin(&["topics", "create", "t"])?;
    secured.admin(&["acls", "add", "User:paul", "--allow", "Read,Write", "--topic", "t"])?;
    let server = secured.server(SecureCluster::SASL_SSL);
    let paul = secured.client("paul", "PLAIN", "paul-secret")?;
    let tool = |config: &str, arguments: &[&str]| {
        kafka
            .tool(TOKENS, &[&["--bootstrap-server", &server, "--command-config", config], arguments].concat())
    };
    let created =
        tool(&paul, &["--create", "--max-life-time-period", "-1", "--renewer-principal", "User:admin"])?;
    let row =
        created.text.lines().find(|line| line.contains("User:paul")).with_context(|| created.text.clone())?;
    let [id, password] = row.split_whitespace().take(2).collect::<Vec<_>>()[..] else {
        anyhow::bail!("{row}")
    };
    let job = secured.delegation_token_client(id, password)?;
    let produce =
        ["--bootstrap-server", &server, "--command-config", &job, "--topic", "t", "--max-messages", "5"];
    kafka.check(PRODUCER, &produce, &["\"acked\":5"])?;
    let list_topics = ["topics", "list", "--command-config", &job, "--bootstrap-server", &server];
    let listed = cluster::run(&list_topics)?;
    ensure!(listed.trim() == "t", "{listed}");
    let denied = tool(&job, &["--create", "--max-life-time-period", "-1"])?;
    ensure!(denied.text.contains("DelegationTokenDisabledException") || !denied.ok, "{denied:?}");
    let admin = secured.client("admin", "SCRAM-SHA-256", "adm1n")?;
    let renewed = tool(&admin, &["--renew", "--renew-time-period", "60000", "--hmac", password])?;
    ensure!(renewed.text.contains("Completed renew operation"), "{renewed:?}");
    let described = tool(&admin, &["--describe", "--owner-principal", "User:paul"])?;
    ensure!(described.text.contains(password), "{described:?}");
    let expired = tool(&paul, &["--expire", "--expiry-time-period", "-1", "--hmac", password])?;
    ensure!(expired.text.contains("Completed expire operation"), "{expired:?}");
    let denied = cluster::run(&list_topics).expect_err("the token has expired").to_string();
    ensure!(denied.contains("invalid credentials"), "{denied}");
    Ok(())
}

/// Returns the configuration of Kafka broker 10, which verifies the Kastle nodes' certificates. It
/// authenticates to them with an OAuth token of `admin`, and they authenticate to it with that user's
/// password.
fn kafka_config(secured: &SecureCluster, port: u16) -> String {
    let (dir, voters) = (secured.path(""), secured.voters());
    let dir = dir.display();
    let mut text = format!(
        "process.roles=broker\nnode.id=10\nlog.dirs={dir}kafka\ncontroller.quorum.voters={voters}\n\
         controller.listener.names=CONTROLLER\ninter.broker.listener.name=CLIENTS\nlisteners=CLIENTS://localhost:{port}\n\
         listener.security.protocol.map=CLIENTS:SASL_SSL,CONTROLLER:SASL_SSL\n\
         ssl.keystore.type=PEM\nssl.keystore.location={dir}node.pem\n\
         ssl.truststore.type=PEM\nssl.truststore.location={dir}ca.pem\n\
         sasl.enabled.mechanisms=SCRAM-SHA-256,OAUTHBEARER\nsasl.mechanism.inter.broker.protocol=OAUTHBEARER\n\
         sasl.mechanism.controller.protocol=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:{dir}admin.jwt\n\
         sasl.oauthbearer.jwks.endpoint.url=file:{dir}keys.json\nsasl.oauthbearer.expected.issuer=https://issuer\n\
         sasl.oauthbearer.expected.audience=kafka\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:admin\n"
    );
    for listener in ["clients", "controller"] {
        text += &format!(
            "listener.name.{listener}.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.\
             ScramLoginModule required username=\"admin\" password=\"adm1n\";\n"
        );
        let (prefix, bearer) = (
            format!("listener.name.{listener}.oauthbearer.sasl"),
            "org.apache.kafka.common.security.oauthbearer.OAuthBearer",
        );
        text += &format!(
            "{prefix}.jaas.config={bearer}LoginModule required;\n\
             {prefix}.login.callback.handler.class={bearer}LoginCallbackHandler\n\
             {prefix}.server.callback.handler.class={bearer}ValidatorCallbackHandler\n"
        );
    }
    text
}

#[test]
#[ignore = "needs Java, Kafka's jars and openssl (cargo run -p kastle-needs; apt-get install openssl); run with --include-ignored"]
fn kafka_broker_joins_over_tls_with_sasl() -> Result<()> {
    let kafka = Kafka::find()?;
    let secured = SecureCluster::start()?;
    let config = secured.path("kafka.properties");
    fs::write(&config, kafka_config(&secured, free_port()?))?;
    kafka.format(&config, secured.id(), &[])?;
    let (_, token) = secured.oauth_client("admin")?;
    let (allowed, token, keys) =
        ("-Dorg.apache.kafka.sasl.oauthbearer.allowed", token.display(), secured.path("keys.json"));
    let urls = format!("{allowed}.urls=file:{token},file:{}", keys.display());
    let files = format!("{allowed}.files={token},{}", keys.display());
    let _broker = kafka.broker_with(&[&urls, &files], &config)?;
    let admin = secured.client("admin", "SCRAM-SHA-256", "adm1n")?;
    let server = secured.server(SecureCluster::SASL_SSL);
    let tool = |class: &str, arguments: &str, expected: &str| {
        let args = ["--bootstrap-server", &server, "--command-config", &admin];
        let args: Vec<&str> = args.into_iter().chain(arguments.split(' ')).collect();
        kafka.check(class, &args, &[expected])
    };
    // Kastle leads one topic and Kafka the other. A record is acknowledged only once both have it.
    for (topic, replicas) in [("ours", "1:10"), ("theirs", "10:1")] {
        let create = format!(
            "--create --topic {topic} --replica-assignment {replicas} --config min.insync.replicas=2"
        );
        tool(TOPICS, &create, &format!("Created topic {topic}."))?;
        tool(PRODUCER, &format!("--topic {topic} --max-messages 100 --acks -1"), "\"acked\":100")?;
    }
    Ok(())
}
