//! All integration tests of this package in one binary, so that it is linked once.

mod generated;
mod private_tags;
