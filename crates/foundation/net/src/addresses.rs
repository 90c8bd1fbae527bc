//! Tries the addresses of a host name until one works.
//!
//! An address may refuse connections, drop packets, or accept a connection and then close it or never respond. So an
//! attempt lasts until the server has responded. The next one starts when an attempt fails or is slow, and slow ones
//! continue, as in Happy Eyeballs (RFC 8305).
//!
//! Invariant: the result is `ConnectionRefused` only if every address refused, because callers conclude from it that
//! the process is dead.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::network::{Network, Stream};

/// The head start of a connection attempt over the next one, as RFC 8305 recommends.
pub const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Starts `attempts` in order, each when another has failed or `delay` has passed. Returns the first success, or all
/// errors in the order of the attempts.
pub async fn first_success<T, E>(
    attempts: Vec<impl Future<Output = Result<T, E>>>,
    delay: Duration,
) -> Result<T, Vec<E>> {
    let (mut waiting, mut running) = (attempts.into_iter().enumerate(), FuturesUnordered::new());
    let mut errors = Vec::new();
    loop {
        if let Some((index, attempt)) = waiting.next() {
            running.push(numbered(index, attempt));
        }
        let ended = match waiting.len() {
            0 => Ok(running.next().await),
            _ => tokio::time::timeout(delay, running.next()).await,
        };
        match ended {
            Ok(Some((_, Ok(success)))) => return Ok(success),
            Ok(Some((index, Err(error)))) => errors.push((index, error)),
            Ok(None) => break,
            Err(_) => {}
        }
    }
    errors.sort_by_key(|(index, _)| *index);
    Err(errors.into_iter().map(|(_, error)| error).collect())
}

async fn numbered<F: Future>(index: usize, attempt: F) -> (usize, F::Output) {
    (index, attempt.await)
}

/// Runs `exchange` on a new connection to `host`. If it fails or takes longer than `delay`, it also runs with the
/// next address.
pub(crate) async fn exchange_with_any<T, F: Future<Output = io::Result<T>>>(
    network: &dyn Network,
    host: &str,
    port: u16,
    delay: Duration,
    exchange: impl Fn(Box<dyn Stream>) -> F,
) -> io::Result<T> {
    let (addresses, exchange) = (network.resolve(host, port).await?, &exchange);
    if addresses.is_empty() {
        return exchange(network.connect(host, port).await?).await;
    }
    let mut attempts = Vec::new();
    for first in 0..addresses.len() {
        let connecting = connect_any(network, host, &addresses[first..]);
        attempts.push(async move { exchange(connecting.await?).await });
    }
    first_success(attempts, delay).await.map_err(combine_errors)
}

/// Returns the connection that is ready first, among those to `addresses` of `host`.
pub(crate) async fn connect_any(
    network: &dyn Network,
    host: &str,
    addresses: &[SocketAddr],
) -> io::Result<Box<dyn Stream>> {
    let attempts = addresses.iter().map(|address| network.connect_at(host, *address)).collect();
    first_success(attempts, ATTEMPT_DELAY).await.map_err(combine_errors)
}

/// Returns the error that stands for those of all addresses: the first that is not a refusal.
pub(crate) fn combine_errors(errors: Vec<io::Error>) -> io::Error {
    let rank = |error: &io::Error| match error.kind() {
        io::ErrorKind::ConnectionRefused => 2,
        // This machine lacks a route or the address family, which says nothing about the server.
        io::ErrorKind::NetworkUnreachable | io::ErrorKind::AddrNotAvailable => 1,
        _ => 0,
    };
    errors.into_iter().min_by_key(rank).unwrap_or_else(no_address)
}

pub(crate) fn no_address() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "the name has no address")
}

/// Removes duplicates and alternates between IPv4 and IPv6, so that a broken family costs one delay.
pub(crate) fn interleave(resolved: impl Iterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    let mut ranked: Vec<(usize, SocketAddr)> = Vec::new();
    for address in resolved {
        if ranked.iter().all(|(_, known)| *known != address) {
            let rank = ranked.iter().filter(|(_, known)| known.is_ipv4() == address.is_ipv4()).count();
            ranked.push((rank, address));
        }
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, address)| address).collect()
}

#[cfg(test)]
mod tests;
