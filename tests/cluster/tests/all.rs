//! One program holds them all: while one test waits for its nodes, another one works.

mod monitoring;
mod short;
