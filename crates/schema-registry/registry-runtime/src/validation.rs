//! Validates the records of topics with `confluent.{key,value}.schema.validation` against this broker's image.

use std::sync::{Arc, Weak};

use data_plane::{SchemaError, SchemaValidator, UnvalidatedBatch};
use futures_util::future::BoxFuture;
use log::ValidatedBatch;
use model::SCHEMAS_TOPIC;
use records::batch::{RECORD_ERRORS_MAX, Record};
use registry::{Image, InvalidRecord, RecordField, RecordValidator, SubjectNameStrategy};
use tokio::time::Instant;

use crate::state::SchemaRegistry;
use crate::topic;

/// The data plane outlives the registry.
struct Validator(Weak<SchemaRegistry>);

/// The invalid keys and values of a batch, with the indexes of their records.
type Violations = Vec<(i32, RecordField, InvalidRecord)>;

impl SchemaRegistry {
    pub(crate) fn register_validator(self: &Arc<Self>) {
        self.options.data.set_schema_validator(Arc::new(Validator(Arc::downgrade(self))));
    }

    /// Whether the topic configs have an effect. A migrated topic may have them while its registry runs elsewhere.
    pub(crate) fn validates(&self) -> bool {
        let is_own = |configs| config::is_registry_topic(SCHEMAS_TOPIC, configs);
        self.is_enabled() || topic::configs(&self.options.published.get().image).is_some_and(is_own)
    }

    async fn validate<'a>(
        self: Arc<Self>,
        batch: UnvalidatedBatch<'a>,
        deadline: Instant,
    ) -> Result<ValidatedBatch<'a>, SchemaError> {
        if !self.validates() {
            return Ok(ValidatedBatch::validate(batch.origin, batch.bytes, &batch.rules)?);
        }
        let is_final = |(_, violations): &(_, Violations)| {
            violations.iter().all(|(.., reason)| *reason == InvalidRecord::Unframed)
        };
        let first = self.loaded().map(|loaded| check(&loaded.image, &batch)).transpose()?;
        let (validated, violations) = match first.filter(is_final) {
            Some(checked) => checked,
            None => {
                let current = Box::pin(self.catch_up(deadline)).await;
                check(&current.map_err(|error| SchemaError::Unavailable(error.message))?.image, &batch)?
            }
        };
        if violations.is_empty() {
            return Ok(validated);
        }
        self.invalid_batches.add(1);
        let describe = |(index, field, reason)| {
            let field = if field == RecordField::Key { "key" } else { "value" };
            (index, format!("the {field} of record {index} is invalid: {reason}"))
        };
        Err(SchemaError::Rejected(violations.into_iter().map(describe).collect()))
    }
}

impl SchemaValidator for Validator {
    fn validate<'a>(
        &self,
        batch: UnvalidatedBatch<'a>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<ValidatedBatch<'a>, SchemaError>> {
        match self.0.upgrade() {
            Some(registry) => Box::pin(registry.validate(batch, deadline)),
            None => Box::pin(async { Err(SchemaError::Unavailable("the broker is stopping".to_owned())) }),
        }
    }
}

/// Validates the batch and the schemas of its records in one pass.
fn check<'a>(
    image: &Image,
    batch: &UnvalidatedBatch<'a>,
) -> Result<(ValidatedBatch<'a>, Violations), SchemaError> {
    let [key_strategy, value_strategy] = &batch.strategies;
    let validator = |field, strategy: &Option<String>| {
        let strategy =
            SubjectNameStrategy::from_name(strategy.as_deref()?).expect("the config has a valid strategy");
        Some(RecordValidator::new(image, batch.topic, field, strategy))
    };
    let (mut keys, mut values) =
        (validator(RecordField::Key, key_strategy), validator(RecordField::Value, value_strategy));
    let mut violations = Violations::new();
    let visit = |index, record: &Record<'_>| {
        let check = |validator: &mut Option<RecordValidator<'_>>, field, payload| {
            let headers = record.headers.map(|header| (header.key, header.value));
            validator.as_mut()?.validate(payload, headers).err().map(|reason| (index, field, reason))
        };
        if violations.len() < RECORD_ERRORS_MAX
            && let Some(violation) = check(&mut keys, RecordField::Key, record.key)
                .or_else(|| check(&mut values, RecordField::Value, record.value))
        {
            violations.push(violation);
        }
    };
    let validated = ValidatedBatch::validate_and_visit(batch.origin, batch.bytes, &batch.rules, visit)?;
    Ok((validated, violations))
}
