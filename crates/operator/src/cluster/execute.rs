//! Executes one step of the plan.

use std::collections::BTreeMap;

use model::{ErrorCode, NodeId};
use operator_plan::{Membership, PodState, Step};
use operator_resources::{names, render};
use record_schemas::metadata::MetadataVersion;
use serde_json::json;

use super::apply::Applier;
use super::inventory;
use super::nodes::{self, claim_name};
use super::state::State;
use crate::error::Error;
use crate::kafka::{Admin, KafkaError};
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
    pub(super) admin: Option<&'a Admin>,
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
            Step::AddVoter(node) => self.admin().add_voter(*node).await?,
            Step::RemoveVoter(node, directory) => self.admin().remove_voter(*node, *directory).await?,
            Step::Cordon(node) => self.admin().set_cordoned(*node, true).await?,
            Step::Uncordon(node, membership) => {
                self.admin().set_cordoned(*node, false).await?;
                self.save(membership).await?;
            }
            Step::Reassign(moves) => self.admin().reassign(moves).await?,
            Step::Replicate(moves, min_isr) => {
                if let Some(min_isr) = *min_isr {
                    self.admin().set_min_isr(&moves[0].partition.topic, min_isr).await?;
                }
                self.admin().change_replication_factor(moves).await?;
            }
            Step::CancelReassignments(moves) => self.admin().cancel_reassignments(moves).await?,
            Step::ElectLeaders(membership) => {
                self.admin().elect_preferred_leaders().await?;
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
                self.admin().alter_broker_configs(None, changes).await?;
                self.save(membership).await?;
            }
            Step::UpgradeMetadata(level) => {
                self.admin().upgrade_features(&[(MetadataVersion::FEATURE, *level)]).await?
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

    async fn unregister(&self, node: NodeId) -> Result<(), KafkaError> {
        let (admin, pool) = (self.admin(), self.node(node).pool);
        if pool.is_broker() {
            admin.set_cordoned(node, false).await?;
            admin.unregister_broker(node).await?;
        }
        match pool.is_controller() {
            // An older `metadata.version` cannot remove the registration.
            true => admin.unregister_controller(node).await.or_else(|error| match error.code() {
                Some(ErrorCode::UnsupportedVersion) => Ok(()),
                _ => Err(error),
            }),
            false => Ok(()),
        }
    }

    fn node(&self, id: NodeId) -> &'a render::Node<'a> {
        self.nodes.iter().find(|node| node.id == id).expect("the step is for a current node")
    }

    fn admin(&self) -> &'a Admin {
        self.admin.expect("the step was planned from the cluster's metadata")
    }
}
