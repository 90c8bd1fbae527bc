//! The znodes below `/kastle`, which Kafka ignores, and the files that record the switch on a node.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::json_znode;

/// The file in `metadata.log.dir` that holds a [`Switched`]. A node that has it never contacts ZooKeeper.
pub const SWITCHED_FILE: &str = "kastle-switched.json";
/// The file in `metadata.log.dir` in which a voter stores the initial metadata until the switch is decided.
pub const STAGED_FILE: &str = "kastle-switch.staged";

/// `/kastle/plan`: the settings on which all nodes of a live migration must agree.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The format version: 1.
    pub version: i32,
    /// The lowest `inter.broker.protocol.version` of the Kafka brokers, such as `2.8`.
    pub inter_broker_protocol: String,
    /// The voters of the future metadata quorum.
    pub voters: Vec<PlannedVoter>,
    /// The name of their controller listener.
    #[serde(default)]
    pub controller_listener: String,
    /// The security protocol of that listener.
    #[serde(default)]
    pub security_protocol: String,
}

/// A future voter, and the address of its controller listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedVoter {
    /// The node ID.
    pub id: i32,
    /// The advertised host.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// `/kastle/switch`: the latest attempt to move the metadata into the quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switch {
    /// The format version: 1.
    pub version: i32,
    /// The state of the attempt.
    pub state: SwitchState,
    /// The reason why it was aborted, and the remedy.
    #[serde(default)]
    pub reason: Option<String>,
    /// The controller epoch of the fence, which identifies the attempt. A dry run has a negative number.
    #[serde(default)]
    pub attempt: i32,
    /// The node that collects the reports.
    #[serde(default)]
    pub coordinator: i32,
    /// The end offset of the quorum's initial snapshot.
    #[serde(default)]
    pub first_offset: i64,
    /// The timestamp of that snapshot.
    #[serde(default)]
    pub timestamp: i64,
    /// The registrations that the snapshot holds.
    #[serde(default)]
    pub brokers: Vec<SwitchBroker>,
    /// Whether each node should run its checks and report the result. The state is aborted, so nothing else happens.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_dry_run: bool,
}

/// The state of a [`Switch`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SwitchState {
    /// An operator has requested the switch.
    #[default]
    Requested,
    /// The metadata in ZooKeeper is frozen, and the nodes prepare the quorum.
    Preparing,
    /// The quorum holds the metadata. This state is final.
    Switched,
    /// ZooKeeper still holds the metadata.
    Aborted,
}

/// A broker that takes part in a switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchBroker {
    /// The node ID.
    pub id: i32,
    /// The broker epoch.
    pub epoch: i64,
}

/// `/kastle/reports/N`: a node's confirmation that it is prepared for a switch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The attempt.
    pub attempt: i32,
    /// The digest of the initial metadata, if the node is a voter.
    pub digest: Option<String>,
    /// In a dry run, the reason why the node would abort the switch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// A child of `/kastle/changes`: the topics and partitions that one write of the interim controller changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The version of `/kastle/changes` after the write.
    pub sequence: i32,
    /// The topics whose znode changed.
    pub topics: BTreeSet<String>,
    /// Those of them that were deleted. Other nodes may never see their markers.
    #[serde(default)]
    pub deleted: BTreeSet<String>,
    /// The partitions whose state znode changed, by topic.
    pub states: BTreeMap<String, BTreeSet<i32>>,
}

/// The content of [`SWITCHED_FILE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switched {
    /// The end offset of the quorum's initial snapshot.
    pub first_offset: i64,
}

json_znode!(Plan, Switch, Report, Change, Switched);

impl Switch {
    /// Returns an operator's request for a switch.
    pub fn requested() -> Self {
        Self { version: 1, ..Self::default() }
    }

    /// Returns the request for a dry run, which `random` identifies.
    pub fn dry_run(random: i32) -> Self {
        Self { attempt: random | i32::MIN, is_dry_run: true, ..Self::requested().aborted("it was a dry run") }
    }

    /// Returns this attempt as aborted.
    pub fn aborted(&self, reason: impl Into<String>) -> Self {
        Self { state: SwitchState::Aborted, reason: Some(reason.into()), ..self.clone() }
    }
}
