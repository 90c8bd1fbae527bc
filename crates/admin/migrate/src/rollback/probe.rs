//! Looks for Kastle nodes that still run on other machines, at the addresses that they registered.
//!
//! The probe is an ApiVersions request, which needs no authentication. A listener with TLS is only connected to.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use metadata::{Endpoint, Image};
use zookeeper::Finding;

/// A machine that is switched off must not delay the rollback for long.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The number of probes that run in parallel.
const THREADS_MAX: usize = 64;
/// ApiVersions version 0 with its length, the correlation ID 7 and no client ID.
const REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 255, 255];
/// A response lists about a hundred APIs of 6 bytes each.
const RESPONSE_BYTES_MAX: u32 = 64 << 10;
/// The key of the Vote API, which Kafka's controllers have and Kastle's do not.
const VOTE: [u8; 2] = [0, 52];
/// The security protocols without TLS: `PLAINTEXT` and `SASL_PLAINTEXT`.
const WITHOUT_TLS: [i16; 2] = [0, 2];

/// A listener of a node on another machine.
#[derive(Clone, Debug)]
pub(super) struct RemoteListener {
    node: i32,
    endpoint: Endpoint,
}

/// Returns one listener for each node that `is_remote` selects. A Kafka broker responds like a Kastle broker, so set
/// `with_brokers` only if none can be running.
pub(super) fn listeners(
    image: &Image,
    with_brokers: bool,
    is_remote: impl Fn(i32) -> bool,
) -> Vec<RemoteListener> {
    let controllers = image.controllers().map(|it| (it.id, &it.listeners));
    let brokers = image.brokers().filter(|it| with_brokers && image.controller(it.id).is_none());
    let nodes =
        controllers.chain(brokers.map(|it| (it.id, &it.listeners))).filter(|(id, _)| is_remote(id.get()));
    let listener = |(id, endpoints): (model::NodeId, &Vec<Endpoint>)| {
        let named = endpoints.iter().filter(|endpoint| !endpoint.host.is_empty());
        let endpoint = named.min_by_key(|endpoint| !WITHOUT_TLS.contains(&endpoint.security_protocol))?;
        Some(RemoteListener { node: id.get(), endpoint: endpoint.clone() })
    };
    nodes.filter_map(listener).collect()
}

/// Probes the listeners, and reports those that accept a connection.
pub(super) fn probe_all(listeners: &[RemoteListener]) -> Vec<Finding> {
    let probe_chunk = |chunk: &[RemoteListener]| {
        std::thread::scope(|scope| {
            let threads: Vec<_> = chunk.iter().map(|listener| scope.spawn(|| probe(listener))).collect();
            threads
                .into_iter()
                .filter_map(|thread| thread.join().expect("a probe does not panic"))
                .collect::<Vec<_>>()
        })
    };
    listeners.chunks(THREADS_MAX).flat_map(probe_chunk).collect()
}

fn probe(RemoteListener { node, endpoint }: &RemoteListener) -> Option<Finding> {
    let Endpoint { host, port, security_protocol, .. } = endpoint;
    let addresses = (host.as_str(), *port).to_socket_addrs().ok()?;
    let mut streams =
        addresses.filter_map(|address| TcpStream::connect_timeout(&address, TIMEOUT).ok()).peekable();
    streams.peek()?;
    let subject = format!("node {node}");
    let first_response = || streams.find_map(|mut stream| has_vote_api(&mut stream).ok());
    match WITHOUT_TLS.contains(security_protocol).then(first_response).flatten() {
        Some(true) => None,
        Some(false) => Some(Finding::blocker(
            subject,
            format!("Kastle is still running at {host}:{port}"),
            "stop it first",
        )),
        // It may be a proxy or a load balancer.
        _ => Some(Finding::warning(
            subject,
            format!("{host}:{port} accepts connections"),
            "make sure that Kastle is not running there before you start Kafka",
        )),
    }
}

fn has_vote_api(stream: &mut TcpStream) -> io::Result<bool> {
    /// The correlation ID, the error code and the number of APIs.
    const HEAD_BYTES: usize = 10;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(&REQUEST)?;
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut body = vec![0; u32::from_be_bytes(length).min(RESPONSE_BYTES_MAX) as usize];
    stream.read_exact(&mut body)?;
    if body.len() <= HEAD_BYTES || !body.starts_with(&[0, 0, 0, 7, 0, 0]) {
        return Err(io::ErrorKind::InvalidData.into());
    }
    Ok(body[HEAD_BYTES..].chunks(6).any(|api| api.starts_with(&VOTE)))
}
