//! Announces the changes between an old Kafka and Kafka 4 that no config can undo, if the cluster's settings meet them.

use std::collections::BTreeSet;

use config::{Layers, Overrides};
use metadata::{ConfigResource, Image};
use zookeeper::{Finding, KafkaRelease, summarize};

use crate::node::NodeWithId;

const MIN_ISR: &str = "min.insync.replicas";

/// Returns the changes for the ZooKeeper-mode brokers among `nodes`. A KRaft cluster already runs Kafka 3.9 or later.
pub(crate) fn announce(nodes: &[NodeWithId<'_>], image: &Image) -> Vec<Finding> {
    let Some((id, node)) = nodes.iter().find(|(_, node)| node.is_zookeeper_mode()) else { return Vec::new() };
    let protocol = node.value("inter.broker.protocol.version").and_then(|it| it.parse().ok());
    let may_predate = |minor| protocol.is_none_or(|it: KafkaRelease| it < KafkaRelease::new(3, minor));
    let file = node.properties.to_overrides();
    let dynamic = [ConfigResource::broker(*id), ConfigResource::all_brokers()].map(|it| image.configs(&it));
    let broker = Layers::new(dynamic[0], dynamic[1], &file);
    let is_set =
        |key: &str| [broker.broker, broker.cluster, broker.file].iter().any(|it| it.contains_key(key));
    let has_transactions = image.topics().any(|topic| topic.name.as_str() == "__transaction_state");
    let verification = "transaction.partition.verification.enable";
    let changes = [
        (
            "producer.id.expiration.ms",
            may_predate(4) && !is_set("producer.id.expiration.ms"),
            "as since Kafka 3.4, an idle producer's state expires after one day, not with transactional.id.expiration.ms",
        ),
        (
            verification,
            may_predate(6) && has_transactions && !is_set(verification),
            "as since Kafka 3.6, a transactional write to a partition that is not in the transaction is rejected",
        ),
        (
            "log.message.format.version",
            is_set("log.message.format.version"),
            "new records always have format 2, and are not converted for old consumers",
        ),
        (
            "control.plane.listener.name",
            is_set("control.plane.listener.name"),
            "without ZooKeeper, it names an ordinary listener, and the controllers have their own",
        ),
        (
            "password.encoder.secret",
            is_set("password.encoder.secret"),
            "without ZooKeeper, passwords in dynamic configs are stored unencrypted in the metadata log",
        ),
        (
            "zookeeper.session.timeout.ms",
            is_set("zookeeper.session.timeout.ms"),
            "without ZooKeeper, broker.session.timeout.ms (2 s by default) decides when a broker has failed",
        ),
    ];
    let met = changes.into_iter().filter(|(_, is_met, _)| *is_met);
    let mut findings: Vec<Finding> = met.map(|(key, _, text)| Finding::info(key, text)).collect();
    if may_predate(7) {
        findings.extend(min_isr_changes(image, broker.number(MIN_ISR).unwrap_or(1)));
    }
    findings
}

/// Reports the topics that meet the rules of KIP-966 for `min.insync.replicas`.
fn min_isr_changes(image: &Image, default: i64) -> impl Iterator<Item = Finding> {
    let [mut waiting, mut tight, mut lowered] = [(); 3].map(|()| BTreeSet::new());
    for topic in image.topics() {
        let own = |configs: &Overrides| configs.get(MIN_ISR)?.trim().parse().ok();
        let min_isr =
            image.configs(&ConfigResource::topic(topic.name.as_str())).and_then(own).unwrap_or(default);
        for (_, partition) in topic.partitions() {
            let replicas = partition.replicas.len() as i64;
            if min_isr.min(replicas) > 1 {
                if min_isr < replicas { &mut waiting } else { &mut tight }.insert(topic.name.as_str());
            }
            if min_isr > replicas {
                lowered.insert(topic.name.as_str());
            }
        }
    }
    const WAITS: &str = "the high watermark waits for that many in-sync replicas, so records written with acks=0 or 1 \
                         are not readable while";
    let changes = [
        (
            tight,
            format!("{WAITS} any replica is stopped"),
            "lower it or add a replica, if producers use those",
        ),
        (waiting, format!("{WAITS} the ISR is smaller"), ""),
        (
            lowered,
            "it is limited to the replication factor, so writes with acks=all are accepted".to_owned(),
            "",
        ),
    ];
    changes.into_iter().filter(|(topics, ..)| !topics.is_empty()).map(|(topics, text, remedy)| {
        let topics = summarize(&topics.into_iter().map(str::to_owned).collect::<Vec<_>>());
        Finding::warning(
            format!("{MIN_ISR} of topics {topics}"),
            format!("as since Kafka 3.7, {text}"),
            remedy,
        )
    })
}
