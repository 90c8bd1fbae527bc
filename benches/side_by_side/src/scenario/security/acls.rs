//! The effect of the number of ACLs on requests.
//!
//! The producer is allowed by one ACL among those of 10,000 other users, half of which are prefixed. The
//! baseline has no ACLs, which allows everyone.

use anyhow::{Result, bail, ensure};
use wire::messages::create_acls_request::AclCreation;
use wire::messages::{CreateAclsRequest, ResponseKind, text};

use crate::report::Measurement;
use crate::scenario::workload::{ProduceWorkload, WorkloadTopic};
use crate::scenario::{Scale, latency};
use crate::server::BenchCluster;

const TOPIC: &str = "work";
const ACLS: u64 = 10_000;
const ACLS_PER_REQUEST: usize = 500;
const VERSION: i16 = 3;
const REQUESTS: u64 = 200_000;

// Kafka's wire values.
const RESOURCE_TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const OPERATION_ALL: i8 = 2;
const ALLOW: i8 = 3;

pub fn run(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let without = measure(cluster, scale)?;
    let acls: Vec<AclCreation> = (0..ACLS).map(other_users_acl).collect();
    acls.chunks(ACLS_PER_REQUEST).try_for_each(|chunk| add(cluster, chunk))?;
    add(cluster, &[acl("User:ANONYMOUS", TOPIC, LITERAL)])?;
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

struct AclResults {
    per_second: f64,
    cpu_micros: f64,
    p99_ms: f64,
}

fn measure(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<AclResults> {
    let mut topic = WorkloadTopic::create(cluster, TOPIC, ProduceWorkload::SINGLE, scale)?;
    topic.warm_up(cluster, scale)?;
    let totals = topic.measure(cluster, scale.bounds(REQUESTS))?;
    let paced = latency::end_to_end(cluster, &topic, 2 * scale.min_duration(), scale)?;
    topic.delete(cluster)?;
    Ok(AclResults {
        per_second: totals.requests_per_second(),
        cpu_micros: totals.cpu_micros_per_request(),
        p99_ms: paced.latencies.percentile_ms(0.99),
    })
}

fn other_users_acl(number: u64) -> AclCreation {
    let pattern = if number.is_multiple_of(2) { LITERAL } else { PREFIXED };
    acl(&format!("User:user-{number}"), &format!("orders-{number}"), pattern)
}

fn acl(principal: &str, name: &str, pattern: i8) -> AclCreation {
    AclCreation::default()
        .with_resource_type(RESOURCE_TOPIC)
        .with_resource_name(text(name))
        .with_resource_pattern_type(pattern)
        .with_principal(text(principal))
        .with_host(text("*"))
        .with_operation(OPERATION_ALL)
        .with_permission_type(ALLOW)
}

fn add(cluster: &BenchCluster<'_>, acls: &[AclCreation]) -> Result<()> {
    let request = CreateAclsRequest::default().with_creations(acls.to_vec());
    let ResponseKind::CreateAcls(response) = cluster.client()?.call(VERSION, request)? else {
        bail!("unexpected response to CreateAcls");
    };
    let failed = response.results.iter().find(|result| result.error_code != 0);
    ensure!(failed.is_none(), "cannot create an ACL: {failed:?}");
    Ok(())
}
