//! Checks that this broker shares its remote storage with the other brokers, and does not use a copy of it.
//!
//! Each broker has one empty object, `CLUSTER/broker-ID-INCARNATION-VIEW.presence`. The view is a hash of the registered
//! incarnations whose objects the broker finds. A peer with the same view has seen a write of this process, and this
//! process has seen the response. A copy cannot show that, even if it is refreshed.
//!
//! The values are in the name, so a check needs one listing for any number of brokers, and no content is replaced.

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
    let Some(remote_logs) = plane.remote_logs.as_ref().filter(|_| !is_planted!(LocationUnchecked)) else {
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
        format!("broker-{}-{}-", self.id, self.incarnation)
    }

    fn object(&self, view: &str) -> String {
        format!("{}{view}.presence", self.prefix())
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
        let Some(own) = brokers.iter().find(|it| it.id == node && brokers.len() > 1) else { return Ok(true) };
        let is_first = self.own != Some(own.incarnation);
        if is_first {
            *self = Self::default();
            remote_logs.shared_with().clear();
        }
        let (folder, listed_at) = (remote_logs.cluster_folder(), Instant::now());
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
            if let Some(is_shared) = self.observe(peer, names.contains(&peer.object(&view)), listed_at) {
                remote_logs.shared_with().insert(peer.id, is_shared);
            }
        }
        self.confirmed.retain(|id| brokers.iter().any(|it| it.incarnation == *id));
        self.deadlines.retain(|id, _| brokers.iter().any(|it| it.incarnation == *id && it.is_live));
        // Other incarnations are removed only once, because a cluster with the same ID may use the folder too.
        let outdated = if is_first { format!("broker-{node}-") } else { own_prefix };
        for name in &names {
            if name.starts_with(&outdated)
                && *name != current
                && let Some(stem) = name.strip_suffix(".presence")
            {
                // A leftover is harmless, and the probe reports a missing permission.
                let _ = remote_logs.remove_presence(stem).await;
            }
        }
        Ok(brokers.iter().all(|it| !it.is_live || names.contains(&it.object(&view))))
    }

    /// Restarts the timeouts, because peers cannot respond during an outage of the storage.
    pub fn reset_deadlines(&mut self) {
        self.deadlines.clear();
    }

    /// Returns whether `peer` shares the storage, or `None` if its previous result still applies.
    fn observe(&mut self, peer: &Participant, has_view: bool, listed_at: Instant) -> Option<bool> {
        if has_view || self.confirmed.contains(&peer.incarnation) {
            self.confirmed.insert(peer.incarnation);
            return Some(true);
        }
        let deadline =
            self.deadlines.entry(peer.incarnation).or_insert_with(|| Instant::now() + CONFIRMATION_TIMEOUT);
        (peer.is_live && *deadline <= listed_at).then_some(false)
    }
}
