//! One program holds them all: while one test runs its seeds one after the other, another one has the second core.

mod inside;
mod kinds;
mod mutants;
mod regions;
mod replay;
mod seeds;
mod silence;
mod workload;
