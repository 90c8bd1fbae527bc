//! JSON schemas of the drafts 4, 6, 7, 2019-09 and 2020-12.
//!
//! A reader is compatible if it accepts every value that the writer accepts. The check proves that keyword by keyword,
//! so it rejects some rewrites that are in fact compatible. It is more permissive where Confluent's registry is:
//! `oneOf` counts as `anyOf`, `format` is an annotation, and `objects` has exceptions for `required`.

mod compare;
mod compile;
mod conditionals;
mod draft;
mod keywords;
mod model;
mod objects;
mod pair;
mod resolve;
mod validate;

pub use compare::compare;
pub use compile::parse;
pub use model::JsonSchema;
pub use validate::validate;
