//! Opens thousands of connections that never authenticate, on every client listener of one node, and verifies
//! that it still serves other clients.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use needs::wait::{Wait, eventually, require};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::SecureCluster;

const CONNECTIONS: usize = 10_000;
/// File descriptors that this process needs for other purposes.
const RESERVED_FILES: u64 = 500;
/// Time limit for the node to respond or to close a connection.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The prefix sent on each listener: a TLS record header, a request size, or nothing. No more bytes follow.
const PREFIXES: [(u16, &[u8]); 3] = [
    (SecureCluster::SASL_SSL, &[22, 3, 1, 2, 0]),
    (SecureCluster::SASL_PLAINTEXT, &[0, 0, 0, 40]),
    (SecureCluster::SSL, &[]),
];

/// An ApiVersions v0 request without a client ID.
const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 255, 255];

/// Result of a run.
#[derive(Debug)]
pub struct UnauthenticatedOutcome {
    /// Number of connections that were opened.
    pub connections: usize,
    /// Growth of the node's resident memory per connection.
    pub bytes_each: u64,
}

/// Opens the connections, then authenticates a client and creates a topic on the same node.
pub fn run() -> Result<UnauthenticatedOutcome> {
    let cluster = SecureCluster::start()?;
    let node = &cluster.nodes[0];
    let (memory, files) = (node.resident_bytes()?, node.open_files()?);
    let count = files_max()?.min(CONNECTIONS);
    let mut connections = Vec::with_capacity(count);
    for (_, (listener, prefix)) in (0..count).zip(PREFIXES.iter().cycle()) {
        let mut connection = TcpStream::connect(("localhost", cluster.port(*listener)))?;
        // The node may already have closed it to admit newer connections.
        let _ = connection.write_all(prefix);
        connections.push(connection);
    }
    send_api_versions(cluster.port(SecureCluster::SASL_PLAINTEXT))?;
    let server = format!("localhost:{}", cluster.port(SecureCluster::SASL_SSL));
    cluster.admin_at(&server, &["topics", "create", "t", "--partitions", "3"])?;
    let grown = node.resident_bytes()?.saturating_sub(memory);
    check_wrong_protocol(&cluster)?;
    drop(connections);
    eventually(Wait::from(TIMEOUT).every_ms(10).fail_fast(), || {
        let open = node.open_files()?;
        let is_met = open <= files + 100;
        require(is_met, format!("{open} open file descriptors are close to the {files} from before"))
    })?;
    Ok(UnauthenticatedOutcome { connections: count, bytes_each: grown / u64::try_from(count)? })
}

/// Raises the file descriptor limit to its maximum, and returns how many connections this process can open.
fn files_max() -> Result<usize> {
    let hard = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: hard, maximum: hard })?;
    Ok(usize::try_from(hard.unwrap_or(u64::MAX).saturating_sub(RESERVED_FILES))?)
}

/// Sends ApiVersions, which needs no authentication.
fn send_api_versions(port: u16) -> Result<()> {
    let mut stream = TcpStream::connect(("localhost", port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(&API_VERSIONS)?;
    stream.read_exact(&mut [0; 4]).context("a new client is not served")
}

/// Verifies that plaintext on a TLS listener, or TLS on a plaintext one, closes the connection without
/// revealing anything.
fn check_wrong_protocol(cluster: &SecureCluster) -> Result<()> {
    let hello = [&[22, 3, 1, 0, 200, 1, 0, 0, 196, 3, 3][..], &[7; 194]].concat();
    for (listener, bytes) in [
        (SecureCluster::SASL_SSL, &API_VERSIONS[..]),
        (SecureCluster::SSL, &API_VERSIONS),
        (SecureCluster::SASL_PLAINTEXT, &hello),
    ] {
        let mut stream = TcpStream::connect(("localhost", cluster.port(listener)))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(bytes)?;
        let mut received = Vec::new();
        // A connection reset also counts as closed.
        let result = stream.read_to_end(&mut received);
        ensure!(result.as_ref().err().is_none_or(is_reset), "listener {listener}: {result:?}");
        // A TLS listener may send a 7-byte alert first.
        let is_alert = received.len() == 7 && received.first() == Some(&21);
        ensure!(received.is_empty() || is_alert, "listener {listener} responded with {received:?}");
    }
    Ok(())
}

fn is_reset(error: &std::io::Error) -> bool {
    error.kind() == std::io::ErrorKind::ConnectionReset
}
