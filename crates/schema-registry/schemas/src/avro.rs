//! Avro schemas. Parsing, canonical text and verdicts follow Java's Avro library, which most producers use.

mod compare;
mod model;
mod parse;
mod print;
mod validate;

pub(crate) use compare::compare;
pub use model::{AvroSchema, Body, Definition, Field, Repeated, Type};
pub(crate) use parse::parse;
pub use parse::parse_lenient;
pub(crate) use print::{Form, print};
pub(crate) use validate::validate;
