//! Treats a retention basis that may have changed unseen as a new limit: one that differs between brokers, or that
//! release 0.4 did not store.

use model::{Millis, NodeId, TopicId, TrashCause};
use records::batch::{BatchHeader, TimestampType};
use records::codec::Codec;

use super::file_change::SettingsBeforeFiles;
use super::rules::{AGE, SIZE};
use super::{SettingsHistory, TopicHistory};
use crate::settings::TopicSettings;

/// The compression of the other brokers, compared with this broker's while any broker may apply its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PeerComparison {
    /// No comparison has run.
    #[default]
    Unknown,
    /// A live broker, or every other one, has not stated its settings.
    Unavailable,
    /// All compared brokers have the same.
    Equal,
    /// This broker has others.
    Differs(NodeId),
}

impl TopicHistory {
    /// Treats the size limit as if it had just been set, if the compression may differ between the brokers. Returns the cause
    /// if that is a change.
    pub(super) fn apply_peers(&mut self, peers: PeerComparison, now: Millis) -> Option<TrashCause> {
        match peers {
            PeerComparison::Unknown | PeerComparison::Equal => None,
            PeerComparison::Unavailable => self.renew_limit(SIZE, TrashCause::Unconfirmed, now),
            PeerComparison::Differs(_) => self.renew_limit(SIZE, TrashCause::NodeConfigChanged, now),
        }
    }

    fn renew_limit(&mut self, limit: usize, cause: TrashCause, now: Millis) -> Option<TrashCause> {
        // A suspicion must not replace the cause of another recent change.
        let keeps_cause = cause == TrashCause::Unconfirmed && self.earlier != self.current;
        let confirms = cause != self.change.0 && self.change.0 == TrashCause::Unconfirmed;
        if self.earlier.0[limit].take().is_none() && !confirms {
            return None;
        }
        self.change = (if keeps_cause { self.change.0 } else { cause }, now);
        Some(cause)
    }
}

impl SettingsHistory {
    /// Whether any topic has a `retention.bytes`.
    pub fn has_size_limit(&self) -> bool {
        self.lock().topics.values().any(|it| it.current.retention().bytes.is_some())
    }

    /// Returns the result of the last comparison.
    pub fn peer_compression(&self) -> PeerComparison {
        self.lock().peer_compression
    }

    /// Applies the result of a comparison to all topics, including later ones. Returns the previous result.
    pub fn replace_peer_compression(&self, peers: PeerComparison) -> PeerComparison {
        let (now, state) = (self.clock.now(), &mut *self.lock());
        let earlier = std::mem::replace(&mut state.peer_compression, peers);
        if earlier == peers {
            return earlier;
        }
        for (id, history) in &mut state.topics {
            // The batches that were written during a difference outlast it.
            for cause in [earlier, peers].into_iter().filter_map(|it| history.apply_peers(it, now)) {
                state.unreported.extend((cause == TrashCause::NodeConfigChanged).then_some(*id));
                state.is_dirty = true;
            }
        }
        earlier
    }

    /// Whether release 0.4 wrote the history of a topic.
    pub fn lacks_basis(&self, topic: TopicId) -> bool {
        let state = self.lock();
        state.topics.contains_key(&topic) && !state.bases.contains_key(&topic)
    }

    /// Derives the earlier timestamp type of such a topic from its `newest` batch.
    pub fn infer_timestamp_type(&self, topic: TopicId, settings: &TopicSettings, newest: &BatchHeader) {
        let (has_append_time, mut state) =
            (newest.timestamp_type() == TimestampType::LogAppendTime, self.lock());
        state.bases.insert(topic, settings.basis.clone().with_append_time(has_append_time));
        state.is_dirty = true;
    }

    /// Notes the `codec` of the newest batches of such a topic. They do not show whether their producers or the broker have
    /// compressed them, so later batches must [show](Self::observe_codec) whether that has changed.
    pub fn expect_codec(&self, topic: TopicId, codec: Codec) {
        let (now, mut state) = (self.clock.now(), self.lock());
        state.earlier_codecs.insert(topic, (codec, now));
        state.is_dirty = true;
    }

    /// Treats the retention limits of such a topic as new, as far as its `newest` batch does not show their basis and no
    /// other broker can confirm it. No batch shows a compression level.
    pub fn renew_unconfirmed(&self, topic: TopicId, settings: &TopicSettings, newest: Option<&BatchHeader>) {
        let (now, state) = (self.clock.now(), &mut *self.lock());
        let Some(history) = state.topics.get_mut(&topic) else { return };
        if newest.is_none() {
            history.renew_limit(AGE, TrashCause::Unconfirmed, now);
        }
        if newest.is_none() || matches!(settings.codec(), Some((Codec::Gzip | Codec::Lz4 | Codec::Zstd, _))) {
            history.renew_limit(SIZE, TrashCause::Unconfirmed, now);
        }
        state.is_dirty = true;
    }

    /// Whether the codec of a topic's new batches must be compared with the one from before the upgrade.
    pub fn awaits_codec(&self, topic: TopicId) -> bool {
        self.lock().earlier_codecs.contains_key(&topic)
    }

    /// Counts a batch with another `codec` than before the upgrade as a change of the compression in the config files.
    pub fn observe_codec(&self, topic: TopicId, codec: Codec) {
        let (now, state) = (self.clock.now(), &mut *self.lock());
        if state.earlier_codecs.get(&topic).is_some_and(|(earlier, _)| *earlier != codec)
            && let Some((history, basis)) = state.topics.get_mut(&topic).zip(state.bases.get(&topic))
        {
            let before = SettingsBeforeFiles::new(history.current, basis.clone());
            state.before_files.entry(topic).or_insert(before).forget_compression();
            history.renew_limit(SIZE, TrashCause::NodeConfigChanged, now);
            state.unreported.insert(topic);
            state.earlier_codecs.remove(&topic);
            state.is_dirty = true;
        }
    }
}
