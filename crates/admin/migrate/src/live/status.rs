//! The state of a running cluster during a live migration, from KRaft or from ZooKeeper mode.

use model::NodeId;

use crate::status::{NodeMigrationState, NodeMigrationStatus};

/// The phase of a live migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// All brokers run Kafka.
    Kafka,
    /// Some brokers run Kafka, and some Kastle.
    Mixed,
    /// All brokers run Kastle. Kafka's controllers or ZooKeeper still store the metadata.
    Brokers,
    /// The switch has begun, and no controller is active.
    Switching,
    /// Kastle's controllers store the metadata.
    Switched,
}

/// The program that a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Software {
    /// Apache Kafka, or a distribution of it.
    Kafka,
    /// Kastle.
    Kastle,
}

/// One role of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeRole {
    /// The node hosts partitions.
    Broker,
    /// The node is a voter of the metadata quorum.
    Controller,
}

/// A broker or a controller. A combined node is one of each, because its roles migrate separately.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterNode {
    /// The node ID.
    pub id: NodeId,
    /// The role.
    pub role: NodeRole,
    /// The program; `None` if the node does not respond.
    pub software: Option<Software>,
    /// Whether the node responds and, for a broker, is registered and not fenced.
    pub is_running: bool,
    /// Whether a broker is in the ISR of all its partitions, or a controller has caught up with the leader.
    pub is_in_sync: bool,
}

/// The state of the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterStatus {
    /// The phase.
    pub phase: Phase,
    /// The brokers, then the controllers.
    pub nodes: Vec<ClusterNode>,
    /// The reasons why no node should be stopped now. Empty if the next node may go.
    pub waiting_for: Vec<String>,
    /// The operator's next step.
    pub next: String,
    /// The way back to Kafka.
    pub back: String,
}

impl NodeMigrationStatus {
    /// Corrects the state of a broker without a journal, which last registered as `software`. Its files alone look
    /// finalized if Kastle was ever started on them without a migration.
    pub fn correct_for_running_cluster(&mut self, phase: Phase, software: Option<Software>) {
        let (state, next) = match (self.migration_state, software, phase) {
            (NodeMigrationState::Finalized, Some(Software::Kafka), Phase::Kafka | Phase::Mixed) => {
                (NodeMigrationState::NotMigrated, "nothing: no migration is in progress here")
            }
            (NodeMigrationState::Finalized, _, Phase::Mixed | Phase::Brokers) => (
                NodeMigrationState::HasRun,
                "it was started without checks: stop it and run `kastle migrate join`",
            ),
            _ => return,
        };
        (self.migration_state, self.next) = (state, next.to_owned());
    }
}

impl Phase {
    /// Returns the name used in output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kafka => "kafka",
            Self::Mixed => "mixed",
            Self::Brokers => "brokers",
            Self::Switching => "switching",
            Self::Switched => "switched",
        }
    }

    /// Returns the meaning of the phase, for people.
    pub fn description(self) -> &'static str {
        match self {
            Self::Kafka => "all brokers run Kafka",
            Self::Mixed => "some brokers run Kastle, and some Kafka",
            Self::Brokers => "all brokers run Kastle, and the metadata has not been switched",
            Self::Switching => "no controller is active",
            Self::Switched => "Kastle's controllers store the metadata",
        }
    }
}

impl Software {
    /// Returns the name used in output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kafka => "Kafka",
            Self::Kastle => "Kastle",
        }
    }
}

impl NodeRole {
    /// Returns the name used in output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Broker => "broker",
            Self::Controller => "controller",
        }
    }
}
