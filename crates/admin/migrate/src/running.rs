//! Requests to the running parts of a cluster: Kafka's or Kastle's nodes, and ZooKeeper.

pub mod brokers;
pub mod configs;
pub mod location;
pub mod probe;
pub mod served;
pub mod topic_ids;
pub mod znodes;

use crate::step_error::{StepError, migration_error};

/// Runs `work` to completion.
pub fn block_on<T, E: From<StepError>>(work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(migration_error)?;
    let result = runtime.block_on(Box::pin(work));
    // A name lookup that hangs must not delay the command.
    runtime.shutdown_background();
    result
}
