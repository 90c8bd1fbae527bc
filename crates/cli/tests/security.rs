//! Security properties of the binary's output: secrets stay out of it, client text stays text, and failures name their
//! cause.

mod diagnosis;
mod secrets;
mod untrusted_text;
