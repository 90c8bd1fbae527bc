//! A persistent HTTP connection to a broker's schema registry, for requests that are already encoded.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use anyhow::{Result, ensure};
use kastle_cluster::Node;
use needs::wait::{Wait, eventually};

const REGISTRY_PORT_OFFSET: u16 = 3;

pub fn request(method: &str, path: &str, body: &str) -> Vec<u8> {
    let headers = "Host: 127.0.0.1\r\nContent-Type: application/vnd.schemaregistry.v1+json";
    format!("{method} {path} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
        .into_bytes()
}

pub fn get_by_id(id: usize) -> Vec<u8> {
    request("GET", &format!("/schemas/ids/{id}"), "")
}

/// Waits until a broker's registry returns the schema with this ID.
pub fn await_id(node: &Node, id: usize) -> Result<()> {
    eventually(Wait::secs(120).every_ms(2), || Connection::open(node)?.call(&get_by_id(id)).map(drop))
}

pub struct Connection {
    stream: BufReader<TcpStream>,
    head: Vec<u8>,
    body: Vec<u8>,
}

impl Connection {
    pub fn open(node: &Node) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", node.client_port + REGISTRY_PORT_OFFSET))?;
        stream.set_nodelay(true)?;
        Ok(Self { stream: BufReader::new(stream), head: Vec::new(), body: Vec::new() })
    }

    /// Returns the body of the response. Fails unless the status is 200.
    pub fn call(&mut self, request: &[u8]) -> Result<&[u8]> {
        self.stream.get_mut().write_all(request)?;
        self.head.clear();
        loop {
            let start = self.head.len();
            let length = self.stream.read_until(b'\n', &mut self.head)?;
            ensure!(length > 0, "the registry closed the connection");
            if let Some(digits) = self.head[start..].strip_prefix(b"Content-Length: ") {
                self.body.resize(str::from_utf8(&digits[..digits.len() - 2])?.parse()?, 0);
            } else if length == 2 {
                break;
            }
        }
        self.stream.read_exact(&mut self.body)?;
        let text = String::from_utf8_lossy;
        ensure!(self.head.starts_with(b"HTTP/1.1 200"), "{}{}", text(&self.head), text(&self.body));
        Ok(&self.body)
    }
}
