//! Config changes, none of which permits the loss of a record.

use checker::coverage::Event;
use metadata::ConfigResource;
use model::{NodeId, TopicPartition};

use super::Operator;

const MIN_ISR: &str = "min.insync.replicas";
/// The value in the nodes' files.
const FILE_MIN_ISR: usize = 2;

pub(super) const SMALL_SEGMENTS: &[(&str, Option<&str>)] = &[("internal.segment.bytes", Some("1024"))];

/// Changes that apply to any topic.
const LOG_CHANGES: [&[(&str, Option<&str>)]; 4] = [
    SMALL_SEGMENTS,
    &[("internal.segment.bytes", Some("8192"))],
    &[("segment.ms", Some("2000"))],
    &[("segment.ms", None)],
];

/// Enables uploads, with minimal local retention.
pub(super) const TIERING_ON: &[(&str, Option<&str>)] = &[
    ("remote.storage.enable", Some("true")),
    ("remote.log.copy.disable", Some("false")),
    ("local.retention.bytes", Some("1")),
];

/// Changes that need the remote storage. The last must be rejected for a tiered topic.
const TIERING_CHANGES: [&[(&str, Option<&str>)]; 4] = [
    TIERING_ON,
    &[("remote.log.copy.disable", Some("true")), ("local.retention.bytes", Some("-2"))],
    &[("local.retention.bytes", Some("8192"))],
    &[("remote.storage.enable", Some("false"))],
];

impl Operator<'_> {
    pub(super) async fn change_topic_configs(&mut self) -> bool {
        let mut is_changed = false;
        for _ in 0..self.rng.u8(1..=4) {
            let Some(partition) = self.rng.choice(self.partitions()) else { continue };
            let changes =
                if self.cluster.spec.tiered && self.rng.bool() { TIERING_CHANGES } else { LOG_CHANGES };
            let change = changes[self.rng.usize(..changes.len())];
            is_changed |= self.alter(Some(partition.topic.as_str()), change).await;
            self.pause(0, 2_000).await;
        }
        is_changed
    }

    /// Changes `min.insync.replicas` while replicas are down. A replica that was complete must be able to lead alone,
    /// unless its log must first be compared with another.
    pub(super) async fn change_min_isr(&mut self) -> Result<bool, String> {
        let Some((partition, mut replicas)) = self.choose_partition() else { return Ok(false) };
        if self.rng.u8(..4) == 0 {
            replicas.pop();
        }
        self.stop_in_turn(&replicas).await;
        let offline = self.state(&partition).filter(|state| state.leader.is_none());
        let complete = offline.and_then(|state| state.isr.iter().chain(state.elr.iter()).copied().last());
        let (topic, mut is_changed) = (partition.topic.as_str(), false);
        for _ in 0..self.rng.u8(1..=2) {
            let value = [None, Some("1"), Some("1"), Some("2"), Some("3")][self.rng.usize(..5)];
            let is_offline = self.state(&partition).is_some_and(|state| state.leader.is_none());
            let is_done = match self.rng.bool() {
                true => self.alter(Some(topic), &[(MIN_ISR, value)]).await,
                false => self.alter(None, &[(MIN_ISR, value.or(Some("2")))]).await,
            };
            self.coverage.count_many(Event::MinIsrChangedOffline, u64::from(is_done && is_offline));
            is_changed |= is_done;
        }
        if let Some(node) = complete.filter(|_| self.rng.bool()) {
            self.heal_faults();
            let is_available = self.start_until_available(&[node]).await;
            let is_settled =
                |this: &Self| this.has_leader(&partition) || this.awaits_comparison(&partition, node);
            if is_available && !self.wait_until(is_settled).await {
                return Err(format!(
                    "{partition} has no leader although its complete replica on node {node} is back"
                ));
            }
        }
        self.start(&replicas).await;
        Ok(is_changed)
    }

    /// Whether `node` is still eligible after an unclean stop, and too few formerly complete replicas are available to
    /// rule out a rolled-back disk.
    fn awaits_comparison(&self, partition: &TopicPartition, node: NodeId) -> bool {
        let Some((state, metadata)) = self.state(partition).zip(self.cluster.newest_metadata()) else {
            return false;
        };
        let resources = [ConfigResource::topic(partition.topic.as_str()), ConfigResource::all_brokers()];
        let min_isr =
            resources.iter().find_map(|it| metadata.image.configs(it)?.get(MIN_ISR)?.parse::<usize>().ok());
        let is_eligible = |id: &NodeId| state.isr.contains(id) || state.elr.contains(id);
        let mut complete = state.replicas.to_vec();
        complete.retain(|id| is_eligible(id) || state.unconfirmed().contains(id));
        let available = complete.iter().filter(|id| self.is_available(**id)).count();
        is_eligible(&node)
            && state.unconfirmed().contains(&node)
            && available < complete.len().min(min_isr.unwrap_or(FILE_MIN_ISR))
    }
}
