//! A topic that is repeatedly deleted and recreated while a transactional producer commits offsets for it.
//! Each new topic must start without those offsets. The commits are recorded for [`checker::recreated`].
//!
//! Requests identify the topic by name, so a late one applies to whichever topic exists then. If that can
//! happen, the transaction is abandoned and a new session is started before the topic is changed.

use std::time::Duration;

use model::Offset;
use tokio::time::{Instant, sleep};
use world::trace;

use crate::workload::admin::SimAdmin;
use crate::workload::client::{PartitionName, SimClient};
use crate::workload::coordinator::{CoordinatorKeyType, CoordinatorLookup};
use crate::workload::queue::{StopSignal, TopicPlan};
use crate::workload::record::Recorder;
use crate::workload::transaction::{GROUP, StepResult, TxnClient, TxnSession, requests};

/// The topic's name.
pub const TOPIC: &str = "renewed";
const THINK_MS: u64 = 3_000;

/// The client that creates and deletes the topic and commits offsets for it.
pub struct TopicRecreator {
    producer: TxnClient,
    admin: SimAdmin,
    session: Option<TxnSession>,
    exists: bool,
}

impl TopicRecreator {
    /// Creates the client.
    pub(super) fn new(producer: TxnClient, admin: SimAdmin) -> Self {
        Self { producer, admin, session: None, exists: false }
    }

    /// Runs until `stop` is set.
    pub async fn run(mut self, stop: StopSignal) {
        while !stop.is_set() {
            sleep(Duration::from_millis(self.producer.client.rng.u64(1..=THINK_MS))).await;
            self.producer.client.refresh_if_stale().await;
            if self.session.is_none() {
                self.session = self.producer.begin_session().await;
                continue;
            }
            if !self.exists {
                let plan = TopicPlan { partitions: 1, ..TopicPlan::standard() };
                self.exists = self.admin.create_private(TOPIC, &plan, &stop).await;
                continue;
            }
            self.transact(&stop).await;
        }
    }

    /// Runs a transaction that commits an offset, and often deletes the topic in the middle of it.
    async fn transact(&mut self, stop: &StopSignal) {
        let Some(mut session) = self.session.take() else { return };
        if !session.uses_v2 && self.producer.add_offsets(&session).await != StepResult::Done {
            return;
        }
        let offset = self.producer.recorder.recreated(|it| it.begin_commit());
        trace!("{TOPIC} offset {offset} is sent");
        if !self.producer.commit_offset_certainly(&session, &partition_key(), offset.get()).await {
            // A retried deletion may have arrived late and deleted the next topic.
            self.exists = false;
            return;
        }
        if self.producer.client.rng.u8(..3) > 0 && !self.delete(stop).await {
            return;
        }
        let commit = self.producer.client.rng.u8(..4) > 0;
        let result = self.producer.end_transaction(&mut session, commit).await;
        trace!("{TOPIC} offset {offset} commit={commit}: {result:?}");
        if result == StepResult::Done {
            self.session = Some(session);
        }
    }

    /// Deletes the topic. Returns whether it no longer exists.
    async fn delete(&mut self, stop: &StopSignal) -> bool {
        let is_deleted = self.admin.delete_private(TOPIC, stop).await;
        trace!("{TOPIC} is deleted: {is_deleted}");
        if is_deleted {
            self.producer.recorder.recreated(|it| it.deleted());
            self.exists = false;
        }
        is_deleted
    }
}

fn partition_key() -> PartitionName {
    (TOPIC.to_owned(), 0)
}

/// Records the group's offset for the final topic, if a coordinator returns it in time.
pub async fn fetch_offset(mut client: SimClient, recorder: Recorder, until: Instant) {
    let mut group = CoordinatorLookup::new(CoordinatorKeyType::Group, GROUP);
    let mut attempt = 0;
    while Instant::now() < until {
        client.refresh_if_stale().await;
        if let Some(offsets) = requests::fetch_offsets(&mut group, &mut client, &recorder, TOPIC, 1).await {
            let offset: Option<Offset> = offsets.into_values().next().flatten();
            recorder.recreated(|it| it.record_final_offset(offset));
            return;
        }
        group.invalidate();
        client.back_off(attempt).await;
        attempt += 1;
    }
}
