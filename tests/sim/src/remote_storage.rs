//! Passes the contents of the remote storage to its checker, for each existing partition.

use std::collections::BTreeMap;

use checker::remote_storage::{DesiredTiering, StoredObject, check_objects};
use checker::trimmed;
use metadata::ConfigResource;
use model::{Millis, Offset};
use server::{Stall, StallCause};
use tiering::Manifest;

use crate::cluster::SimCluster;
use crate::workload::record::Histories;

/// Returns leaked and missing objects. Objects of deleted topics are ignored, because they are removed later.
pub fn violations(cluster: &SimCluster, histories: &Histories) -> Vec<String> {
    let Some(metadata) = cluster.newest_metadata() else { return Vec::new() };
    let since = |at: tokio::time::Instant| Millis::default().after(at.duration_since(cluster.start_time));
    let (objects, mut folders) = (cluster.store.objects(), BTreeMap::<&str, Vec<StoredObject<'_>>>::new());
    for object in &objects {
        let Some((folder, name)) = object.name.rsplit_once('/') else { continue };
        let at = since(object.at);
        folders.entry(folder).or_default().push(StoredObject { name, at, content: &object.content });
    }
    let mut violations: Vec<String> = cluster
        .store
        .reused()
        .iter()
        .map(|name| format!("remote storage: {name} was written twice"))
        .collect();
    for topic in metadata.image.topics() {
        let configs = metadata.image.configs(&ConfigResource::topic(topic.name.as_str()));
        let is_tiered = configs.and_then(|it| it.get("remote.storage.enable")).is_some_and(|it| it == "true");
        let is_trimmed = topic.name.as_str() == trimmed::TOPIC;
        let desired = DesiredTiering {
            is_tiered,
            deleted_below: if is_trimmed { histories.trimmed.deleted_below() } else { Offset::ZERO },
        };
        for (index, _) in topic.partitions() {
            let suffix = format!("/{}/{index}", topic.remote_folder());
            let Some((folder, objects)) = folders.iter().find(|(folder, _)| folder.ends_with(&suffix)) else {
                continue;
            };
            let failed = cluster.store.failed_removal(folder).map(since);
            violations.extend(check_objects(&format!("{}-{index}", topic.name), objects, failed, desired));
        }
    }
    violations
}

/// Whether the cluster is bound to its remote storage location.
pub fn is_bound(cluster: &SimCluster) -> bool {
    let Some(metadata) = cluster.newest_metadata() else { return false };
    let configs = metadata.image.configs(&ConfigResource::all_brokers());
    configs.is_some_and(|configs| configs.contains_key(config::alter::LOCATION_ID))
}

/// Returns the stalled uploads of all nodes, except those that wait for a transaction to end.
pub fn stalls(cluster: &SimCluster) -> Vec<Stall> {
    let nodes = cluster.machines.values().filter_map(|machine| machine.node());
    nodes
        .flat_map(|node| node.stalled_uploads())
        .filter(|stall| stall.cause != StallCause::Unstable)
        .collect()
}

/// Records the end offset of the trimmed topic in remote storage, over time.
pub fn record_uploaded(cluster: &SimCluster, histories: &mut Histories) {
    let written = cluster.store.written(&format!("/{}-", trimmed::TOPIC), ".manifest");
    let uploaded = written.into_iter().filter_map(|(at, text)| {
        let end = Manifest::decode(&text).ok()?.end()?;
        Some((Millis::default().after(at.duration_since(cluster.start_time)), end))
    });
    histories.trimmed.uploaded(uploaded.collect());
}
