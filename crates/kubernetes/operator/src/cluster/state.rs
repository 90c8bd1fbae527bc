//! The persisted state of a cluster: its ID, its image, its membership and the last spec that was accepted.
//!
//! The ConfigMap `NAME-state` has all of it, and is replaced atomically. Each PersistentVolumeClaim has a copy without
//! the spec, from which a recreated or restored resource adopts the cluster.
//!
//! Invariant: the claims have a revision before any step depends on it.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::ConfigMap;
use model::{DirectoryId, NodeId, Uuid};
use operator_plan::{Member, MemberPhase, Membership, NodeRoles};
use operator_resources::{Kastle, KastleSpec, names, render};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::inventory::Inventory;
use crate::error::Error;
use crate::objects::{CLAIM, CONFIG_MAP, Objects, annotation, name_of, to_json, untyped};

/// The annotation of a claim with the state.
pub(super) const ANNOTATION: &str = "kastle.io/state";
const STATE_KEY: &str = "state.json";
const ACCEPTED_KEY: &str = "accepted.json";

const ROLES: [NodeRoles; 3] = [NodeRoles::Broker, NodeRoles::Controller, NodeRoles::Combined];
const PHASES: [(MemberPhase, &str); 4] = [
    (MemberPhase::Active, "active"),
    (MemberPhase::Draining, "draining"),
    (MemberPhase::Stopping, "stopping"),
    (MemberPhase::Retired, "retired"),
];

#[derive(Clone, Debug, PartialEq)]
pub(super) struct State {
    pub(super) cluster_id: String,
    /// The last image with which all nodes were ready, or else the default one.
    pub(super) image: String,
    pub(super) membership: Membership,
    /// `None` until an adopting resource has a valid spec.
    pub(super) accepted: Option<Accepted>,
    revision: u64,
    /// The resource version of the ConfigMap.
    version: Option<String>,
}

/// The inputs from the resource that the operator acts on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Accepted {
    /// The spec, with the removed pools that still have nodes.
    pub(super) spec: KastleSpec,
    /// The value of the restart annotation.
    pub(super) restart: Option<String>,
}

/// The stored form of a state. Later releases must be able to read it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredState {
    revision: u64,
    cluster_id: String,
    image: String,
    nodes: Vec<StoredNode>,
    initial_voters: Vec<i32>,
    formed: bool,
    needs_rebalance: bool,
    dynamic_keys: BTreeSet<String>,
}

#[derive(Serialize, Deserialize)]
struct StoredNode {
    id: i32,
    pool: String,
    roles: String,
    phase: String,
}

impl Accepted {
    /// Reads it from the cluster's ConfigMap.
    pub(super) fn read(stored: &ConfigMap) -> Option<Self> {
        serde_json::from_value(stored.data.as_ref()?.get(ACCEPTED_KEY)?.parse().ok()?).ok()
    }
}

impl State {
    /// Creates the state of a new cluster, with a random ID.
    pub(super) fn new(image: String, membership: Membership) -> Self {
        let cluster_id = loop {
            let mut bytes = [0; 16];
            getrandom::fill(&mut bytes).expect("the system provides random bytes");
            if let Some(id) = Uuid::from_random(bytes) {
                break id.to_string();
            }
        };
        Self { cluster_id, image, membership, accepted: None, revision: 0, version: None }
    }

    /// Reads the newest state of a cluster. `None` means that there is neither a state nor a volume.
    pub(super) fn load(cluster: &str, inventory: &Inventory) -> Result<Option<Self>, Error> {
        let name = config_map_name(cluster);
        let stored = inventory.config_map(&name);
        let mut copies: Vec<(&str, Self)> = Vec::new();
        for claim in &inventory.claims {
            let copy = annotation(&claim.metadata, ANNOTATION).and_then(Self::parse);
            copies.extend(copy.map(|copy| (name_of(&claim.metadata), copy)));
        }
        let own = stored.and_then(|map| Self::parse(map.data.as_ref()?.get(STATE_KEY)?));
        let id = own.iter().chain(copies.iter().map(|(_, copy)| copy)).map(|it| it.cluster_id.clone()).next();
        if let Some((claim, copy)) = copies.iter().find(|(_, copy)| Some(&copy.cluster_id) != id.as_ref()) {
            let cause = format!(
                "it belongs to the cluster ID {}, not {}; restore the claims of one cluster only, and keep the \
                 other's PersistentVolumes with the reclaim policy Retain; delete the ConfigMap {name} if that has the \
                 wrong ID",
                copy.cluster_id,
                id.unwrap_or_default()
            );
            return Err(Error::object(CLAIM.name, claim, cause));
        }
        let newest = copies.into_iter().map(|(_, copy)| copy).chain(own).max_by_key(|state| state.revision);
        let Some(mut state) = newest else {
            let cause = format!(
                "its annotation {ANNOTATION} is missing or invalid; restore it, or use another cluster name"
            );
            let claim = inventory.claims.first().map(|claim| name_of(&claim.metadata));
            return claim.map_or(Ok(None), |claim| Err(Error::object(CLAIM.name, claim, cause)));
        };
        state.version = stored.and_then(|map| map.metadata.resource_version.clone());
        state.accepted = stored.and_then(Accepted::read);
        Ok(Some(state))
    }

    /// Stores the next revision, unless another one was stored since this one was read.
    pub(super) async fn save(
        &mut self,
        objects: &Objects,
        kastle: &Kastle,
        inventory: &Inventory,
    ) -> Result<(), Error> {
        self.revision += 1;
        let name = config_map_name(name_of(&kastle.metadata));
        let mut metadata = render::metadata(kastle, &name);
        let listed = || inventory.config_map(&name)?.metadata.resource_version.clone();
        metadata.resource_version = self.version.clone().or_else(listed);
        let accepted = to_json(&self.accepted).to_string();
        let data =
            BTreeMap::from([(STATE_KEY.to_owned(), self.to_text()), (ACCEPTED_KEY.to_owned(), accepted)]);
        let map = ConfigMap { metadata, data: Some(data), ..ConfigMap::default() };
        self.version = objects.store(CONFIG_MAP, &untyped(&map)).await?.metadata.resource_version;
        Ok(())
    }

    /// Returns the initial voters with their directory IDs, which follow from the cluster ID.
    pub(super) fn initial_voters(&self) -> Vec<(NodeId, DirectoryId)> {
        let directory = |node: NodeId| {
            let candidates = (0_u32..).filter_map(|attempt| {
                let digest = Sha256::digest(format!("{}/{node}/{attempt}", self.cluster_id));
                Uuid::from_random(digest[..16].try_into().expect("SHA-256 has 32 bytes"))
            });
            (node, candidates.into_iter().next().expect("nearly all values are valid IDs"))
        };
        self.membership.initial_voters.iter().copied().map(directory).collect()
    }

    /// Returns the annotations that every claim must have.
    pub(super) fn claim_annotations(&self) -> BTreeMap<String, String> {
        BTreeMap::from([
            (ANNOTATION.to_owned(), self.to_text()),
            (names::CLUSTER_ID_ANNOTATION.to_owned(), self.cluster_id.clone()),
            (names::IMAGE_ANNOTATION.to_owned(), self.image.clone()),
        ])
    }

    fn to_text(&self) -> String {
        let node = |(id, member): (&NodeId, &Member)| StoredNode {
            id: id.get(),
            pool: member.pool.clone(),
            roles: member.roles.as_str().to_owned(),
            phase: PHASES.iter().find(|it| it.0 == member.phase).expect("all phases are listed").1.to_owned(),
        };
        let stored = StoredState {
            revision: self.revision,
            cluster_id: self.cluster_id.clone(),
            image: self.image.clone(),
            nodes: self.membership.members.iter().map(node).collect(),
            initial_voters: self.membership.initial_voters.iter().map(|id| id.get()).collect(),
            formed: self.membership.is_formed,
            needs_rebalance: self.membership.needs_rebalance,
            dynamic_keys: self.membership.dynamic_keys.clone(),
        };
        to_json(&stored).to_string()
    }

    fn parse(text: &str) -> Option<Self> {
        let stored: StoredState = serde_json::from_value(text.parse().ok()?).ok()?;
        let member = |node: StoredNode| {
            let roles = ROLES.into_iter().find(|roles| roles.as_str() == node.roles)?;
            let (phase, _) = PHASES.into_iter().find(|(_, name)| *name == node.phase)?;
            Some((NodeId::from_wire(node.id)?, Member { pool: node.pool, roles, phase }))
        };
        let membership = Membership {
            members: stored.nodes.into_iter().map(member).collect::<Option<_>>()?,
            initial_voters: stored.initial_voters.into_iter().map(NodeId::new).collect(),
            is_formed: stored.formed,
            needs_rebalance: stored.needs_rebalance,
            dynamic_keys: stored.dynamic_keys,
        };
        let is_current = |node: &NodeId| membership.current().any(|(id, _)| id == *node);
        let is_valid =
            membership.initial_voters.iter().all(is_current) && membership.running().next().is_some();
        let StoredState { cluster_id, image, revision, .. } = stored;
        is_valid.then_some(Self { cluster_id, image, membership, accepted: None, revision, version: None })
    }
}

pub(super) fn config_map_name(cluster: &str) -> String {
    format!("{cluster}-state")
}

#[cfg(test)]
mod tests {
    use super::State;

    const STORED: &str = r#"{"revision":7,"clusterId":"4L6g3nShT-eMCtK--X86sw","image":"kastle:0.1.0","nodes":[
        {"id":0,"pool":"nodes","roles":"broker,controller","phase":"active"},
        {"id":3,"pool":"extra","roles":"broker","phase":"draining"}],
        "initialVoters":[0],"formed":true,"needsRebalance":false,"dynamicKeys":["min.insync.replicas"]}"#;

    #[test]
    fn the_stored_form_stays_readable_and_damage_is_detected() {
        let state = State::parse(STORED).expect("a valid state");
        assert_eq!(State::parse(&state.to_text()).as_ref(), Some(&state));
        assert_eq!(state.membership.members.len(), 2);
        for (from, to) in [("draining", "gone"), ("[0]", "[1]"), ("\"id\":3", "\"id\":-1"), ("}]", "}")] {
            assert_eq!(State::parse(&STORED.replace(from, to)), None, "{to}");
        }
    }
}
