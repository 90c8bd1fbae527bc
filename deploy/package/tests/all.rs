//! All integration tests of this package in one binary, so that it is linked once.

mod installed;
mod postinst;
mod testcontainers;
