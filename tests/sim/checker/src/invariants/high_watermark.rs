//! Invariants of the high watermark: it is within the log, and never decreases within an epoch.
//!
//! This holds for the lifetime of each process; a restart resumes from the checkpoint, which may be older. A
//! leader's high watermark never decreases in its epoch, even after data loss. A follower's decreases when
//! its log is truncated below it, which is allowed only in a lossy partition, or to copy a compacted log again
//! from outside the ISR.

use std::collections::BTreeMap;

use model::{LeaderEpoch, NodeId, Offset};

use super::committed::is_compacted;
use super::{CheckContext, Rule};
use crate::view::{NodeView, PartitionId, PartitionView, RoleView};

#[derive(Debug, Default)]
pub(super) struct HighWatermarkChecker {
    /// The epoch and the high watermark of each replica, and whether it had no local records.
    last: BTreeMap<(NodeId, PartitionId), (Option<LeaderEpoch>, Offset, bool)>,
}

impl HighWatermarkChecker {
    pub(super) fn observe(&mut self, view: &NodeView, ctx: &mut CheckContext) {
        for key in &view.changes.partitions {
            let Some(replica) = view.partitions.get(key) else {
                self.last.remove(&(view.node, *key));
                continue;
            };
            check_within_log(*key, replica, ctx);
            let is_empty = replica.log.as_ref().is_some_and(|log| log.start == log.end);
            let now = (replica.leader_epoch, replica.high_watermark, is_empty);
            let Some((epoch, previous, was_empty)) = self.last.insert((view.node, *key), now) else {
                continue;
            };
            let copies_again = is_empty
                && is_compacted(&replica.name)
                && view.metadata.assignments.get(key).is_some_and(|it| !it.isr.contains(&view.node));
            // A follower without records cannot prove that it shares its leader's history, and starts its log again.
            let is_exempt =
                replica.role != RoleView::Leader && (was_empty || copies_again || ctx.is_lossy(*key));
            if epoch == replica.leader_epoch && replica.high_watermark < previous && !is_exempt {
                let epoch = epoch.map_or_else(|| "none".to_owned(), |epoch| epoch.to_string());
                let (name, current) = (&replica.name, replica.high_watermark);
                let description = format!(
                    "{name}: the high watermark went from {previous} back to {current} in epoch {epoch}"
                );
                ctx.report(Rule::HighWatermarkGrows, Some(*key), description);
            }
        }
    }

    pub(super) fn restarted(&mut self, node: NodeId) {
        self.last.retain(|(owner, _), _| *owner != node);
    }
}

fn check_within_log(key: PartitionId, replica: &PartitionView, ctx: &mut CheckContext) {
    let Some(log) = replica.log.filter(|_| replica.role != RoleView::Offline) else { return };
    let high_watermark = replica.high_watermark;
    if !(log.start <= high_watermark && high_watermark <= log.end) {
        let description = format!(
            "{}: the high watermark {high_watermark} is not within {} to {}",
            replica.name, log.start, log.end
        );
        ctx.report(Rule::WatermarkWithinLog, Some(key), description);
    }
}
