//! SCRAM users: the cost of authentication, and the memory of many users.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use auth::sasl::{ITERATIONS_MIN, Scram};
use client::users::{self, ScramCredential};
use needs::wait::block_on;

use crate::load::churn::{self, ChurnResult};
use crate::report::Measurement;
use crate::scenario::memory::resident;
use crate::scenario::{Scale, warm_up};
use crate::server::{BenchCluster, ClientListener, PASSWORD, USER};

const USERS: u64 = 10_000;
const USERS_PER_REQUEST: usize = 500;
const SALT: &[u8] = b"sixteen bytes of";
/// Time limit for a new user to become usable. Kafka acknowledges it before its brokers have it.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// Reports only the server's CPU time. The rate would be dominated by the client, which hashes the password.
pub fn authenticate(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let port = add_client_user(cluster, ClientListener::Sasl)?;
    let run_clients = |cluster: &BenchCluster<'_>, duration| {
        churn::drive(cluster, duration, || cluster.dial(port).map(drop))
    };
    warm_up::until_steady(cluster, scale, |cluster, window| Ok(run_clients(cluster, window)?.per_second))?;
    let ChurnResult { cpu_micros, .. } = run_clients(cluster, scale.min_duration())?;
    Ok(vec![Measurement::new("CPU µs per authentication", cpu_micros)])
}

/// Creates the user of the load, and waits until it can authenticate. Returns the port of `listener`.
pub fn add_client_user(cluster: &BenchCluster<'_>, listener: ClientListener) -> Result<u16> {
    add(cluster, &[USER.to_owned()])?;
    let port = cluster.listener_port(cluster.nodes[0].port, listener)?;
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;
    while let Err(error) = cluster.dial(port) {
        ensure!(Instant::now() < deadline, "cannot authenticate after {PROPAGATION_TIMEOUT:?}: {error:#}");
        std::thread::sleep(RETRY_BACKOFF);
    }
    Ok(port)
}

pub fn many(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let names: Vec<String> = (0..scale.scaled(USERS)).map(|number| format!("user-{number}")).collect();
    names.chunks(USERS_PER_REQUEST).try_for_each(|names| add(cluster, names))?;
    Ok(vec![resident(cluster)?])
}

/// Creates users with the same password and salt, so that it is hashed only once.
fn add(cluster: &BenchCluster<'_>, names: &[String]) -> Result<()> {
    let salted = Scram::Sha256.salted_password(PASSWORD.as_bytes(), SALT, ITERATIONS_MIN);
    let credential = |name: &String| ScramCredential {
        user: name.clone(),
        scram: Scram::Sha256,
        iterations: ITERATIONS_MIN,
        salt: SALT.to_vec(),
        salted_password: salted.clone(),
    };
    let credentials: Vec<_> = names.iter().map(credential).collect();
    block_on(users::set_credentials(&mut cluster.client()?, &credentials))?.all()?;
    Ok(())
}
