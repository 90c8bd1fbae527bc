//! The configuration and directories of a node that is being migrated.

use crate::directories::NodeDirectories;
use crate::node::KafkaNode;
use crate::rewrite::PropertyChange;

/// A node that is being migrated.
pub struct MigratingNode {
    /// Its configuration under Kafka.
    pub old: KafkaNode,
    /// Its locked directories.
    pub directories: NodeDirectories,
    /// The changes to its configuration file.
    pub changes: Vec<PropertyChange>,
}
