//! Typos, reverts, renames and deletions on a small cluster. None of them loses a record or cuts off a client.
//!
//! It is one test, because starting the cluster takes most of its time.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use kastle_tests_kubernetes::{Kubernetes, Namespace, run, run_with_input};
use serde_json::{Value, json};

const CLUSTER: &str = "kastle/demo";
const CLAIM: &str = "pvc/demo-0-data-0";
const RECORDS: &str = "a\nb\nc\n";

/// The cluster `demo` in `own`, the operator in `home`, and a user in `tenant`.
struct Setup {
    own: Namespace,
    tenant: Namespace,
    home: Namespace,
}

#[test]
#[ignore = "needs root, cgroup v1, `tests/kubernetes/kube get`, the images, kcat and curl"]
fn a_cluster_survives_mistakes() -> Result<()> {
    let kubernetes = Kubernetes::start()?;
    let namespace = |suffix: &str| kubernetes.namespace(&format!("mistakes{suffix}"));
    let setup = Setup { own: namespace("")?, tenant: namespace("-app")?, home: namespace("-operator")? };
    setup.home.install_operator(&[&setup.own, &setup.tenant])?;
    setup.create()?;
    setup.check_console()?;
    setup.check_annotations()?;
    setup.check_invalid_specs()?;
    setup.check_renamed_topic()?;
    setup.check_reverted_storage()?;
    setup.check_reverted_pool()?;
    setup.check_growth()?;
    setup.check_password()?;
    setup.check_deleted_namespaces()
}

fn object(kind: &str, name: &str, spec: &Value) -> String {
    json!({"apiVersion": "kastle.io/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec})
        .to_string()
}

/// Returns a spec with one node, which has these further fields.
fn one_node(mut pool: Value) -> Value {
    (pool["name"], pool["replicas"]) = ("nodes".into(), 1.into());
    json!({"pools": [pool]})
}

impl Setup {
    fn create(&self) -> Result<()> {
        self.apply(one_node(json!({"storage": {"annotations": {"example.com/backup": "daily"}}})))?;
        self.own.apply(&object("KastleTopic", "old", &topic()))?;
        self.wait(CLUSTER, "Ready", "Ready", "")?;
        self.wait("kt/old", "Ready", "Reconciled", "")?;
        self.own.wait("a route to the broker", || run(self.kcat().args(["-L", "-m", "3"])).map(|_| true))?;
        run_with_input(self.kcat().args(["-P", "-t", "orders"]), RECORDS)?;
        // The group creates `__consumer_offsets`.
        run(self.kcat().args(["-G", "app", "-X", "auto.offset.reset=earliest", "-c", "3", "orders"]))
            .map(drop)
    }

    fn check_console(&self) -> Result<()> {
        let get = |path: &str| {
            let url = format!("http://demo-0.{}.svc:9644/api/v1/{path}", self.own.name());
            run(self.own.cluster().command("curl").args([
                "--silent",
                "--header",
                "Host: localhost:9644",
                &url,
            ]))
        };
        let (topics, records) = (get("topics")?, get("records?topic=orders")?);
        ensure!(topics.contains("orders"), "{topics}");
        ensure!(records.contains("console.records.enable is false"), "{records}");
        Ok(())
    }

    fn check_annotations(&self) -> Result<()> {
        ensure!(self.own.get(CLAIM)?["metadata"]["annotations"]["example.com/backup"] == "daily");
        let retained = [CLAIM, "secret/demo-cluster-ca", "secret/demo-clients-ca"];
        // Release 0.3 set this label.
        self.own.kubectl(&[&["label"], &retained[..], &["app.kubernetes.io/instance=demo"]].concat())?;
        let mut spec = one_node(json!({"storage": {"annotations": {"example.com/owner": "shop"}}}));
        spec["certificates"] = json!({"annotations": {"example.com/owner": "shop"}});
        self.apply(spec)?;
        self.wait(CLUSTER, "Ready", "Ready", "")?;
        for object in retained {
            let metadata = &self.own.get(object)?["metadata"];
            let is_current = metadata["annotations"]["example.com/owner"] == "shop"
                && metadata["annotations"]["example.com/backup"].is_null();
            ensure!(is_current && metadata["labels"]["app.kubernetes.io/instance"].is_null(), "{metadata}");
        }
        Ok(())
    }

    /// Each edit also replaces the listener and stops the cluster. The last one stays, for the next check.
    fn check_invalid_specs(&self) -> Result<()> {
        let apps = json!({"name": "apps", "port": 9093});
        let outside = json!({"name": "apps", "port": 9093, "type": "NodePort", "nodePort": 2000});
        let unsafe_sysctl =
            json!({"securityContext": {"sysctls": [{"name": "kernel.msgmax", "value": "1"}]}});
        for (pool, listener, expected) in [
            (json!({"resources": {"requests": {"cpu": 2}, "limits": {"cpu": 1}}}), &apps, "cpu limit"),
            (json!({"podTemplate": {"priorityClassName": "typo"}}), &apps, "no PriorityClass"),
            (json!({"podTemplate": unsafe_sysctl}), &apps, "violates PodSecurity"),
            (json!({"storage": {"annotations": {"a b": ""}}}), &apps, "spec.pools[nodes].storage"),
            (json!({}), &outside, "not in the valid range"),
            (json!({"resources": {"limits": {"memory": "4GB"}}}), &apps, "quantities must match"),
        ] {
            let mut spec = one_node(pool);
            (spec["listeners"], spec["stopped"]) = (json!([listener]), true.into());
            self.apply(spec)?;
            self.wait(CLUSTER, "Ready", "InvalidSpec", expected)?;
        }
        self.check_records()
    }

    fn check_renamed_topic(&self) -> Result<()> {
        self.own.apply(&object("KastleTopic", "new", &topic()))?;
        self.wait("kt/new", "Ready", "NameConflict", "delete that one")?;
        self.own.kubectl(&["delete", "kt/old", "--timeout=10m"])?;
        self.wait("kt/new", "Ready", "Reconciled", "")?;
        self.check_records()
    }

    fn check_reverted_storage(&self) -> Result<()> {
        self.apply(one_node(json!({"storage": {"size": "100Ti"}})))?;
        self.wait(CLUSTER, "Warning", "PartlyApplied", "restore the size")?;
        for (storage, expected) in [
            (json!({"size": "5Gi"}), "set it to 10Gi"),
            (json!({"storageClassName": "fast"}), "storageClassName"),
        ] {
            self.apply(one_node(json!({"storage": storage})))?;
            self.wait(CLUSTER, "Ready", "ChangeRefused", expected)?;
        }
        self.apply(one_node(json!({})))?;
        self.wait(CLUSTER, "Warning", "NoWarnings", "")
    }

    /// The new pool's pod is first rejected and then unschedulable, so the running node never gets the rest of the edit.
    fn check_reverted_pool(&self) -> Result<()> {
        let pod = self.own.get("pod/demo-0-0")?["metadata"]["uid"].take();
        self.own.kubectl(&["create", "quota", "pods", "--hard=pods=1"])?;
        self.own.kubectl(&["wait", "quota/pods", "--for=jsonpath={.status.used.pods}=1", "--timeout=10m"])?;
        let more = json!({"name": "more", "roles": ["broker"], "replicas": 1, "storage": {"storageClassName": "typo"}});
        self.apply(json!({
            "image": "localhost/typo:1",
            "pools": [{"name": "nodes", "replicas": 1}, more],
            "listeners": [{"name": "apps", "port": 9093}],
        }))?;
        self.wait(CLUSTER, "Ready", "RollingRestart", "exceeded quota")?;
        self.check_records()?;
        self.own.kubectl(&["delete", "quota/pods"])?;
        self.wait(CLUSTER, "Ready", "RollingRestart", "unbound immediate PersistentVolumeClaims")?;
        self.apply(one_node(json!({})))?;
        self.wait(CLUSTER, "Ready", "Ready", "")?;
        ensure!(self.own.get("pod/demo-0-0")?["metadata"]["uid"] == pod, "the node was restarted");
        Ok(())
    }

    /// Also adds the listener for the next check.
    fn check_growth(&self) -> Result<()> {
        let listeners = json!([{"name": "plain", "port": 9092}, {"name": "scram", "port": 9093, "authentication": "SCRAM"}]);
        let tenants = json!([{"namespace": self.tenant.name(), "prefixes": ["app"]}]);
        for replicas in [2, 1] {
            let pools = json!([{"name": "nodes", "replicas": 1}, {"name": "more", "roles": ["broker"], "replicas": replicas - 1}]);
            self.apply(json!({"pools": pools, "listeners": listeners, "tenants": tenants}))?;
            self.wait(CLUSTER, "Ready", "Ready", "")?;
            let described =
                self.own.kastle("demo-0-0", &["topics", "describe", "__consumer_offsets", "--json"])?;
            let described: Value = serde_json::from_str(&described)?;
            let partitions = described[0]["partitions"].as_array().with_context(|| described.to_string())?;
            ensure!(
                partitions.iter().all(|it| it["isr"].as_array().map(Vec::len) == Some(replicas)),
                "{described}"
            );
        }
        self.check_records()
    }

    fn check_password(&self) -> Result<()> {
        let spec = json!({"cluster": "demo", "clusterNamespace": self.own.name(), "passwordSecret": {"name": "vault"}});
        self.tenant.kubectl(&["create", "secret", "generic", "vault", "--from-literal=password=chosen"])?;
        self.tenant.apply(&object("KastleUser", "app", &spec))?;
        self.tenant.wait_condition("ku/app", "Ready")?;
        let mut kcat = self.own.cluster().command("kcat");
        kcat.args(["-L", "-b", &format!("demo-bootstrap.{}.svc:9093", self.own.name())]);
        for setting in [
            "security.protocol=SASL_PLAINTEXT",
            "sasl.mechanism=SCRAM-SHA-512",
            "sasl.username=app",
            "sasl.password=chosen",
        ] {
            kcat.args(["-X", setting]);
        }
        self.own.wait("the chosen password", || run(&mut kcat).map(|_| true))?;
        // The second change rewrites the Secret, and shows that a pass has seen both.
        self.tenant.kubectl(&["annotate", "secret/app", "example.com/owner=shop"])?;
        self.tenant.patch(
            "ku/app",
            &json!({"spec": {"mountPath": "/etc/app", "quotas": {"producerByteRate": 1}}}),
        )?;
        self.tenant.wait_condition("ku/app", "Ready")?;
        let events =
            self.tenant.kubectl(&["get", "events", "--field-selector=involvedObject.kind=KastleUser"])?;
        ensure!(
            events.contains("set the quotas") && events.matches("set the password").count() == 1,
            "{events}"
        );
        Ok(())
    }

    /// The tenant's user is revoked, and a new operator works although it cannot list that namespace.
    fn check_deleted_namespaces(&self) -> Result<()> {
        self.own.apply(&object("KastleUser", "admin", &json!({"cluster": "demo"})))?;
        self.own.wait_condition("ku/admin", "Ready")?;
        let delete = |namespace: &Namespace| {
            namespace.kubectl(&["delete", "namespace", namespace.name(), "--timeout=10m"])
        };
        delete(&self.tenant).with_context(|| self.home.diagnostics())?;
        let users = self.own.kastle("demo-0-0", &["users", "list"])?;
        ensure!(users.contains("admin") && !users.contains("app"), "{users}");
        self.home.kill_operator()?;
        self.own.apply(&object("KastleTopic", "later", &json!({"cluster": "demo"})))?;
        self.wait("kt/later", "Ready", "Reconciled", "")?;
        delete(&self.own).map(drop).with_context(|| self.home.diagnostics())
    }

    fn apply(&self, spec: Value) -> Result<()> {
        self.own.apply(&object("Kastle", "demo", &spec)).map(drop)
    }

    fn check_records(&self) -> Result<()> {
        let records = run(self.kcat().args(["-C", "-e", "-t", "orders", "-m", "60"]))?;
        ensure!(records == RECORDS, "the topic has: {records}");
        Ok(())
    }

    /// Waits until a condition of the current spec has this reason, and a message that contains `text`.
    fn wait(&self, object: &str, condition: &str, reason: &str, text: &str) -> Result<()> {
        self.own.wait(&format!("the reason {reason} with \"{text}\" in {object}"), || {
            let resource = self.own.get(object)?;
            let mut conditions = resource["status"]["conditions"].as_array().into_iter().flatten();
            let found = conditions.find(|it| it["type"] == condition).context("no status")?;
            let is_current = found["observedGeneration"] == resource["metadata"]["generation"];
            let has_text = found["message"].as_str().is_some_and(|message| message.contains(text));
            ensure!(is_current && found["reason"] == reason && has_text, "{found}");
            Ok(true)
        })
    }

    fn kcat(&self) -> Command {
        let mut kcat = self.own.cluster().command("kcat");
        kcat.args(["-q", "-b", &format!("demo-bootstrap.{}.svc:9092", self.own.name())]);
        kcat
    }
}

fn topic() -> Value {
    json!({"cluster": "demo", "topicName": "orders", "partitions": 1, "deletionPolicy": "Delete"})
}
