//! All integration tests of this package in one binary, so that it is linked once.

mod documentation;
mod node;
mod secured;
mod security;
mod values;
mod verdicts;
