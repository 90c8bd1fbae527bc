//! What the members of a share group were given and said, and what must never be.
//!
//! - **lost**: when all is at rest nobody gets a record that nobody had done with and that was not delivered too
//!   often.
//! - **again**: a record comes to who asked for it after somebody had been told that it is done with.
//! - **two hands**: a leader gives away what it knows somebody to have.
//! - **uncounted**: a leader delivers a record again without a higher delivery count.
//! - **skipped**: a record in a partition that was added to a topic of the group is never delivered.
//! - **other**: what comes is not what lies there in the log, or cannot be read.
//! - **unburied**: the dead-letter topic never gets what was rejected while all was at rest.
//!
//! A leader that was replaced and has yet to hear of it gives away what others have done with since, as in Kafka.
//! A legal loss in the partition, or in that of the group's states, excuses what it touches. A group that lost its own
//! records initializes its states again, as in Kafka, and faults can delay that until all is at rest.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use model::{LeaderEpoch, Millis, NodeId, TopicPartition};

use crate::groups::{Moment, Outcome};
use crate::history::History;
use crate::promise::Promise;

mod rules;
#[cfg(test)]
mod tests;

/// For how long a member has a record, at least.
pub const LOCK: Duration = Duration::from_secs(3);
/// How often a record is delivered before it is given up.
pub const DELIVERIES_MAX: i16 = 5;

/// A session's place in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionId(usize);

/// A request's place in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AskId(usize);

/// The place of something said.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WordId(usize);

/// What a member and a leader know of each other.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Session {
    node: NodeId,
    /// When the last request was sent that the leader took for one of this session.
    alive: Option<Moment>,
}

/// A member asked for records.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Ask {
    session: SessionId,
    partitions: BTreeSet<TopicPartition>,
    sent: Moment,
    answered: Option<Moment>,
}

/// A member got a record.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Delivery {
    ask: AskId,
    partition: TopicPartition,
    offset: i64,
    /// `None` where it cannot be read.
    value: Option<u64>,
    /// How often it was delivered by then.
    count: i16,
}

/// What is to become of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wish {
    /// Somebody is to get them again.
    Again,
    /// They are done with.
    Done,
    /// Nobody is to get them but the dead-letter topic.
    Dead,
}

/// A member said what becomes of records.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Word {
    session: SessionId,
    partition: TopicPartition,
    offsets: Range<i64>,
    wish: Wish,
    sent: Moment,
    heard: Option<Moment>,
    outcome: Outcome,
}

/// When a node began to lead in another epoch, or ceased to.
type Terms = Vec<(Moment, Option<LeaderEpoch>)>;

/// Everything that the members of one share group noted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareHistory {
    noted: u64,
    sessions: Vec<Session>,
    asks: Vec<Ask>,
    deliveries: Vec<Delivery>,
    words: Vec<Word>,
    /// Who led, by the partition's name.
    led: BTreeMap<(NodeId, String), Terms>,
    /// Partitions in which there was nothing left for the group.
    read: BTreeSet<TopicPartition>,
    /// From then on all was at rest.
    rests: Option<Moment>,
    /// What the dead-letter topic has.
    letters: BTreeSet<(TopicPartition, i64)>,
    /// Records that were written to added partitions before the group saw those.
    added: BTreeSet<(TopicPartition, i64)>,
}

impl ShareHistory {
    fn moment(&mut self, at: Millis) -> Moment {
        self.noted += 1;
        Moment::new(self.noted, at)
    }

    /// A member opens a session at a leader.
    pub fn opens(&mut self, node: NodeId) -> SessionId {
        self.sessions.push(Session { node, alive: None });
        SessionId(self.sessions.len() - 1)
    }

    /// A member is about to ask for records of these partitions.
    pub fn asks(&mut self, at: Millis, session: SessionId, partitions: BTreeSet<TopicPartition>) -> AskId {
        let sent = self.moment(at);
        self.asks.push(Ask { session, partitions, sent, answered: None });
        AskId(self.asks.len() - 1)
    }

    /// It was answered, with an error or without. What came is noted afterwards.
    pub fn answered(&mut self, at: Millis, ask: AskId, is_in_session: bool) {
        let now = self.moment(at);
        let Ask { session, sent, answered, .. } = &mut self.asks[ask.0];
        *answered = Some(now);
        if is_in_session {
            self.sessions[session.0].alive = Some(*sent);
        }
    }

    /// A record came with an answer, as the `count`th delivery; without a value where it cannot be read.
    pub fn delivered(
        &mut self,
        ask: AskId,
        partition: &TopicPartition,
        offset: i64,
        value: Option<u64>,
        count: i16,
    ) {
        self.deliveries.push(Delivery { ask, partition: partition.clone(), offset, value, count });
    }

    /// A member is about to say what becomes of records.
    pub fn says(
        &mut self,
        at: Millis,
        session: SessionId,
        partition: &TopicPartition,
        offsets: Range<i64>,
        wish: Wish,
    ) -> WordId {
        let (sent, partition) = (self.moment(at), partition.clone());
        let outcome = Outcome::Unknown;
        self.words.push(Word { session, partition, offsets, wish, sent, heard: None, outcome });
        WordId(self.words.len() - 1)
    }

    /// It was told what came of that.
    pub fn heard(&mut self, at: Millis, word: WordId, outcome: Outcome) {
        let now = self.moment(at);
        let word = &mut self.words[word.0];
        (word.heard, word.outcome) = (Some(now), outcome);
    }

    /// A node leads the partition of that name in this epoch, or does not.
    pub fn leads(&mut self, at: Millis, node: NodeId, partition: &str, epoch: Option<LeaderEpoch>) {
        let now = self.moment(at);
        let known = self.led.entry((node, partition.to_owned())).or_default();
        if known.last().map(|(_, epoch)| *epoch) != Some(epoch) {
            known.push((now, epoch));
        }
    }

    /// A node's process ended, and with it what it knew.
    pub fn restarted(&mut self, at: Millis, node: NodeId) {
        let now = self.moment(at);
        let own = self.led.iter_mut().filter(|((leader, _), _)| *leader == node);
        own.for_each(|(_, known)| known.push((now, None)));
    }

    /// All faults are healed: what is given up from now on gets to the dead-letter topic.
    pub fn rests(&mut self, at: Millis) {
        self.rests = Some(self.moment(at));
    }

    /// A record was acknowledged in an added partition that the group has not seen yet.
    pub fn wrote_to_added(&mut self, partition: TopicPartition, offset: i64) {
        self.added.insert((partition, offset));
    }

    /// The dead-letter topic has a record.
    pub fn buried(&mut self, partition: TopicPartition, offset: i64) {
        self.letters.insert((partition, offset));
    }

    /// Whether the dead-letter topic lacks anything.
    pub fn waits_for_letters(&self) -> bool {
        self.missing_letters().next().is_some()
    }

    /// What was given up while all was at rest, and the dead-letter topic does not have.
    fn missing_letters(&self) -> impl Iterator<Item = (&TopicPartition, i64)> {
        let is_due = |word: &&Word| {
            word.wish == Wish::Dead
                && word.outcome == Outcome::Acked
                && self.rests.is_some_and(|rests| rests < word.sent)
        };
        let due = self.words.iter().filter(is_due);
        let each = due.flat_map(|word| word.offsets.clone().map(|offset| (&word.partition, offset)));
        each.filter(|(partition, offset)| !self.letters.contains(&((*partition).clone(), *offset)))
    }

    /// When all was at rest the group got no more of the partition.
    pub fn read_to_the_end(&mut self, partition: TopicPartition) {
        self.read.insert(partition);
    }

    /// How many records were delivered, how many of them again, and how many words were taken.
    pub fn counts(&self) -> (u64, u64, u64) {
        let again = self.deliveries.iter().filter(|delivery| delivery.count > 1).count();
        let taken = self.words.iter().filter(|word| word.outcome == Outcome::Acked).count();
        (self.deliveries.len() as u64, again as u64, taken as u64)
    }

    /// What must not be; `states` is the partition that holds what the group did, `groups` the one that holds the group
    /// itself, and `history` what others read.
    pub fn judge(
        &self,
        promise: &Promise,
        states: &TopicPartition,
        groups: &TopicPartition,
        history: &History,
    ) -> Vec<String> {
        rules::judge(self, promise, states, groups, history)
    }
}
