//! A secured cluster: three nodes that authenticate each other with mTLS and SASL/SCRAM, even before a
//! controller is elected.
//!
//! Clients can use three listeners: [`SecureCluster::SASL_SSL`], [`SecureCluster::SASL_PLAINTEXT`], and [`SecureCluster::SSL`]
//! with a client certificate. `admin` is a super user, `paul` can authenticate with PLAIN, and any user can
//! with [an OAuth token](SecureCluster::token). Other users must be created first. The metrics require HTTPS and
//! the user `prometheus` with [its password](SecureCluster::SCRAPE_PASSWORD).

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use needs::ports::free_ports;
use tempfile::TempDir;

use crate::cluster::run;
use crate::issuer;
use crate::node::Node;

const CREATE_CA: &str =
    "openssl req -x509 -newkey rsa:2048 -nodes -days 9 -subj /CN=ca -keyout ca.key -out ca.pem";
/// The final rename replaces the old file atomically.
const CREATE_CERTIFICATE: &str = "openssl req -x509 -newkey rsa:2048 -nodes -days DAYS -subj /CN=node -addext subjectAltName=DNS:localhost \
     -CA ca.pem -CAkey ca.key -keyout node.key -out node.crt && cat node.key node.crt > node.new && \
     mv node.new node.pem";

/// Creates a CA (`ca.pem`) in `dir` and [a certificate](certify) signed by it.
pub fn create_ca(dir: &Path) -> Result<()> {
    needs::program(Path::new("openssl"), &["version"], "apt-get install openssl")?;
    run_in(dir, CREATE_CA)?;
    certify(dir)
}

/// Creates or renews `node.pem`, which all nodes and clients use.
pub fn certify(dir: &Path) -> Result<()> {
    certify_for(dir, 9)
}

/// Like [`certify`], with a validity of `days`.
pub fn certify_for(dir: &Path, days: u32) -> Result<()> {
    run_in(dir, &CREATE_CERTIFICATE.replace("DAYS", &days.to_string()))
}

fn run_in(dir: &Path, command: &str) -> Result<()> {
    let output = Command::new("sh").current_dir(dir).args(["-c", command]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// A secured cluster, and a directory with `ca.pem`, `node.crt` and `node.key`.
pub struct SecureCluster {
    dir: TempDir,
    nodes: Vec<Node>,
    /// Each node's ports: the three client listeners, then the controller listener.
    ports: Vec<[u16; 4]>,
}

impl SecureCluster {
    /// The cluster ID.
    pub const CLUSTER_ID: &str = "AAAAAAAAQACAAAAAAAAAAA";
    /// Index of the listener with TLS and SASL.
    pub const SASL_SSL: usize = 0;
    /// Index of the listener with SASL but no TLS.
    pub const SASL_PLAINTEXT: usize = 1;
    /// Index of the mTLS listener. The certificate's principal is `User:CN=node`.
    pub const SSL: usize = 2;

    /// Password of the HTTP user `prometheus`.
    pub const SCRAPE_PASSWORD: &str = "r3ads";

    /// Starts the cluster.
    pub fn start() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        create_ca(dir.path())?;
        issuer::create_key(dir.path())?;
        let ports = (0..3).map(|_| free_ports()).collect::<Result<Vec<_>>>()?;
        let mut cluster = Self { dir, nodes: Vec::new(), ports };
        for id in 1..=3 {
            let config = cluster.path(&format!("n{id}.properties"));
            fs::write(&config, cluster.properties(id))?;
            let path = config.to_str().context("the path is not UTF-8")?;
            let admin = "SCRAM-SHA-256=[name=admin,password=adm1n]";
            run(&["storage", "format", "-t", Self::CLUSTER_ID, "-c", path, "--add-scram", admin])?;
            let port = cluster.ports[id - 1][Self::SASL_SSL];
            cluster.nodes.push(Node::from_config(i32::try_from(id)?, config, port));
        }
        cluster.nodes.iter_mut().try_for_each(Node::spawn)?;
        cluster.nodes.iter_mut().try_for_each(Node::await_serving)?;
        Ok(cluster)
    }

    /// Returns the bootstrap servers for a listener.
    pub fn server(&self, listener: usize) -> String {
        let addresses = self.ports.iter().map(|ports| format!("localhost:{}", ports[listener]));
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Returns the path of a file in the cluster's directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns an OAuth token for `user`.
    pub fn token(&self, user: &str) -> Result<String> {
        issuer::token(self.dir.path(), user)
    }

    /// Writes the properties of a client that authenticates as `user` with OAUTHBEARER over TLS. Returns the
    /// paths of that file and of the token.
    pub fn oauth_client(&self, user: &str) -> Result<(String, PathBuf)> {
        let (path, token) =
            (self.path(&format!("{user}-token.properties")), self.path(&format!("{user}.jwt")));
        fs::write(&token, self.token(user)?)?;
        let bearer = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLogin";
        let text = format!(
            "security.protocol=SASL_SSL\nssl.truststore.location={}\nssl.truststore.type=PEM\n\
             sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:{}\n\
             sasl.login.callback.handler.class={bearer}CallbackHandler\nsasl.jaas.config={bearer}Module required;\n",
            self.path("ca.pem").display(),
            token.display()
        );
        fs::write(&path, text)?;
        Ok((path.to_str().context("the path is not UTF-8")?.to_owned(), token))
    }

    /// Writes the properties of a client that authenticates with a password over TLS, and returns the path.
    pub fn client(&self, user: &str, mechanism: &str, password: &str) -> Result<String> {
        let path = self.path(&format!("{user}-{mechanism}"));
        let module = if mechanism == "PLAIN" { "plain.Plain" } else { "scram.Scram" };
        let text = format!(
            "security.protocol=SASL_SSL\nssl.truststore.location={}\nssl.truststore.type=PEM\n\
             sasl.mechanism={mechanism}\nsasl.jaas.config=org.apache.kafka.common.security.{module}LoginModule \
             required username=\"{user}\" password=\"{password}\";\n",
            self.path("ca.pem").display()
        );
        fs::write(&path, text)?;
        Ok(path.to_str().context("the path is not UTF-8")?.to_owned())
    }

    /// Writes the properties of a client that authenticates with a delegation token, and returns the path.
    pub fn delegation_token_client(&self, id: &str, password: &str) -> Result<String> {
        let path = PathBuf::from(self.client(id, "SCRAM-SHA-256", password)?);
        let text = fs::read_to_string(&path)?.replace(" username=", " tokenauth=\"true\" username=");
        fs::write(&path, text)?;
        Ok(path.to_str().context("the path is not UTF-8")?.to_owned())
    }

    /// Returns the first node.
    pub fn first(&self) -> &Node {
        &self.nodes[0]
    }

    /// Returns the first node mutably, for example to stop it.
    pub fn first_mut(&mut self) -> &mut Node {
        &mut self.nodes[0]
    }

    /// Returns the first node's port for a listener.
    pub fn port(&self, listener: usize) -> u16 {
        self.ports[0][listener]
    }

    /// Runs a `kastle` command as `admin`.
    pub fn admin(&self, arguments: &[&str]) -> Result<String> {
        self.admin_at(&self.server(Self::SASL_SSL), arguments)
    }

    /// Like [`Self::admin`], against one server.
    pub fn admin_at(&self, server: &str, arguments: &[&str]) -> Result<String> {
        let config = self.client("admin", "SCRAM-SHA-256", "adm1n")?;
        run(&[arguments, &["--command-config", &config, "--bootstrap-server", server]].concat())
    }

    /// Returns the value of `controller.quorum.voters`.
    pub fn voters(&self) -> String {
        let voter = |(id, ports): (i32, &[u16; 4])| format!("{id}@localhost:{}", ports[3]);
        (1..).zip(&self.ports).map(voter).collect::<Vec<_>>().join(",")
    }

    fn properties(&self, id: usize) -> String {
        let dir = self.dir.path().display();
        let [sasl_ssl, sasl, ssl, controller] = self.ports[id - 1];
        let mut text = format!(
            "process.roles=broker,controller\nnode.id={id}\nlog.dirs={dir}/d{id}\ncontroller.quorum.voters={}\n\
             controller.listener.names=CONTROLLER\ninter.broker.listener.name=CLIENTS\n\
             listeners=CLIENTS://localhost:{sasl_ssl},OPEN://localhost:{sasl},CERTIFIED://localhost:{ssl},\
             CONTROLLER://localhost:{controller}\n\
             listener.security.protocol.map=CLIENTS:SASL_SSL,OPEN:SASL_PLAINTEXT,CERTIFIED:SSL,CONTROLLER:SASL_SSL\n\
             ssl.keystore.location={dir}/node.pem\nssl.truststore.location={dir}/ca.pem\n\
             listener.name.controller.ssl.client.auth=required\nlistener.name.certified.ssl.client.auth=required\n\
             sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER\n\
             sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\nsasl.mechanism.controller.protocol=SCRAM-SHA-256\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:admin\n\
             delegation.token.secret.key=shared\ngroup.initial.rebalance.delay.ms=0\n\
             http.listener.ssl.keystore.location={dir}/node.pem\nhttp.listener.users=prometheus:{}\n",
            self.voters(),
            Self::SCRAPE_PASSWORD
        );
        text += &issuer::NODE_SETTINGS.replace("{dir}", &dir.to_string());
        for listener in ["clients", "open", "controller"] {
            for (mechanism, module) in [("scram-sha-256", "scram.Scram"), ("plain", "plain.Plain")] {
                text += &format!(
                    "listener.name.{listener}.{mechanism}.sasl.jaas.config=org.apache.kafka.common.security.\
                     {module}LoginModule required username=\"admin\" password=\"adm1n\" user_paul=\"paul-secret\";\n"
                );
            }
        }
        text
    }
}
