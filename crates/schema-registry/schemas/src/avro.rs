//! Avro schemas. Parsing, canonical text and verdicts follow Java's Avro library, which most producers use.

mod compare;
mod model;
mod parse;
mod print;
mod validate;

pub use compare::compare;
pub use model::AvroSchema;
pub use parse::parse;
pub use print::{Form, print};
pub use validate::validate;
