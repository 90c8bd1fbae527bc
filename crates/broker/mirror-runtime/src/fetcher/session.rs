//! The fetch session (KIP-227) with one broker of the source, in which an idle partition costs a fetch nothing.
//!
//! The session holds the idle partitions, and returns one when a response names it. A source that grants no session gets
//! all partitions in each request.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::fetch::request::FIRST_TOPIC_ID_VERSION;
use model::Offset;
use wire::messages::fetch_request::ForgottenTopic;
use wire::messages::fetch_response::PartitionData;
use wire::messages::{FetchRequest, FetchResponse, WireUuid, to_wire_uuid, topic};

use super::apply::{Outcome, Position};
use super::partition::CopiedPartition;
use crate::reads::{Read, fetch_request, fetch_version, send};
use crate::source::{Route, Source};

const FIRST_SESSION_VERSION: i16 = 7;

/// A partition in a fetch.
pub(super) type Member = (CopiedPartition, Route, Position);
/// A partition with its data, or else with its outcome.
pub(super) type Fetched = (Member, Result<PartitionData, Outcome>);
/// A topic's ID or its name, whichever the version uses, and a partition.
type Key = (WireUuid, String, i32);

/// The client's side of a session.
#[derive(Default)]
pub(super) struct Session {
    id: i32,
    /// The epoch of the next request. One with 0 starts a new session.
    epoch: i32,
    version: i16,
    entries: BTreeMap<Key, Entry>,
    /// The entries that the next request must remove, unless it has them.
    active: BTreeSet<Key>,
    idle: BTreeMap<Key, Member>,
}

/// The source's state of one partition.
#[derive(Default)]
struct Entry {
    /// The fetch offset and the leader epoch.
    requested: Option<(Offset, i32)>,
    /// The high watermark and the log start offset, which a response omits until they change.
    bounds: Option<(i64, i64)>,
}

impl Session {
    /// Fetches for `members` and the idle partitions. Returns the members, and the idle partitions that have news.
    pub(super) async fn fetch(
        &mut self,
        source: &mut Source,
        members: Vec<Member>,
        bytes_max: usize,
        wait: Duration,
    ) -> Vec<Fetched> {
        let mut replaced = Vec::new();
        let exchange = async {
            self.version = fetch_version(source).await?;
            let request = self.request(&members, bytes_max, wait);
            replaced.extend(self.active.iter().filter_map(|key| self.idle.remove(key)));
            send(source, request).await
        };
        let mut fetched = match exchange.await {
            Ok(response) => self.accept(members, response),
            Err(error) => {
                self.epoch = 0;
                let failed = members.into_iter().chain(self.take_idle());
                failed.map(|it| (it, Err(Outcome::Failed(error.clone())))).collect()
            }
        };
        fetched.extend(replaced.into_iter().map(|it| (it, Err(Outcome::Copied))));
        fetched
    }

    /// Holds a partition of the last fetch that has all records. Returns it if there is no session.
    pub(super) fn keep_idle(&mut self, member: Member) -> Option<Member> {
        let key = self.key(&member);
        match self.epoch > 0 && self.active.remove(&key) {
            true => self.idle.insert(key, member),
            false => Some(member),
        }
    }

    /// Returns the idle partitions.
    pub(super) fn take_idle(&mut self) -> impl Iterator<Item = Member> + use<> {
        self.active.extend(self.idle.keys().cloned());
        std::mem::take(&mut self.idle).into_values()
    }

    pub(super) fn has_idle(&self) -> bool {
        !self.idle.is_empty()
    }

    fn key(&self, (partition, route, _): &Member) -> Key {
        match self.version >= FIRST_TOPIC_ID_VERSION {
            true => (to_wire_uuid(route.topic_id), String::new(), partition.key.1),
            false => (WireUuid::nil(), partition.handle.name().topic.to_string(), partition.key.1),
        }
    }

    /// Builds a request with the differences from the last one.
    fn request(&mut self, members: &[Member], bytes_max: usize, wait: Duration) -> FetchRequest {
        let (mut removed, mut reads) = (std::mem::take(&mut self.active), Vec::new());
        if self.epoch == 0 {
            (removed, self.entries) = Default::default();
        }
        for member @ (partition, route, position) in members {
            let (key, requested) = (self.key(member), Some((position.fetch_offset, route.leader_epoch)));
            if std::mem::replace(&mut self.entries.entry(key.clone()).or_default().requested, requested)
                != requested
            {
                reads.push(Read { name: partition.handle.name(), route, offset: position.fetch_offset });
            }
            removed.remove(&key);
            self.active.insert(key);
        }
        let request = fetch_request(self.version, &reads, bytes_max, wait);
        if self.version < FIRST_SESSION_VERSION {
            return request;
        }
        let forgotten = removed.into_iter().map(|key| {
            self.entries.remove(&key);
            ForgottenTopic::default()
                .with_topic_id(key.0)
                .with_topic(topic(&key.1))
                .with_partitions(vec![key.2])
        });
        request
            .with_forgotten_topics_data(forgotten.collect())
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
    }

    fn accept(&mut self, mut members: Vec<Member>, response: FetchResponse) -> Vec<Fetched> {
        let is_withheld = response.throttle_time_ms > 0 && response.responses.is_empty();
        self.id = response.session_id;
        self.epoch = if self.id == 0 { 0 } else { self.epoch.checked_add(1).unwrap_or(1) };
        let mut named = BTreeMap::new();
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic_id, topic.topic.to_string(), data.partition_index);
                let Some(entry) = self.entries.get_mut(&key) else { continue };
                entry.bounds = (data.error_code == 0).then_some((data.high_watermark, data.log_start_offset));
                members.extend(self.idle.remove(&key));
                self.active.insert(key.clone());
                named.insert(key, data);
            }
        }
        if self.epoch == 0 {
            members.extend(self.take_idle());
        }
        let fetched = |member| {
            let key = self.key(&member);
            let data = match (named.remove(&key), self.entries.get(&key).and_then(|it| it.bounds)) {
                (Some(data), _) => Ok(data),
                _ if is_withheld => Err(Outcome::Copied),
                (None, Some((end, start))) => {
                    Ok(PartitionData::default().with_high_watermark(end).with_log_start_offset(start))
                }
                (None, None) => Err(Outcome::Failed("the source's response omits the partition".to_owned())),
            };
            (member, data)
        };
        members.into_iter().map(fetched).collect()
    }
}
