//! Decodes the keys and values of one request: in a chosen format, as records of `__consumer_offsets`, or with a schema.
//!
//! Any binary data can appear to name a schema, as most 64-bit integers do, and a search decodes millions. So a request
//! stops looking up schemas for the kind of data whose lookups keep failing. That affects no other request.

use std::collections::BTreeMap;
use std::time::Duration;

use locks::Mutex;
use record_formats::{ChosenFormat, Decoded, Framed, RecordField};
use records::batch::Record;
use tokio::time::Instant;

use super::schema_loader::SchemaLoader;
use crate::caller::Caller;
use crate::schema_cache::FetchError;
use crate::sync::lock;

/// The start of a key or value that is decoded and that a detail has. An export has the rest.
pub(super) const DATA_BYTES_MAX: usize = 2 << 20;
/// The failed lookups for keys, or for values, of one size. Integers and UUIDs have a fixed size.
const FAILURES_PER_SIZE_MAX: usize = 64;
/// The failed lookups for all keys, or for all values.
const FAILURES_MAX: usize = 256;
/// The time after which a long request, such as a live view, starts counting again.
const FAILURES_WINDOW: Duration = Duration::from_secs(30);

/// A record's key or value, with the other parts of the record that its decoding depends on.
pub(super) struct FieldData<'a> {
    field: RecordField,
    data: &'a [u8],
    key: Option<&'a [u8]>,
    framed: Option<Framed<'a>>,
}

/// The formats that the user has chosen for keys and for values.
pub(super) type ChosenFormats = [ChosenFormat; 2];

pub(super) struct Decoder {
    formats: ChosenFormats,
    is_offsets_topic: bool,
    /// For keys, and for values.
    loaders: [SchemaLoader; 2],
    failures: [Mutex<FailedLookups>; 2],
}

#[derive(Default)]
struct FailedLookups {
    by_size: BTreeMap<usize, usize>,
    total: usize,
    since: Option<Instant>,
}

impl<'a> FieldData<'a> {
    pub fn new(
        field: RecordField,
        data: &'a [u8],
        key: Option<&'a [u8]>,
        headers: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Self {
        Self { field, data, key, framed: Framed::parse(field, data, headers).filter(Framed::is_plausible) }
    }

    pub fn of_record(field: RecordField, data: &'a [u8], record: &Record<'a>) -> Self {
        Self::new(field, data, record.key, record.headers.map(|header| (header.key, header.value)))
    }
}

impl Decoder {
    pub fn new(caller: &Caller, topic: &str, formats: ChosenFormats) -> Self {
        let loaders = ["key", "value"].map(|it| SchemaLoader::new(caller.clone(), format!("{topic}-{it}")));
        Self {
            formats,
            is_offsets_topic: topic == model::OFFSETS_TOPIC,
            loaders,
            failures: Default::default(),
        }
    }

    /// Whether [`Self::decode`] may do more than show the data as text or hex.
    pub fn applies_to(&self, FieldData { field, framed, .. }: &FieldData<'_>) -> bool {
        let cached = |framed: Framed<'_>| self.loaders[*field as usize].cached(framed.schema);
        self.formats[*field as usize] != ChosenFormat::Auto
            || self.is_offsets_topic
            || framed.is_some_and(|it| !matches!(cached(it), Some(Err(FetchError::NoRegistry))))
    }

    /// A failure gives text or hex with the reason.
    pub async fn decode(&self, FieldData { field, data, key, framed }: FieldData<'_>) -> Decoded {
        match (self.formats[field as usize], framed) {
            (ChosenFormat::Auto, _) if self.is_offsets_topic => {
                let value = (field == RecordField::Value).then_some(data);
                record_formats::decode_consumer_offsets(key.unwrap_or_default(), value)
            }
            (ChosenFormat::Auto, Some(framed)) => self.decode_with_schema(field, data, &framed).await,
            (chosen, _) => record_formats::decode_as(data, chosen),
        }
    }

    /// Decodes the start of data that is too large to decode as a whole.
    pub fn decode_start(&self, field: RecordField, start: &[u8]) -> Decoded {
        let chosen = Some(self.formats[field as usize])
            .filter(|it| matches!(it, ChosenFormat::Text | ChosenFormat::Hex));
        record_formats::decode_as(start, chosen.unwrap_or_default())
    }

    async fn decode_with_schema(&self, field: RecordField, data: &[u8], framed: &Framed<'_>) -> Decoded {
        let (loader, failures, id) =
            (&self.loaders[field as usize], &self.failures[field as usize], framed.schema);
        let schema = match loader.cached(id) {
            Some(schema) => schema,
            None if lock(failures).is_exhausted(data.len()) => Err(FetchError::Schema(
                "too much similar data names unknown schemas; open this record, or choose a format"
                    .to_owned(),
            )),
            None => Box::pin(loader.load(id)).await.inspect_err(|_| lock(failures).add(data.len())),
        };
        match schema {
            Ok(schema) => record_formats::decode(framed, &schema),
            Err(FetchError::NoRegistry) => record_formats::decode_as(data, ChosenFormat::Auto),
            Err(FetchError::Schema(cause) | FetchError::Registry(cause)) => {
                record_formats::undecoded(framed, format!("cannot load schema {id}: {cause}"))
            }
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
