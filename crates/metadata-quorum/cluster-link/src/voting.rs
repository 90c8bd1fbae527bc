//! Keeps this controller's entry in the voter set up to date (KIP-853): updates its endpoints, and joins
//! automatically if configured.
//!
//! The quorum leader decides each change. With `controller.quorum.auto.join.enable`, a controller is added
//! once it has caught up. If the voter set has its node id with another directory id, its disk was replaced,
//! and the old voter is removed first.

use std::time::Duration;

use model::{ClusterId, DirectoryId, ErrorCode, NodeId};
use quorum::{Endpoint, Quorum, Voter, VoterChange, Voters};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wire::messages::{
    AddRaftVoterRequest, RemoveRaftVoterRequest, RequestKind, ResponseKind, UpdateRaftVoterRequest,
    add_raft_voter_request, text, to_wire_uuid, update_raft_voter_request,
};

use crate::{AdvertisedListener, ControllerLink};

const VERSION: i16 = 0;
/// The timeout of one attempt, within which the link retries.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between checks of the voter set. Changes are rare and not urgent.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The lowest and highest `kraft.version` that this release supports.
const KRAFT_VERSIONS: (i16, i16) = (0, 1);

/// This controller's identity as a voter.
#[derive(Clone, Debug)]
pub struct VoterDescription {
    /// The node id.
    pub node: NodeId,
    /// The cluster id.
    pub cluster: ClusterId,
    /// The id of the metadata directory.
    pub directory: DirectoryId,
    /// The controller listeners.
    pub listeners: Vec<AdvertisedListener>,
    /// `controller.quorum.auto.join.enable`.
    pub auto_join: bool,
}

/// A required change to the voter set.
#[derive(Clone, Debug, PartialEq, Eq)]
enum VoterAction {
    /// The voter set has outdated endpoints for this controller.
    UpdateEndpoints,
    /// This controller is not a voter and should become one.
    Join,
    /// The voter set has this node with its previous directory id, which must be removed.
    RemoveOld(DirectoryId),
}

impl VoterDescription {
    /// Returns this controller's entry for the voter set.
    fn to_voter(&self) -> Voter {
        let endpoint = |it: &AdvertisedListener| Endpoint {
            listener: it.listener.clone(),
            host: it.host.clone(),
            port: it.port,
        };
        Voter { directory: self.directory, endpoints: self.listeners.iter().map(endpoint).collect() }
    }

    fn required_action(&self, voters: &Voters) -> Option<VoterAction> {
        match voters.0.get(&self.node) {
            Some(existing) if existing.directory == self.directory => {
                (*existing != self.to_voter()).then_some(VoterAction::UpdateEndpoints)
            }
            Some(existing) => self.auto_join.then_some(VoterAction::RemoveOld(existing.directory)),
            None => self.auto_join.then_some(VoterAction::Join),
        }
    }

    fn request(&self, action: &VoterAction, epoch: i32) -> RequestKind {
        let (cluster, node) = (Some(text(self.cluster.as_str())), self.node.get());
        let directory = to_wire_uuid(self.directory);
        match action {
            VoterAction::RemoveOld(old) => RemoveRaftVoterRequest::default()
                .with_cluster_id(cluster)
                .with_voter_id(node)
                .with_voter_directory_id(to_wire_uuid(*old))
                .into(),
            VoterAction::Join => {
                let listener = |it: &AdvertisedListener| {
                    let listener = add_raft_voter_request::Listener::default().with_name(text(&it.listener));
                    listener.with_host(text(&it.host)).with_port(it.port)
                };
                let request = AddRaftVoterRequest::default()
                    .with_cluster_id(cluster)
                    .with_timeout_ms(TIMEOUT.as_millis() as i32)
                    .with_voter_id(node)
                    .with_voter_directory_id(directory)
                    .with_listeners(self.listeners.iter().map(listener).collect());
                request.with_ack_when_committed(false).into()
            }
            VoterAction::UpdateEndpoints => {
                let listener = |it: &AdvertisedListener| {
                    let listener =
                        update_raft_voter_request::Listener::default().with_name(text(&it.listener));
                    listener.with_host(text(&it.host)).with_port(it.port)
                };
                let (min, max) = KRAFT_VERSIONS;
                let feature = update_raft_voter_request::KRaftVersionFeature::default();
                UpdateRaftVoterRequest::default()
                    .with_cluster_id(cluster)
                    .with_current_leader_epoch(epoch)
                    .with_voter_id(node)
                    .with_voter_directory_id(directory)
                    .with_listeners(self.listeners.iter().map(listener).collect())
                    .with_k_raft_version_feature(
                        feature.with_min_supported_version(min).with_max_supported_version(max),
                    )
                    .into()
            }
        }
    }
}

/// Keeps this controller's entry in the voter set up to date until `stop` is canceled.
pub async fn run(
    description: VoterDescription,
    link: ControllerLink,
    quorum: Quorum,
    stop: CancellationToken,
) {
    let updating = async {
        let mut last_error = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let status = quorum.status().borrow().clone();
            let (Some(leader), true) = (status.leader, status.has_dynamic_voters) else { continue };
            let Some(action) = description.required_action(&quorum.voters()) else { continue };
            let error = match leader == description.node {
                true => apply_locally(&description, &action, &quorum).await,
                false => send_to_leader(&link, description.request(&action, status.epoch.get())).await,
            };
            // Log each reason once instead of on every check.
            if error.is_some() && error != last_error {
                let reason = error.as_deref().unwrap_or_default();
                tracing::info!(node = %description.node, ?action, reason, "cannot change the voter set yet; retrying");
            }
            last_error = error;
        }
    };
    tokio::select! {
        () = updating => {}
        () = stop.cancelled() => {}
    }
}

/// Applies a change on the leader itself. The leader is already a voter, so only its endpoints can change.
async fn apply_locally(
    description: &VoterDescription,
    action: &VoterAction,
    quorum: &Quorum,
) -> Option<String> {
    if *action != VoterAction::UpdateEndpoints {
        return None;
    }
    let change = VoterChange::Move { node: description.node, voter: description.to_voter() };
    quorum.change_voters(change, true, TIMEOUT).await.err().map(|error| error.to_string())
}

/// Sends the change to the leader. Returns the error message if it fails.
async fn send_to_leader(link: &ControllerLink, request: RequestKind) -> Option<String> {
    let (code, message) = match link.request(VERSION, request, Instant::now() + TIMEOUT).await {
        Ok(ResponseKind::AddRaftVoter(it)) => (it.error_code, it.error_message),
        Ok(ResponseKind::RemoveRaftVoter(it)) => (it.error_code, it.error_message),
        Ok(ResponseKind::UpdateRaftVoter(it)) => (it.error_code, None),
        Ok(_) => return Some("unexpected response type from the leader".to_owned()),
        Err(error) => return Some(error.to_string()),
    };
    let code = ErrorCode::from_code(code);
    code.is_error().then(|| message.map_or_else(|| code.to_string(), |message| message.to_string()))
}

#[cfg(test)]
mod tests {
    use model::{NodeId, Uuid};
    use quorum::Voters;

    use super::{AdvertisedListener, VoterAction, VoterDescription};

    fn check(voters: &str, auto_join: bool, action: Option<VoterAction>) {
        let advertised = AdvertisedListener {
            listener: "C".to_owned(),
            host: "n3".to_owned(),
            port: 9,
            security_protocol: 0,
        };
        let description = VoterDescription {
            node: NodeId::new(3),
            cluster: Uuid::from_u128(1).into(),
            directory: Uuid::from_u128(33),
            listeners: vec![advertised],
            auto_join,
        };
        let voters = voters.replace("NEW", &Uuid::from_u128(33).to_string());
        let voters = voters.replace("OLD", &Uuid::from_u128(44).to_string());
        let voters = Voters::parse_initial(&voters, "C").expect("well formed");
        assert_eq!(description.required_action(&voters), action, "{voters}");
    }

    #[test]
    fn controller_joins_replaces_its_old_voter_and_updates_its_endpoints() {
        check("1@n1:9:OLD", true, Some(VoterAction::Join));
        check("1@n1:9:OLD", false, None);
        check("1@n1:9:OLD,3@n3:9:OLD", true, Some(VoterAction::RemoveOld(Uuid::from_u128(44))));
        check("1@n1:9:OLD,3@n3:9:OLD", false, None);
        check("3@n3:9:NEW", true, None);
        check("3@n4:9:NEW", false, Some(VoterAction::UpdateEndpoints));
    }
}
