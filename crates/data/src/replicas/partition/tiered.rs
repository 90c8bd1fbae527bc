//! What a consumer reads of a tiered topic: records from the store, then those of the log here.
//!
//! Followers serve what they have; for the rest a consumer is sent back to the leader. Between replicas there is only
//! the log on their disks: it begins on every one where it begins on the leader's.

use log::LogError;
use model::{LeaderEpoch, Millis, Offset};
use replica::Role;

use super::{ReadAt, ReadOut, Refused, State, read};
use crate::replicas::remote::{Office, Stored};

impl State {
    /// Whether the store has something of it, or had and shall have nothing any more.
    pub fn concerns_store(&self) -> bool {
        let topic = &self.settings.topic.remote;
        topic.is_enabled || topic.deletes_on_disable || self.remote.is_switched_off()
    }

    /// Whether the topic is not tiered any more, and this leader has yet to see that the store names none of its records.
    pub fn awaits_clearing(&self) -> bool {
        let is_cleared = self.replica.leader_epoch().is_some_and(|epoch| self.remote.is_cleared(epoch));
        !self.settings.topic.remote.is_enabled && self.concerns_store() && !is_cleared
    }

    /// What this leader knows of the store, once it does.
    pub fn office(&self) -> Option<&Office> {
        match self.replica.role() {
            Role::Leader(leader) if self.settings.topic.remote.is_enabled => {
                self.remote.office(leader.leader_epoch())
            }
            _ => None,
        }
    }

    /// The first offset that a consumer can read, here or in the store.
    pub fn first_offset(&self) -> Offset {
        let local = self.log.as_ref().map_or(Offset::ZERO, log::Log::start);
        self.office().map_or(local, |office| self.remote.first_offset(office, local))
    }

    /// Whether it is known where the log begins: a new leader has to look into the store where its own log has
    /// lost its beginning.
    pub fn knows_first_offset(&self) -> bool {
        let is_leader = matches!(self.replica.role(), Role::Leader(_));
        // Where the topic was not tiered for a while nothing counts that is older than its log was then.
        let starts_later = self.log.as_ref().is_some_and(|log| log.start() > self.remote.start());
        let has_to_look = self.settings.topic.remote.is_enabled && is_leader && starts_later;
        !has_to_look || self.office().is_some()
    }

    /// The same once it is known.
    pub fn known_first_offset(&self) -> Option<Offset> {
        self.knows_first_offset().then(|| self.first_offset())
    }

    /// Where the newest epoch not above `epoch` ends, of those that only the store has records of.
    pub fn stored_epoch_end(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let manifest = &self.office()?.manifest;
        // During an outage, retention deletes records beyond the manifest's end. Consumers may have read those.
        let local = self.log.as_ref().map_or(Offset::ZERO, log::Log::start);
        manifest.epochs().end_of(epoch, manifest.end()?.max(local))
    }

    /// Reads for a consumer, wherever the records are.
    pub(super) fn read_tiered(
        &mut self,
        now: Millis,
        at: &ReadAt,
        follows: bool,
    ) -> Result<ReadOut, Refused> {
        let log_start = self.first_offset();
        let epoch = match self.replica.role() {
            Role::Leader(leader) => Some(leader.leader_epoch()),
            _ => None,
        };
        let (log, high_watermark) = self.serve_in(at.current_epoch, follows)?;
        let (local, end) = (log.start(), log.end());
        let last_stable = log.last_stable(high_watermark);
        let Some(epoch) = epoch.filter(|_| at.offset < local) else {
            return Ok(ReadOut { log_start, ..read(log, at, high_watermark, high_watermark)? });
        };
        let out = ReadOut {
            high_watermark,
            last_stable,
            log_start,
            diverging: None,
            records: None,
            aborted: Vec::new(),
            is_at_end: false,
            is_cold: false,
        };
        match self.remote.read(now, epoch, at.offset, (at.bytes_max, at.at_least_one)) {
            Stored::Records(slice, aborted) => Ok(ReadOut {
                records: Some(slice),
                aborted: if at.only_stable { aborted } else { Vec::new() },
                ..out
            }),
            Stored::Coming => Ok(out),
            // They are neither there nor here: nobody goes on behind them without a word.
            Stored::Passed => Err(LogError::OutOfRange { asked: at.offset, start: local, end }.into()),
            Stored::Deleted(start) => Err(LogError::OutOfRange { asked: at.offset, start, end }.into()),
            Stored::Failed => Err(Refused::StoreAway),
        }
    }
}
