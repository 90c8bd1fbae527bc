//! Applies the decisions of [`removal::decide`] to the segments and trash entries of a manifest.

use metadata::{ConfigResource, Image};
use model::{LeaderEpoch, Offset, TopicId, TopicName, TrashCause};
use removal::{DetailFlag, Disposal, Evidence, Proposal, Reason, RecordTimes, Records, Retention, decide};
use tiering::{Manifest, RemoteRetention, RemoteSegment, Removal, TrashExpiry, TrashNote};

use crate::maintenance::remote::copies::RestoreCopy;
use crate::partitions::partition::{Partition, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::trash::reported::is_reported;

/// The rules of the trash for one tiered partition, at one time.
pub struct TrashRules {
    /// The limits of its entries.
    pub expiry: TrashExpiry,
    /// The retention of the whole log.
    pub retention: Retention,
    /// The broker's evidence.
    pub evidence: Evidence,
    topic: TopicName,
    topic_id: TopicId,
    is_by_own_file: bool,
    is_copy_source: bool,
    purge_stamp: i64,
    epoch: LeaderEpoch,
}

impl TrashRules {
    /// Returns the current rules.
    pub fn of(plane: &PlaneState, partition: &Partition, state: &PartitionState) -> Self {
        let (topic, topic_id) = (partition.name.topic.clone(), partition.key.0);
        let metadata = plane.options.published.get();
        let retention = match state.remote.is_retention_paused() {
            true => Retention::default(),
            false => plane.retention(partition.key, &state.settings),
        };
        let evidence = plane.retention_evidence(topic_id, state.dir, &retention);
        let settled = if evidence.trash_retention.is_zero() { retention.limits } else { retention.settled() };
        let of_topic = RemoteRetention { age: settled.age, bytes: settled.bytes };
        let expiry = TrashExpiry {
            now: plane.options.clock.agreed_for(evidence.trash_retention).confirmed,
            metadata: evidence.metadata,
            retention: evidence.trash_retention,
            purge: metadata.image.last_purge(topic.as_str(), topic_id).unwrap_or(0),
            topic: state.settings.topic.remote.is_enabled.then_some(of_topic),
            topic_time: evidence.time,
            held_below: Offset::ZERO,
            copying_below: Offset::ZERO,
        };
        let purge_stamp = plane.trash.context.purge_stamp().max(expiry.purge);
        let epoch = state.replica.leader_epoch().unwrap_or_default();
        let is_by_own_file =
            metadata.image.settings().agreed().is_empty() && uses_files(&metadata.image, &topic);
        Self {
            expiry,
            retention,
            evidence,
            topic,
            topic_id,
            is_by_own_file,
            is_copy_source: false,
            purge_stamp,
            epoch,
        }
    }

    /// Lets no removal bypass the trash while one of `copies` may read a live segment of `manifest`.
    pub fn with_copies(mut self, copies: &[RestoreCopy], manifest: &Manifest) -> Self {
        self.is_copy_source =
            manifest.segments().first().is_some_and(|first| copies.iter().any(|it| first.base() < it.end));
        self
    }

    /// Returns the start of `manifest` without the segments that retention may remove now.
    pub fn start_after_retention(&self, manifest: &Manifest, state: &PartitionState) -> Offset {
        let end = manifest.end().unwrap_or_default();
        self.plan_retention(manifest, end, state).last().map_or(manifest.start(), |(end, _)| *end)
    }

    /// Advances the start of `manifest`: as far as retention explains, then as far as was requested, and then to `start`.
    pub fn advance_start(&self, manifest: &mut Manifest, start: Offset, state: &PartitionState) {
        for (end, disposal) in self.plan_retention(manifest, start, state) {
            self.advance_to(manifest, end, &disposal);
        }
        for (end, reason) in state.remote.removals() {
            let proposal = match self.is_copy_source {
                true => Proposal::Other { is_empty: false, reason },
                false => Proposal::DeleteRecords { topic: self.topic.as_str(), reason },
            };
            self.advance_to(manifest, start.min(*end), &proposal.disposal());
        }
        let unexplained = Reason::new(
            TrashCause::FollowedLeader,
            "an earlier leader deleted later records before their upload",
        );
        let change = self.retention.change.as_ref().map(|(_, reason)| reason);
        // After a change, even an entry without segments tells a restore where the log started.
        let is_empty = change.is_none() && manifest.segments().first().is_none_or(|first| first.end > start);
        let disposal = Proposal::Other { is_empty, reason: change.unwrap_or(&unexplained) }.disposal();
        self.advance_to(manifest, start, &disposal);
    }

    /// Returns the removal that moves segments to the trash for `reason`, unless the trash is off.
    pub fn removal(&self, reason: &Reason) -> Removal {
        match decide(Proposal::NewEntry { reason, is_held: self.is_copy_source }, &self.evidence)
            .without_waiting()
        {
            Disposal::Erase(permit) => Removal::Erase(permit),
            Disposal::Trash(Reason { cause, mut detail, principal, .. }) => {
                if self.is_by_own_file && cause == TrashCause::Expired {
                    detail.flag = Some(DetailFlag::ConfigFile);
                }
                Removal::Trash(TrashNote {
                    cause,
                    detail,
                    principal,
                    time: self.evidence.time.stamp,
                    purge_stamp: self.purge_stamp,
                    epoch: self.epoch,
                })
            }
        }
    }

    /// Holds the entries that `doctor` reports, and those before them, while the cluster cannot restore them. No eviction
    /// limits the remote storage, so the others expire. The settings history learns of all entries.
    pub fn hold_reported(&mut self, plane: &PlaneState, manifest: &Manifest) {
        for entry in manifest.trash() {
            plane.trash.history.note_entry(self.topic_id, entry.note.cause, &entry.note.detail);
            if plane.trash.is_expiry_held()
                && is_reported(
                    self.topic.as_str(),
                    entry.note.cause,
                    &entry.note.detail,
                    Some(self.retention.limits),
                )
            {
                self.expiry.held_below = self.expiry.held_below.max(entry.offsets.end);
            }
        }
    }

    /// See [`Manifest::adopt`].
    pub fn adopt(&self, manifest: &mut Manifest, segments: Vec<RemoteSegment>) {
        manifest.adopt(segments, self.evidence.time.stamp, self.purge_stamp, self.epoch);
    }

    /// Brings the entries of a manifest up to date before it is written.
    pub fn settle(&self, manifest: &mut Manifest) {
        manifest.note_diverged(self.evidence.time.stamp, self.purge_stamp, self.epoch);
        manifest.expire(&self.expiry);
    }

    /// Returns the offsets up to `start` to which retention advances, each with the disposal of the segments before it.
    fn plan_retention(
        &self,
        manifest: &Manifest,
        start: Offset,
        state: &PartitionState,
    ) -> Vec<(Offset, Disposal)> {
        let mut plan: Vec<(Offset, Disposal)> = Vec::new();
        let Some(log) = &state.log else { return plan };
        let mut bytes_after = manifest.bytes() + log.bytes_from(manifest.end().unwrap_or_default());
        for segment in manifest.segments().iter().take_while(|it| it.end <= start) {
            let bytes = u64::from(segment.bytes);
            bytes_after -= bytes;
            let offset = segment.id.base.max(manifest.start());
            let epoch = manifest.epochs().epoch_at(offset);
            let records = Records {
                times: RecordTimes::new(
                    log.arrivals(),
                    segment.id.base..segment.end,
                    segment.max_timestamp,
                    None,
                ),
                created: None,
                has_append_time: None,
                offset,
                epoch,
                bytes,
                bytes_after,
            };
            let proposal = Proposal::RemoteRetention { records, retention: &self.retention };
            let Ok(disposal) = decide(proposal, &self.evidence).disposal() else { break };
            match plan.last_mut() {
                Some(last) if last.1 == disposal => last.0 = segment.end,
                _ => plan.push((segment.end, disposal)),
            }
        }
        plan
    }

    fn advance_to(&self, manifest: &mut Manifest, start: Offset, disposal: &Disposal) {
        let removal = match disposal {
            Disposal::Erase(permit) => Removal::Erase(*permit),
            Disposal::Trash(reason) => self.removal(reason),
        };
        manifest.advance_start(start, &removal);
        manifest.merge_last_entry(self.evidence.trash_retention);
    }
}

/// Whether neither the topic nor a cluster-wide default sets a retention limit.
fn uses_files(image: &Image, topic: &TopicName) -> bool {
    let has_any = |resource: ConfigResource, keys: [&str; 2]| {
        image.configs(&resource).is_some_and(|configs| keys.iter().any(|key| configs.contains_key(*key)))
    };
    !has_any(ConfigResource::topic(topic.as_str()), ["retention.ms", "retention.bytes"])
        && !has_any(ConfigResource::all_brokers(), ["log.retention.ms", "log.retention.bytes"])
}

/// Returns the reason for which `manifest` has deleted the local records from `local` on, unless that was ordinary.
pub fn local_reason(manifest: &Manifest, local: Offset) -> Option<Reason> {
    let mut entries = manifest.trash().iter().filter(|it| !it.is_diverged() && it.offsets.end > local);
    let TrashNote { cause, detail, principal, .. } =
        entries.rfind(|it| !it.note.cause.is_ordinary())?.note.clone();
    Some(Reason { detail, principal, ..Reason::new(cause, "") })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::{AgreedValue, AgreedValues, Offset, TrashCause};
    use record_schemas::metadata::{ConfigRecord, MetadataRecord};
    use removal::Reason;
    use tiering::{Manifest, Removal};

    use super::TrashRules;
    use crate::tests::{Harness, TOPIC, disk, partition, run, topic};
    use crate::trash::reported::is_reported;

    fn agreed(retention: &str) -> MetadataRecord {
        let value = AgreedValue { value: retention.to_owned(), ..AgreedValue::default() };
        MetadataRecord::from(&AgreedValues::from([("log.retention.ms".to_owned(), value)]))
    }

    #[test]
    fn only_delete_records_bypasses_the_trash_of_a_repartition_topic() {
        for (cause, entries) in
            [(TrashCause::RecordsDeleted, 0), (TrashCause::ClockInDoubt, 1), (TrashCause::Unconfirmed, 1)]
        {
            run(async move {
                let mut harness = Harness::open_configured(&disk(), "").await;
                harness
                    .apply_records(vec![topic(TOPIC, "t-repartition"), partition(TOPIC, 0, &[1], 1)])
                    .await;
                let plane = &harness.data.plane;
                let partition = plane.partitions().remove(0);
                let (mut state, mut manifest, start) =
                    (partition.write(), Manifest::default(), Offset::new(5));
                // The manifest does not have the earlier request yet.
                for (start, cause) in [(Offset::new(1), TrashCause::RecordsDeleted), (start, cause)] {
                    state.remote.advance_start(start, Some(Reason::new(cause, "")));
                }
                TrashRules::of(plane, &partition, &state).advance_start(&mut manifest, start, &state);
                assert_eq!(manifest.trash().len(), entries, "{cause}");
            });
        }
    }

    #[test]
    fn each_removal_that_the_manifest_lacks_keeps_its_cause() {
        use TrashCause::{ClockInDoubt, Expired, RecordsDeleted};
        run(async move {
            let mut harness = Harness::open_configured(&disk(), "").await;
            harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1], 1)]).await;
            let plane = &harness.data.plane;
            let partition = plane.partitions().remove(0);
            let (mut state, mut manifest) = (partition.write(), Manifest::default());
            for (end, cause) in [(2, ClockInDoubt), (4, RecordsDeleted), (6, RecordsDeleted), (8, Expired)] {
                state.remote.advance_start(Offset::new(end), Some(Reason::new(cause, "")));
            }
            TrashRules::of(plane, &partition, &state).advance_start(&mut manifest, Offset::new(8), &state);
            let entries =
                Vec::from_iter(manifest.trash().iter().map(|it| (it.offsets.end.get(), it.note.cause)));
            assert_eq!(entries, [(2, ClockInDoubt), (6, RecordsDeleted), (8, Expired)]);
        });
    }

    #[test]
    fn remote_records_that_a_wrong_clock_removed_stay_until_they_can_be_restored() {
        run(async move {
            let mut harness = Harness::open_configured(&disk(), "").await;
            harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1], 1)]).await;
            let plane = harness.data.plane.clone();
            let partition = plane.partitions().remove(0);
            for (hold, expected) in [(Duration::from_secs(5), 10), (Duration::ZERO, 0)] {
                plane.trash.set_hold(&plane.options, hold);
                let mut rules = TrashRules::of(&plane, &partition, &partition.peek());
                let mut manifest = Manifest::new(Offset::ZERO);
                for (start, cause) in [(10, TrashCause::ClockInDoubt), (20, TrashCause::RecordsDeleted)] {
                    manifest.advance_start(Offset::new(start), &rules.removal(&Reason::new(cause, "")));
                }
                rules.hold_reported(&plane, &manifest);
                assert_eq!(rules.expiry.held_below.get(), expected);
            }
        });
    }

    #[test]
    fn expiry_by_one_file_is_reported_once_the_topic_retains_more() {
        let (resource_name, name) = ("t".to_owned(), "retention.ms".to_owned());
        let config = ConfigRecord { resource_type: 2, resource_name, name, value: Some("-1".to_owned()) };
        for (before, after, expected) in [
            (None, agreed("-1"), true),
            (None, agreed("60000"), false),
            (None, agreed("30000"), false),
            (None, config.into(), true),
            (Some(agreed("60000")), agreed("-1"), false),
        ] {
            run(async move {
                let mut harness = Harness::open_configured(&disk(), "log.retention.ms=60000\n").await;
                let records = before.into_iter().chain([topic(TOPIC, "t"), partition(TOPIC, 0, &[1], 1)]);
                harness.apply_records(records.collect()).await;
                let plane = harness.data.plane.clone();
                let partition = plane.partitions().remove(0);
                let rules = TrashRules::of(&plane, &partition, &partition.peek());
                let Removal::Trash(note) = rules.removal(&rules.retention.expiry_reason()) else {
                    panic!("the trash is off")
                };
                harness.apply_records(vec![after]).await;
                let limits = partition.peek().settings.retention().unwrap_or_default();
                assert_eq!(
                    is_reported("t", note.cause, &note.detail, Some(limits)),
                    expected,
                    "{}",
                    note.detail
                );
            });
        }
    }
}
