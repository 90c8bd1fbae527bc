//! Checks whether a node is safe to stop, for `/readyz?for=restart` and the web console.

use data_plane::PartitionInspection;
use diagnosis::health::{HostedPartition, Outage, PartitionRisk};
use model::TopicPartition;

use crate::context::NodeContext;

/// Returns the risk of stopping the node now as one line: to its partitions, or else to the metadata quorum. The line
/// names only a topic that `is_visible`.
pub async fn check(context: &NodeContext, is_visible: impl Fn(&str) -> bool) -> Option<String> {
    match partitions_at_risk(context, is_visible) {
        Some(risk) => Some(risk),
        None => context.controller.get()?.quorum.restart_risk().await,
    }
}

fn partitions_at_risk(context: &NodeContext, is_visible: impl Fn(&str) -> bool) -> Option<String> {
    let (versioned, mut partitions) = (context.published.get(), Vec::<PartitionInspection>::new());
    let data = &context.broker.as_ref()?.data;
    let knows_damage = data.controller_stores_damage();
    data.inspect_into(&mut partitions, &mut Vec::new());
    let (mut leaderless, mut unreadable, mut under_min_isr) = (Vec::new(), Vec::new(), Vec::new());
    for partition in &partitions {
        let (topic, index) = partition.key;
        let Some(state) = versioned.image.partition(topic, index) else { continue };
        let damaged = if knows_damage { state.damaged_replicas() } else { &[] };
        let others_damaged = damaged.iter().filter(|&&it| {
            it != context.node && state.isr.contains(&it) && !versioned.image.is_replica_degraded(state, it)
        });
        let risk = Outage::Optional.partition_risk(HostedPartition {
            replicas: state.replicas.len(),
            min_isr: partition.min_isr,
            has_leader: state.leader.is_some(),
            may_be_in_isr: state.isr.contains(&context.node),
            others_in_sync: versioned.image.healthy_in_sync_besides(state, context.node),
            others_damaged: others_damaged.count(),
            is_damaged: damaged.contains(&context.node),
        });
        match risk {
            Some(PartitionRisk::LastCopy) => leaderless.push(&partition.name),
            Some(PartitionRisk::LastIntactCopy) => unreadable.push(&partition.name),
            Some(PartitionRisk::TooFewInSync { .. }) => under_min_isr.push(&partition.name),
            None => {}
        }
    }
    let describe = |names: &[&TopicPartition], effect: &str| {
        let example = names.iter().find(|name| is_visible(name.topic.as_str()));
        let example = example.map(|name| format!(", including {name}")).unwrap_or_default();
        let count = match names.len() {
            0 => return None,
            1 => "1 partition".to_owned(),
            count => format!("{count} partitions"),
        };
        Some(format!("stopping this node would leave {count} with {effect}{example}"))
    };
    describe(&leaderless, "no leader")
        .or_else(|| describe(&unreadable, "only damaged replicas"))
        .or_else(|| describe(&under_min_isr, "fewer in-sync replicas than min.insync.replicas"))
}
