//! A minimal HTTP/1.1 client for JWKS, token endpoints and metrics collectors: one request per connection.
//!
//! Redirects are not followed, because they lead to a host that the operator did not configure. The caller provides TLS
//! and the timeout.

use std::fmt;
use std::io;
use std::time::Duration;

use httparse::{EMPTY_HEADER, Header, Response, Status, parse_chunk_size};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::addresses::exchange_with_any;
use crate::network::{Network, Stream};

/// The time without a response after which a request is also sent to the host's next address. It is far above the
/// delay between connection attempts, because the server may then handle the request twice.
pub const RESEND_DELAY: Duration = Duration::from_millis(1_500);
/// The maximum size of a response body.
const BODY_BYTES_MAX: usize = 1 << 20;
/// The maximum size of a response head.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// The maximum number of headers in a response.
const HEADERS_MAX: usize = 100;

/// A URL: `http://HOST[:PORT]/PATH`, or the same with `https`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    /// Whether it is `https`.
    pub is_secure: bool,
    /// The host, or an IPv6 address without its brackets.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Host and port as written.
    authority: String,
    path: String,
}

/// The headers and body of a POST request.
#[derive(Clone, Copy)]
pub struct PostRequest<'a> {
    /// Names and values of headers, `Content-Type` among them; none has a line break.
    pub headers: &'a [(String, String)],
    /// The body.
    pub body: &'a [u8],
}

/// A response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// `Retry-After`, if it is given in seconds.
    pub retry_after: Option<Duration>,
    /// The body.
    pub body: Vec<u8>,
}

impl Url {
    /// Parses an HTTP or HTTPS URL without user information.
    pub fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://")?;
        let is_secure = match scheme.to_ascii_lowercase().as_str() {
            "https" => true,
            "http" => false,
            _ => return None,
        };
        // A space or a line break could inject a header.
        if !rest.bytes().all(|byte| byte.is_ascii_graphic()) {
            return None;
        }
        let rest = rest.split('#').next().unwrap_or_default();
        let end = rest.find(['/', '?']).unwrap_or(rest.len());
        let (authority, path) = rest.split_at(end);
        let port_begins = authority.rfind(':').filter(|at| !authority[*at..].contains(']'));
        let (host, port) = match port_begins {
            Some(at) => (&authority[..at], authority[at + 1..].parse().ok()?),
            None => (authority, if is_secure { 443 } else { 80 }),
        };
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        if host.is_empty() || authority.contains('@') {
            return None;
        }
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/{path}") };
        Some(Self { is_secure, host: host.to_owned(), port, authority: authority.to_owned(), path })
    }
}

/// Omits the query, which may hold an API key.
impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.split_once('?').map_or(self.path.as_str(), |(path, _)| path);
        write!(f, "http{}://{}{path}", if self.is_secure { "s" } else { "" }, self.authority)
    }
}

/// Sends a GET request for JSON and returns the body. For an `https` URL, `network` must provide TLS.
pub async fn get_json(network: &dyn Network, url: &Url) -> io::Result<Vec<u8>> {
    let Url { authority, path, .. } = url;
    // Web application firewalls commonly block requests without a user agent.
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: {authority}\r\nUser-Agent: kastle\r\nAccept: application/json\r\n\
         Connection: close\r\n\r\n"
    );
    let response = exchange(network, url, request.as_bytes(), &[]).await?;
    match response.status {
        200 => Ok(response.body),
        status @ 300..400 => Err(invalid_data(format!(
            "HTTP status {status}; redirects are not followed, so configure the final URL"
        ))),
        status => Err(invalid_data(format!("HTTP status {status}"))),
    }
}

/// Sends a POST request and returns the response, whatever its status.
pub async fn post(network: &dyn Network, url: &Url, content: PostRequest<'_>) -> io::Result<HttpResponse> {
    exchange(network, url, head("POST", url, content.headers, content.body.len()).as_bytes(), content.body)
        .await
}

fn head(method: &str, url: &Url, headers: &[(String, String)], length: usize) -> String {
    let Url { authority, path, .. } = url;
    let mut head = format!(
        "{method} {path} HTTP/1.1\r\nHost: {authority}\r\nConnection: close\r\nContent-Length: {length}\r\n"
    );
    for (name, value) in headers {
        assert!(
            ![name, value].iter().any(|text| text.contains(['\r', '\n'])),
            "header {name} contains a line break"
        );
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    head + "\r\n"
}

async fn exchange(network: &dyn Network, url: &Url, head: &[u8], body: &[u8]) -> io::Result<HttpResponse> {
    let exchange = |stream| exchange_on(stream, head, body);
    exchange_with_any(network, &url.host, url.port, RESEND_DELAY, exchange).await
}

async fn exchange_on(stream: Box<dyn Stream>, head: &[u8], body: &[u8]) -> io::Result<HttpResponse> {
    let (mut read, mut write) = stream.split()?;
    write.write_all(head).await?;
    write.write_all(body).await?;
    write.flush().await?;
    let mut response = Vec::new();
    loop {
        let count = match read.read_buf(&mut response).await {
            // Many servers close a TLS connection without a close_notify alert.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => 0,
            count => count?,
        };
        if let Some(response) = parse_response(&response, count == 0).map_err(invalid_data)? {
            return Ok(response);
        }
        if count == 0 {
            return Err(invalid_data("the response is truncated"));
        }
        if response.len() > BODY_BYTES_MAX + HEAD_BYTES_MAX {
            return Err(invalid_data(format!("the response is longer than {BODY_BYTES_MAX} bytes")));
        }
    }
}

fn invalid_data(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

/// Parses a response once it is complete. Without a length, the body ends with the connection.
fn parse_response(response: &[u8], has_ended: bool) -> Result<Option<HttpResponse>, String> {
    let mut headers = [EMPTY_HEADER; HEADERS_MAX];
    let mut head = Response::new(&mut headers);
    let parsed = head.parse(response).map_err(|error| format!("the response is not HTTP: {error}"))?;
    let Status::Complete(begin) = parsed else { return Ok(None) };
    let body = &response[begin..];
    let value = |name: &str| {
        let found = head.headers.iter().find(|header: &&Header<'_>| header.name.eq_ignore_ascii_case(name));
        found.map(|header| String::from_utf8_lossy(header.value).trim().to_ascii_lowercase())
    };
    let complete = if value("Transfer-Encoding").is_some_and(|coding| coding == "chunked") {
        decode_chunked(body)?
    } else if let Some(length) = value("Content-Length") {
        let length: usize = length.parse().map_err(|_| "invalid Content-Length")?;
        body.get(..length).map(<[u8]>::to_vec)
    } else {
        has_ended.then(|| body.to_vec())
    };
    // The date form depends on two clocks, and is ignored.
    let retry_after = value("Retry-After").and_then(|seconds| seconds.parse().ok()).map(Duration::from_secs);
    Ok(complete.map(|body| HttpResponse { status: head.code.unwrap_or_default(), retry_after, body }))
}

/// Joins the chunks of a body, once the last has arrived.
fn decode_chunked(mut rest: &[u8]) -> Result<Option<Vec<u8>>, String> {
    let mut body = Vec::new();
    loop {
        let size = parse_chunk_size(rest).map_err(|_| "a chunk of the response has no size")?;
        let Status::Complete((begin, size)) = size else { return Ok(None) };
        if size == 0 {
            return Ok(Some(body));
        }
        let size = usize::try_from(size).ok().filter(|size| *size <= BODY_BYTES_MAX);
        let size = size.ok_or("a chunk of the response is too long")?;
        let Some(chunk) = rest.get(begin..begin + size) else { return Ok(None) };
        body.extend_from_slice(chunk);
        // A line end follows.
        let Some(next) = rest.get(begin + size + 2..) else { return Ok(None) };
        rest = next;
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use std::time::Duration;

    use super::{HttpResponse, PostRequest, Url, get_json, parse_response, post};
    use crate::network::{Listener, Network};
    use crate::pipe::{PipeHost, PipeNetwork};

    fn check(url: &str, expected: Option<(&str, u16, &str)>) {
        let parsed = Url::parse(url);
        let parts = parsed.as_ref().map(|url| (url.host.as_str(), url.port, url.path.as_str()));
        assert_eq!(parts, expected, "{url}");
    }

    #[test]
    fn a_url_names_a_host_a_port_and_a_path() {
        check("https://idp.example/keys?x=1#part", Some(("idp.example", 443, "/keys?x=1")));
        check("HTTP://idp.example:8080", Some(("idp.example", 8080, "/")));
        check("http://[::1]:81/a", Some(("::1", 81, "/a")));
        check("http://[::1]?a", Some(("::1", 80, "/?a")));
        for none in [
            "file:/x",
            "ftp://h/",
            "http:///x",
            "http://u:p@h/",
            "http://h:x/",
            "http://h/a b",
            "http://h/\r\nX:",
        ] {
            check(none, None);
        }
    }

    #[tokio::test]
    async fn body_is_read_with_any_framing() {
        let responses = [
            "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nkeys",
            "HTTP/1.1 200 OK\r\ntransfer-encoding: Chunked\r\n\r\n3;x=y\r\nkey\r\n1\r\ns\r\n0\r\n\r\n",
            "HTTP/1.0 200 OK\r\n\r\nkeys",
        ];
        for response in responses {
            let (mut listener, client) = hosts().await;
            let url = Url::parse("http://idp/token").expect("a URL");
            let (request, fetched) =
                tokio::join!(serve(listener.as_mut(), response), get_json(&client, &url));
            assert_eq!(fetched.expect("a response"), b"keys", "{response}");
            assert!(
                request.starts_with("GET /token HTTP/1.1\r\nHost: idp\r\nUser-Agent: kastle\r\n"),
                "{request}"
            );
        }
    }

    async fn hosts() -> (Box<dyn Listener>, PipeHost) {
        let network = PipeNetwork::new();
        (network.host("idp").bind("idp:80").await.expect("the port is free"), network.host("node"))
    }

    /// Responds to one request, and returns the request.
    async fn serve(listener: &mut dyn Listener, response: &str) -> String {
        let (mut read, mut write) =
            listener.accept().await.expect("the client connected").split().expect("in memory");
        let mut request = String::new();
        while !request.contains("\r\n\r\n") || (request.starts_with("POST") && request.ends_with("\r\n\r\n"))
        {
            let mut part = vec![0; 4_096];
            let length = read.read(&mut part).await.expect("a request");
            request.push_str(&String::from_utf8_lossy(&part[..length]));
        }
        for part in response.as_bytes().chunks(7) {
            write.write_all(part).await.expect("it listens");
        }
        write.shutdown().await.expect("it ends");
        request
    }

    #[tokio::test]
    async fn a_post_returns_the_status_and_retry_after() {
        let (mut listener, client) = hosts().await;
        let url = Url::parse("http://idp/v1").expect("a URL");
        let headers = [("X-Key".to_owned(), "a b".to_owned())];
        let content = PostRequest { headers: &headers, body: b"load" };
        let response = "HTTP/1.1 503 Busy\r\nRetry-After: 7\r\nContent-Length: 5\r\n\r\nlater";
        let (request, response) =
            tokio::join!(serve(listener.as_mut(), response), post(&client, &url, content));
        let response = response.expect("a response");
        assert_eq!((response.status, response.retry_after), (503, Some(Duration::from_secs(7))));
        assert_eq!(response.body, b"later");
        assert_eq!(
            request,
            "POST /v1 HTTP/1.1\r\nHost: idp\r\nConnection: close\r\nContent-Length: 4\r\nX-Key: a b\r\n\r\nload"
        );
    }

    #[tokio::test]
    async fn redirects_are_not_followed() {
        let (mut listener, client) = hosts().await;
        let url = Url::parse("http://idp/keys").expect("a URL");
        let response = "HTTP/1.1 302 Found\r\nLocation: http://elsewhere/\r\n\r\n";
        let (_, fetched) = tokio::join!(serve(listener.as_mut(), response), get_json(&client, &url));
        assert!(
            fetched.expect_err("a redirect").to_string().starts_with("HTTP status 302; redirects are not")
        );
    }

    #[test]
    fn truncated_and_malformed_responses_are_rejected() {
        let response = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nkeys\r\n0\r\n\r\n";
        let complete = response.len() - 2;
        for end in 0..complete {
            assert_eq!(parse_response(&response[..end], true), Ok(None), "{end}");
        }
        let keys = HttpResponse { status: 200, retry_after: None, body: b"keys".to_vec() };
        assert_eq!(parse_response(&response[..complete], false), Ok(Some(keys)));
        for (response, reason) in [
            ("SSH-2.0-OpenSSH\r\n\r\n", "the response is not HTTP: invalid HTTP version"),
            ("HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n", "invalid Content-Length"),
            (
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
                "a chunk of the response has no size",
            ),
            (
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\n",
                "a chunk of the response is too long",
            ),
        ] {
            assert_eq!(parse_response(response.as_bytes(), true), Err(reason.to_owned()));
        }
    }
}
