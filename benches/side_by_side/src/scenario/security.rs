//! The cost of security features: TLS, SASL authentication, ACLs, many users, and a production setup.

mod acls;
mod production;
mod tls;
mod users;

use anyhow::Result;
use records::codec::Codec;

use crate::report::Measurement;
use crate::scenario::{Scale, Scenario};
use crate::server::{BenchCluster, ClusterProfile};

/// Returns all security scenarios, on one node.
pub fn scenarios() -> Vec<Scenario> {
    let scenario = |name, description, run: fn(&mut BenchCluster<'_>, &Scale) -> Result<Vec<Measurement>>| {
        Scenario { profile: ClusterProfile::Secure, ..Scenario::shared(name, description, 1, run) }
    };
    let production = |name, description, codec| Scenario {
        profile: ClusterProfile::Secure,
        ..Scenario::exclusive(name, description, 1, move |cluster, scale| {
            production::with_setup(cluster, scale, codec)
        })
    };
    vec![
        scenario("tls-produce-64k", "produce-64k with TLS", tls::produce_batches),
        scenario(
            "tls-ratio",
            "produce-64k and produce-1: throughput per CPU-second with TLS and without",
            tls::ratio,
        ),
        scenario("tls-fetch", "fetch-hot with TLS", tls::fetch_hot),
        scenario("tls-connect", "new TLS connections that send one request", tls::connect),
        scenario("scram-login", "new connections that authenticate with SCRAM-SHA-256", users::authenticate),
        // The ACLs remain, so this is the last scenario on its cluster.
        scenario("acls-10000", "produce-1 and end-to-end latency, with no ACLs and with 10,000", acls::run),
        Scenario {
            is_exclusive: true,
            ..scenario("users-10000", "resident memory with 10,000 SCRAM users", users::many)
        },
        production(
            "production",
            "12 partitions, 100-record batches: TLS, SCRAM, 10,000 ACLs, idempotence, lz4, audit log, scrapes",
            Codec::Lz4,
        ),
        production("production-zstd", "the same with zstd", Codec::Zstd),
        Scenario::exclusive(
            "production-off",
            "the same records with none of that",
            1,
            production::without_setup,
        ),
    ]
}
