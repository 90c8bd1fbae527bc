//! Elects one active instance with a Kubernetes Lease.
//!
//! A Deployment with one replica can run two pods, for example while a Kubernetes node is unreachable. An instance
//! takes the Lease once it has seen no renewal for [`DURATION`], by its own clock. The holder stops earlier.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::core::DynamicObject;
use serde_json::json;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::error::Error;
use crate::objects::{LEASE, Objects};

const DURATION: Duration = Duration::from_secs(30);
/// The holder stops if it cannot renew for this long.
const RENEW_DEADLINE: Duration = Duration::from_secs(25);
const RENEW_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The Lease of the instances that watch the same namespaces.
pub struct Lease {
    objects: Objects,
    name: String,
    identity: String,
}

impl Lease {
    /// Prepares the Lease in `namespace` for an operator that watches `watched`.
    pub fn new(client: &kube::Client, namespace: &str, watched: &[String]) -> Self {
        let name = format!("kastle-operator-{}", model::hex(&Sha256::digest(watched.join(","))[..4]));
        // A container that restarts has the same identity, and continues without waiting.
        let identity = format!("{}-{}", std::env::var("HOSTNAME").unwrap_or_default(), std::process::id());
        Self { objects: Objects::new(client, namespace), name, identity }
    }

    /// Waits until this instance holds the Lease.
    pub async fn acquire(&self) {
        let mut seen = (None, Instant::now());
        let mut logged = String::new();
        loop {
            let obstacle = match self.try_acquire(&mut seen).await {
                Ok(None) => return,
                Ok(Some(holder)) => format!("{holder} holds it"),
                Err(error) => error.to_string(),
            };
            if obstacle != logged {
                tracing::info!(lease = self.name, "waiting for the Lease: {obstacle}");
                logged = obstacle;
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Renews the Lease, and returns the reason when it is lost.
    pub async fn hold(&self) -> String {
        let (mut renewed, mut pause) = (Instant::now(), RENEW_INTERVAL);
        loop {
            sleep(pause).await;
            let started = Instant::now();
            match timeout_at(renewed + RENEW_DEADLINE, self.write_if_held(&self.identity)).await {
                Ok(Ok(true)) => (renewed, pause) = (started, RENEW_INTERVAL),
                Ok(Ok(false)) => {
                    return format!("another instance has taken the Lease {}; stopping", self.name);
                }
                Ok(Err(error)) if renewed.elapsed() < RENEW_DEADLINE => {
                    tracing::warn!("{error}");
                    pause = RETRY_INTERVAL;
                }
                _ => return format!("cannot renew the Lease {}; stopping for another instance", self.name),
            }
        }
    }

    /// Lets the next instance start at once.
    pub async fn release(&self) {
        if let Ok(Err(error)) = timeout(RENEW_INTERVAL, self.write_if_held("")).await {
            tracing::warn!("{error}");
        }
    }

    /// Returns the other holder, or `None` after taking the Lease.
    async fn try_acquire(&self, seen: &mut (Option<String>, Instant)) -> Result<Option<String>, Error> {
        let version = match self.objects.get(LEASE, &self.name).await? {
            None => None,
            Some(lease) => {
                if seen.0 != lease.metadata.resource_version {
                    *seen = (lease.metadata.resource_version.clone(), Instant::now());
                }
                if !["", &self.identity].contains(&holder(&lease)) && seen.1.elapsed() < DURATION {
                    return Ok(Some(holder(&lease).to_owned()));
                }
                lease.metadata.resource_version
            }
        };
        self.write(version, &self.identity).await.map(|()| None)
    }

    async fn write_if_held(&self, new_holder: &str) -> Result<bool, Error> {
        match self.objects.get(LEASE, &self.name).await? {
            Some(lease) if holder(&lease) == self.identity => {
                self.write(lease.metadata.resource_version, new_holder).await.map(|()| true)
            }
            _ => Ok(false),
        }
    }

    async fn write(&self, version: Option<String>, new_holder: &str) -> Result<(), Error> {
        let mut lease = DynamicObject::new(&self.name, &LEASE.resource()).data(json!({"spec": {
            "holderIdentity": new_holder,
            "leaseDurationSeconds": DURATION.as_secs(),
            "renewTime": MicroTime(Timestamp::now()),
        }}));
        lease.metadata.resource_version = version;
        self.objects.store(LEASE, &lease).await.map(drop)
    }
}

fn holder(lease: &DynamicObject) -> &str {
    lease.data["spec"]["holderIdentity"].as_str().unwrap_or_default()
}
