//! In-place migration of a Kafka cluster, with the same directories, IDs and offsets. `live` converts one node of
//! a running cluster at a time. The offline migration converts a stopped cluster:
//!
//! ```text
//!   server.properties ──> node ──┐
//!   controllers' logs ──> kraft ─┼──> migration ──> NAME.kastle.properties, initial quorum state, journal
//!   log directories ────> dirs ──┘
//! ```
//!
//! No record is copied or rewritten: Kastle uses Kafka's log directories, and keeps them readable by Kafka.
//! Every step can be interrupted at any point and repeated.

mod assigned;
mod baseline;
mod behavior;
mod broker_ids;
mod dead_brokers;
mod deletions;
mod directories;
pub mod effective;
mod finalize;
mod from_zookeeper;
mod import;
mod inventory;
mod journal;
mod kraft;
pub mod live;
mod lost_journal;
mod migrating_node;
mod migration;
mod node;
pub mod ownership;
mod release_changes;
mod replicas;
mod rewrite;
mod roles;
mod rollback;
pub mod running;
mod split;
pub mod startup;
mod status;
mod step_error;
mod survey;
mod topic_ids;
mod trial;
mod trial_copy;
mod unknown_keys;
mod upgrade;
mod verify;

pub use zookeeper::{Finding, KafkaRelease, Severity};

pub use behavior::check_behavior;
pub use broker_ids::stored_id;
pub use dead_brokers::DeadBrokers;
pub use deletions::started::{check_settings_applied, prepare_held_start};
pub use deletions::{DeletionSurvey, DueDeletion, confirm_deletions};
pub use finalize::Finalization;
pub use from_zookeeper::{
    LISTENER_KEYS, ZooKeeperSource, ZooKeeperSurvey, import_zookeeper, is_port_free, running_brokers,
    secrets, still_running, survey_zookeeper,
};
pub use import::{ClusterImport, ImportError};
pub use journal::{LiveStage, MigrationJournal, MigrationStage, SourceMode};
pub use lost_journal::restore_lost_journal;
pub use migrating_node::MigratingNode;
pub use migration::{OfflineMigration, OfflineMigrationError, import_kraft, read_nodes};
pub use node::KafkaNode;
pub use replicas::check_joining;
pub use rewrite::PropertyChange;
pub use rollback::{
    ReturningNode, Rollback, RollbackError, RollbackExport, RollbackOptions, RollbackPlan,
    check_kraft_metadata, topic_id_writes,
};
pub use status::{NodeMigrationState, NodeMigrationStatus, migration_state, read_journal, status};
pub use step_error::{StepError, StepResult};
pub use survey::{KraftSurvey, is_running, survey_kraft};
pub use trial::{end_trial, prepare_trial, trial_dirs};
pub use trial_copy::changed_trial_segment;
pub use upgrade::{SourceRelease, upgrade_changes};
pub use verify::{VerifyReport, latest_image, verify};
