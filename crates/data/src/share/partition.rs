//! A partition that this node leads, in the hands of one share group.
//!
//! ```text
//!   Loading --> Serving --> Left          the group's members have gone, or another leader is there
//!      |           +-----> Failed         the coordinator has no such state, or has a newer one
//!      +-----------------> Failed         it cannot be read
//! ```
//!
//! Records that are given up go to the group's dead-letter queue, if it has one: `bury`.
//!
//! It reads the log and asks the coordinator; what becomes of a record is decided by [`delivery`]. What members say is
//! kept by one task at a time, which ends when all is kept.
//!
//! Nothing is read ahead and nothing is locked while a disk or the coordinator is waited for.

mod begin;
mod bury;
mod kept;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use delivery::{Acquired, Counts, Pick, Refused as Unsaid, Round, Said, SharePartition};
use log::LogError;
use model::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use net::faults::caught;
use tokio::sync::oneshot;

use crate::replicas::partition::{Partition, ReadAt, Refused};
use crate::replicas::plane::Plane;
use crate::replicas::traffic::Flow;
use crate::replicas::waiters::{Awaits, Waiter, Waiters};
use crate::share::letters::Post;
use crate::share::settings::GroupSettings;
use crate::share::states::{ShareKey, ShareStates};
use crate::share::taken::{Batched, Taken};
use crate::share::tally::{Deed, Tallies, Tally};

/// So much is read of a partition at a time: records beyond what a member takes are read again, and so are those that
/// turn out to be too few for it.
const READ_BYTES_MAX: usize = 1 << 20;
const READ_BYTES_MIN: usize = 64 << 10;
/// How often one look goes on where the log turned out to hold nothing for readers.
const LOOKS_MAX: usize = 64;

/// What a member wants.
#[derive(Clone, Debug)]
pub struct Wish {
    /// How many records, and how.
    pub pick: Pick,
    /// About so many bytes.
    pub bytes_max: usize,
}

/// What a look at the partition came to.
#[derive(Debug, PartialEq, Eq)]
pub enum Look {
    /// Records, which the member has now.
    Taken(Taken),
    /// There are none for now.
    Nothing,
    /// Ask again from a thread that may wait for a disk.
    Cold,
    /// Somebody has to begin anew.
    Left,
    /// It cannot be read from.
    Failed(ErrorCode),
}

/// Completes with the result of a write to the share coordinator.
pub type Written = oneshot::Receiver<Result<(), ErrorCode>>;

/// What comes of what a member said: at once, or when it is kept.
pub type Outcome = Result<Option<Written>, Unheard>;

/// Why nothing was heard of what a member said.
#[derive(Debug, thiserror::Error)]
pub enum Unheard {
    /// Nobody has records of the partition here.
    #[error("no records of this partition were delivered by this broker")]
    Nowhere,
    /// This broker does not lead the partition any more.
    #[error("this broker does not lead the partition")]
    Deposed,
    /// Its group's members have what time they have.
    #[error("the group has turned share.renew.acknowledge.enable off")]
    NotRenewed,
    /// The member may not say that.
    #[error(transparent)]
    Refused(#[from] Unsaid),
}

impl Unheard {
    /// What the member is told.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Nowhere => ErrorCode::UnknownTopicOrPartition,
            Self::Deposed => ErrorCode::NotLeaderOrFollower,
            Self::Refused(Unsaid::NotDelivered(_)) => ErrorCode::InvalidRequest,
            Self::NotRenewed | Self::Refused(Unsaid::NotAcquired(_)) => ErrorCode::InvalidRecordState,
        }
    }
}

/// What keeps what a group does, and takes what it gives up.
#[derive(Clone)]
pub struct Outside {
    /// The way to the share coordinators.
    pub states: Arc<dyn ShareStates>,
    /// The way to dead-letter queues.
    pub post: Arc<Post>,
}

/// A partition in a group's hands.
pub struct SharedPartition {
    plane: Arc<Plane>,
    outside: Outside,
    tallies: Arc<Tallies>,
    /// Of its group.
    tally: Arc<Tally>,
    key: ShareKey,
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    /// Members that wait for records which others have.
    waiters: Waiters,
    phase: Mutex<Phase>,
}

/// How far it is.
enum Phase {
    Loading,
    Serving(Box<Serving>),
    Left,
    Failed(ErrorCode),
}

impl Phase {
    /// Ends it once the last member has gone and nothing is left to be done.
    fn end_if_done(&mut self) {
        if matches!(self, Self::Serving(serving) if serving.is_leaving && serving.records.is_settled()) {
            *self = Self::Left;
        }
    }
}

/// What there is while records are given out.
struct Serving {
    records: SharePartition,
    state_epoch: i32,
    /// Who waits for what to be kept.
    waiting: BTreeMap<Round, Vec<oneshot::Sender<Result<(), ErrorCode>>>>,
    /// The last member has gone: it ends once all is kept.
    is_leaving: bool,
    /// So much is read next time.
    read_bytes: usize,
}

impl Serving {
    fn new(records: SharePartition, state_epoch: i32) -> Box<Self> {
        let waiting = BTreeMap::new();
        Box::new(Self { records, state_epoch, waiting, is_leaving: false, read_bytes: READ_BYTES_MIN })
    }

    fn wait_for(&mut self, round: Round) -> Written {
        let (sender, written) = oneshot::channel();
        self.waiting.entry(round).or_default().push(sender);
        written
    }
}

impl SharedPartition {
    /// Takes the partition over from the coordinator.
    pub fn begin(
        plane: &Arc<Plane>,
        (outside, tallies): (Outside, Arc<Tallies>),
        key: ShareKey,
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Arc<Self> {
        let tally = tallies.of(&key.group);
        let (plane, waiters, phase) = (plane.clone(), Waiters::default(), Mutex::new(Phase::Loading));
        let this = Arc::new(Self { plane, outside, tallies, tally, key, partition, epoch, waiters, phase });
        this.spawn(begin::load(this.clone()));
        this
    }

    /// Does work of this partition in a task of its own.
    ///
    /// What members ask for and what lies in the log lead there, and the next leader gets the same: an invariant that
    /// breaks must not end one node after the other. The group takes the partition over anew instead.
    fn spawn(self: &Arc<Self>, work: impl Future<Output = ()> + Send + 'static) {
        let shared = self.clone();
        self.plane.tasks.spawn("a partition of a share group", async move {
            let Err(panic) = caught(work).await else { return };
            let (group, partition) = (&shared.key.group, &shared.partition.name);
            tracing::error!(group, %partition, %panic, "an invariant is broken; the group takes the partition over anew");
            *shared.phase() = Phase::Failed(ErrorCode::UnknownServerError);
            shared.waiters.wake();
        });
    }

    fn phase(&self) -> MutexGuard<'_, Phase> {
        self.phase.lock().unwrap_or_else(|poisoned| {
            // Whoever panicked left half a change.
            self.phase.clear_poison();
            let mut phase = poisoned.into_inner();
            *phase = Phase::Failed(ErrorCode::UnknownServerError);
            phase
        })
    }

    /// Has kept what is new, and brought away what was given up.
    fn go_on(self: &Arc<Self>) {
        if let Phase::Serving(serving) = &mut *self.phase() {
            let Counts { timed_out, used_up } = serving.records.take_counts();
            self.tally.add(Deed::TimedOut, timed_out);
            self.tally.add(Deed::UsedUp, used_up);
        }
        kept::begin(self);
        bury::begin(self);
    }

    /// The group's settings as they are now.
    pub fn settings(&self) -> GroupSettings {
        let options = &self.plane.options;
        let versioned = options.published.get();
        GroupSettings::of(&versioned.image, options.node, &options.config, &self.key.group)
    }

    /// Whether it is of that replica, in the epoch that it leads in, and not over.
    pub fn is_of(&self, partition: &Arc<Partition>, epoch: LeaderEpoch) -> bool {
        let is_over = matches!(*self.phase(), Phase::Left | Phase::Failed(_));
        !is_over && Arc::ptr_eq(&self.partition, partition) && self.epoch == epoch
    }

    /// The partition's replica.
    pub fn replica(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// Woken when the replica comes further. To be made before the replica is looked at.
    fn wait_for_replica(&self) -> Arc<Waiter> {
        let waiter = Waiter::new();
        self.partition.waiters.register(&waiter, Awaits::Commits);
        waiter
    }

    /// Members that wait for records which others have.
    pub fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    /// The group, the partition and how many of its records the group has in its hands, while it serves.
    pub fn in_flight(&self) -> Option<(String, TopicPartition, i64)> {
        match &*self.phase() {
            Phase::Serving(serving) => {
                Some((self.key.group.clone(), self.partition.name.clone(), serving.records.in_flight()))
            }
            _ => None,
        }
    }

    /// How many bytes a member could get now, `most` at least; they may turn out to be nobody's.
    pub fn readable(&self, most: usize) -> usize {
        let settings = self.settings();
        let mut phase = self.phase();
        let Phase::Serving(serving) = &mut *phase else { return 0 };
        let Some(at) = serving.records.next(&settings.limits) else { return 0 };
        let at = self.read_at(at, most, &settings, true);
        let read = self.partition.peek().read_committed(self.plane.options.clock.now(), &at, false);
        // Whoever looks again finds out what is wrong.
        read.map_or(most, |out| out.records.map_or(0, |slice| slice.len))
    }

    fn read_at(&self, offset: Offset, bytes_max: usize, settings: &GroupSettings, waits: bool) -> ReadAt {
        ReadAt {
            offset,
            current_epoch: Some(self.epoch),
            last_epoch: None,
            log_start: None,
            bytes_max,
            at_least_one: true,
            only_stable: settings.reads_committed,
            waits,
        }
    }

    /// Gives a member records. What may have to come from a disk is left out unless this thread `waits`.
    pub fn take(self: &Arc<Self>, wish: &Wish, settings: &GroupSettings, waits: bool) -> Look {
        let look = {
            let mut phase = self.phase();
            match &mut *phase {
                Phase::Loading => Look::Nothing,
                Phase::Serving(serving) if serving.is_leaving => Look::Nothing,
                Phase::Serving(serving) => self.look(serving, wish, settings, waits),
                Phase::Left => Look::Left,
                Phase::Failed(code) => Look::Failed(*code),
            }
        };
        if let Look::Taken(taken) = &look {
            for Acquired { range, deliveries } in &taken.acquired {
                let count = range.end.since(range.start);
                self.tally.add(Deed::Delivered, count);
                self.tally.add(Deed::DeliveredAgain, if *deliveries > 1 { count } else { 0 });
            }
        }
        // Locks may have ended.
        self.go_on();
        look
    }

    fn look(&self, serving: &mut Serving, wish: &Wish, settings: &GroupSettings, waits: bool) -> Look {
        let (now, limits) = (self.plane.options.clock.now(), &settings.limits);
        serving.records.expire(now, limits);
        let most = wish.bytes_max.min(READ_BYTES_MAX);
        for _ in 0..LOOKS_MAX {
            let Some(from) = serving.records.next(limits) else { return Look::Nothing };
            let bytes_max = serving.read_bytes.min(most);
            let at = self.read_at(from, bytes_max, settings, waits);
            let (read, log_start) = {
                let mut replica = self.partition.peek();
                (replica.read_committed(now, &at, false), replica.known_first_offset())
            };
            let out = match read {
                Ok(out) => out,
                Err(Refused::Log(LogError::OutOfRange { start, .. })) if from < start => {
                    serving.records.log_starts_at(start);
                    continue;
                }
                Err(Refused::Log(LogError::OutOfRange { .. })) => return Look::Nothing,
                Err(refused) => return Look::Failed(of_reader(&refused)),
            };
            log_start.into_iter().for_each(|start| serving.records.log_starts_at(start));
            let slice = match out.records {
                _ if out.is_cold => return Look::Cold,
                None => return Look::Nothing,
                Some(slice) if !waits && !slice.file.is_cached(slice.position, slice.len) => {
                    return Look::Cold;
                }
                Some(slice) => slice,
            };
            let read = slice.read().map_err(|error| error.to_string());
            let read = read.and_then(|bytes| {
                Batched::new(from, Bytes::from(bytes), &out.aborted).map_err(|error| error.to_string())
            });
            let batched = match read {
                Ok(batched) => batched,
                Err(error) => {
                    tracing::warn!(partition = %self.partition.name, error, "a read for a share group failed");
                    return Look::Failed(ErrorCode::KafkaStorageError);
                }
            };
            let has_more = slice.goes_on && bytes_max < most;
            if has_more && !serving.records.is_enough(&wish.pick, &batched.read, limits) {
                serving.read_bytes = most;
                continue;
            }
            let acquired = serving.records.acquire(&wish.pick, &batched.read, limits);
            let taken = batched.take(acquired);
            serving.read_bytes = next_read(slice.len, taken.bytes.len());
            if !taken.acquired.is_empty() {
                return Look::Taken(taken);
            }
        }
        Look::Nothing
    }

    /// Takes what a member says of its records.
    pub fn hear(self: &Arc<Self>, by: &str, said: &[Said], settings: &GroupSettings) -> Outcome {
        let traffic = &self.partition.traffic;
        traffic.add(Flow::ShareAcknowledged, 1);
        let outcome = self.judge(by, said, settings);
        outcome.inspect_err(|_| traffic.add(Flow::ShareAcknowledgeFailed, 1))
    }

    fn judge(self: &Arc<Self>, by: &str, said: &[Said], settings: &GroupSettings) -> Outcome {
        if !self.partition.peek().leads_in(self.epoch) {
            return Err(Unheard::Deposed);
        }
        let waiting = {
            let mut phase = self.phase();
            let Phase::Serving(serving) = &mut *phase else { return Err(Unheard::Nowhere) };
            let now = self.plane.options.clock.now();
            let renewed = now.after(settings.lock);
            let round = serving.records.acknowledge(now, by, said, renewed, &settings.limits)?;
            self.tally.hear(said);
            round.map(|round| serving.wait_for(round))
        };
        self.go_on();
        Ok(waiting)
    }

    /// Releases the records of a member whose share session has ended. The receiver, if it had any, completes when their
    /// delivery counts are written.
    pub fn release(self: &Arc<Self>, member: &str) -> Option<Written> {
        let limits = self.settings().limits;
        let written = match &mut *self.phase() {
            Phase::Serving(serving) => {
                serving.records.release(member, &limits).map(|it| serving.wait_for(it))
            }
            _ => None,
        }?;
        self.go_on();
        self.waiters.wake();
        Some(written)
    }

    /// The last member has gone: whoever comes next asks the coordinator, where the group may have been set back.
    pub fn leave(self: &Arc<Self>) {
        let limits = self.settings().limits;
        {
            let mut phase = self.phase();
            match &mut *phase {
                Phase::Serving(serving) => {
                    serving.is_leaving = true;
                    serving.records.release_all(&limits);
                }
                Phase::Loading => *phase = Phase::Left,
                Phase::Left | Phase::Failed(_) => {}
            }
            phase.end_if_done();
        }
        self.go_on();
    }

    /// Takes back what members have had for too long. False when it is over.
    pub fn tick(self: &Arc<Self>) -> bool {
        let leads = self.partition.peek().leads_in(self.epoch);
        let now = self.plane.options.clock.now();
        let expired = {
            let mut phase = self.phase();
            match &mut *phase {
                Phase::Left | Phase::Failed(_) => return false,
                _ if !leads => {
                    *phase = Phase::Failed(ErrorCode::NotLeaderOrFollower);
                    true
                }
                Phase::Loading => false,
                Phase::Serving(serving) => {
                    let is_due = serving.records.next_expiry().is_some_and(|first| first <= now);
                    is_due && serving.records.expire(now, &self.settings().limits)
                }
            }
        };
        if expired {
            self.go_on();
            self.waiters.wake();
        }
        leads
    }
}

/// What a member is told of a read that was refused. It knows no epoch that could be wrong.
fn of_reader(refused: &Refused) -> ErrorCode {
    match refused {
        Refused::NotLeader | Refused::FencedEpoch | Refused::UnknownEpoch => ErrorCode::NotLeaderOrFollower,
        Refused::Offline | Refused::StoreAway | Refused::Log(_) => refused.code(),
    }
}

/// Twice what went out, so that little is read in vain and more once members take more.
fn next_read(read: usize, taken: usize) -> usize {
    let is_used_up = taken >= read;
    (if is_used_up { read * 2 } else { taken * 2 }).clamp(READ_BYTES_MIN, READ_BYTES_MAX)
}
