//! The deletion of a `KastleTopic`, undone in both ways that `docs/operations/kubernetes.md` describes, and prevented.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::Setup;
use super::clients::Client;

const TOPIC: &str = "shop.ledger";
const RESOURCE: &str = "kt/shop.ledger";
const RECORDS: usize = 300;

impl Setup {
    pub(super) fn check_restore(&self) -> Result<()> {
        let client = Client::mount(&self.tenant, "shop.job")?;
        let first = self.apply_ledger()?;
        let records: String = (0..RECORDS).map(|number| format!("record {number}\n")).collect();
        client.produce(TOPIC, &records)?;
        let written = self.read_ledger(&client)?;

        // The command of the event, after all processes were killed.
        self.tenant.kubectl(&["delete", RESOURCE, "--timeout=10m"])?;
        let events = self.tenant.kubectl(&["get", "events", "--output=jsonpath={.items[*].message}"])?;
        let restore = format!("topics restore {TOPIC} --topic-id {first}");
        ensure!(events.contains(&format!("`kastle {restore}`")), "{events}");
        self.kill_all_pods()?;
        self.wait_output("trash list", &[TOPIC], &[])?;
        self.kastle(&restore)?;
        self.wait_output("topics list", &[TOPIC], &[])?;
        let second = self.apply_ledger()?;
        ensure!(second != first && self.read_ledger(&client)? == written, "the restored records differ");

        // GitOps applies the resource again before anyone has restored the topic.
        self.tenant.kubectl(&["delete", RESOURCE, "--timeout=10m"])?;
        self.wait_output("topics list", &[], &[TOPIC])?;
        let empty = self.apply_ledger()?;
        self.tenant.kubectl(&["annotate", RESOURCE, "kastle.io/paused=true"])?;
        self.wait_reasons(&[(TOPIC, "Paused")])?;
        self.kastle(&format!("topics delete {TOPIC}"))?;
        // A pass that corrects this resource would also create the missing topic.
        self.tenant.patch("kt/shop.old", &json!({"spec": {"config": {"flush.ms": 54_321}}}))?;
        self.wait_reasons(&[("shop.old", "Reconciled")])?;
        self.kastle(&format!("topics restore {TOPIC} --topic-id {second}"))?;
        self.tenant.kubectl(&["annotate", RESOURCE, "kastle.io/paused-"])?;
        self.wait_reasons(&[(TOPIC, "Reconciled")])?;
        ensure!(self.ledger_id()? != empty && self.read_ledger(&client)? == written, "the records differ");
        Ok(())
    }

    pub(super) fn check_protection(&self) -> Result<()> {
        self.tenant.patch(RESOURCE, &json!({"spec": {"config": {"deletion.protection.enable": true}}}))?;
        self.wait_reasons(&[(TOPIC, "Reconciled")])?;
        self.tenant.kubectl(&["delete", RESOURCE, "--wait=false"])?;
        self.wait_reasons(&[(TOPIC, "DeletionProtected")])?;
        self.tenant.patch(RESOURCE, &json!({"spec": {"deletionPolicy": "Retain"}}))?;
        self.tenant.kubectl(&["delete", RESOURCE, "--ignore-not-found", "--timeout=10m"]).map(drop)
    }

    /// Applies the resource, and returns the ID of its topic.
    fn apply_ledger(&self) -> Result<String> {
        let spec = json!({"partitions": 3, "deletionPolicy": "Delete", "config": {"retention.ms": -1}});
        self.tenant.apply(&self.tenant_object("KastleTopic", TOPIC, spec))?;
        self.wait_reasons(&[(TOPIC, "Reconciled")])?;
        self.ledger_id()
    }

    fn ledger_id(&self) -> Result<String> {
        Ok(self.tenant.get(RESOURCE)?["status"]["topicId"].as_str().context("no topic ID")?.to_owned())
    }

    /// Waits until all records are readable, and returns them with their partitions and offsets.
    fn read_ledger(&self, client: &Client) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        self.own.wait("all records", || {
            lines = client.consume(TOPIC)?.lines().map(str::to_owned).collect();
            Ok(lines.len() >= RECORDS)
        })?;
        lines.sort();
        Ok(lines)
    }

    /// The kubelet kills the nodes before they have finished a controlled shutdown.
    fn kill_all_pods(&self) -> Result<()> {
        let selector = "--selector=kastle.io/cluster=main";
        self.own.kubectl(&["delete", "pods", selector, "--grace-period=1"])?;
        self.own.kill_operator()?;
        let ready = r#"--output=jsonpath={.items[*].status.conditions[?(@.type=="Ready")].status}"#;
        self.own.wait("three ready pods", || {
            Ok(self.own.kubectl(&["get", "pods", selector, ready])?.matches("True").count() == 3)
        })
    }
}
