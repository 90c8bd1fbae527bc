//! Reports the tiered partitions that a broker without tiered storage leads: it can neither upload their segments nor
//! read them.

use std::collections::BTreeSet;
use std::time::Duration;

use metadata::ResourceKind;

use crate::maintenance::remote::leader_epoch_of;
use crate::partitions::partition::PartitionKey;
use crate::partitions::plane::PlaneState;
use crate::partitions::stalls::{Stall, StallCause};

/// Pause between two scans.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);
const REASON: &str = "tiered storage is not enabled on this broker; set remote.log.storage.system.enable and \
                      remote.log.storage.location, and restart it";

/// Scans after metadata changes, and for as long as there is a stall.
pub async fn watch(plane: &PlaneState) {
    let (mut applied, mut stalled) = (plane.applied.subscribe(), BTreeSet::new());
    loop {
        let before = std::mem::replace(&mut stalled, scan(plane));
        for key in before.difference(&stalled) {
            plane.stalls.clear(*key);
        }
        if stalled.is_empty() && applied.changed().await.is_err() {
            return;
        }
        tokio::time::sleep(SCAN_INTERVAL).await;
    }
}

fn scan(plane: &PlaneState) -> BTreeSet<PartitionKey> {
    let image = &plane.options.published.get().image;
    let configured = image.all_configs().filter(|(resource, configs)| {
        resource.kind == ResourceKind::TOPIC && configs.contains_key("remote.storage.enable")
    });
    let topics = configured.filter_map(|(resource, _)| image.topic(&resource.name));
    let mut stalled = BTreeSet::new();
    for partition in topics.flat_map(|topic| plane.partitions_of(topic.id)) {
        let is_tiered = partition.peek().settings.topic.remote.is_enabled;
        let Some(epoch) = leader_epoch_of(&partition).filter(|_| is_tiered) else { continue };
        let (cause, reason) = (StallCause::Unconfigured, REASON.to_owned());
        if plane
            .stalls
            .report(partition.key, Stall { partition: partition.name.clone(), epoch, cause, reason })
        {
            tracing::error!(partition = %partition.name, error = REASON, "uploads to the remote storage are stalled");
        }
        stalled.insert(partition.key);
    }
    stalled
}
