//! Limits on schemas, which bound the memory, stack and CPU time that one request can use.

/// The longest text of one schema. Confluent Cloud accepts 1 MB, and a self-managed registry accepts what fits in a
/// record of `_schemas`.
pub const TEXT_BYTES_MAX: usize = 8 << 20;
/// The most references of a schema, including indirect ones.
pub const REFERENCES_MAX: usize = 1000;
/// The longest text of a schema and all its references together.
pub const TOTAL_BYTES_MAX: usize = 16 << 20;
