//! Runs kcat, curl and Kafka's Java client with nothing but the files of a user's Secret.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use kastle_tests_kubernetes::{Kubernetes, Namespace, run, run_with_input};
use needs::jars::{FAST_STARTUP_FLAGS, KAFKA};
use serde_json::Value;
use tempfile::TempDir;

/// A copy of a Secret in a directory.
pub struct Client {
    kubernetes: &'static Kubernetes,
    dir: TempDir,
}

impl Client {
    pub fn mount(namespace: &Namespace, secret: &str) -> Result<Self> {
        let (dir, secret) = (tempfile::tempdir()?, namespace.get(&format!("secret/{secret}"))?);
        for (key, value) in secret["data"].as_object().context("the Secret is empty")? {
            fs::write(dir.path().join(key), BASE64_STANDARD.decode(value.as_str().unwrap_or_default())?)?;
        }
        Ok(Self { kubernetes: namespace.cluster(), dir })
    }

    pub fn produce(&self, topic: &str, value: &str) -> Result<()> {
        run_with_input(self.kcat().args(["-P", "-t", topic]), value).map(drop)
    }

    /// Returns a line with the partition, the offset and the value of each record.
    pub fn consume(&self, topic: &str) -> Result<String> {
        run(self.kcat().args(["-C", "-e", "-f", "%p %o %s\\n", "-t", topic]))
    }

    pub fn list(&self) -> Result<String> {
        run(self.kcat().args(["-L", "-m", "3"]))
    }

    /// Whether the cluster rejects the password.
    pub fn is_refused(&self) -> bool {
        self.list().is_err_and(|error| error.to_string().contains("SASL authentication error"))
    }

    pub fn list_with_java(&self) -> Result<String> {
        let servers = fs::read_to_string(self.dir.path().join("bootstrap.servers"))?;
        let mut java = self.kubernetes.command("java");
        java.args(FAST_STARTUP_FLAGS).arg("-cp").arg(KAFKA.find()?.join("*")).arg(KAFKA.topic_command());
        // From another directory, because this file needs no other.
        java.args(["--list", "--bootstrap-server", &servers, "--command-config"]);
        run(java.arg(self.dir.path().join("client.properties")))
    }

    /// Sends a GET to the schema registry, or a POST with `body`. Returns the body of the response, also of an error.
    pub fn call_registry(&self, url: &str, body: Option<&Value>) -> Result<Value> {
        let read = |key: &str| fs::read_to_string(self.dir.path().join(key));
        let mut curl = self.kubernetes.command("curl");
        curl.current_dir(&self.dir).args(["--silent", "--show-error", "--max-time", "30", "--noproxy", "*"]);
        match read("password") {
            Ok(password) => curl.args(["--user", &format!("{}:{password}", read("username")?)]),
            Err(_) => curl.args(["--cert", "user.crt", "--key", "user.key"]),
        };
        if let Some(body) = body {
            curl.args(["--header", "Content-Type: application/json", "--data", &body.to_string()]);
        }
        let response = run(curl.args(["--cacert", "ca.crt", url]))?;
        serde_json::from_str(&response).with_context(|| format!("the response is not JSON: {response}"))
    }

    fn kcat(&self) -> Command {
        let mut kcat = self.kubernetes.command("kcat");
        kcat.current_dir(&self.dir).args(["-F", "librdkafka.properties"]);
        kcat
    }
}
