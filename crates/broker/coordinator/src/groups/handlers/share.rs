//! The handlers of share groups (KIP-932): for requests, timers and results from the share coordinator.

pub(crate) mod alter_offsets;
pub(crate) mod delete_offsets;
pub(crate) mod describe;
pub(crate) mod describe_offsets;
pub(crate) mod heartbeat;
pub(crate) mod initialize_state;
pub(crate) mod leave;
pub(crate) mod state_op_results;
pub(crate) mod target;
