//! The operator of a test: a release of the chart that watches only the test's namespaces.
//!
//! With `KASTLE_OPERATOR_BIN`, that binary runs as a local process instead of the chart's pod, with the chart's service
//! account.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Stdio};

use anyhow::Result;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cluster::{CHART, Kubernetes};
use crate::command::run;

/// The name of the release, and of its Deployment and service account.
pub const RELEASE: &str = "kastle-operator";
const PODS: &str = "--selector=app.kubernetes.io/name=kastle-operator";
/// Lines of the log that a failed test prints.
const LOG_LINES: usize = 60;

pub(crate) struct Operator {
    cluster: &'static Kubernetes,
    namespace: String,
    process: Option<Process>,
}

struct Process {
    binary: PathBuf,
    arguments: Vec<String>,
    /// Contains the kubeconfig and the log.
    dir: TempDir,
    child: Option<Child>,
}

impl Operator {
    /// Creates the handle, which uninstalls the release when it is dropped.
    pub(crate) fn new(cluster: &'static Kubernetes, namespace: &str) -> Self {
        Self { cluster, namespace: namespace.to_owned(), process: None }
    }

    /// Returns the options of `helm install` that confine an operator to a test.
    pub(crate) fn helm_options(&self, watched: &str) -> Vec<String> {
        let values = [
            "crds.install=false".to_owned(),
            format!("namespaces={{{watched}}}"),
            format!("image={}", self.cluster.operator_image()),
            format!("kastleImage={}", self.cluster.image()),
            format!("replicas={}", u8::from(binary().is_none())),
        ];
        values.map(|value| format!("--set={value}")).to_vec()
    }

    pub(crate) fn install(&self, watched: &str) -> Result<()> {
        let mut helm = self.cluster.command("helm");
        helm.args(["upgrade", "--install", RELEASE, CHART, "--namespace", &self.namespace]);
        run(helm.args(self.helm_options(watched))).map(drop)
    }

    /// Starts the local process, if there is to be one. The release must exist.
    pub(crate) fn start_process(&mut self, watched: &str) -> Result<()> {
        let Some(binary) = binary() else { return Ok(()) };
        self.stop_process();
        let token = self.kubectl(&["create", "token", RELEASE, "--duration=24h"])?;
        let mut config: Value = serde_json::from_str(&self.kubectl(&[
            "config",
            "view",
            "--minify",
            "--flatten",
            "--output=json",
        ])?)?;
        config["users"][0]["user"] = json!({"token": token.trim()});
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join("kubeconfig"), config.to_string())?;
        let arguments = vec![
            format!("--namespaces={watched}"),
            format!("--image={}", self.cluster.image()),
            format!("--cleanup-role={RELEASE}.{}.cleanup", self.namespace),
            format!("--cleanup-user=system:serviceaccount:{}:{RELEASE}", self.namespace),
        ];
        self.process = Some(Process { binary, arguments, dir, child: None });
        self.kill()
    }

    /// Kills the operator without a chance to clean up, and starts another.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.stop_process();
        let Some(process) = &mut self.process else {
            self.kubectl(&["delete", "pods", PODS, "--force", "--grace-period=0"])?;
            // Otherwise the next operator would wait 30 s for the Lease to expire.
            return self.kubectl(&["delete", "leases", "--all"]).map(drop);
        };
        let log = File::options().create(true).append(true).open(process.dir.path().join("log"))?;
        // The script sets KUBECONFIG to that of the administrator. Several processes share the cluster's network.
        let mut command = self.cluster.command("env");
        command.arg(format!("KUBECONFIG={}", process.dir.path().join("kubeconfig").display()));
        command.arg(&process.binary).args(&process.arguments).arg("--health-address=127.0.0.1:0");
        process.child = Some(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
        Ok(())
    }

    /// Returns the ID of the local process.
    pub(crate) fn process_id(&self) -> Option<u32> {
        Some(self.process.as_ref()?.child.as_ref()?.id())
    }

    pub(crate) fn log(&self) -> Result<String> {
        match &self.process {
            Some(process) => Ok(fs::read_to_string(process.dir.path().join("log"))?),
            None => self.kubectl(&["logs", PODS, "--tail=-1"]),
        }
    }

    pub(crate) fn log_tail(&self) -> String {
        let log = self.log().unwrap_or_else(|error| error.to_string());
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
    }

    fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        self.cluster.kubectl(&[&["--namespace", &self.namespace], arguments].concat())
    }

    fn stop_process(&mut self) {
        if let Some(mut child) = self.process.as_mut().and_then(|process| process.child.take()) {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        self.stop_process();
        // Deleting the namespace would leave the release's ClusterRole behind.
        let _ =
            run(self.cluster.command("helm").args(["uninstall", RELEASE, "--namespace", &self.namespace]));
    }
}

fn binary() -> Option<PathBuf> {
    std::env::var_os("KASTLE_OPERATOR_BIN").map(PathBuf::from)
}
