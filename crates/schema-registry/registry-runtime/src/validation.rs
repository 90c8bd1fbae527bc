//! Validates the records of topics with `confluent.{key,value}.schema.validation` against this broker's image.

use std::sync::{Arc, Weak};

use data_plane::{SchemaError, SchemaValidator, UnvalidatedBatch};
use futures_util::future::BoxFuture;
use log::ValidatedBatch;
use model::SCHEMAS_TOPIC;
use records::batch::{Headers, RECORD_ERRORS_MAX, Record};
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
        self.is_enabled() || {
            let image = &self.options.published.get().image;
            topic::is_own(image)
                || (image.topic(SCHEMAS_TOPIC).is_none() && image.reserved_schema_ids().next().is_some())
        }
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
    let mut validators =
        [validator(RecordField::Key, key_strategy), validator(RecordField::Value, value_strategy)];
    let mut violations = Violations::new();
    let visit = |index, record: &Record<'_>| {
        let is_valid = |validator: &Option<RecordValidator<'_>>, payload| {
            validator.as_ref().is_none_or(|it| it.is_known_valid(payload))
        };
        if !(record.headers.is_empty()
            && is_valid(&validators[0], record.key)
            && is_valid(&validators[1], record.value))
        {
            check_record(
                &mut validators,
                (index, [record.key, record.value], record.headers),
                &mut violations,
            );
        }
    };
    let validated = ValidatedBatch::validate_and_visit(batch.origin, batch.bytes, &batch.rules, visit)?;
    Ok((validated, violations))
}

/// Validates the key and the value of a record. It is outside the loop over the records, which then fits the registers.
#[inline(never)]
fn check_record(
    validators: &mut [Option<RecordValidator<'_>>; 2],
    (index, payloads, headers): (i32, [Option<&[u8]>; 2], Headers<'_>),
    violations: &mut Violations,
) {
    for ((validator, field), payload) in
        validators.iter_mut().zip([RecordField::Key, RecordField::Value]).zip(payloads)
    {
        if violations.len() < RECORD_ERRORS_MAX
            && let Some(validator) = validator
            && let Err(reason) = validator.validate(payload, headers.map(|header| (header.key, header.value)))
        {
            return violations.push((index, field, reason));
        }
    }
}
