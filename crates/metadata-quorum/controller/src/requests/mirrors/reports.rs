//! Stores what the leaders of mirrored partitions report, and completes promotions.

use std::collections::{BTreeMap, BTreeSet};

use metadata::Image;
use model::PartitionIndex;
use private_rpc::diagnosis::{MirrorReport, report_kind};
use record_schemas::metadata::{MetadataRecord, Mirror, MirrorState, MirroredPartition, MirroredTopic};

/// The failure of a partition whose source is another topic now.
pub(super) const RECREATED: &str = "the source has deleted the topic, and has a new one of the same name";

/// Returns the records for the reports of current leaders. A report can be repeated.
pub(super) fn decide(image: &Image, mirror: &Mirror, reports: &[MirrorReport]) -> Vec<MetadataRecord> {
    let (mirrors, mut changed, mut promoting) = (image.mirrors(), BTreeMap::new(), BTreeSet::new());
    for report in reports {
        let (id, index) = (report.topic_id, PartitionIndex::new(report.partition));
        let is_current =
            image.partition(id, index).is_some_and(|it| it.leader_epoch.get() == report.leader_epoch);
        let Some(topic) = mirrors.topic(id).filter(|it| is_current && it.mirror == mirror.name) else {
            continue;
        };
        let before = mirrors.partition(id, index);
        let after = apply(before.clone(), topic.state(), report);
        changed.extend((after != before).then_some(((id, index), after)));
        promoting.extend((topic.state() == MirrorState::Promoting).then_some(id));
    }
    let promoted = Vec::from_iter(promoting.into_iter().filter_map(|id| {
        let is_ready = |index| {
            changed.get(&(id, index)).map_or(mirrors.partition(id, index).promoted_end, |it| it.promoted_end)
                >= 0
        };
        let is_complete = image.topic_by_id(id)?.partitions().all(|(index, _)| is_ready(index));
        Some(MirroredTopic {
            state: MirrorState::Promoted as i8,
            ..mirrors.topic(id).filter(|_| is_complete)?.clone()
        })
    }));
    changed.into_values().map(Into::into).chain(promoted.into_iter().map(Into::into)).collect()
}

fn apply(mut partition: MirroredPartition, state: MirrorState, report: &MirrorReport) -> MirroredPartition {
    let MirrorReport { from, to, .. } = *report;
    match (report.kind, state) {
        (report_kind::PROMOTED, MirrorState::Promoting) if partition.promoted_end < 0 => {
            (partition.promoted_end, partition.truncation_epoch) = (to, 0);
        }
        (report_kind::TRUNCATED, _) => partition.truncation_epoch = 0,
        (_, MirrorState::Promoting | MirrorState::Promoted) => {}
        (report_kind::DIVERGED, _) if from >= to => partition.needs_comparison = false,
        (report_kind::DIVERGED, _) => {
            partition.failure = format!("the source has lost or replaced the offsets {from} to {}", to - 1);
            (partition.diverged_at, partition.needs_comparison) = (from, false);
        }
        (report_kind::RECREATED, _) => {
            RECREATED.clone_into(&mut partition.failure);
            (partition.diverged_at, partition.needs_comparison) = (0, false);
        }
        (report_kind::MISSED, _) if to > partition.missed_to => {
            partition.missed_offsets += to - from.max(partition.missed_to);
            partition.missed_to = to;
        }
        _ => {}
    }
    partition
}
