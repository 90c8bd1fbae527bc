//! The interface from Produce to the schema registry, for topics with `confluent.{key,value}.schema.validation`.

use futures_util::future::BoxFuture;
use log::ValidatedBatch;
use log::producers::AppendOrigin;
use records::batch::{ValidationError, ValidationRules};
use tokio::time::Instant;

/// A client's batch for such a topic.
pub struct UnvalidatedBatch<'a> {
    /// The topic name.
    pub topic: &'a str,
    /// The subject name strategies of the key and of the value, each if it is validated.
    pub strategies: &'a [Option<String>; 2],
    /// The origin of the batch.
    pub origin: AppendOrigin,
    /// The batch.
    pub bytes: &'a [u8],
    /// The rules of the topic for all batches.
    pub rules: ValidationRules,
}

/// The reason why such a batch is not appended.
#[derive(Debug, thiserror::Error)]
pub enum SchemaError {
    /// The batch is invalid in any topic.
    #[error(transparent)]
    Batch(#[from] ValidationError),
    /// The indexes of the records without a registered schema, each with its reason. There is at least one.
    #[error("{}", .0[0].1)]
    Rejected(Vec<(i32, String)>),
    /// The registry cannot tell at the moment, so the producer must retry.
    #[error("cannot validate the schemas of the records: {0}")]
    Unavailable(String),
}

/// Validates batches against the schema registry.
pub trait SchemaValidator: Send + Sync {
    /// Validates the batch and its schemas. Waits only for a schema that this broker does not know, until `deadline`.
    fn validate<'a>(
        &self,
        batch: UnvalidatedBatch<'a>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<ValidatedBatch<'a>, SchemaError>>;
}
