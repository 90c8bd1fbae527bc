//! Members of a share group: they take records, have them done with, give them back, reject or forget them; they
//! oversleep, leave, die without a word and come back as somebody else.
//!
//! What they were given and what they said goes to [`judge::shares`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use judge::groups::Outcome;
use judge::shares::{LOCK, SessionId, Wish};
use model::ErrorCode;
use tokio::time::{Instant, sleep};
use wire::messages::WireUuid;

use crate::workload::board::Board;
use crate::workload::client::{Client, Key, Link};
use crate::workload::coordinator::{Coordinated, Coordinator};
use crate::workload::queue::Stop;
use crate::workload::record::{Recorder, partition};

mod added;
mod asks;
mod letters;

const GROUP: &str = "sharers";
/// The topics that the group reads; they are there to the end.
const TOPICS: [&str; 2] = ["q0", "q1"];
/// How often a member that has something to read says that it lives.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// Before the next attempt.
const RETRY: Duration = Duration::from_millis(200);
const THINK_MS: u64 = 300;
/// A partition that gave nothing for so long gives nothing more: all locks have ended, by any clock.
const QUIET: Duration = LOCK.saturating_mul(2);

/// One member.
pub struct Member {
    name: String,
    client: Client,
    recorder: Recorder,
    board: Arc<Mutex<Board>>,
    coordinator: Coordinator,
    /// It was somebody else so often before.
    lives: u32,
    life: Option<Life>,
    /// It accepts whatever comes.
    is_last: bool,
}

/// A member from its joining to its end.
struct Life {
    id: String,
    epoch: i32,
    /// What it is to read, as its coordinator named it.
    assigned: Vec<(WireUuid, i32)>,
    heard: Instant,
    /// By the leader's node.
    sessions: BTreeMap<i32, Session>,
}

/// What it has with one leader, over one connection.
struct Session {
    noted: SessionId,
    link: Arc<Link>,
    /// What the next request must say; 0 opens the session.
    epoch: i32,
    keys: BTreeSet<Key>,
    unsaid: Vec<Said>,
}

/// Kafka's number of what becomes of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Accept = 1,
    Release = 2,
    Reject = 3,
}

/// What a member has to say.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Said {
    key: Key,
    offsets: Range<i64>,
    verdict: Verdict,
}

/// What a round of requests found in each partition: whether records came, where it was answered.
type Found = BTreeMap<Key, bool>;

impl Member {
    /// A member that has not joined.
    pub fn new(name: String, client: Client, recorder: Recorder, board: Arc<Mutex<Board>>) -> Self {
        let coordinator = Coordinator::new(Coordinated::Group, GROUP);
        Self { name, client, recorder, board, coordinator, lives: 0, life: None, is_last: false }
    }

    /// Takes part until told to stop.
    pub async fn run(mut self, stop: Stop) {
        while !stop.is_set() && !self.set_up("earliest").await {
            sleep(RETRY).await;
        }
        while !stop.is_set() {
            if self.life.is_none() && !self.join().await {
                sleep(RETRY).await;
                continue;
            }
            self.turn().await;
            sleep(Duration::from_millis(self.client.rng.u64(1..=THINK_MS))).await;
            match self.client.rng.u16(..200) {
                0 => self.leave().await,
                // It takes itself for the owner of what it has still.
                1 => self.nap(&stop).await,
                2..4 => {
                    self.life = None;
                    self.client.hang_up();
                    self.nap(&stop).await;
                }
                _ => {}
            }
        }
        self.leave().await;
    }

    async fn nap(&mut self, stop: &Stop) {
        let until = Instant::now() + Duration::from_millis(self.client.rng.u64(500..=8_000));
        while Instant::now() < until && !stop.is_set() {
            sleep(RETRY).await;
        }
    }

    /// Reads what all others left until nothing comes any more. Partitions that did not get there in time.
    pub async fn finish(mut self, within: Duration) -> BTreeSet<Key> {
        self.is_last = true;
        self.recorder.shares(|it, now| it.rests(now));
        let lasting = self.board.lock().expect("no holder of this lock panics").lasting();
        let keys = lasting.into_iter().filter(|(topic, _)| TOPICS.contains(&topic.as_str())).collect();
        let mut restless = self.drain(keys, within).await;
        if restless.is_empty()
            && let Some(added) = self.add_partition().await
        {
            restless = self.drain([added].into(), within).await;
        }
        self.leave().await;
        letters::read(&mut self.client, &self.recorder).await;
        restless
    }

    /// Reads until these partitions are quiet. Returns those that were not in time.
    async fn drain(&mut self, mut restless: BTreeSet<Key>, within: Duration) -> BTreeSet<Key> {
        let until = Instant::now() + within;
        let mut quiet: BTreeMap<Key, Instant> = BTreeMap::new();
        while !restless.is_empty() && Instant::now() < until {
            if self.life.is_none() && !self.join().await {
                sleep(RETRY).await;
                continue;
            }
            let (asked, found) = (Instant::now(), self.turn().await);
            quiet.retain(|key, _| found.get(key) == Some(&false));
            for key in found.into_iter().filter_map(|(key, came)| (!came).then_some(key)) {
                let since = *quiet.entry(key.clone()).or_insert(asked);
                if asked.duration_since(since) >= QUIET && restless.remove(&key) {
                    self.recorder.shares(|it, _| it.read_to_the_end(partition(&key)));
                }
            }
        }
        restless
    }

    /// One round: it says that it lives, takes records from every leader, and says what becomes of some.
    async fn turn(&mut self) -> Found {
        self.client.refresh_if_stale().await;
        let is_due = |life: &Life| life.assigned.is_empty() || life.heard.elapsed() > HEARTBEAT;
        if self.life.as_ref().is_some_and(is_due) {
            self.heartbeat().await;
        }
        let by_leader = self.by_leader();
        if by_leader.is_empty() {
            if self.life.as_ref().is_some_and(|life| !life.assigned.is_empty()) {
                // Metadata in an old version tells no topic's id: other connections may speak a newer one.
                self.client.hang_up();
            }
            sleep(RETRY).await;
        }
        let found = self.fetch(by_leader).await;
        let nodes: Vec<i32> = self.life.iter().flat_map(|life| life.sessions.keys().copied()).collect();
        for node in nodes {
            if self.is_last || self.client.rng.bool() {
                self.acknowledge(node, false).await;
            }
        }
        found
    }

    /// What it is to read, as far as it is known who leads that.
    fn by_leader(&mut self) -> BTreeMap<i32, BTreeSet<Key>> {
        let mut by_leader: BTreeMap<i32, BTreeSet<Key>> = BTreeMap::new();
        for &(topic, index) in self.life.iter().flat_map(|life| &life.assigned) {
            let key = self.client.topic_of(topic).map(|name| (name.to_owned(), index));
            match key.and_then(|key| Some((self.client.leader(&key)?, key))) {
                Some((leader, key)) => {
                    by_leader.entry(leader.node).or_default().insert(key);
                }
                None => self.client.distrust(),
            }
        }
        by_leader
    }

    /// What becomes of records that came: most are done with, and some are forgotten.
    fn draw(&mut self, key: &Key, mut offsets: Range<i64>, is_readable: bool) -> Vec<Said> {
        let mut said = Vec::new();
        while !offsets.is_empty() {
            let rng = &mut self.client.rng;
            let end = if self.is_last { offsets.end } else { rng.i64(offsets.start..offsets.end) + 1 };
            let verdict = match rng.u8(..50) {
                8 if self.is_last => Some(Verdict::Reject),
                _ if self.is_last => Some(Verdict::Accept),
                _ if !is_readable => Some(Verdict::Release),
                0..3 => None,
                3..8 => Some(Verdict::Release),
                8 => Some(Verdict::Reject),
                _ => Some(Verdict::Accept),
            };
            let part = offsets.start..end;
            said.extend(verdict.map(|verdict| Said { key: key.clone(), offsets: part, verdict }));
            offsets.start = end;
        }
        said
    }
}

impl Verdict {
    /// The same in the judge's words.
    fn wish(self) -> Wish {
        match self {
            Self::Accept => Wish::Done,
            Self::Release => Wish::Again,
            Self::Reject => Wish::Dead,
        }
    }
}

/// What became of something said that was answered with `code`.
fn outcome(code: ErrorCode) -> Outcome {
    use ErrorCode as E;
    match code {
        E::None => Outcome::Acked,
        E::InvalidRecordState
        | E::InvalidRequest
        | E::ShareSessionNotFound
        | E::InvalidShareSessionEpoch
        | E::ShareSessionLimitReached => Outcome::Refused,
        // A leader that is deposed may have had it kept.
        _ => Outcome::Unknown,
    }
}
