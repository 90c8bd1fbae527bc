//! Decodes the keys and values of one request: in a chosen format, as records of `__consumer_offsets`, or with a schema.
//!
//! Any binary data can appear to name a schema, as most 64-bit integers do, and a search decodes millions. So a request
//! stops looking up schemas for the kind of data whose lookups keep failing. That affects no other request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use locks::Mutex;
use record_formats::{ChosenFormat, Decoded};
use tokio::time::Instant;

use crate::schema_registry::SchemaRegistry;
use crate::sync::lock;

/// The start of a key or value that is decoded and that a detail has. An export has the rest.
pub(super) const DATA_BYTES_MAX: usize = 2 << 20;
/// The failed lookups for keys, or for values, of one size. Integers and UUIDs have a fixed size.
const FAILURES_PER_SIZE_MAX: usize = 64;
/// The failed lookups for all keys, or for all values.
const FAILURES_MAX: usize = 256;
/// The time after which a long request, such as a live view, starts counting again.
const FAILURES_WINDOW: Duration = Duration::from_secs(30);

/// A record's key or value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Key,
    Value,
}

/// The formats that the user has chosen for keys and for values.
pub(super) type ChosenFormats = [ChosenFormat; 2];

pub(super) struct Decoder {
    registry: Option<Arc<SchemaRegistry>>,
    formats: ChosenFormats,
    is_offsets_topic: bool,
    /// For keys, and for values.
    failures: [Mutex<FailedLookups>; 2],
}

#[derive(Default)]
struct FailedLookups {
    by_size: BTreeMap<usize, usize>,
    total: usize,
    since: Option<Instant>,
}

impl Decoder {
    pub fn new(registry: Option<Arc<SchemaRegistry>>, topic: &str, formats: ChosenFormats) -> Self {
        let is_offsets_topic = topic == model::OFFSETS_TOPIC;
        Self { registry, formats, is_offsets_topic, failures: Default::default() }
    }

    /// Whether [`Self::decode`] does more than show `data` as text or hex.
    pub fn applies_to(&self, part: Part, data: &[u8]) -> bool {
        self.formats[part as usize] != ChosenFormat::Auto
            || self.is_offsets_topic
            || self.registry.is_some() && record_formats::schema_id(data).is_some()
    }

    /// Decodes `data`, which is a `part` of the record with this `key`. A failure gives text or hex with the reason.
    pub async fn decode(&self, part: Part, data: &[u8], key: Option<&[u8]>) -> Decoded {
        match (self.formats[part as usize], &self.registry, record_formats::schema_id(data)) {
            (ChosenFormat::Auto, ..) if self.is_offsets_topic => {
                let value = (part == Part::Value).then_some(data);
                record_formats::decode_consumer_offsets(key.unwrap_or_default(), value)
            }
            (ChosenFormat::Auto, Some(registry), Some(id)) => {
                self.decode_with_schema(registry, id, part, data).await
            }
            (chosen, ..) => record_formats::decode_as(data, chosen),
        }
    }

    /// Decodes the start of data that is too large to decode as a whole.
    pub fn decode_start(&self, part: Part, start: &[u8]) -> Decoded {
        let chosen = Some(self.formats[part as usize])
            .filter(|it| matches!(it, ChosenFormat::Text | ChosenFormat::Hex));
        record_formats::decode_as(start, chosen.unwrap_or_default())
    }

    async fn decode_with_schema(
        &self,
        registry: &SchemaRegistry,
        id: u32,
        part: Part,
        data: &[u8],
    ) -> Decoded {
        let failures = &self.failures[part as usize];
        let schema = match registry.cached(id) {
            Some(schema) => schema,
            None if lock(failures).is_exhausted(data.len()) => {
                Err("too much similar data names unknown schemas; open this record, or choose a format"
                    .to_owned())
            }
            None => Box::pin(registry.load(id)).await.inspect_err(|_| lock(failures).add(data.len())),
        };
        match schema {
            Ok(schema) => record_formats::decode(data, Some(&schema)),
            Err(cause) => record_formats::undecoded(data, format!("cannot load schema {id}: {cause}")),
        }
    }
}

impl FailedLookups {
    fn is_exhausted(&mut self, size: usize) -> bool {
        if self.since.is_some_and(|since| since.elapsed() >= FAILURES_WINDOW) {
            *self = Self::default();
        }
        self.total >= FAILURES_MAX
            || self.by_size.get(&size).is_some_and(|count| *count >= FAILURES_PER_SIZE_MAX)
    }

    fn add(&mut self, size: usize) {
        *self.by_size.entry(size).or_default() += 1;
        self.total += 1;
        self.since.get_or_insert_with(Instant::now);
    }
}
