//! Setup and administration with the typed client. The load does not use it.

use anyhow::{Result, ensure};
use client::ClusterClient;
use client::coordinator::Coordinator;
use client::offsets::{self, LATEST, NamedPartition};
use needs::wait::{Wait, block_on, eventually, unmet};

use crate::load::raw::TIMEOUT;

const COORDINATOR: Wait = Wait::secs(240).every_ms(20).fail_fast();

/// Returns a client that prefers the node at `port`. It connects with its first request.
pub fn client_for(port: u16) -> Result<ClusterClient> {
    Ok(ClusterClient::new(&format!("127.0.0.1:{port}"), &Default::default())?.with_request_timeout(TIMEOUT))
}

/// Waits until a group or a transactional ID has a coordinator, which implies that its internal topic exists.
pub fn await_coordinator(port: u16, kind: Coordinator, key: &str) -> Result<()> {
    let mut client = client_for(port)?;
    eventually(COORDINATOR, || {
        let found = block_on(kind.find(&mut client, key))?;
        found.map(drop).map_err(|code| unmet(format!("{key} has a coordinator: {}", code.name())))
    })
}

/// Returns the sum of the end offsets of a topic's first `partitions`, once their leaders serve them.
pub fn total_end_offset(client: &mut ClusterClient, name: &str, partitions: i32) -> Result<i64> {
    let all = (0..partitions).map(|index| NamedPartition::new(name, index));
    let ends = block_on(offsets::list(client, all, LATEST, false))?;
    ensure!(ends.len() == usize::try_from(partitions)?, "{name} has only {} partitions", ends.len());
    Ok(ends.values().sum())
}
