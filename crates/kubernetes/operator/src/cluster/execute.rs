//! Executes one step of the plan.

use std::collections::BTreeMap;

use client::configs::{self, EntityType};
use client::features::{self, UpdateType};
use client::leaders::{self, ElectionType};
use client::quorum::voters::{self, Voters};
use client::reassignments::{self, cordons};
use client::{ClusterClient, Destination};
use model::{ErrorCode, NodeId};
use operator_plan::{Membership, PodState, Step};
use operator_resources::{names, render};
use record_schemas::metadata::MetadataVersion;
use serde_json::json;

use super::apply::Applier;
use super::inventory;
use super::metadata::MIN_ISR;
use super::nodes::{self, claim_name};
use super::state::State;
use crate::error::Error;
use crate::objects::{CLAIM, CONFIG_MAP, POD, STATEFUL_SET, name_of, untyped};

/// The result of a step that did not fail.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    /// Nothing was changed, because the observation is no longer current.
    Stale,
}

/// The inputs of a step.
pub(super) struct Executor<'a, 'b> {
    pub(super) applier: &'a mut Applier<'b>,
    pub(super) state: &'a State,
    pub(super) cluster: &'a render::Cluster<'a>,
    pub(super) nodes: &'a [render::Node<'a>],
    /// The client, if the cluster responded.
    pub(super) admin: Option<&'a mut ClusterClient>,
}

impl<'a> Executor<'a, '_> {
    pub(super) async fn execute(&mut self, step: &Step) -> Result<Outcome, Error> {
        let (objects, inventory, name) =
            (self.applier.objects, self.applier.inventory, self.applier.cluster_name());
        if step.is_disruptive() && !self.are_pods_unchanged().await? {
            return Ok(Outcome::Stale);
        }
        match step {
            Step::Save(membership) => self.save(membership).await?,
            Step::CreateVolumes(nodes) => self.create_volumes(nodes).await?,
            Step::GrowVolume(node, volume) => {
                let size = &self.node(*node).pool.storage.size;
                let patch = json!({"spec": {"resources": {"requests": {"storage": size}}}});
                objects.merge(CLAIM, &claim_name(name, *node, volume), patch).await?;
            }
            Step::DeleteVolume(node, volume) => {
                let claim =
                    inventory.claim(&claim_name(name, *node, volume)).expect("the volume was observed");
                objects.delete(CLAIM, &claim.metadata).await?;
            }
            Step::Start(nodes) => self.scale(nodes, true).await?,
            Step::Stop(nodes) => self.scale(nodes, false).await?,
            Step::Restart(node, uid) => return self.restart(*node, uid).await,
            Step::AddVoter(node) => add_voter(self.admin(), *node).await?,
            Step::RemoveVoter(node, directory) => voters::remove(self.admin(), *node, *directory).await?,
            Step::Cordon(node) => set_cordoned(self.admin(), *node, true).await?,
            Step::Uncordon(node, membership) => {
                set_cordoned(self.admin(), *node, false).await?;
                self.save(membership).await?;
            }
            Step::Reassign(moves) => reassignments::start_with_same_factor(self.admin(), moves).await?,
            Step::Replicate(moves, min_isr) => {
                if let Some(min_isr) = *min_isr {
                    let topic = (EntityType::Topic, moves[0].partition.topic.as_str());
                    let edits = [configs::change(MIN_ISR, Some(&min_isr.to_string()))];
                    configs::alter(
                        self.admin(),
                        Destination::Any,
                        topic,
                        &edits,
                        false,
                        "alter the configs of",
                    )
                    .await?;
                }
                reassignments::start(self.admin(), moves).await?;
            }
            Step::CancelReassignments(moves) => drop(reassignments::cancel(self.admin(), moves).await?),
            Step::ElectLeaders(membership) => {
                leaders::request(self.admin(), ElectionType::Preferred, None).await?;
                self.save(membership).await?;
            }
            Step::Unregister(node, membership) => {
                self.unregister(*node).await?;
                self.save(membership).await?;
            }
            Step::DeleteNode(node) => {
                objects.delete(STATEFUL_SET, &inventory.stateful_sets[node].metadata).await?
            }
            Step::SetConfig(changes, membership) => {
                let edits: Vec<_> =
                    changes.iter().map(|(key, value)| configs::change(key, value.as_deref())).collect();
                let defaults = (EntityType::BrokerDefaults, "");
                configs::alter(
                    self.admin(),
                    Destination::Any,
                    defaults,
                    &edits,
                    false,
                    "alter the broker configs",
                )
                .await?;
                self.save(membership).await?;
            }
            Step::UpgradeMetadata(level) => {
                features::update(
                    self.admin(),
                    UpdateType::Upgrade,
                    &[(MetadataVersion::FEATURE, *level)],
                    false,
                )
                .await?
            }
        }
        Ok(Outcome::Done)
    }

    /// Whether no pod has failed or been deleted while the cluster's metadata was read.
    async fn are_pods_unchanged(&self) -> Result<bool, Error> {
        let (name, now) = (self.applier.cluster_name(), crate::now());
        let current = inventory::pods(name, &self.applier.objects.list(POD, name).await?)?;
        let summary = |pods| -> BTreeMap<NodeId, _> {
            let summarize = |(node, pod): (NodeId, PodState)| (node, (pod.uid, pod.phase));
            nodes::pod_states(pods, now).into_iter().map(summarize).collect()
        };
        Ok(summary(&current) == summary(&self.applier.inventory.pods))
    }

    async fn save(&self, membership: &Membership) -> Result<(), Error> {
        if *membership == self.state.membership {
            return Ok(());
        }
        let mut state = self.state.clone();
        state.membership = membership.clone();
        state.save(self.applier.objects, self.applier.kastle, self.applier.inventory).await
    }

    async fn create_volumes(&self, nodes: &[NodeId]) -> Result<(), Error> {
        let Applier { objects, inventory, .. } = *self.applier;
        for &id in nodes {
            let mut claims = render::volume_claims(self.cluster, self.node(id));
            let count = claims.len();
            claims.retain(|claim| inventory.claim(name_of(&claim.metadata)).is_none());
            // Without volumes the pod may move to another zone, so it must wait for its rack again.
            let variables = inventory.config_map(&names::node(self.applier.cluster_name(), id));
            if let Some(variables) = variables.filter(|_| claims.len() == count) {
                objects.delete(CONFIG_MAP, &variables.metadata).await?;
            }
            for mut claim in claims {
                claim.metadata.annotations.get_or_insert_default().extend(self.state.claim_annotations());
                objects.store(CLAIM, &untyped(&claim)).await.map_err(|error| {
                    if error.is_conflict() {
                        Error::foreign(CLAIM.name, name_of(&claim.metadata))
                    } else {
                        error
                    }
                })?;
            }
        }
        Ok(())
    }

    async fn scale(&mut self, nodes: &[NodeId], is_running: bool) -> Result<(), Error> {
        for &id in nodes {
            let set = render::stateful_set(self.cluster, self.node(id), is_running);
            self.applier.ensure(STATEFUL_SET, untyped(&set)).await?;
        }
        Ok(())
    }

    async fn restart(&self, node: NodeId, uid: &str) -> Result<Outcome, Error> {
        let Applier { objects, inventory, .. } = *self.applier;
        // Until the StatefulSet's controller has seen the new template, it would create another outdated pod.
        let set = objects.get(STATEFUL_SET, &names::node(self.applier.cluster_name(), node)).await?;
        if set.is_none_or(|set| set.data["status"]["observedGeneration"].as_i64() != set.metadata.generation)
        {
            return Ok(Outcome::Stale);
        }
        let pod = &inventory.pods[&node].metadata;
        assert_eq!(pod.uid.as_deref(), Some(uid), "the plan chose a pod that was not observed");
        objects.delete(POD, pod).await.map(|()| Outcome::Done)
    }

    async fn unregister(&mut self, node: NodeId) -> client::Result {
        let (pool, admin) = (self.node(node).pool, self.admin());
        if pool.is_broker() {
            set_cordoned(admin, node, false).await?;
            let outcome = client::nodes::unregister_broker(admin, node).await;
            outcome.or_else(|error| error.ignore(ErrorCode::BrokerIdNotRegistered))?;
        }
        if pool.is_controller() {
            let outcome = client::nodes::unregister_controller(admin, node.get()).await;
            let outcome = outcome.or_else(|error| error.ignore(ErrorCode::ControllerIdNotRegistered));
            // An older `metadata.version` cannot remove the registration.
            outcome.or_else(|error| error.ignore(ErrorCode::UnsupportedVersion))?;
        }
        Ok(())
    }

    fn node(&self, id: NodeId) -> &'a render::Node<'a> {
        self.nodes.iter().find(|node| node.id == id).expect("the step is for a current node")
    }

    fn admin(&mut self) -> &mut ClusterClient {
        self.admin.as_deref_mut().expect("the step was planned from the cluster's metadata")
    }
}

/// Makes a running observer a voter. Succeeds if the node is already a voter with its current directory.
async fn add_voter(admin: &mut ClusterClient, node: NodeId) -> client::Result {
    let quorum = Voters::fetch(admin).await?;
    if quorum
        .directory(node)
        .is_some_and(|voter| quorum.observer(node).is_none_or(|it| it.directory == voter))
    {
        return Ok(());
    }
    let candidate = quorum.candidate(node).map_err(|_| {
        client::Error::Unavailable(format!(
            "cannot add controller {node}: it has not contacted the leader yet"
        ))
    })?;
    voters::add(admin, candidate).await
}

/// A broker that has never registered gets no replicas anyway.
async fn set_cordoned(admin: &mut ClusterClient, node: NodeId, is_cordoned: bool) -> client::Result {
    cordons::set(admin, node, is_cordoned)
        .await
        .or_else(|error| error.ignore(ErrorCode::BrokerIdNotRegistered))
}
