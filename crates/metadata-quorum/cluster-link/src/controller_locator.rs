//! Tracks the location of the active controller.
//!
//! The quorum, or the observer on a broker, reports which node is the leader. As in Kafka, the address of a
//! static voter comes from `controller.quorum.voters`: the host name that it registers may not resolve here. The address
//! of a dynamic voter comes from its registration.

use locks::watch;
use metadata::Image;
use model::NodeId;
use quorum::{QuorumStatus, Voters};
use tokio_util::sync::CancellationToken;

use crate::{ControllerLocation, PublishedMetadata};

/// The inputs for locating the active controller.
pub struct ControllerLocator {
    /// This node's id, if this process has the controller role.
    pub local_controller: Option<NodeId>,
    /// The quorum status, which names the leader.
    pub status: watch::Receiver<QuorumStatus>,
    /// The metadata, which contains the controller registrations.
    pub published: PublishedMetadata,
    /// The configured voters.
    pub voters: Voters,
    /// The name of the controller listener.
    pub listener: String,
}

impl ControllerLocator {
    /// Publishes every change of location until `stop` is canceled.
    pub async fn run(mut self, location: watch::Sender<ControllerLocation>, stop: CancellationToken) {
        let tracking = async {
            loop {
                let current = self.locate();
                location.send_if_modified(|previous| {
                    let moved = *previous != current;
                    *previous = current;
                    moved
                });
                tokio::select! {
                    Ok(()) = self.status.changed() => {}
                    Some(()) = self.published.changed() => {}
                    else => return,
                }
            }
        };
        tokio::select! {
            () = tracking => {}
            () = stop.cancelled() => {}
        }
    }

    fn locate(&mut self) -> ControllerLocation {
        let (leader, ready, is_dynamic) = {
            let status = self.status.borrow_and_update();
            (status.leader, status.is_leader_ready, status.has_dynamic_voters)
        };
        match leader {
            None => ControllerLocation::Unknown,
            Some(node) if Some(node) == self.local_controller => {
                if ready {
                    ControllerLocation::Local
                } else {
                    ControllerLocation::Unknown
                }
            }
            Some(node) => {
                let registered = self.registered_address(node, &self.published.get().image);
                let configured = self.configured_address(node);
                let address = if is_dynamic { registered.or(configured) } else { configured.or(registered) };
                address.map_or(ControllerLocation::Unknown, |(host, port)| ControllerLocation::Remote {
                    node,
                    host,
                    port,
                })
            }
        }
    }

    fn registered_address(&self, node: NodeId, image: &Image) -> Option<(String, u16)> {
        let listeners = &image.controllers().find(|controller| controller.id == node)?.listeners;
        let endpoint =
            listeners.iter().find(|endpoint| endpoint.name == self.listener).or(listeners.first())?;
        Some((endpoint.host.clone(), endpoint.port))
    }

    fn configured_address(&self, node: NodeId) -> Option<(String, u16)> {
        let endpoint = self.voters.0.get(&node)?.endpoint(&self.listener)?;
        Some((endpoint.host.clone(), endpoint.port))
    }
}
