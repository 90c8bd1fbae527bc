//! A minimal HTTP client for a node's metrics and health checks.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::node::Node;

/// Read timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns `HOST:PORT` of a node's HTTP listener, from its log.
pub fn http_address(node: &Node) -> Result<String> {
    let log = node.log();
    let line = log.lines().rfind(|line| line.contains("metrics and health checks: "));
    let address = line.and_then(|line| line.split("://").nth(1)).context("the log has no HTTP address")?;
    Ok(address.trim_end_matches('/').to_owned())
}

/// Sends a GET request and returns the status and the body.
pub fn get(address: &str, path: &str) -> Result<(u16, String)> {
    get_with_headers(address, path, "")
}

/// Like [`get`], with further header lines, each of which ends in CRLF.
pub(crate) fn get_with_headers(address: &str, path: &str, headers: &str) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\n{headers}Connection: close\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").context("the response has no end of headers")?;
    let status = head.split(' ').nth(1).context("the response has no status")?.parse()?;
    Ok((status, body.to_owned()))
}
