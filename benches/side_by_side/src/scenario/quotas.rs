//! The cost of a quota that throttles no client, for pipelined requests of one record.

use anyhow::{Context, Result};
use client::quotas::{self, QuotaChange};
use needs::wait::block_on;

use crate::report::Measurement;
use crate::scenario::workload::{ProduceWorkload, WorkloadTopic};
use crate::scenario::{Scale, Scenario};
use crate::server::BenchCluster;

/// A produce quota that no client reaches, in bytes per second.
const BYTE_RATE: f64 = 1e11;

/// Returns a scenario with a quota for another user, and one with a default quota.
pub fn scenarios() -> Vec<Scenario> {
    let scenario = |name, description, user| {
        Scenario::shared(name, description, 1, move |cluster, scale| run(cluster, scale, user))
    };
    vec![
        scenario(
            "quota-unused",
            "produce-1 with and without a quota for a user who never connects",
            Some("absent"),
        ),
        scenario("quota-default", "the same with a default quota, which applies but is never reached", None),
    ]
}

fn run(cluster: &mut BenchCluster<'_>, scale: &Scale, user: Option<&str>) -> Result<Vec<Measurement>> {
    let topic = WorkloadTopic::create(cluster, "work", ProduceWorkload::SINGLE, scale)?;
    let [without, with] =
        topic.alternate(cluster, scale, |cluster, _, is_on| set_quota(cluster, user, is_on))?;
    Ok(vec![
        Measurement::new("requests/s without", without.requests_per_second()),
        Measurement::new("requests/s with the quota", with.requests_per_second()),
        Measurement::note(
            "throughput with / without",
            with.requests_per_second() / without.requests_per_second(),
        ),
        Measurement::note(
            "CPU per request with / without",
            with.cpu_micros_per_request() / without.cpu_micros_per_request(),
        ),
    ])
}

/// Sets or removes the quota of a user, or the default quota of users, and waits until the node has the change.
fn set_quota(cluster: &BenchCluster<'_>, user: Option<&str>, is_on: bool) -> Result<()> {
    let change = QuotaChange {
        entity: [(quotas::USER.to_owned(), user.map(str::to_owned))].into(),
        limits: vec![("producer_byte_rate".to_owned(), is_on.then_some(BYTE_RATE))],
    };
    let mut client = cluster.client()?;
    block_on(quotas::alter(&mut client, std::slice::from_ref(&change), false, "change the quota"))?
        .single()?;
    block_on(quotas::await_applied(&mut client, &change))
        .map(drop)
        .context("the node did not apply the quota")
}
