//! The namespace of a test. It enforces the `restricted` pod security standard, and is deleted when it is dropped.

use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use needs::wait::{Wait, eventually, require};
use serde_json::{Value, json};

use crate::cluster::Kubernetes;
use crate::command::{run, run_with_input};
use crate::operator::Operator;

/// Time for a condition, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(600);
/// Each poll usually starts `kubectl`, which costs about 0.1 s of CPU time.
const WAIT: Wait = Wait::secs(TIMEOUT.as_secs()).every_ms(1000);

/// A namespace, and the operator in it.
pub struct Namespace {
    cluster: &'static Kubernetes,
    name: String,
    operator: Mutex<Option<Operator>>,
}

impl Kubernetes {
    /// Creates a namespace whose name starts with `test`.
    pub fn namespace(&'static self, test: &str) -> Result<Namespace> {
        let name = format!("{test}-{}", std::process::id());
        let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
        let object =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}});
        run_with_input(self.command("kubectl").args(["create", "--filename", "-"]), &object.to_string())?;
        Ok(Namespace { cluster: self, name, operator: Mutex::new(None) })
    }
}

impl Namespace {
    /// Returns the namespace's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the Kubernetes cluster.
    pub fn cluster(&self) -> &'static Kubernetes {
        self.cluster
    }

    /// Installs the chart. The operator watches this namespace and `others`.
    pub fn install_operator(&self, others: &[&Namespace]) -> Result<()> {
        self.install_operator_with(others, None::<fn(&[String]) -> Result<()>>)
    }

    /// Like [`Self::install_operator`]. If given, `helm` installs the release, with the options that it is passed.
    pub fn install_operator_with(
        &self,
        others: &[&Namespace],
        helm: Option<impl FnOnce(&[String]) -> Result<()>>,
    ) -> Result<()> {
        self.cluster.load_images()?;
        let watched: Vec<&str> = [self].iter().chain(others).map(|namespace| namespace.name()).collect();
        let watched = watched.join(",");
        let mut operator = self.operator();
        let operator = operator.get_or_insert_with(|| Operator::new(self.cluster, &self.name));
        match helm {
            Some(helm) => helm(&operator.helm_options(&watched))?,
            None => operator.install(&watched)?,
        }
        operator.start_process(&watched)
    }

    /// Kills the operator without a chance to clean up. Another one starts.
    pub fn kill_operator(&self) -> Result<()> {
        self.operator().as_mut().context("no operator is installed")?.kill()
    }

    /// Returns the operator's log.
    pub fn operator_log(&self) -> Result<String> {
        self.operator().as_ref().context("no operator is installed")?.log()
    }

    /// Returns the operator's process ID, if it runs as a local process.
    pub fn operator_process_id(&self) -> Option<u32> {
        self.operator().as_ref()?.process_id()
    }

    /// Runs `kubectl` in this namespace, and returns its output.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        run(self.kubectl_command().args(arguments))
    }

    /// Returns a `kubectl` command for this namespace.
    pub fn kubectl_command(&self) -> Command {
        let mut command = self.cluster.command("kubectl");
        command.args(["--namespace", &self.name]);
        command
    }

    /// Runs an admin command in a broker's pod.
    pub fn kastle(&self, pod: &str, arguments: &[&str]) -> Result<String> {
        let connection =
            ["--bootstrap-server", "localhost:9091", "--command-config", "/etc/kastle/admin.properties"];
        self.kubectl(&[&["exec", pod, "--", "kastle"], arguments, &connection].concat())
    }

    /// Applies objects in YAML or JSON.
    pub fn apply(&self, objects: &str) -> Result<String> {
        run_with_input(self.kubectl_command().args(["apply", "--filename", "-"]), objects)
    }

    /// Applies a JSON merge patch to an object such as `kastle/demo`.
    pub fn patch(&self, object: &str, patch: &Value) -> Result<String> {
        self.kubectl(&["patch", object, "--type=merge", "--patch", &patch.to_string()])
    }

    /// Returns an object such as `kastle/demo`, or a list such as `pods`.
    pub fn get(&self, object: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.kubectl(&["get", object, "--output=json"])?)?)
    }

    /// Waits until a condition is true for the object's current generation.
    pub fn wait_condition(&self, object: &str, condition: &str) -> Result<()> {
        let (condition, timeout) =
            (format!("--for=condition={condition}"), format!("--timeout={}s", TIMEOUT.as_secs()));
        let waited = self.kubectl(&["wait", object, &condition, &timeout]);
        waited.map(drop).map_err(|error| anyhow!("{error}\n{}", self.diagnostics()))
    }

    /// Polls until `is_done` returns true. An error counts as false.
    pub fn wait(&self, description: &str, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
        eventually(WAIT, || require(is_done()?, description))
            .with_context(|| format!("waiting for {description}\n{}", self.diagnostics()))
    }

    /// Describes the namespace's state, for the message of a failed test.
    pub fn diagnostics(&self) -> String {
        let commands: [&[&str]; 4] = [
            &["get", "kastles,pods,pvc", "--output=wide"],
            &["get", "kastles", "--output=jsonpath={.items[*].status}"],
            &["get", "events", "--field-selector=type=Warning"],
            &[
                "logs",
                "--selector=kastle.io/cluster",
                "--all-containers",
                "--prefix",
                "--tail=15",
                "--ignore-errors",
            ],
        ];
        let outputs =
            commands.map(|arguments| self.kubectl(arguments).unwrap_or_else(|error| error.to_string()));
        let log = self.operator().as_ref().map(Operator::log_tail).unwrap_or_default();
        format!("{}\n{log}", outputs.join("\n"))
    }

    fn operator(&self) -> MutexGuard<'_, Option<Operator>> {
        self.operator.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        self.operator().take();
        // Without an operator, a finalizer would block the deletion forever.
        let finalized =
            "--output=jsonpath={range .items[?(@.metadata.finalizers)]}{.kind}/{.metadata.name} {end}";
        let objects = self.kubectl(&["get", "kastle-all,rolebindings", finalized]).unwrap_or_default();
        if !objects.trim().is_empty() {
            let patch = ["patch", "--type=merge", r#"--patch={"metadata":{"finalizers":null}}"#];
            let _ = run(self.kubectl_command().args(patch).args(objects.split_whitespace()));
        }
        // Nodes that stop together would wait for each other, and take CPU time from other tests.
        let _ = self.kubectl(&["delete", "namespace", &self.name, "--wait=false"]);
        let _ = self.kubectl(&["delete", "pods", "--all", "--grace-period=1", "--wait=false"]);
    }
}
