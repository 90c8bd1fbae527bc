//! A blocking client for the console's JSON API.

use std::io::{Read, Write};
use std::net::TcpStream;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::TIMEOUT;

/// A client of one node's console. Paths are relative to `/api/v1/`, unless they start with a slash.
#[derive(Clone, Debug)]
pub struct Api {
    address: String,
    /// The session cookie, as `NAME=VALUE`.
    pub cookie: Option<String>,
}

/// A complete response.
#[derive(Clone, Debug)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// The body.
    pub text: String,
    head: String,
}

impl Api {
    /// Returns a client without a session for the console at `HOST:PORT`.
    pub fn new(address: String) -> Self {
        Self { address, cookie: None }
    }

    /// Percent-encodes the value of a query parameter.
    pub fn encode(value: &str) -> String {
        let encode = |byte: u8| match byte.is_ascii_alphanumeric() {
            true => char::from(byte).to_string(),
            false => format!("%{byte:02X}"),
        };
        value.bytes().map(encode).collect()
    }

    /// Logs in.
    pub fn log_in(&mut self, user: &str, password: &str) -> Result<()> {
        let credentials = json!({ "method": "password", "user": user, "password": password });
        let response = self.send("POST", "session", Some(&credentials))?;
        response.ok()?;
        let cookie = response.header("set-cookie").context("the response sets no cookie")?;
        self.cookie = cookie.split(';').next().map(str::to_owned);
        Ok(())
    }

    /// Sends a GET request that must succeed, and returns the JSON.
    pub fn get(&self, path: &str) -> Result<Value> {
        self.send("GET", path, None)?.ok()
    }

    /// Sends a POST request that must succeed, and returns the JSON.
    pub fn post(&self, path: &str, body: &Value) -> Result<Value> {
        self.send("POST", path, Some(body))?.ok()
    }

    /// Sends a request, and returns the response whatever its status.
    pub fn send(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Response> {
        let prefix = if path.starts_with('/') { "" } else { "/api/v1/" };
        // With HTTP/1.0, a streamed body is not chunked, and ends when the connection does.
        let mut request = format!(
            "{method} {prefix}{path} HTTP/1.0\r\nHost: {}\r\nX-Requested-With: test\r\n",
            self.address
        );
        if let Some(cookie) = &self.cookie {
            request += &format!("Cookie: {cookie}\r\n");
        }
        request += &match body.map(Value::to_string) {
            Some(body) => {
                format!("Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len())
            }
            None => "\r\n".to_owned(),
        };
        let mut stream = TcpStream::connect(&self.address)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response).with_context(|| format!("no response to {method} {path}"))?;
        let (head, text) = response.split_once("\r\n\r\n").context("the response has no end of headers")?;
        let status = head.split(' ').nth(1).context("the response has no status")?.parse()?;
        Ok(Response { status, text: text.to_owned(), head: head.to_owned() })
    }
}

impl Response {
    /// Requires a successful status, and returns the JSON, or null for an empty body.
    pub fn ok(&self) -> Result<Value> {
        ensure!((200..300).contains(&self.status), "status {}: {}", self.status, self.text);
        if self.text.is_empty() { Ok(Value::Null) } else { self.json() }
    }

    /// Parses the body as JSON.
    pub fn json(&self) -> Result<Value> {
        serde_json::from_str(&self.text).with_context(|| format!("the body is not JSON: {}", self.text))
    }

    /// Parses the body as NDJSON.
    pub fn lines(&self) -> Result<Vec<Value>> {
        let lines = self.text.lines().filter(|line| !line.trim().is_empty());
        lines.map(|line| Ok(serde_json::from_str(line)?)).collect()
    }

    /// Returns the status and the error code, which is empty if the body has none.
    pub fn error(&self) -> (u16, String) {
        let body = self.json().unwrap_or_default();
        (self.status, body["error"]["code"].as_str().unwrap_or_default().to_owned())
    }

    /// Returns the first header with this name.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(':'));
        headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    }
}
