//! Tests against a ZooKeeper server with TLS and SASL, configured with a broker's settings.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use cluster::free_port;
use config::Properties;
use kastle_kafka_tests::{JavaServer, Kafka};
use zookeeper::{ClientOptions, ZnodeWrite, read_ensemble, write};

/// The znode of a Kafka user, which only the brokers' ZooKeeper user may read.
const SECRET: &str = "/config/users/alice";

/// A server that requires a client certificate, and has the user `kafka` with the password `secret`.
struct SecureZkServer {
    dir: PathBuf,
    port: u16,
    /// Stopped on drop.
    _server: JavaServer,
}

impl SecureZkServer {
    fn start(kafka: &Kafka, dir: &Path) -> Result<Self> {
        for name in ["server", "client", "other"] {
            certificate(dir, name)?;
        }
        let clients =
            [std::fs::read(dir.join("client.pem"))?, std::fs::read(dir.join("other.pem"))?].concat();
        std::fs::write(dir.join("clients.pem"), clients)?;
        let port = free_port()?;
        let at = |name: &str| dir.join(name).display().to_string();
        let lines = [
            "secureClientPortAddress=127.0.0.1".to_owned(),
            format!("secureClientPort={port}"),
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory".to_owned(),
            "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider".to_owned(),
            format!("ssl.keyStore.location={}", at("server.pem")),
            format!("ssl.trustStore.location={}", at("clients.pem")),
        ];
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
        std::fs::write(dir.join("jaas.conf"), format!("Server {{ {module} user_kafka=\"secret\"; }};"))?;
        let flag = format!("-Djava.security.auth.login.config={}", at("jaas.conf"));
        let server = kafka.zookeeper_with(&dir.join("zookeeper"), port, &lines, &[&flag])?;
        Ok(Self { dir: dir.to_owned(), port, _server: server })
    }

    /// Returns a broker's options with `lines` added. With a `password`, the client authenticates with SASL.
    fn options(&self, lines: &str, password: Option<&str>) -> Result<ClientOptions> {
        let dir = self.dir.display();
        let defaults = format!(
            "zookeeper.ssl.client.enable=true\nzookeeper.ssl.truststore.location={dir}/server.pem\n\
             zookeeper.ssl.keystore.location={dir}/client.pem\nzookeeper.set.acl=true\n\
             zookeeper.session.timeout.ms=60000\n"
        );
        let properties = Properties::parse("server.properties", format!("{defaults}{lines}").as_bytes())?;
        let jaas = self.dir.join("client.conf");
        if let Some(password) = password {
            std::fs::write(
                &jaas,
                format!("Client {{ X required username=\"kafka\" password=\"{password}\"; }};"),
            )?;
        }
        Ok(ClientOptions::from_properties(&properties, password.map(|_| jaas.as_path()))?)
    }

    /// Reads the cluster, and returns the error or the number of znodes as text.
    async fn try_read(&self, host: &str, options: &ClientOptions) -> String {
        let read = read_ensemble(&format!("{host}:{}", self.port), options).await;
        read.map_or_else(|error| error.to_string(), |tree| format!("{} znodes", tree.len()))
    }
}

/// Writes `NAME.pem` and `NAME.p12` with a key and a self-signed certificate for 127.0.0.1.
fn certificate(dir: &Path, name: &str) -> Result<()> {
    let path = dir.join(name).with_extension("pem");
    let mut openssl = Command::new("openssl");
    openssl.args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2"]);
    openssl.args(["-subj", &format!("/CN={name}"), "-addext", "subjectAltName=IP:127.0.0.1"]);
    let output = openssl.arg("-keyout").arg(&path).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let key = std::fs::read(&path)?;
    std::fs::write(&path, [key, output.stdout].concat())?;
    let mut export = Command::new("openssl");
    export.args(["pkcs12", "-export", "-passout", "pass:changeit", "-in"]).arg(&path);
    ensure!(export.arg("-out").arg(path.with_extension("p12")).status()?.success());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Java, Kafka's jars and openssl (cargo run -p kastle-needs; apt-get install openssl); run with --include-ignored"]
async fn tls_and_sasl_work_with_a_brokers_settings() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let kafka = Kafka::find_3()?;
    needs::program(Path::new("openssl"), &["version"], "apt-get install openssl")?;
    let secure = SecureZkServer::start(&kafka, dir.path())?;
    let address = format!("127.0.0.1:{}", secure.port);
    let broker = secure.options("", Some("secret"))?;
    let put = |path: &str| ZnodeWrite::Put { path: path.to_owned(), data: b"{}".to_vec() };
    write(&address, &broker, &["/config", "/config/users", SECRET].map(put)).await?;
    let tree = read_ensemble(&address, &broker).await?;
    ensure!(tree.get(SECRET).is_some_and(|znode| znode.data == b"{}"));

    let dir = dir.path().display();
    let other = format!("zookeeper.ssl.keystore.location={dir}/other.pem");
    let no_password = format!(
        "zookeeper.ssl.keystore.location={dir}/client.p12\nzookeeper.ssl.truststore.location={dir}/server.p12\n\
         zookeeper.ssl.truststore.password=changeit\n"
    );
    let pkcs12 = format!("{no_password}zookeeper.ssl.keystore.password=changeit");
    let unknown = format!("zookeeper.ssl.keystore.location={dir}/server.pem");
    let untrusted = format!("zookeeper.ssl.truststore.location={dir}/other.pem");
    let no_host_check = "zookeeper.ssl.endpoint.identification.algorithm=";
    // A server without a leader also closes connections, so the client retries until this timeout.
    let plain = "zookeeper.ssl.client.enable=false\nzookeeper.session.timeout.ms=1000";
    for (host, lines, password, expected) in [
        ("127.0.0.1", other.as_str(), None, "denied by its ZooKeeper ACL"),
        ("127.0.0.1", "", Some("wrong"), "authentication failed for user `kafka`"),
        ("127.0.0.1", &untrusted, Some("secret"), "check `zookeeper.ssl.truststore.location`"),
        ("127.0.0.1", &unknown, Some("secret"), "alert"),
        ("127.0.0.1", plain, Some("secret"), "cannot connect"),
        ("localhost", "", Some("secret"), "turns this check off"),
        ("127.0.0.1", &pkcs12, Some("secret"), "3 znodes"),
        ("127.0.0.1", &no_password, Some("secret"), "cannot use zookeeper.ssl.keystore.location"),
        ("localhost", no_host_check, Some("secret"), "3 znodes"),
    ] {
        let outcome = secure.try_read(host, &secure.options(lines, password)?).await;
        ensure!(outcome.contains(expected), "{host} {lines} {password:?}: {outcome}");
    }
    Ok(())
}
