//! The controller's request handlers, one module per API.

pub mod allocate_producer_ids;
pub mod alter_client_quotas;
pub mod alter_configs;
pub mod alter_partition;
pub mod alter_scram_credentials;
pub mod assign_replicas_to_dirs;
pub mod create_acls;
pub mod create_partitions;
pub mod create_topics;
pub mod delegation_tokens;
pub mod delete_acls;
pub mod delete_topics;
pub mod elect_leaders;
pub mod heartbeat;
pub mod mirrors;
pub mod reassign;
pub mod register_broker;
pub mod register_controller;
pub mod schema_ids;
pub mod trash;
pub mod unregister_broker;
pub mod unregister_controller;
pub mod update_features;
