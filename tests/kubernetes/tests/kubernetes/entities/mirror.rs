//! The `KastleMirror` of `docs/operations/kubernetes.md`, which copies a topic of `main` to a cluster of the tenant.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{Setup, acl, object};

const PAGE: &str = include_str!("../../../../../docs/operations/kubernetes.md");
const RESOURCE: &str = "km/dr";

impl Setup {
    pub(super) fn check_mirror(&self) -> Result<()> {
        let pools = [json!({"name": "nodes", "roles": ["broker", "controller"], "replicas": 1})];
        self.tenant.apply(&object("Kastle", "standby", json!({"pools": pools})))?;
        let example = PAGE
            .split("```")
            .find(|it| it.contains("kind: KastleMirror\n"))
            .context("the page has no mirror")?;
        self.tenant.apply(&example.trim_start_matches("yaml").replace("orders", "shop.orders"))?;
        self.wait_reasons(&[("dr", "SecretNotFound")])?;
        let acls = [acl("Topic", "shop.", &["Read", "DescribeConfigs"])];
        self.tenant.apply(&self.tenant_object(
            "KastleUser",
            "shop.mirror",
            json!({"acls": acls, "secretName": "main-mirror"}),
        ))?;
        self.wait_mirror("Reconciled", "mirroring")?;

        // The brokers get a new password.
        let version = || anyhow::Ok(self.tenant.get(RESOURCE)?["status"]["secretVersion"].take());
        let before = version()?;
        self.tenant.kubectl(&["annotate", "ku/shop.mirror", "kastle.io/rotate=1"])?;
        self.tenant.kubectl(&[
            "wait",
            "ku/shop.mirror",
            "--for=jsonpath={.status.rotation}=1",
            "--timeout=10m",
        ])?;
        self.tenant.patch(RESOURCE, &json!({"spec": {"state": "Paused"}}))?;
        self.wait_mirror("Reconciled", "paused")?;
        ensure!(version()? != before, "the mirror has the old password");
        self.tenant.patch(RESOURCE, &json!({"spec": {"state": "Mirroring", "byteRate": null}}))?;
        self.wait_mirror("Reconciled", "mirroring")?;
        let standby = |command: &str| self.tenant.kastle("standby-0-0", &Vec::from_iter(command.split(' ')));
        ensure!(standby("mirrors describe dr --wait")?.contains("rate.bytes=0"), "the limit was not removed");

        // A deletion makes nothing writable, and a failover needs no Secret.
        self.tenant.kubectl(&["delete", "ku/shop.mirror", "--timeout=10m"])?;
        self.tenant.kubectl(&["delete", RESOURCE, "--wait=false"])?;
        self.wait_reasons(&[("dr", "TopicsReadOnly")])?;
        self.tenant.patch(RESOURCE, &json!({"spec": {"state": "FailedOver"}}))?;
        self.tenant.kubectl(&["delete", RESOURCE, "--ignore-not-found", "--timeout=10m"])?;
        ensure!(standby("mirrors list --json")?.trim() == "[]", "the mirror remains");
        let records = standby("consume shop.orders --from-beginning --exit-at-end")?;
        ensure!(records.contains("shop.app") && records.contains("shop.job"), "{records}");
        self.tenant.kubectl(&["delete", "kastle/standby"]).map(drop)
    }

    fn wait_mirror(&self, reason: &str, state: &str) -> Result<()> {
        self.wait_reasons(&[("dr", reason)])?;
        self.own.wait(state, || Ok(self.tenant.get(RESOURCE)?["status"]["state"] == state))
    }
}
