//! Checks that this broker shares its remote storage with the other brokers, and does not use a copy of it.
//!
//! Each broker has one empty object, `CLUSTER/brokers/ID-INCARNATION-GENERATION-VIEW.presence`. A broker starts a new
//! generation at startup and periodically, and its peers join it. The view is a hash of the registered incarnations whose
//! objects of that generation the broker finds. A peer with the same view has seen a recent write of this process, and
//! this process has seen the response. A copy cannot show that, even if it is refreshed.
//!
//! The ID of the location follows the view, for [`copies`].
//!
//! Invariant: a confirmation counts only while it is recent, its incarnation is live, and the storage has this process's
//! last object.
//!
//! The values are in the name, so a check needs one listing for any number of brokers, and no content is replaced. The
//! objects have their own folder, so the cost of a listing does not depend on the number of topics.

mod copies;

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use config::uniform::TIERING_KEY;
use metadata::Image;
use model::{IncarnationId, NodeId, is_planted, java_hash};
use net::Chunk;
use tokio::time::Instant;

use self::copies::CopyDetector;
pub use self::copies::has_running_copy;
use crate::partitions::plane::PlaneState;
use crate::partitions::remote::{Ownership, PeerEvidence, PresenceState, RemoteLogManager};

/// Time after which a broker starts the next generation.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(30);
/// Time for which a confirmation counts. It includes the checks that the next generation needs.
const CONFIRMATION_AGE_MAX: Duration = Duration::from_secs(50);
/// Time after which a live peer without this broker's view counts as using another storage.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(20);
/// Time that peers get after an outage of the storage. Their requests may first have to time out.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// The length of an incarnation ID in a name. Like the ID of a location, it may have hyphens.
const INCARNATION_CHARS: usize = 22;
const VIEW_CHARS: usize = 8;
const SUFFIX: &str = ".presence";

/// The evidence that this broker's storage is that of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// There are no peers, or some confirm it, and no more contradict it or are live without confirming it.
    Confirmed,
    /// A live peer has yet to respond for the first time. Uploads and local retention wait.
    Pending,
    /// A live peer has yet to confirm it again. Local retention waits.
    Renewing,
    /// The peers are down, or these do not confirm it. Local retention uses the trash.
    Unconfirmed(Vec<NodeId>),
    /// These brokers have never confirmed it, and are a majority. No segment is uploaded.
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
    /// The last incarnation that has removed the objects of this broker's other incarnations.
    cleaned_by: Option<IncarnationId>,
    generation: u64,
    joined_at: Option<Instant>,
    /// This broker's views in the generation. A peer may not have noticed the last one yet.
    views: BTreeSet<String>,
    failed_at: Option<Instant>,
    copies: CopyDetector,
}

/// The values in the name of a presence object.
struct ObjectName<'a> {
    broker: NodeId,
    incarnation: IncarnationId,
    generation: u64,
    view: &'a str,
    /// Empty if the process knew no location, had no controller, or yields to a copy.
    location: &'a str,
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
    peers.retain(|it| it.id != plane.options.node);
    evaluate(&remote_logs.presence(), &peers, Instant::now())
}

fn evaluate(state: &PresenceState, peers: &[Participant], now: Instant) -> Sharing {
    if peers.is_empty() {
        return Sharing::Confirmed;
    }
    if state.is_replaced {
        return Sharing::Pending;
    }
    let select = |accepts: &dyn Fn(&Participant, &PeerEvidence) -> bool| -> Vec<NodeId> {
        let evidence = |id: NodeId| state.peers.get(&id).copied().unwrap_or_default();
        peers.iter().filter(|it| accepts(it, &evidence(it.id))).map(|it| it.id).collect()
    };
    let shared = select(&|peer, it| peer.confirms(it, now)).len();
    let counted = select(&|peer, it| peer.is_live || it.is_unshared).len();
    // A process that has confirmed before may only have lost its access, which must not stop this broker's uploads.
    let elsewhere = select(&|_, it| it.is_unshared && it.confirmation.is_none());
    if elsewhere.len() * 2 > peers.len() + 1 {
        Sharing::Contradicted(elsewhere)
    } else if shared * 2 >= counted.max(1) {
        Sharing::Confirmed
    } else if !select(&|peer, it| peer.is_live && !it.is_unshared && it.confirmation.is_none()).is_empty() {
        Sharing::Pending
    } else if select(&|peer, it| peer.is_awaited(it, now)).is_empty() {
        Sharing::Unconfirmed(select(&|_, it| it.is_unshared))
    } else {
        Sharing::Renewing
    }
}

/// Removes the objects of this process when it stops, so that its successor need not rule out a copy.
pub async fn withdraw(plane: &PlaneState, remote_logs: &RemoteLogManager) -> io::Result<()> {
    let (metadata, node) = (plane.options.published.get(), plane.options.node);
    // A broker that was replaced must not remove the objects of its successor.
    let is_registered =
        metadata.image.broker(node).is_some_and(|it| Some(it.epoch) == plane.options.broker.get().epoch);
    let brokers = participants(&metadata.image, node);
    let Some(own) = brokers.iter().find(|it| it.id == node && is_registered) else { return Ok(()) };
    let names = remote_logs.store.list(&remote_logs.presence_folder()).await?;
    for name in names.iter().filter(|it| it.starts_with(&own.prefix())) {
        remote_logs.remove_presence(name).await?;
    }
    Ok(())
}

/// Whether the storage lacks the last presence object of this process, and so is not the one that received it.
pub async fn lacks_own_object(remote_logs: &RemoteLogManager) -> io::Result<bool> {
    let Some(name) = remote_logs.presence().own_object.clone() else { return Ok(false) };
    let is_found = exists(remote_logs, &name).await?;
    // The exchange may have replaced it in the meantime.
    Ok(!is_found && remote_logs.presence().own_object == Some(name))
}

/// Reads a presence object, because a listing may be incomplete.
async fn exists(remote_logs: &RemoteLogManager, name: &str) -> io::Result<bool> {
    match remote_logs.store.read_all(&format!("{}/{name}", remote_logs.presence_folder())).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        result => result.map(|_| true),
    }
}

impl<'a> ObjectName<'a> {
    fn is_of(&self, brokers: &[Participant]) -> bool {
        brokers.iter().any(|it| it.id == self.broker && it.incarnation == self.incarnation)
    }

    fn parse(name: &'a str) -> Option<Self> {
        let (broker, rest) = name.strip_suffix(SUFFIX)?.split_once('-')?;
        let (incarnation, rest) = rest.split_at_checked(INCARNATION_CHARS)?;
        let (generation, rest) = rest.strip_prefix('-')?.split_once('-')?;
        let (view, location) = rest.split_at_checked(VIEW_CHARS)?;
        Some(Self {
            broker: NodeId::new(broker.parse().ok()?),
            incarnation: incarnation.parse().ok()?,
            generation: generation.parse().ok()?,
            view,
            location,
        })
    }
}

impl Participant {
    fn prefix(&self) -> String {
        format!("{}-{}-", self.id, self.incarnation)
    }

    fn object(&self, generation: u64, view: &str, location: &str) -> String {
        format!("{}{generation}-{view}{location}{SUFFIX}", self.prefix())
    }

    /// Returns this incarnation's objects in a listing.
    fn objects<'a>(&self, names: &'a [String]) -> impl Iterator<Item = ObjectName<'a>> {
        let prefix = self.prefix();
        names.iter().filter(move |it| it.starts_with(&prefix)).filter_map(|it| ObjectName::parse(it))
    }

    /// Whether a listing has its object with this view, for any location.
    fn has_view(&self, names: &[String], generation: u64, view: &str) -> bool {
        self.objects(names).any(|it| it.generation == generation && it.view == view)
    }

    /// Returns the last generation of this incarnation's objects in a listing.
    fn generation(&self, names: &[String]) -> Option<u64> {
        self.objects(names).map(|it| it.generation).max()
    }

    fn confirms(&self, evidence: &PeerEvidence, now: Instant) -> bool {
        self.is_live
            && evidence
                .confirmation
                .is_some_and(|(id, at)| id == self.incarnation && now < at + CONFIRMATION_AGE_MAX)
    }

    fn is_awaited(&self, evidence: &PeerEvidence, now: Instant) -> bool {
        self.is_live
            && !evidence.is_unshared
            && !self.confirms(evidence, now)
            && evidence.deadline.is_none_or(|(_, at)| now < at)
    }
}

impl PresenceExchange {
    /// Runs one round. Returns whether the listing had the same view for all live brokers.
    pub async fn run(
        &mut self,
        remote_logs: &RemoteLogManager,
        node: NodeId,
        brokers: &[Participant],
        location: Option<&str>,
    ) -> io::Result<bool> {
        let has_peers = brokers.len() > 1;
        let own = brokers.iter().find(|it| it.id == node && (has_peers || location.is_some()));
        let incarnation = own.map(|it| it.incarnation);
        if self.own != incarnation {
            self.reset(remote_logs);
            self.own = incarnation;
            self.copies = CopyDetector::default();
        }
        let Some(own) = own else { return Ok(true) };
        if let Some(location) = location {
            self.use_location(&mut remote_logs.presence(), location);
        }
        let (folder, listed_at) = (remote_logs.presence_folder(), Instant::now());
        let names = remote_logs.store.list(&folder).await?;
        let view = self.join(node, brokers, &names);
        let previous = {
            let mut state = remote_logs.presence();
            if let Some(location) = location {
                let foreign = copies::unregistered(location, brokers, &names);
                self.copies.observe(&mut state, node, &foreign, listed_at);
            }
            state.peers.retain(|id, _| brokers.iter().any(|it| it.id == *id));
            for peer in brokers.iter().filter(|it| it.id != node) {
                self.observe(peer, state.peers.entry(peer.id).or_default(), &names, listed_at);
            }
            state.own_object.clone()
        };
        let announced = location.filter(|_| !copies::yields(&remote_logs.presence()));
        let current = own.object(self.generation, &view, announced.unwrap_or_default());
        let is_written =
            if has_peers { previous.as_ref() == Some(&current) } else { names.contains(&current) };
        if !is_written {
            remote_logs.store.put(&format!("{folder}/{current}"), vec![Chunk::Bytes(Bytes::new())]).await?;
            // A dropped write must not look like a replaced storage.
            if !exists(remote_logs, &current).await? {
                return Ok(false);
            }
            remote_logs.presence().own_object = has_peers.then(|| current.clone());
        }
        // Other incarnations are removed only once, even after a reset. An isolated predecessor or a cluster with the same
        // ID may use the folder too, and each removal resets its exchange.
        let may_clean = location.is_none() || remote_logs.presence().ownership == Ownership::Established;
        let is_first = may_clean && self.cleaned_by.replace(own.incarnation) != incarnation;
        let is_outdated = |it: &ObjectName<'_>| match it.broker == node {
            true if it.incarnation == own.incarnation => true,
            // An object with another location may be the only evidence of the original.
            true => is_first && (it.location.is_empty() || Some(it.location) == location),
            false => is_first && !it.is_of(brokers) && self.copies.has_seen(it.incarnation),
        };
        for name in names.iter().filter(|it| **it != current) {
            if ObjectName::parse(name).is_some_and(|it| is_outdated(&it)) {
                // A leftover is harmless, and the probe reports a missing permission.
                let _ = remote_logs.remove_presence(name).await;
            }
        }
        Ok(brokers.iter().all(|it| !it.is_live || it.has_view(&names, self.generation, &view)))
    }

    /// Discards all evidence of peers. The next round starts a generation.
    pub fn reset(&mut self, remote_logs: &RemoteLogManager) {
        self.joined_at = None;
        let mut state = remote_logs.presence();
        let PresenceState { copy_seen_at, ownership, location, .. } = std::mem::take(&mut *state);
        *state = PresenceState { copy_seen_at, ownership, location, ..PresenceState::default() };
    }

    /// Looks for a copy as at startup if `location` is new, because the cluster may have taken it from a running original.
    fn use_location(&mut self, state: &mut PresenceState, location: &str) {
        if state.location.as_deref() != Some(location) {
            (state.location, state.ownership) = (Some(location.to_owned()), Ownership::Unknown);
            (self.copies, self.joined_at, self.cleaned_by) = (CopyDetector::default(), None, None);
        }
    }

    /// Extends the timeouts, because peers cannot respond during an outage of the storage.
    pub fn record_failure(&mut self) {
        self.failed_at = Some(Instant::now());
    }

    /// Joins the last generation of a listing or starts the next one, and returns this broker's view.
    fn join(&mut self, node: NodeId, brokers: &[Participant], names: &[String]) -> String {
        // A process of another cluster counts too, so that a starting copy gets a response.
        let generations = names.iter().filter_map(|it| ObjectName::parse(it)).map(|it| it.generation);
        let last = generations.fold(self.generation, u64::max);
        // Existing objects do not show that a peer has seen this process.
        let is_due =
            self.joined_at.is_none_or(|at| last == self.generation && at.elapsed() >= RENEWAL_INTERVAL);
        if is_due || last > self.generation {
            self.generation = last.saturating_add(u64::from(is_due));
            self.joined_at = Some(Instant::now());
            self.views.clear();
        }
        let found =
            brokers.iter().filter(|it| it.id == node || it.generation(names) == Some(self.generation));
        let view =
            format!("{:0VIEW_CHARS$x}", java_hash(&found.map(Participant::prefix).collect::<String>()));
        self.views.insert(view.clone());
        view
    }

    /// Updates the evidence for `peer` from a listing.
    fn observe(&self, peer: &Participant, evidence: &mut PeerEvidence, names: &[String], listed_at: Instant) {
        if self.views.iter().any(|view| peer.has_view(names, self.generation, view)) {
            let confirmation = self.joined_at.map(|at| (peer.incarnation, at));
            *evidence = PeerEvidence { confirmation, ..PeerEvidence::default() };
        } else if !peer.is_live || peer.confirms(evidence, listed_at) {
            evidence.deadline = None;
        } else if let Some((_, deadline)) = evidence.deadline.filter(|it| it.0 == peer.incarnation) {
            if deadline <= listed_at && self.failed_at.is_none_or(|at| at + RECOVERY_TIMEOUT <= listed_at) {
                evidence.is_unshared = true;
                evidence.confirmation = evidence.confirmation.filter(|it| it.0 == peer.incarnation);
            }
        } else {
            evidence.deadline = Some((peer.incarnation, Instant::now() + CONFIRMATION_TIMEOUT));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::{IncarnationId, NodeId};
    use tokio::time::Instant;

    use super::{CONFIRMATION_AGE_MAX, Participant, PresenceExchange, Sharing, evaluate};
    use crate::partitions::remote::{PeerEvidence, PresenceState};
    use crate::tests::TOPIC;

    pub(super) fn broker(id: i32) -> Participant {
        Participant { id: NodeId::new(id), incarnation: TOPIC, is_live: true }
    }

    #[test]
    fn only_recent_confirmations_by_half_of_the_live_incarnations_count() {
        let now = Instant::now();
        let evidence = PeerEvidence { confirmation: Some((TOPIC, now)), ..PeerEvidence::default() };
        let state = PresenceState { peers: [(NodeId::new(2), evidence)].into(), ..PresenceState::default() };
        let stopped = |id| Participant { is_live: false, ..broker(id) };
        let restarted = Participant { incarnation: IncarnationId::default(), ..broker(2) };
        assert_eq!(evaluate(&state, &[broker(2), stopped(3)], now), Sharing::Confirmed);
        assert_eq!(evaluate(&state, &[2, 3].map(broker), now), Sharing::Confirmed);
        assert_eq!(evaluate(&state, &[2, 3, 4, 5].map(broker), now), Sharing::Pending);
        assert_eq!(evaluate(&state, &[stopped(2)], now), Sharing::Unconfirmed(Vec::new()));
        assert_eq!(evaluate(&state, &[restarted], now), Sharing::Renewing);
        assert_eq!(evaluate(&state, &[broker(2)], now + CONFIRMATION_AGE_MAX), Sharing::Renewing);
    }

    #[test]
    fn a_response_to_an_earlier_view_confirms_the_storage_but_not_for_the_next_process() {
        let (brokers, mut first) = ([1, 2, 3].map(broker), PresenceExchange::default());
        let [own, peer, third] = &brokers;
        first.join(own.id, &brokers, &[]);
        let view = first.join(own.id, &brokers, &[peer.object(1, "0000beef", "")]);
        let names = [own.object(1, &view, ""), peer.object(1, &view, ""), third.object(1, "0000beef", "")];
        for (mut exchange, expected) in [(first, true), (PresenceExchange::default(), false)] {
            let mut evidence = PeerEvidence::default();
            exchange.join(own.id, &brokers, &names[..2]);
            exchange.join(own.id, &brokers, &names);
            exchange.observe(peer, &mut evidence, &names, Instant::now());
            assert_eq!(evidence.confirmation.is_some(), expected);
        }
    }

    #[test]
    fn a_peer_may_recover_from_an_outage_one_request_timeout_later() {
        let (mut exchange, mut evidence) = (PresenceExchange::default(), PeerEvidence::default());
        exchange.record_failure();
        for (seconds, expected) in [(0, false), (35, false), (61, true)] {
            exchange.observe(&broker(2), &mut evidence, &[], Instant::now() + Duration::from_secs(seconds));
            assert_eq!(evidence.is_unshared, expected);
        }
    }
}
