//! Topics, users and a mirror on a real cluster, from the cluster's namespace and from a tenant's, with real clients.
//!
//! It is one test, because starting the cluster takes most of its time.

mod clients;
mod mirror;
mod trash;

use anyhow::{Context, Result, ensure};
use kastle_tests_kubernetes::{Kubernetes, Namespace};
use serde_json::{Value, json};

use self::clients::Client;

/// The cluster `main` in `own`, and an application in `tenant`.
struct Setup {
    own: Namespace,
    tenant: Namespace,
}

#[test]
#[ignore = "needs root, cgroup v1, `tests/kubernetes/kube get`, the images, kcat, curl and Java"]
fn topics_and_users_follow_their_resources() -> Result<()> {
    let kubernetes = Kubernetes::start()?;
    let setup =
        Setup { own: kubernetes.namespace("entities")?, tenant: kubernetes.namespace("entities-app")? };
    setup.own.install_operator(&[&setup.tenant])?;
    setup.create()?;
    setup.check_rejected_changes()?;
    setup.check_refusals()?;
    setup.check_clients()?;
    setup.check_schema_registry()?;
    setup.check_changes_and_drift()?;
    setup.check_adoption()?;
    setup.check_restore()?;
    setup.check_protection()?;
    setup.check_mirror()?;
    setup.check_deletion()
}

fn object(kind: &str, name: &str, spec: Value) -> String {
    let object =
        json!({"apiVersion": "kastle.io/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec});
    format!("{object}\n")
}

fn acl(kind: &str, name: &str, operations: &[&str]) -> Value {
    json!({"resourceType": kind, "name": name, "patternType": "Prefixed", "operations": operations})
}

impl Setup {
    /// Creates everything at once, so the topics and users exist before their cluster.
    fn create(&self) -> Result<()> {
        let acls = [acl("Topic", "shop.", &["Read", "Write"]), acl("Group", "shop.", &["Read"])];
        let topics = [
            ("shop.orders", json!({"partitions": 2, "replicas": 1, "config": {"retention.ms": 6.048e9}})),
            ("scratch", json!({"topicName": "shop.Scratch_1", "deletionPolicy": "Delete"})),
            ("foreign", json!({"topicName": "billing"})),
            ("typo", json!({"topicName": "shop.typo", "config": {"retention.msec": 1}})),
            ("wide", json!({"topicName": "shop.wide", "replicas": 5})),
        ];
        let users = [
            ("shop.app", json!({"acls": acls, "quotas": {"producerByteRate": 1_048_576}})),
            ("shop.job", json!({"acls": acls, "authentication": "mTLS"})),
            ("shop.admin", json!({})),
            ("shop.greedy", json!({"acls": [acl("Topic", "shop", &["Read"])]})),
            ("shop.taken", json!({})),
        ];
        self.tenant.kubectl(&[
            "create",
            "secret",
            "generic",
            "shop.taken",
            "--from-literal=password=mine",
        ])?;
        let topics = topics.map(|(name, spec)| self.tenant_object("KastleTopic", name, spec));
        let users = users.map(|(name, spec)| self.tenant_object("KastleUser", name, spec));
        self.tenant.apply(&(topics.concat() + &users.concat()))?;
        self.wait_reasons(&[("shop.orders", "ClusterNotFound")])?;
        let spec = json!({
            "listeners": [
                {"name": "scram", "port": 9093, "tls": true, "authentication": "SCRAM"},
                {"name": "mtls", "port": 9094, "tls": true, "authentication": "mTLS"},
            ],
            "schemaRegistry": {},
            "config": {"auto.create.topics.enable": false},
            "authorization": {"superUsers": ["User:shop.admin"]},
            "tenants": [{"namespace": self.tenant.name(), "prefixes": ["shop."]}],
        });
        self.own.apply(&object("Kastle", "main", spec))?;
        self.own.wait_condition("kastle/main", "Ready")?;
        self.wait_reasons(
            &["shop.orders", "scratch", "shop.app", "shop.job"].map(|name| (name, "Reconciled")),
        )
    }

    fn check_rejected_changes(&self) -> Result<()> {
        for (object, spec, expected) in [
            ("kt/shop.orders", json!({"partitions": 1}), "partitions cannot be removed"),
            ("kt/shop.orders", json!({"topicName": "shop.other"}), "topicName cannot be changed"),
            ("ku/shop.app", json!({"clusterNamespace": null}), "clusterNamespace cannot be changed"),
            (
                "ku/shop.app",
                json!({"acls": [{"resourceType": "Topic", "operations": ["Read"]}]}),
                "name is required",
            ),
        ] {
            let error =
                self.tenant.patch(object, &json!({"spec": spec})).err().context("the change was accepted")?;
            ensure!(error.to_string().contains(expected), "{error}");
        }
        Ok(())
    }

    fn check_refusals(&self) -> Result<()> {
        let second =
            json!({"topicName": "shop.orders", "deletionPolicy": "Delete", "config": {"retention.ms": 1}});
        self.tenant.apply(&self.tenant_object("KastleTopic", "second", second))?;
        self.wait_reasons(&[
            ("second", "NameConflict"),
            ("foreign", "NotAllowed"),
            ("typo", "InvalidSpec"),
            ("wide", "ClusterRejected"),
            ("shop.admin", "NotAllowed"),
            ("shop.greedy", "NotAllowed"),
            ("shop.taken", "SecretConflict"),
        ])?;
        self.tenant.kubectl(&["delete", "kt/second", "kt/wide", "ku/shop.taken"])?;
        ensure!(self.tenant.get("secret/shop.taken")?["data"] == json!({"password": "bWluZQ=="}));
        Ok(())
    }

    fn check_clients(&self) -> Result<()> {
        for user in ["shop.app", "shop.job"] {
            let client = Client::mount(&self.tenant, user)?;
            self.own.wait("a record from kcat", || client.produce("shop.orders", user).map(|()| true))?;
            let is_denial = |error: anyhow::Error| error.to_string().contains("authorization failed");
            self.own.wait("a denied record", || Ok(client.produce("billing", user).is_err_and(is_denial)))?;
            self.own
                .wait("the topic in Java's list", || Ok(client.list_with_java()?.contains("shop.orders")))?;
        }
        let old = Client::mount(&self.tenant, "shop.app")?;
        let key = || anyhow::Ok(self.tenant.get("secret/shop.job")?["data"]["user.key"].take());
        let old_key = key()?;
        self.tenant.kubectl(&["annotate", "ku/shop.app", "ku/shop.job", "kastle.io/rotate=1"])?;
        self.tenant.kubectl(&[
            "wait",
            "ku/shop.app",
            "ku/shop.job",
            "--for=jsonpath={.status.rotation}=1",
            "--timeout=10m",
        ])?;
        ensure!(key()? != old_key, "the certificate was not replaced");
        self.wait_accepted("shop.app")?;
        self.own.wait("the end of the old password", || Ok(old.is_refused()))
    }

    /// Registers a schema with a password, and reads it with a certificate. Any broker may get each request.
    fn check_schema_registry(&self) -> Result<()> {
        let url = format!("https://main-schema-registry.{}.svc:8081", self.own.name());
        let status = &self.own.get("kastle/main")?["status"];
        ensure!(status["schemaRegistryUrl"] == url, "{status}");
        let (app, job) = (Client::mount(&self.tenant, "shop.app")?, Client::mount(&self.tenant, "shop.job")?);
        let body = json!({"schema": r#""string""#});
        let register =
            |subject: &str| app.call_registry(&format!("{url}/subjects/{subject}/versions"), Some(&body));
        // A broker may learn of the new password later than the others.
        let wait = |description, call: &dyn Fn() -> Result<Value>, field: &str, expected: Value| {
            self.own.wait(description, || {
                let response = call()?;
                ensure!(response[field] == expected, "{response}");
                Ok(true)
            })
        };
        wait("a registered schema", &|| register("shop.orders-value"), "id", json!(1))?;
        wait("a denied registration", &|| register("billing-value"), "error_code", json!(40301))?;
        let read = || job.call_registry(&format!("{url}/schemas/ids/1"), None);
        wait("the schema of the ID", &read, "schema", body["schema"].clone())
    }

    fn check_changes_and_drift(&self) -> Result<()> {
        self.kastle("topics alter shop.orders --set retention.ms=-1 --set segment.ms=3600000")?;
        self.kastle("acls add shop.app --allow Read --topic billing")?;
        self.kastle("quotas set --user shop.app producer_byte_rate=7")?;
        let password = self.tenant.get("secret/shop.app")?["data"]["password"].clone();
        self.tenant.patch("secret/shop.app", &json!({"stringData": {"librdkafka.properties": "broken"}}))?;
        let config = json!({"compression.type": "zstd"});
        self.tenant
            .patch("kt/shop.orders", &json!({"spec": {"partitions": 3, "replicas": 3, "config": config}}))?;
        self.own.kill_operator()?;
        self.wait_reasons(&[("shop.orders", "Reconciled")])?;
        let status = &self.tenant.get("kt/shop.orders")?["status"];
        ensure!(status["partitions"] == 3 && status["replicas"] == 3, "{status}");
        self.wait_output("topics describe shop.orders", &["6048000000", "zstd"], &["segment.ms"])?;
        self.wait_output("acls list", &["shop.app"], &["billing", "shop.greedy"])?;
        self.wait_output("quotas list", &["1048576"], &[])?;
        self.wait_accepted("shop.app")?;
        ensure!(self.tenant.get("secret/shop.app")?["data"]["password"] == password, "the password changed");
        let client = Client::mount(&self.tenant, "shop.job")?;
        self.own.wait("both records", || {
            let records = client.consume("shop.orders")?;
            Ok(records.contains("shop.app") && records.contains("shop.job"))
        })
    }

    fn check_adoption(&self) -> Result<()> {
        self.kastle("topics create shop.old --partitions 4 --config retention.ms=-1")?;
        self.tenant.apply(&self.tenant_object("KastleTopic", "shop.old", json!({})))?;
        self.wait_reasons(&[("shop.old", "Reconciled")])?;
        self.tenant.patch("kt/shop.old", &json!({"spec": {"config": {"flush.ms": 12_345}}}))?;
        self.wait_reasons(&[("shop.old", "Reconciled")])?;
        let status = &self.tenant.get("kt/shop.old")?["status"];
        ensure!(status["partitions"] == 4 && status["adoptedConfig"] == json!(["retention.ms"]), "{status}");
        self.wait_output("topics describe shop.old", &["retention.ms", "12345"], &[])
    }

    fn check_deletion(&self) -> Result<()> {
        self.tenant.kubectl(&["delete", "kt/shop.orders", "kt/scratch", "ku/shop.app", "--timeout=10m"])?;
        self.wait_output("topics list", &["shop.orders", "shop.ledger"], &["shop.Scratch_1"])?;
        for list in ["users list", "acls list", "quotas list"] {
            self.wait_output(list, &[], &["shop.app"])?;
        }
        // A stopped cluster delays a cleanup, and a deleted one ends the wait.
        let tenants = [json!({"namespace": self.tenant.name(), "prefixes": ["shop.", "billing"]})];
        self.own.patch("kastle/main", &json!({"spec": {"stopped": true, "tenants": tenants}}))?;
        self.wait_reasons(&[("foreign", "ClusterUnavailable"), ("shop.old", "Reconciled")])?;
        self.tenant.kubectl(&["delete", "ku/shop.job", "--wait=false"])?;
        self.wait_reasons(&[("shop.job", "ClusterUnavailable")])?;
        self.own.kubectl(&["delete", "kastle/main"])?;
        self.tenant.kubectl(&["delete", "kt,ku", "--all", "--timeout=10m"]).map(drop)
    }

    fn tenant_object(&self, kind: &str, name: &str, mut spec: Value) -> String {
        (spec["cluster"], spec["clusterNamespace"]) = ("main".into(), self.own.name().into());
        object(kind, name, spec)
    }

    /// Waits until the tenant's resources have these reasons in `Ready`, for their current generations.
    fn wait_reasons(&self, expected: &[(&str, &str)]) -> Result<()> {
        self.own.wait("the conditions", || {
            let list = self.tenant.get("kt,ku,km")?;
            for &(name, reason) in expected {
                let mut items = list["items"].as_array().into_iter().flatten();
                let item =
                    items.find(|it| it["metadata"]["name"] == name).context("a resource is missing")?;
                let ready = &item["status"]["conditions"][0];
                let is_current = ready["observedGeneration"] == item["metadata"]["generation"];
                ensure!(is_current && ready["reason"] == reason, "{name} is not {reason}: {ready}");
            }
            Ok(true)
        })
    }

    /// Waits until the cluster accepts a client with the user's current Secret.
    fn wait_accepted(&self, user: &str) -> Result<()> {
        self.own.wait("a working Secret", || Client::mount(&self.tenant, user)?.list().map(|_| true))
    }

    fn wait_output(&self, command: &str, present: &[&str], absent: &[&str]) -> Result<()> {
        self.own.wait(command, || {
            let output = self.kastle(command)?;
            let contains = |text: &&str| output.contains(text);
            ensure!(present.iter().all(contains) && !absent.iter().any(contains), "{output}");
            Ok(true)
        })
    }

    /// Runs an admin command in a broker's pod.
    fn kastle(&self, command: &str) -> Result<String> {
        self.own.kastle("main-0-0", &command.split(' ').collect::<Vec<_>>())
    }
}
