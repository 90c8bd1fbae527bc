//! Kerberos authentication as configured in `docs/operations/security.md`: between nodes, and for the Java client and
//! librdkafka.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use cluster::{Node, binary, free_port, free_ports, run};
use kastle_kafka_tests::Kafka;
use needs::wait::{Wait, eventually};
use tempfile::TempDir;

const PAGE: &str = include_str!("../../../docs/operations/security.md");
const PRODUCER: &str = "org.apache.kafka.tools.VerifiableProducer";
const PROGRAMS: &str = "/usr/sbin";
const INSTALL_HINT: &str =
    "apt install krb5-kdc krb5-admin-server krb5-user libsasl2-modules-gssapi-mit kcat";

/// A test realm: a KDC on loopback, and a directory with a `NAME.keytab` for each principal.
struct Realm {
    dir: TempDir,
    server: Child,
}

impl Realm {
    /// Starts a KDC with the given principals. The name `kafka` becomes the service principal
    /// `kafka/localhost`.
    fn start(names: &[&str]) -> Result<Self> {
        let needed =
            [(PROGRAMS, "krb5kdc"), (PROGRAMS, "kadmin.local"), ("/usr/bin", "kinit"), ("/usr/bin", "kcat")];
        if let Some((_, name)) = needed.iter().find(|(folder, name)| !Path::new(folder).join(name).exists()) {
            return needs::missing(&format!("there is no {name}"), INSTALL_HINT);
        }
        // kcat needs this plugin for GSSAPI. Its directory is named after the architecture.
        let mut folders = fs::read_dir("/usr/lib")?.flatten();
        if !folders.any(|folder| folder.path().join("sasl2/libgssapiv2.so").exists()) {
            return needs::missing("SASL has no GSSAPI", INSTALL_HINT);
        }
        let (dir, port) = (tempfile::tempdir()?, free_port()?);
        let shown = dir.path().display();
        let client = format!(
            "[libdefaults]\ndefault_realm = EXAMPLE.COM\ndns_lookup_kdc = false\ndns_lookup_realm = false\n\
             dns_canonicalize_hostname = false\nrdns = false\nudp_preference_limit = 1\n\
             [realms]\nEXAMPLE.COM = {{\nkdc = localhost:{port}\n}}\n"
        );
        let server = format!(
            "[kdcdefaults]\nkdc_listen = 127.0.0.1:{port}\nkdc_tcp_listen = 127.0.0.1:{port}\n\
             [realms]\nEXAMPLE.COM = {{\ndatabase_name = {shown}/principals\nkey_stash_file = {shown}/stash\n}}\n"
        );
        fs::write(dir.path().join("krb5.conf"), client)?;
        fs::write(dir.path().join("kdc.conf"), server)?;
        let command = |program: &str| {
            let mut command = Command::new(Path::new(PROGRAMS).join(program));
            command.env("KRB5_CONFIG", dir.path().join("krb5.conf"));
            command.env("KRB5_KDC_PROFILE", dir.path().join("kdc.conf"));
            command
        };
        run_with_input(command("kdb5_util").args(["create", "-s", "-P", "master"]), "")?;
        let make = |name: &&str| {
            let principal = if *name == "kafka" { "kafka/localhost" } else { *name };
            format!("addprinc -randkey {principal}\nktadd -k {shown}/{name}.keytab {principal}\n")
        };
        run_with_input(&mut command("kadmin.local"), &names.iter().map(make).collect::<String>())?;
        let server = command("krb5kdc").arg("-n").stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let realm = Self { dir, server };
        eventually(Wait::secs(20).every_ms(20), || {
            TcpStream::connect(("127.0.0.1", port)).context("the KDC does not listen")
        })?;
        Ok(realm)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a client properties file with the given JAAS `options`, and returns its path.
    fn client(&self, name: &str, options: &str) -> Result<String> {
        let path = self.path(name);
        let module = "com.sun.security.auth.module.Krb5LoginModule";
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\n\
             sasl.jaas.config={module} required {options};\n"
        );
        fs::write(&path, text)?;
        Ok(path.to_str().context("a UTF-8 path")?.to_owned())
    }

    /// Writes a client properties file that uses the keytab of `name`.
    fn client_by_keytab(&self, name: &str, principal: &str) -> Result<String> {
        let keytab = self.path(&format!("{name}.keytab"));
        let options =
            format!("useKeyTab=true keyTab=\"{}\" principal=\"{principal}@EXAMPLE.COM\"", keytab.display());
        self.client(&format!("{name}.properties"), &options)
    }
}

impl Drop for Realm {
    fn drop(&mut self) {
        // Errors do not matter once the test is over.
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

/// Runs a program with `input` on stdin and returns its output. Fails if the program does.
fn run_with_input(command: &mut Command, input: &str) -> Result<String> {
    // Cargo points this variable at the tests' librdkafka, which has no Kerberos support.
    command.env_remove("LD_LIBRARY_PATH");
    let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    process.stdin.take().context("stdin is not piped")?.write_all(input.as_bytes())?;
    let output = process.wait_with_output()?;
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {text}");
    Ok(text.into_owned())
}

/// Starts a combined node and a broker, both with the configuration from the page.
fn start(realm: &Realm) -> Result<Vec<Node>> {
    let (_, shown) =
        PAGE.split_once("# kerberos.properties\n").context("the page has no kerberos.properties")?;
    let (shown, _) = shown.split_once("```").context("unterminated code block")?;
    let keytab = realm.path("kafka.keytab");
    let shown = shown.replace("kafka.keytab", keytab.to_str().context("a UTF-8 path")?);
    let controller = free_port()?;
    let mut nodes = Vec::new();
    for (id, port) in (1..).zip(free_ports::<2>()?) {
        let (roles, more) = match id {
            1 => ("broker,controller", format!(",CONTROLLER://localhost:{controller}")),
            _ => ("broker", String::new()),
        };
        let config = realm.path(&format!("n{id}.properties"));
        let text = format!(
            "process.roles={roles}\nnode.id={id}\nlog.dirs={}\ncontroller.quorum.voters=1@localhost:{controller}\n\
             controller.listener.names=CONTROLLER\ninter.broker.listener.name=CLIENTS\n\
             listeners=CLIENTS://localhost:{port}{more}\n\
             listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:kafka\n{shown}",
            realm.path(&format!("d{id}")).display()
        );
        fs::write(&config, text)?;
        run(&[
            "storage",
            "format",
            "-t",
            "AAAAAAAAQACAAAAAAAAAAA",
            "-c",
            config.to_str().context("a UTF-8 path")?,
        ])?;
        nodes.push(Node::from_config(id, config, port).with_env("KRB5_CONFIG", realm.path("krb5.conf")));
    }
    nodes.iter_mut().try_for_each(Node::spawn)?;
    nodes.iter_mut().try_for_each(Node::await_serving)?;
    Ok(nodes)
}

#[test]
#[ignore = "needs Java, Kafka's jars, Kerberos and kcat (see tests/README.md); run with --include-ignored"]
fn nodes_and_clients_authenticate_with_kerberos() -> Result<()> {
    let kafka = Kafka::find()?;
    let realm = Realm::start(&["kafka", "alice", "eve"])?;
    let nodes = start(&realm)?;
    let server = format!("localhost:{}", nodes[1].client_port);
    let krb5 = realm.path("krb5.conf");
    let kastle = |client: &str, args: &str| {
        let mut command = Command::new(binary()?);
        command.args(args.split(' ')).args(["--bootstrap-server", &server, "--command-config", client]);
        run_with_input(command.env("KRB5_CONFIG", &krb5).env("KRB5CCNAME", realm.path("tickets")), "")
    };
    // A record is acknowledged only once both nodes have it.
    let admin = realm.client_by_keytab("kafka", "kafka/localhost")?;
    kastle(&admin, "topics create t --replication-factor 2 --config min.insync.replicas=2")?;
    kastle(&admin, "acls add alice --allow Read,Write --topic t")?;

    let produce = |client: &str, expected: &str| -> Result<()> {
        let args = ["--bootstrap-server", &server, "--command-config", client, "--topic", "t"];
        let args = [&args[..], &["--max-messages", "5", "--acks", "-1"]].concat();
        let options = format!("-Djava.security.krb5.conf={}", krb5.display());
        let printed = kafka.command(PRODUCER, &args).env("JAVA_TOOL_OPTIONS", options).output()?;
        let text = String::from_utf8_lossy(&printed.stdout) + String::from_utf8_lossy(&printed.stderr);
        ensure!(text.contains(expected), "{text}");
        Ok(())
    };
    produce(&realm.client_by_keytab("alice", "alice")?, "\"acked\":5")?;
    produce(&realm.client_by_keytab("eve", "eve")?, "Not authorized to access topics: [t]")?;

    // kcat runs `kinit`, and Kastle's client then uses the same ticket cache.
    let keytab = format!("sasl.kerberos.keytab={}", realm.path("alice.keytab").display());
    let mut kcat = Command::new("kcat");
    kcat.args(["-C", "-e", "-q", "-t", "t", "-b", &server, "-X", "security.protocol=SASL_PLAINTEXT"]);
    kcat.args(["-X", "sasl.mechanism=GSSAPI", "-X", "sasl.kerberos.service.name=kafka", "-X", &keytab]);
    kcat.args(["-X", "sasl.kerberos.principal=alice"]);
    let read = run_with_input(kcat.env("KRB5_CONFIG", &krb5).env("KRB5CCNAME", realm.path("tickets")), "")?;
    ensure!(read.lines().count() == 5, "{read}");
    let listed = kastle(&realm.client("cached", "useTicketCache=true")?, "topics list")?;
    ensure!(listed.trim() == "t", "{listed}");
    Ok(())
}
