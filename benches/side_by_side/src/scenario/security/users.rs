//! SCRAM users: the cost of authentication, and the memory of many users.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use auth::sasl::{Client as Login, ClientCredentials, ITERATIONS_MIN, Scram};
use client::users::{self, ScramCredential};
use model::Mechanism;
use needs::wait::block_on;
use wire::messages::{ResponseKind, SaslAuthenticateRequest, SaslHandshakeRequest, text};

use crate::load::churn::{self, ChurnResult};
use crate::load::raw::RawConnection;
use crate::report::Measurement;
use crate::scenario::memory::resident;
use crate::scenario::{Scale, warm_up};
use crate::server::BenchCluster;

const USERS: u64 = 10_000;
const USERS_PER_REQUEST: usize = 500;
const NAME: &str = "alice";
const PASSWORD: &str = "alice-secret";
const SALT: &[u8] = b"sixteen bytes of";
/// Time limit for a new user to become usable. Kafka acknowledges it before its brokers have it.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_millis(20);
const HANDSHAKE: i16 = 1;
const AUTHENTICATE: i16 = 2;

/// Reports only the server's CPU time. The rate would be dominated by the client, which hashes the password.
pub fn authenticate(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    add(cluster, &[NAME.to_owned()])?;
    let port = cluster.node(1)?.secure_ports.sasl;
    let nonces = AtomicU64::new(0);
    let authenticate_once =
        || authenticate_once(port, format!("nonce{}", nonces.fetch_add(1, Ordering::Relaxed)));
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;
    while let Err(error) = authenticate_once() {
        ensure!(Instant::now() < deadline, "cannot authenticate after {PROPAGATION_TIMEOUT:?}: {error:#}");
        std::thread::sleep(RETRY_BACKOFF);
    }
    warm_up::until_steady(cluster, scale, |cluster, window| {
        Ok(churn::drive(cluster, window, authenticate_once)?.per_second)
    })?;
    let ChurnResult { cpu_micros, .. } = churn::drive(cluster, scale.min_duration(), authenticate_once)?;
    Ok(vec![Measurement::new("CPU µs per authentication", cpu_micros)])
}

fn authenticate_once(port: u16, nonce: String) -> Result<()> {
    let mechanism = Mechanism::ScramSha256;
    let credentials = ClientCredentials {
        mechanism,
        user: NAME.to_owned(),
        password: PASSWORD.to_owned(),
        by_token: false,
    };
    let mut login = Login::new(&credentials, nonce);
    let mut client = RawConnection::connect(port)?;
    client.call(HANDSHAKE, SaslHandshakeRequest::default().with_mechanism(text(mechanism.name())))?;
    let mut challenge = Vec::new();
    while let Some(message) = login.step(&challenge)? {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        let ResponseKind::SaslAuthenticate(response) = client.call(AUTHENTICATE, request)? else {
            bail!("unexpected response to SaslAuthenticate");
        };
        ensure!(response.error_code == 0, "authentication failed: {:?}", response.error_message);
        challenge = response.auth_bytes.to_vec();
    }
    Ok(())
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
