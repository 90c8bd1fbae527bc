//! Downloads Kafka's jars, creates their class archives if Java is installed, and prints their directories.
//!
//! The arguments are Kafka versions, or `avro` for Java's Avro library. Without any, it fetches those that the test suite needs.

use std::path::Path;

use kastle_needs::jars::{REQUIRED, Release, fetch_avro};
use kastle_needs::runs;

fn main() -> anyhow::Result<()> {
    let has_java = runs(Path::new("java"), &["-version"]);
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let named = arguments.iter().filter(|name| *name != "avro").map(|version| Release::named(version));
    let named = named.collect::<anyhow::Result<Vec<_>>>()?;
    if arguments.is_empty() || named.len() < arguments.len() {
        println!("{}", fetch_avro()?.display());
    }
    for release in if arguments.is_empty() { REQUIRED.to_vec() } else { named } {
        println!("{}", release.fetch()?.display());
        if has_java {
            release.create_class_archive()?;
        }
    }
    Ok(())
}
