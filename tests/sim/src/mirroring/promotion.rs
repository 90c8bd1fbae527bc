//! Promotes the standby or fails over to it, with a fault at one step and a producer that tries to write all the time.

use std::cell::Cell;
use std::time::Duration;

use model::TopicId;
use private_rpc::diagnosis::MirrorRequest;
use private_rpc::operations::MirrorAction;
use record_schemas::metadata::MirrorState;
use tokio::time::{Instant, sleep};

use super::checks::MirroredLog;
use super::{POLL_INTERVAL, SETTLE_TIMEOUT, Sites, Standby, Step, entry, eventually, named};
use crate::faults::{FaultKind, Nemesis};
use crate::kinds::kinds;
use crate::workload::queue::TopicPlan;
use crate::workload::restored::RestoredApplication;
use crate::workload::transaction;

const FAULTS: [FaultKind; 6] = [
    FaultKind::KillOne,
    FaultKind::KillMajority,
    FaultKind::KillAll,
    FaultKind::PowerOne,
    FaultKind::Pause,
    FaultKind::PartitionOne,
];
/// The partitions of [`transaction::TOPIC`].
const PARTITIONS: i32 = 2;

kinds! {
    /// The moment of a promotion at which a fault is injected.
    PromotionStep, "promotion step":
    /// The request is on its way, or the broker checks the source and syncs the offsets.
    Requested = "promotion-requested",
    /// The controller has stored the state `promoting`.
    Begun = "promotion-begun",
    /// A leader has appended its markers and its producer reset.
    Appended = "promotion-appended",
    /// The controller has stored the end of a partition's mirrored records.
    Reported = "promotion-reported",
    /// A topic is writable.
    Completed = "promotion-completed",
}

impl Standby {
    /// Fails over, in some runs while the copy lags or the source is unreachable.
    pub(super) async fn fail_over(&mut self) -> Step {
        let options = vec![entry("rate.bytes", ["0", "300"][self.rng.usize(..2)])];
        self.sites.execute(MirrorAction::Alter, MirrorRequest { options, ..named(&[]) }).await?;
        sleep(Duration::from_millis(self.rng.u64(1_000..15_000))).await;
        self.sites.check_offsets().await?;
        if self.rng.bool() {
            self.sites.separate();
        }
        self.make_writable(MirrorAction::FailOver).await
    }

    /// Follows the manual until each copy equals its source, and promotes them.
    pub(super) async fn promote(&mut self) -> Step {
        let sites = &self.sites;
        sites.await_healthy().await?;
        sites
            .execute(
                MirrorAction::Alter,
                MirrorRequest { options: vec![entry("rate.bytes", "0")], ..named(&[]) },
            )
            .await?;
        sites.execute(MirrorAction::Resume, named(&[])).await?;
        let converge = async || {
            sites.truncate_failed().await?;
            let mut copies = sites.copies();
            copies.retain(MirroredLog::is_copying);
            // These may block a promotion.
            let left = copies.iter().filter(|it| {
                it.source_id.is_none() || it.is_compacted() || sites.has_hanging_transaction(it)
            });
            let left = Vec::from_iter(left.map(|it| it.name.topic.to_string()));
            if !left.is_empty() {
                sites.call(MirrorAction::FailOver, &named(&left)).await?;
            }
            copies.iter().try_for_each(|it| sites.check_complete(it))
        };
        eventually(converge).await?;
        let mut planned = sites.copies();
        planned.retain(MirroredLog::is_copying);
        self.make_writable(MirrorAction::Promote).await?;
        self.sites.check_nothing_lost(&planned).await
    }

    async fn make_writable(&mut self, operation: MirrorAction) -> Step {
        let Self { sites, nemesis, rng, interrupted, .. } = self;
        let mut application = sites.workload.restored_application(transaction::TOPIC, &TopicPlan::standard());
        let is_done = Cell::new(false);
        let promoted = async {
            let result = sites.execute(operation, named(&[])).await.and(sites.await_promoted().await);
            is_done.set(true);
            result
        };
        let writing = async {
            while !is_done.get() {
                application.write(transaction::TOPIC, PARTITIONS).await;
                sleep(POLL_INTERVAL).await;
            }
        };
        let watching = async {
            while !is_done.get() {
                sites.check_replicated()?;
                sleep(Duration::from_millis(20)).await;
            }
            Ok(())
        };
        let interruption = sites.interrupt(nemesis, rng, *interrupted, &is_done);
        let ((), promoted, (), watched): (_, _, _, Step) =
            tokio::join!(biased; interruption, promoted, writing, watching);
        promoted.and(watched)?;
        sites.await_healthy().await?;
        sites.check_writes(&mut application).await
    }
}

impl Sites {
    async fn interrupt(
        &self,
        nemesis: &mut Nemesis,
        rng: &mut fastrand::Rng,
        step: PromotionStep,
        is_done: &Cell<bool>,
    ) {
        let copies = self.copies().into_iter().filter(MirroredLog::is_copying);
        let topics = Vec::from_iter(copies.map(|it| it.stored.topic_id));
        if step == PromotionStep::Requested {
            let longest = [5, 2_100][rng.usize(..2)];
            sleep(Duration::from_millis(rng.u64(..longest))).await;
        }
        while !is_done.get() && !self.has_reached(step, &topics) {
            sleep(Duration::from_millis(1)).await;
        }
        self.note(format!("{step}"));
        let kind = FAULTS[rng.usize(..FAULTS.len())];
        if let Some(fault) = nemesis.inject(kind).await {
            self.coverage.borrow_mut().count_fault(step);
            sleep(Duration::from_millis(rng.u64(..8_000))).await;
            nemesis.heal(fault);
        }
        nemesis.heal_everything().await;
    }

    fn has_reached(&self, step: PromotionStep, topics: &[TopicId]) -> bool {
        let Some(metadata) = self.local.newest_metadata() else { return false };
        let mut begun = topics
            .iter()
            .filter_map(|it| metadata.image.mirrors().topic(*it))
            .filter(|it| it.state() >= MirrorState::Promoting);
        let partitions = || self.copies().into_iter().filter(|it| topics.contains(&it.stored.topic_id));
        match step {
            PromotionStep::Requested => true,
            PromotionStep::Completed => begun.any(|it| !it.is_read_only()),
            _ if begun.next().is_none() => false,
            PromotionStep::Begun => true,
            PromotionStep::Appended => partitions().any(|it| self.ends_in_reset(&it)),
            PromotionStep::Reported => partitions().any(|it| it.stored.promoted_end >= 0),
        }
    }

    async fn await_promoted(&self) -> Step {
        let is_promoted =
            async || match self.copies().into_iter().find(|it| it.state != MirrorState::Promoted) {
                Some(copy) => Err(format!("{} stays {}", copy.name, copy.state.name())),
                None => self.local.newest_metadata().map(drop).ok_or_else(|| "no node runs".to_owned()),
            };
        eventually(is_promoted).await
    }

    /// Checks that the promoted topic accepts writes, and has those that it acknowledged since the promotion began.
    async fn check_writes(&self, application: &mut RestoredApplication) -> Step {
        let copies = Vec::from_iter(
            self.copies().into_iter().filter(|it| it.name.topic.as_str() == transaction::TOPIC),
        );
        let before = application.history.clone();
        let write = async || {
            application.write(transaction::TOPIC, PARTITIONS).await;
            let has_grown =
                (0..PARTITIONS).any(|it| application.history.acked_range(it) != before.acked_range(it));
            if has_grown || copies.is_empty() {
                Ok(())
            } else {
                Err("a promoted topic accepts no writes".to_owned())
            }
        };
        eventually(write).await?;
        for copy in copies {
            let (key, end) = (copy.key(), copy.stored.promoted_end);
            let acked = application.history.acked_range(key.1);
            if !acked.is_empty() && acked.start.get() < end {
                return Err(format!(
                    "{} acknowledged offset {}, but was mirrored up to {end}",
                    copy.name, acked.start
                ));
            }
            let (mut read, _) = application.read(&key, acked, Instant::now() + SETTLE_TIMEOUT).await;
            read.retain(|(offset, _)| offset.get() >= end);
            application.history.check_read(key.1, &read)?;
        }
        Ok(())
    }
}
