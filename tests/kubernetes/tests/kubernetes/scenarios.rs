//! Operations on a cluster, under a producer that checks every acknowledged record. The operator is killed in the
//! middle of each one.
//!
//! `KASTLE_SCENARIOS=all` adds the slower ones, and `KASTLE_OLD_IMAGE` names an earlier release to upgrade from.

mod subject;

use std::env;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use kastle_tests_kubernetes::{Kubernetes, run};
use serde_json::{Value, json};

use self::subject::{Subject, items};

#[test]
#[ignore = "needs a Kubernetes cluster, the images and openssl"]
fn no_operation_loses_an_acknowledged_record() -> Result<()> {
    let is_full = env::var("KASTLE_SCENARIOS").is_ok_and(|value| value == "all");
    let image = Kubernetes::start()?.image();
    // Two names for one image make an upgrade that needs no second build.
    let alias = if image.contains('/') { image.clone() } else { format!("docker.io/library/{image}") };
    let old_image = env::var("KASTLE_OLD_IMAGE").unwrap_or(alias);
    let subject = &mut Subject::create("ops", &json!({"image": old_image, "metadataVersion": "4.3"}))?;
    change_without_restart(subject)?;
    upgrade(subject, &image)?;
    scale_up(subject)?;
    lose_volume(subject, 4)?;
    scale_down(subject)?;
    renew_certificates(subject)?;
    if is_full {
        lose_volume(subject, 0)?;
        change_static_config(subject)?;
        drain_kubernetes_node(subject)?;
        recover_from_bad_image(subject, &image)?;
        stop_and_start(subject)?;
        separate_roles(subject)?;
        restart_on_request(subject)?;
    }
    stop_and_start(subject)?;
    delete_and_adopt(subject)?;
    delete_with_volumes(subject)
}

/// Invalid and refused specs, and a dynamic config.
fn change_without_restart(subject: &mut Subject) -> Result<()> {
    let pods = subject.uids("pods")?;
    subject.change(&json!({"config": {"log.retention.ms": "a week", "num.partitions": 2}}))?;
    subject.wait_reason("InvalidSpec", "spec.config[log.retention.ms]")?;
    subject.change(&json!({"config": null, "pools": [{"name": "nodes", "replicas": 2}]}))?;
    subject.wait_reason("ChangeRefused", "the topic orders has 3 replicas")?;
    subject.change(&json!({"config": {"log.retention.ms": 123_456_789}, "pools": [{"name": "nodes"}]}))?;
    subject.finish("dynamic config")?;
    ensure!(subject.uids("pods")? == pods, "a pod was restarted");
    let events =
        subject.namespace.kubectl(&["get", "events", "--field-selector=involvedObject.kind=Kastle"])?;
    ensure!(events.contains("changing log.retention.ms without a restart"), "{events}");
    Ok(())
}

/// Changes the image and a static config in one rolling restart.
fn upgrade(subject: &mut Subject, image: &str) -> Result<()> {
    let pods = subject.uids("pods")?;
    ensure!(subject.status()?["metadataVersion"].as_str().is_some_and(|it| it.starts_with("4.3")));
    subject.change(&json!({"image": image, "metadataVersion": null, "config": {"num.partitions": 3}}))?;
    subject.kill_operator_after(&pods)?;
    subject.wait_restarted(&pods)?;
    subject.finish("upgrade")?;
    let status = subject.status()?;
    ensure!(status["metadataVersion"].as_str() >= Some("4.4") && status["image"] == image, "{status}");
    Ok(())
}

fn scale_up(subject: &mut Subject) -> Result<()> {
    let pods = subject.uids("pods")?;
    subject.change(&json!({"pools": [{"name": "nodes", "replicas": 5}]}))?;
    subject.kill_operator_after(&pods)?;
    subject.finish("scale up")?;
    let now = subject.uids("pods")?;
    ensure!(pods.iter().all(|(name, uid)| now.get(name) == Some(uid)), "a pod was restarted");
    check_members(subject, &[0, 1, 2, 3, 4], &[0, 1, 2, 3, 4])
}

fn scale_down(subject: &mut Subject) -> Result<()> {
    subject.change(&json!({"pools": [{"name": "nodes", "replicas": 3}]}))?;
    subject.namespace.wait("the removal of a voter", || Ok(subject.nodes_with("voter")?.len() < 5))?;
    subject.namespace.kill_operator()?;
    subject.finish("scale down")?;
    ensure!(subject.uids("statefulsets")?.len() == 3 && subject.uids("pvc")?.len() == 5);
    check_members(subject, &[0, 1, 2], &[0, 1, 2])
}

/// Node 0 is an initial voter and keeps its directory ID. Node 4 gets a new one, so its voter is replaced.
fn lose_volume(subject: &mut Subject, node: i64) -> Result<()> {
    let (pods, claim) = (subject.uids("pods")?, format!("{}-{node}-data-0", subject.name));
    let (lost, voters) = (subject.uids("pvc")?.remove(&claim), subject.nodes_with("voter")?);
    subject.namespace.kubectl(&["delete", "pvc", &claim, "--wait=false"])?;
    subject.kill_operator_after(&pods)?;
    let is_replaced = || Ok(subject.uids("pvc")?.remove(&claim).is_some_and(|uid| Some(uid) != lost));
    subject.namespace.wait("a new volume", is_replaced)?;
    subject.finish(&format!("lose the volume of node {node}"))?;
    check_members(subject, &voters, &voters)
}

fn renew_certificates(subject: &mut Subject) -> Result<()> {
    let (pods, dir) = (subject.uids("pods")?, tempfile::tempdir()?);
    let bundle = |subject: &Subject| {
        let template = r#"--output=go-template={{index .data "ca.crt" | base64decode}}"#;
        subject.namespace.kubectl(&["get", &format!("secret/{}-ca", subject.name), template])
    };
    let (old, new) = (dir.path().join("old.crt"), dir.path().join("new.crt"));
    std::fs::write(&old, bundle(subject)?)?;
    subject.annotate("kastle.io/renew-ca=1")?;
    subject.namespace.wait("a second CA", || Ok(bundle(subject)?.matches("BEGIN").count() == 2))?;
    subject.namespace.kill_operator()?;
    std::fs::write(
        &new,
        bundle(subject)?.split_inclusive("END CERTIFICATE-----\n").next().context("no CA")?,
    )?;
    // Only the new certificate is valid under the new CA alone. Clients that have the old CA must accept it too.
    for (node, trusted) in (0..3).flat_map(|node| [(node, &new), (node, &old)]) {
        let host = format!("{}-{node}.{}.svc", subject.name, subject.namespace.name());
        subject.namespace.wait(
            &format!("a certificate of {host} that {} verifies", trusted.display()),
            || {
                let mut openssl = subject.namespace.cluster().command("openssl");
                openssl.args([
                    "s_client",
                    "-connect",
                    &format!("{host}:9091"),
                    "-verify_hostname",
                    &host,
                    "-CAfile",
                ]);
                Ok(output(openssl.arg(trusted))?.contains("Verification: OK"))
            },
        )?;
    }
    subject.finish("renew the CA and the certificates")?;
    ensure!(subject.uids("pods")? == pods, "a pod was restarted");
    Ok(())
}

fn change_static_config(subject: &mut Subject) -> Result<()> {
    let pods = subject.uids("pods")?;
    subject.change(&json!({"config": {"auto.create.topics.enable": false}}))?;
    subject.kill_operator_after(&pods)?;
    subject.wait_restarted(&pods)?;
    subject.finish("static config")
}

fn restart_on_request(subject: &mut Subject) -> Result<()> {
    let pods = subject.uids("pods")?;
    subject.annotate("kastle.io/restart=1")?;
    subject.kill_operator_after(&pods)?;
    subject.wait_restarted(&pods)?;
    subject.finish("restart on request")
}

/// A local volume ties its pod to the drained node, so the cluster stays degraded until that is uncordoned.
fn drain_kubernetes_node(subject: &mut Subject) -> Result<()> {
    let (pods, kubernetes) = (subject.uids("pods")?, subject.namespace.cluster());
    let pod = subject.namespace.get(&format!("pod/{}", subject.pod(0)))?;
    let host = pod["spec"]["nodeName"].as_str().context("the pod is not scheduled")?;
    let selector = format!("--pod-selector=kastle.io/cluster={},kastle.io/node-id=0", subject.name);
    let mut degraded = || {
        kubernetes.kubectl(&["drain", host, &selector, "--timeout=10m"])?;
        subject.kill_operator_after(&pods)?;
        if kubernetes.is_local() {
            subject.wait_reason("Degraded", "not scheduled")?;
            let path =
                format!("/api/v1/namespaces/{}/pods/{}/eviction", subject.namespace.name(), subject.pod(1));
            let eviction =
                json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": subject.pod(1)}});
            let mut evict = subject.namespace.kubectl_command();
            evict.args(["create", "--raw", &path, "--filename", "-"]);
            let refusal = kastle_tests_kubernetes::run_with_input(&mut evict, &eviction.to_string()).err();
            ensure!(
                refusal.is_some_and(|it| it.to_string().contains("disruption budget")),
                "a second pod was evicted"
            );
        }
        subject.check_records()
    };
    let result = degraded();
    kubernetes.kubectl(&["uncordon", host])?;
    result?;
    subject.finish("drain a Kubernetes node")
}

fn recover_from_bad_image(subject: &mut Subject, image: &str) -> Result<()> {
    let pods = subject.uids("pods")?;
    subject.change(&json!({"image": "localhost/missing:1"}))?;
    subject.wait_reason("RollingRestart", "localhost/missing:1")?;
    subject.namespace.kill_operator()?;
    subject.check_records()?;
    subject.change(&json!({"image": image}))?;
    subject.finish("bad image")?;
    let now = subject.uids("pods")?;
    ensure!(
        pods.iter().filter(|(name, uid)| now.get(*name) != Some(uid)).count() == 1,
        "the image reached two nodes"
    );
    Ok(())
}

/// Replaces every node, and thereby every initial voter.
fn separate_roles(subject: &mut Subject) -> Result<()> {
    let pods = subject.uids("pods")?;
    let controllers = json!({"name": "controllers", "roles": ["controller"]});
    let brokers = json!({"name": "brokers", "roles": ["broker"], "storage": {"volumes": 2}});
    subject.change(&json!({"pools": [controllers, brokers]}))?;
    subject.kill_operator_after(&pods)?;
    subject.finish("move to separate controllers and brokers")?;
    check_members(subject, &[5, 6, 7], &[8, 9, 10])
}

fn stop_and_start(subject: &mut Subject) -> Result<()> {
    let (pods, services) = (subject.uids("pods")?, subject.uids("services")?);
    subject.change(&json!({"stopped": true}))?;
    subject.namespace.wait("the start of the shutdown", || Ok(subject.status()?["phase"] != "Ready"))?;
    subject.namespace.kill_operator()?;
    subject.wait_reason("Stopped", "")?;
    ensure!(subject.uids("pods")?.is_empty());
    subject.change(&json!({"stopped": false}))?;
    subject.wait_restarted(&pods)?;
    subject.namespace.kill_operator()?;
    subject.finish("stop and start")?;
    ensure!(subject.uids("services")? == services, "a Service was replaced");
    Ok(())
}

fn delete_and_adopt(subject: &mut Subject) -> Result<()> {
    let (pods, claims) = (subject.uids("pods")?, subject.uids("pvc")?);
    let before = subject.namespace.get(&subject.resource())?;
    subject.namespace.kubectl(&["delete", &subject.resource()])?;
    // The new resource exists while the objects of the old one are still being deleted.
    subject.apply(&json!({"pools": [{"name": "other"}]}))?;
    subject.wait_reason("ChangeRefused", "which is missing")?;
    subject.namespace.kill_operator()?;
    subject.apply(&json!({"pools": before["spec"]["pools"]}))?;
    subject.wait_restarted(&pods)?;
    subject.finish("delete and adopt")?;
    ensure!(
        subject.status()?["clusterId"] == before["status"]["clusterId"] && subject.uids("pvc")? == claims
    );
    Ok(())
}

fn delete_with_volumes(subject: &mut Subject) -> Result<()> {
    subject.change(&json!({"deleteVolumes": true}))?;
    subject.wait_ready()?;
    subject.namespace.kubectl(&["delete", &subject.resource()])?;
    let kinds = "pvc,secrets,configmaps,services,statefulsets,poddisruptionbudgets";
    subject.namespace.wait("the deletion of all objects", || Ok(subject.uids(kinds)?.is_empty()))
}

/// Checks the voters and the brokers as the cluster itself reports them. Every broker must have replicas.
fn check_members(subject: &Subject, voters: &[i64], brokers: &[i64]) -> Result<()> {
    let describe = |command: [&str; 2]| -> Result<Value> {
        Ok(serde_json::from_str(&subject.kastle(brokers[0], &[command[0], command[1], "--json"])?)?)
    };
    subject.namespace.wait("the expected voters and brokers", || {
        let (quorum, listed) = (describe(["quorum", "describe"])?, describe(["brokers", "list"])?);
        let voting =
            items(&quorum["replicas"]).filter(|it| it["role"] != "observer" && it["state"] != "disk lost");
        ensure!(voting.filter_map(|it| it["node"].as_i64()).eq(voters.iter().copied()), "{quorum}");
        ensure!(items(&listed).filter_map(|it| it["node"].as_i64()).eq(brokers.iter().copied()), "{listed}");
        Ok(items(&listed).all(|broker| broker["replicas"].as_u64() > Some(0)))
    })
}

/// Returns the stdout of a command that may fail.
fn output(command: &mut Command) -> Result<String> {
    run(command).or_else(|error| Ok(error.to_string()))
}
