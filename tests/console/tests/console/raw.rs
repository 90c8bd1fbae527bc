//! HTTP requests with any headers, and the list of the API's routes.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use kastle_console_tests::{TIMEOUT, open};
use serde_json::Value;

pub const JSON: &str = "Content-Type: application/json";

#[derive(Debug)]
pub struct RawResponse {
    pub status: u16,
    pub head: String,
    pub body: Vec<u8>,
}

impl RawResponse {
    /// Returns the value of a header, or an empty string.
    pub fn header(&self, name: &str) -> &str {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value)
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Returns null if the body is not JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// Returns the status, followed by the error code if there is one.
    pub fn outcome(&self) -> String {
        let json = self.json();
        format!("{} {}", self.status, json["error"]["code"].as_str().unwrap_or_default())
            .trim_end()
            .to_owned()
    }
}

/// Sends `METHOD PATH`. The Host header is `address`, unless `headers` has one.
pub fn request(address: &str, line: &str, headers: &[&str], body: &str) -> Result<RawResponse> {
    // With HTTP/1.0, a streamed body is not chunked.
    let mut text = format!("{line} HTTP/1.0\r\nContent-Length: {}\r\n", body.len());
    if !headers.iter().any(|header| header.starts_with("Host:")) {
        text += &format!("Host: {address}\r\n");
    }
    text.extend(headers.iter().map(|header| format!("{header}\r\n")));
    let mut stream = connect(address)?;
    stream.write_all(format!("{text}\r\n{body}").as_bytes())?;
    let mut response = Vec::new();
    let result = stream.read_to_end(&mut response);
    let end = response.windows(4).position(|bytes| bytes == b"\r\n\r\n");
    // A server that rejects a request without reading its body may reset the connection after the response.
    let end = end.with_context(|| format!("no response to {line}: {result:?}"))?;
    let head = String::from_utf8(response[..end].to_vec())?;
    let status = head.split(' ').nth(1).context("the response has no status")?.parse()?;
    Ok(RawResponse { status, head, body: response[end + 4..].to_vec() })
}

pub fn connect(address: &str) -> Result<TcpStream> {
    let stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

pub fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns every route as `METHOD PATH`. A router cannot list its routes, so the paths come from the source, and
/// their methods from a node.
pub fn routes() -> Result<BTreeSet<String>> {
    let (mut routes, mut pending) = (BTreeSet::new(), vec![repository().join("crates/admin/console/src")]);
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(fs::read_dir(&path)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?);
            continue;
        }
        let source = fs::read_to_string(&path)?;
        for call in source.split(".route(").skip(1).filter(|_| source.contains("Router")) {
            let literal = call.trim_start().strip_prefix('"').and_then(|rest| rest.split('"').next());
            let route =
                literal.with_context(|| format!("a route in {} has no literal path", path.display()))?;
            let response = request(&open().http_address(1), &format!("OPTIONS {route}"), &[], "")?;
            assert_eq!(response.outcome(), "405 METHOD_NOT_ALLOWED", "{route}");
            let methods = response.header("allow").split(',').filter(|method| *method != "HEAD");
            routes.extend(methods.map(|method| format!("{method} {route}")));
        }
    }
    assert!(routes.contains("DELETE /api/v1/session"), "{routes:?}");
    Ok(routes)
}
