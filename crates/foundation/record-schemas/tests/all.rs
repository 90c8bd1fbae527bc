//! All integration tests of this package in one binary, so that it is linked once.

mod bounds;
mod golden;
