//! Limits on schemas, which bound the memory, stack and CPU time that one request can use.

use std::fmt::{self, Display, Write};

/// The longest text of one schema, as given and as printed. Confluent Cloud accepts 1 MB.
pub const TEXT_BYTES_MAX: usize = 4 << 20;
/// The most references of a schema, including indirect ones.
pub const REFERENCES_MAX: usize = 1000;
/// The longest text of a schema and all its references together.
pub const TOTAL_BYTES_MAX: usize = 8 << 20;
/// The deepest nesting of JSON objects and arrays. An Avro record in an optional field takes four levels.
pub const JSON_DEPTH_MAX: usize = 400;
/// The deepest nesting of Protobuf messages, and of option values. `protoc` accepts 31 nested messages.
pub const PROTOBUF_DEPTH_MAX: usize = 64;
/// The deepest nesting of JSON in an Avro schema that is parsed leniently, for records.
pub const LENIENT_JSON_DEPTH_MAX: usize = 128;
/// The deepest nesting of Protobuf messages that are parsed leniently. A value cannot have more levels either.
pub const LENIENT_PROTOBUF_DEPTH_MAX: usize = 100;
/// The longest name with its namespace or package, and the longest URL in a `$ref` or `$id`.
pub const NAME_BYTES_MAX: usize = 2048;
/// The total length of the names that parsing qualifies. Each repeats its namespace, so the text does not bound it.
pub const QUALIFIED_BYTES_MAX: usize = 64 << 20;
/// The most subschemas of a JSON schema, including those that it uses from its references.
pub const SUBSCHEMAS_MAX: usize = 200_000;
/// The work of validating Avro defaults. A value may match several union branches, which multiplies it at each level.
pub const DEFAULT_STEPS_MAX: usize = 5_000_000;
/// The most incompatibilities that one check returns.
pub const INCOMPATIBILITIES_MAX: usize = 100;
/// The longest message, path or location of an error. They quote parts of the schema.
pub const MESSAGE_BYTES_MAX: usize = 1000;

/// Formats at most [`MESSAGE_BYTES_MAX`] bytes of `text`, and an ellipsis for the rest.
pub(crate) fn abbreviate(text: impl Display) -> String {
    struct Prefix(String);
    impl Write for Prefix {
        fn write_str(&mut self, part: &str) -> fmt::Result {
            let end = part.floor_char_boundary(MESSAGE_BYTES_MAX - self.0.len());
            self.0.push_str(&part[..end]);
            if end == part.len() { Ok(()) } else { Err(fmt::Error) }
        }
    }
    let mut prefix = Prefix(String::new());
    if write!(prefix, "{text}").is_err() {
        prefix.0.push_str("...");
    }
    prefix.0
}
