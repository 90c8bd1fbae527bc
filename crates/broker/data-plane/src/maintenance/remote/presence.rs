//! Checks that this broker shares its remote storage with the other brokers, and does not use a copy of it.
//!
//! Each broker has one empty object, `CLUSTER/brokers/ID-INCARNATION-VIEW.presence`. The view is a hash of the registered
//! incarnations whose objects the broker finds. A peer with the same view has seen a write of this process, and this
//! process has seen the response. A copy cannot show that, even if it is refreshed.
//!
//! The values are in the name, so a check needs one listing for any number of brokers, and no content is replaced. The
//! objects have their own folder, so the cost of a listing does not depend on the number of topics.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use bytes::Bytes;
use config::uniform::TIERING_KEY;
use metadata::Image;
use model::{IncarnationId, NodeId, is_planted, java_hash};
use net::Chunk;
use tokio::time::Instant;

use crate::partitions::plane::PlaneState;
use crate::partitions::remote::RemoteLogManager;

/// Time after which a live peer without this broker's view counts as using another storage.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(20);
/// Time that peers get after an outage of the storage. Their requests may first have to time out.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// The evidence that this broker's storage is that of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// There are no peers, or some confirm it and no more contradict it.
    Confirmed,
    /// A live peer has yet to respond. Uploads and local retention wait.
    Pending,
    /// The peers are down, or these contradict it without a majority. Local retention uses the trash.
    Unconfirmed(Vec<NodeId>),
    /// These brokers contradict it, and are a majority. No segment is uploaded.
    Contradicted(Vec<NodeId>),
}

/// A registered broker that writes a presence object.
#[derive(PartialEq, Eq)]
pub struct Participant {
    id: NodeId,
    incarnation: IncarnationId,
    is_live: bool,
}

/// Maintains this broker's presence object, and compares it with those of its peers.
#[derive(Default)]
pub struct PresenceExchange {
    own: Option<IncarnationId>,
    confirmed: BTreeSet<IncarnationId>,
    deadlines: BTreeMap<IncarnationId, Instant>,
    failed_at: Option<Instant>,
}

/// Returns the brokers that take part, or none if `node` does not. Kafka and release 0.4 register no settings.
pub fn participants(image: &Image, node: NodeId) -> Vec<Participant> {
    let tiered = image.brokers().filter(|it| it.settings.get(TIERING_KEY).is_some_and(|it| it == "true"));
    let all: Vec<_> = tiered
        .map(|it| Participant { id: it.id, incarnation: it.incarnation, is_live: !it.fenced })
        .collect();
    if all.iter().any(|it| it.id == node) { all } else { Vec::new() }
}

/// Returns the result of the exchanges so far.
pub fn sharing(plane: &PlaneState) -> Sharing {
    let Some(remote_logs) = plane
        .remote_logs
        .as_ref()
        .filter(|_| !(is_planted!(LocationUnchecked) || is_planted!(SharedStorageAssumed)))
    else {
        return Sharing::Confirmed;
    };
    let mut peers = participants(&plane.options.published.get().image, plane.options.node);
    let broker_count = peers.len();
    peers.retain(|it| it.id != plane.options.node);
    let results = remote_logs.shared_with();
    let shared = peers.iter().filter(|it| results.get(&it.id) == Some(&true)).count();
    let unshared: Vec<_> =
        peers.iter().map(|it| it.id).filter(|id| results.get(id) == Some(&false)).collect();
    if unshared.len() * 2 > broker_count {
        Sharing::Contradicted(unshared)
    } else if peers.is_empty() || shared >= unshared.len().max(1) {
        Sharing::Confirmed
    } else if peers.iter().any(|it| it.is_live && !results.contains_key(&it.id)) {
        Sharing::Pending
    } else {
        Sharing::Unconfirmed(unshared)
    }
}

impl Participant {
    fn prefix(&self) -> String {
        format!("{}-{}-", self.id, self.incarnation)
    }

    fn object(&self, view: &str) -> String {
        format!("{}{view}.presence", self.prefix())
    }

    /// Returns the views of this incarnation's objects in a listing.
    fn views<'a>(&self, names: &'a [String]) -> Vec<&'a str> {
        let prefix = self.prefix();
        names.iter().filter_map(|it| it.strip_prefix(prefix.as_str())?.strip_suffix(".presence")).collect()
    }

    /// Whether this peer has the new `view` of `own`, or one that it replaces. A peer stops polling once all views are
    /// equal, so it may not notice a later change.
    fn confirms(&self, own: &Self, view: &str, names: &[String]) -> bool {
        let earlier = own.views(names);
        self.views(names).iter().any(|it| *it == view || earlier.contains(it))
    }
}

impl PresenceExchange {
    /// Runs one round. Returns whether the listing had the same view for all live brokers.
    pub async fn run(
        &mut self,
        remote_logs: &RemoteLogManager,
        node: NodeId,
        brokers: &[Participant],
    ) -> io::Result<bool> {
        remote_logs.shared_with().retain(|id, _| brokers.iter().any(|it| it.id == *id));
        let Some(own) = brokers.iter().find(|it| it.id == node && brokers.len() > 1) else { return Ok(true) };
        let is_first = self.own != Some(own.incarnation);
        if is_first {
            *self = Self { failed_at: self.failed_at, ..Self::default() };
            remote_logs.shared_with().clear();
        }
        let (folder, listed_at) = (remote_logs.presence_folder(), Instant::now());
        let names = remote_logs.store.list(&folder).await?;
        let own_prefix = own.prefix();
        let found: String = brokers
            .iter()
            .map(Participant::prefix)
            .filter(|prefix| *prefix == own_prefix || names.iter().any(|it| it.starts_with(prefix.as_str())))
            .collect();
        let view = format!("{:08x}", java_hash(&found));
        let current = own.object(&view);
        if !names.contains(&current) {
            remote_logs.store.put(&format!("{folder}/{current}"), vec![Chunk::Bytes(Bytes::new())]).await?;
        }
        self.own = Some(own.incarnation);
        for peer in brokers.iter().filter(|it| it.id != node) {
            if let Some(is_shared) = self.observe(peer, peer.confirms(own, &view, &names), listed_at) {
                remote_logs.shared_with().insert(peer.id, is_shared);
            }
        }
        self.confirmed.retain(|id| brokers.iter().any(|it| it.incarnation == *id));
        self.deadlines.retain(|id, _| brokers.iter().any(|it| it.incarnation == *id && it.is_live));
        // Other incarnations are removed only once, because a cluster with the same ID may use the folder too.
        let outdated = if is_first { format!("{node}-") } else { own_prefix };
        for name in &names {
            if name.starts_with(&outdated) && *name != current {
                // A leftover is harmless, and the probe reports a missing permission.
                let _ = remote_logs.remove_presence(name).await;
            }
        }
        Ok(brokers.iter().all(|it| !it.is_live || names.contains(&it.object(&view))))
    }

    /// Extends the timeouts, because peers cannot respond during an outage of the storage.
    pub fn record_failure(&mut self) {
        self.failed_at = Some(Instant::now());
    }

    /// Returns whether `peer` shares the storage, or `None` if its previous result still applies.
    fn observe(&mut self, peer: &Participant, has_view: bool, listed_at: Instant) -> Option<bool> {
        if has_view || self.confirmed.contains(&peer.incarnation) {
            self.confirmed.insert(peer.incarnation);
            return Some(true);
        }
        let deadline =
            self.deadlines.entry(peer.incarnation).or_insert_with(|| Instant::now() + CONFIRMATION_TIMEOUT);
        let has_recovered = self.failed_at.is_none_or(|at| at + RECOVERY_TIMEOUT <= listed_at);
        (peer.is_live && has_recovered && *deadline <= listed_at).then_some(false)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::NodeId;
    use tokio::time::Instant;

    use super::{Participant, PresenceExchange};
    use crate::tests::TOPIC;

    fn broker(id: i32) -> Participant {
        Participant { id: NodeId::new(id), incarnation: TOPIC, is_live: true }
    }

    #[test]
    fn a_response_to_the_previous_view_confirms_the_storage() {
        let (own, peer) = (broker(1), broker(2));
        for (view, expected) in [("new", true), ("previous", true), ("other", false)] {
            assert_eq!(peer.confirms(&own, "new", &[own.object("previous"), peer.object(view)]), expected);
        }
    }

    #[test]
    fn a_peer_may_recover_from_an_outage_one_request_timeout_later() {
        let mut exchange = PresenceExchange::default();
        exchange.record_failure();
        for (seconds, expected) in [(0, None), (35, None), (61, Some(false))] {
            let listed_at = Instant::now() + Duration::from_secs(seconds);
            assert_eq!(exchange.observe(&broker(2), false, listed_at), expected);
        }
    }
}
