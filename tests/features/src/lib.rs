//! One set of third-party features for all tests. The crate has no code: see its manifest.
//!
//! Cargo resolves features for the packages that a command selects, and compiles a crate again for each set. Every
//! package has this crate as a dev-dependency, so `cargo test -p NAME` and `cargo test --workspace` share their build.
//! `tests/tidy/tests/builds.rs` reports a feature that is missing here.
