//! The effect of the number of ACLs on requests.
//!
//! The producer is allowed by one ACL among those of 10,000 other users, half of which are prefixed. The
//! baseline has no ACLs, which allows everyone.

use anyhow::Result;
use model::Uuid;
use needs::wait::block_on;
use record_schemas::metadata::AccessControlEntryRecord;

use crate::report::Measurement;
use crate::scenario::workload::{ProduceWorkload, WorkloadTopic};
use crate::scenario::{Scale, latency};
use crate::server::{BenchCluster, USER};

const TOPIC: &str = "work";
const ACLS: u64 = 10_000;
const REQUESTS: u64 = 200_000;

// Kafka's wire values.
const RESOURCE_TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const OPERATION_ALL: i8 = 2;
const ALLOW: i8 = 3;

pub fn run(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let without = measure(cluster, scale)?;
    create(cluster, TOPIC)?;
    let with = measure(cluster, scale)?;
    Ok(vec![
        Measurement::new("requests/s with none", without.per_second),
        Measurement::new("requests/s with 10,000", with.per_second),
        Measurement::new("CPU µs per request with none", without.cpu_micros),
        Measurement::new("CPU µs per request with 10,000", with.cpu_micros),
        Measurement::new("p99 ms with none", without.p99_ms),
        Measurement::new("p99 ms with 10,000", with.p99_ms),
    ])
}

/// Creates the ACLs of the other users, and allows the users of the load to access `topic`.
pub fn create(cluster: &BenchCluster<'_>, topic: &str) -> Result<()> {
    let own = ["ANONYMOUS", USER].map(|user| acl(&format!("User:{user}"), topic, LITERAL));
    let acls: Vec<_> = own.into_iter().chain((0..ACLS).map(other_users_acl)).collect();
    block_on(client::acls::create(&mut cluster.client()?, &acls))?.all()?;
    Ok(())
}

struct AclResults {
    per_second: f64,
    cpu_micros: f64,
    p99_ms: f64,
}

fn measure(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<AclResults> {
    let mut topic = WorkloadTopic::create(cluster, TOPIC, ProduceWorkload::SINGLE, scale)?;
    topic.warm_up(cluster, scale)?;
    let totals = topic.measure(cluster, scale.bounds(REQUESTS))?;
    let paced = latency::end_to_end(cluster, &topic, latency::ONE_CONSUMER, 2 * scale.min_duration(), scale)?;
    topic.delete(cluster)?;
    Ok(AclResults {
        per_second: totals.requests_per_second(),
        cpu_micros: totals.cpu_micros_per_request(),
        p99_ms: paced.latencies.percentile_ms(0.99),
    })
}

fn other_users_acl(number: u64) -> AccessControlEntryRecord {
    let pattern = if number.is_multiple_of(2) { LITERAL } else { PREFIXED };
    acl(&format!("User:user-{number}"), &format!("orders-{number}"), pattern)
}

fn acl(principal: &str, name: &str, pattern: i8) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        id: Uuid::ZERO,
        resource_type: RESOURCE_TOPIC,
        resource_name: name.to_owned(),
        pattern_type: pattern,
        principal: principal.to_owned(),
        host: "*".to_owned(),
        operation: OPERATION_ALL,
        permission_type: ALLOW,
    }
}
