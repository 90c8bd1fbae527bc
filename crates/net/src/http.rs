//! As much of HTTP/1.1 as it takes to fetch keys and tokens, and to bring something to a collector: one request a
//! connection, and no redirects.
//!
//! A redirect would lead to a host that nobody named. Whoever calls says how the connection is secured, and how long
//! all of it may take.

use std::fmt;
use std::io;
use std::time::Duration;

use httparse::{EMPTY_HEADER, Header, Response, Status, parse_chunk_size};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::seams::Network;

/// A longer answer is refused.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Its head may take as much besides.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// One with more headers is refused too.
const HEADERS_MAX: usize = 100;

/// Where something is: `http://HOST[:PORT]/PATH`, or the same with `https`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    /// Whether it is `https`.
    pub is_secure: bool,
    /// The host, an address of IPv6 without its brackets.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Host and port as written.
    authority: String,
    path: String,
}

/// What is sent with a request.
#[derive(Clone, Copy)]
pub struct Form<'a> {
    /// The fields, encoded.
    pub fields: &'a str,
    /// The value of the `Authorization` header.
    pub authorization: &'a str,
}

/// What is brought to somebody.
#[derive(Clone, Copy)]
pub struct Load<'a> {
    /// Names and values of headers, `Content-Type` among them; none has a line end.
    pub headers: &'a [(String, String)],
    /// What follows them.
    pub body: &'a [u8],
}

/// An answer, whatever it says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// 200 where all is well.
    pub status: u16,
    /// How long to wait before asking again, where the answer says it in seconds.
    pub retry_after: Option<Duration>,
    /// What follows the headers.
    pub body: Vec<u8>,
}

impl Url {
    /// Reads one; `None` where it is another kind of URL, or none.
    pub fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://")?;
        let is_secure = match scheme.to_ascii_lowercase().as_str() {
            "https" => true,
            "http" => false,
            _ => return None,
        };
        // What a space or a line end would begin is no part of a URL.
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

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http{}://{}{}", if self.is_secure { "s" } else { "" }, self.authority, self.path)
    }
}

/// Fetches what is there over `network`, which secures the connection where the URL says so.
pub async fn fetch(network: &dyn Network, url: &Url, form: Option<Form<'_>>) -> io::Result<Vec<u8>> {
    let answer = exchange(network, url, request(url, form).as_bytes(), &[]).await?;
    match answer.status {
        200 => Ok(answer.body),
        status => Err(wrong(format!("the answer is {status}"))),
    }
}

/// Brings `load` there, and tells what was said to it.
pub async fn bring(network: &dyn Network, url: &Url, load: Load<'_>) -> io::Result<Answer> {
    exchange(network, url, head("POST", url, load.headers, load.body.len()).as_bytes(), load.body).await
}

fn head(method: &str, url: &Url, headers: &[(String, String)], length: usize) -> String {
    let Url { authority, path, .. } = url;
    let mut head = format!(
        "{method} {path} HTTP/1.1\r\nHost: {authority}\r\nConnection: close\r\nContent-Length: {length}\r\n"
    );
    for (name, value) in headers {
        assert!(![name, value].iter().any(|text| text.contains(['\r', '\n'])), "{name} has a line end");
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    head + "\r\n"
}

async fn exchange(network: &dyn Network, url: &Url, head: &[u8], body: &[u8]) -> io::Result<Answer> {
    let (mut read, mut write) = network.connect(&url.host, url.port).await?.split()?;
    write.write_all(head).await?;
    write.write_all(body).await?;
    write.flush().await?;
    let mut answer = Vec::new();
    loop {
        let count = read.read_buf(&mut answer).await?;
        if let Some(answer) = read_answer(&answer, count == 0).map_err(wrong)? {
            return Ok(answer);
        }
        if count == 0 {
            return Err(wrong("the answer is cut off"));
        }
        if answer.len() > ANSWER_BYTES_MAX + HEAD_BYTES_MAX {
            return Err(wrong(format!("the answer is longer than {ANSWER_BYTES_MAX} bytes")));
        }
    }
}

fn wrong(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

fn request(url: &Url, form: Option<Form<'_>>) -> String {
    let Url { authority, path, .. } = url;
    let common = format!("Host: {authority}\r\nAccept: application/json\r\nConnection: close\r\n");
    match form {
        None => format!("GET {path} HTTP/1.1\r\n{common}\r\n"),
        Some(Form { fields, authorization }) => format!(
            "POST {path} HTTP/1.1\r\n{common}Authorization: {authorization}\r\n\
             Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\r\n{fields}",
            fields.len()
        ),
    }
}

/// An answer once it is whole. Where nothing says how long it is, it ends with the connection.
fn read_answer(answer: &[u8], has_ended: bool) -> Result<Option<Answer>, String> {
    let mut headers = [EMPTY_HEADER; HEADERS_MAX];
    let mut head = Response::new(&mut headers);
    let parsed = head.parse(answer).map_err(|error| format!("the answer is not HTTP: {error}"))?;
    let Status::Complete(begin) = parsed else { return Ok(None) };
    let body = &answer[begin..];
    let value = |name: &str| {
        let found = head.headers.iter().find(|header: &&Header<'_>| header.name.eq_ignore_ascii_case(name));
        found.map(|header| String::from_utf8_lossy(header.value).trim().to_ascii_lowercase())
    };
    let whole = if value("Transfer-Encoding").is_some_and(|coding| coding == "chunked") {
        joined(body)?
    } else if let Some(length) = value("Content-Length") {
        let length: usize = length.parse().map_err(|_| "the answer does not say how long it is")?;
        body.get(..length).map(<[u8]>::to_vec)
    } else {
        has_ended.then(|| body.to_vec())
    };
    // It may be a date as well, which depends on two clocks: whoever is told one waits as without.
    let retry_after = value("Retry-After").and_then(|seconds| seconds.parse().ok()).map(Duration::from_secs);
    Ok(whole.map(|body| Answer { status: head.code.unwrap_or_default(), retry_after, body }))
}

/// The chunks of a body in one, once the last is there.
fn joined(mut rest: &[u8]) -> Result<Option<Vec<u8>>, String> {
    let mut body = Vec::new();
    loop {
        let size = parse_chunk_size(rest).map_err(|_| "a chunk of the answer has no size")?;
        let Status::Complete((begin, size)) = size else { return Ok(None) };
        if size == 0 {
            return Ok(Some(body));
        }
        let size = usize::try_from(size).ok().filter(|size| *size <= ANSWER_BYTES_MAX);
        let size = size.ok_or("a chunk of the answer is too long")?;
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

    use super::{Answer, Form, Load, Url, bring, fetch, read_answer};
    use crate::pipe::{PipeHost, PipeNetwork};
    use crate::seams::{Listener, Network};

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
    async fn a_body_is_whole_however_it_comes() {
        let answers = [
            "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nkeys",
            "HTTP/1.1 200 OK\r\ntransfer-encoding: Chunked\r\n\r\n3;x=y\r\nkey\r\n1\r\ns\r\n0\r\n\r\n",
            "HTTP/1.0 200 OK\r\n\r\nkeys",
        ];
        for answer in answers {
            let (mut listener, client) = hosts().await;
            let url = Url::parse("http://idp/token").expect("a URL");
            let form = Form { fields: "grant_type=client_credentials", authorization: "Basic eDp5" };
            let (request, fetched) =
                tokio::join!(serve(listener.as_mut(), answer), fetch(&client, &url, Some(form)));
            assert_eq!(fetched.expect("an answer"), b"keys", "{answer}");
            let lines: Vec<&str> = request.split("\r\n").collect();
            assert_eq!(
                [lines[0], lines[1], lines[4]],
                ["POST /token HTTP/1.1", "Host: idp", "Authorization: Basic eDp5"]
            );
            assert!(
                request.ends_with("Content-Length: 29\r\n\r\ngrant_type=client_credentials"),
                "{request}"
            );
        }
    }

    async fn hosts() -> (Box<dyn Listener>, PipeHost) {
        let network = PipeNetwork::new();
        (network.host("idp").bind("idp:80").await.expect("the port is free"), network.host("node"))
    }

    /// Says `answer` to one request, and returns that.
    async fn serve(listener: &mut dyn Listener, answer: &str) -> String {
        let (mut read, mut write) = listener.accept().await.expect("dialled").split().expect("in memory");
        let mut request = String::new();
        while !request.contains("\r\n\r\n") || request.ends_with("\r\n\r\n") {
            let mut part = vec![0; 4_096];
            let length = read.read(&mut part).await.expect("a request");
            request.push_str(&String::from_utf8_lossy(&part[..length]));
        }
        for part in answer.as_bytes().chunks(7) {
            write.write_all(part).await.expect("it listens");
        }
        write.shutdown().await.expect("it ends");
        request
    }

    #[tokio::test]
    async fn what_is_brought_is_answered_with_a_status_and_when_to_come_again() {
        let (mut listener, client) = hosts().await;
        let url = Url::parse("http://idp/v1").expect("a URL");
        let headers = [("X-Key".to_owned(), "a b".to_owned())];
        let load = Load { headers: &headers, body: b"load" };
        let answer = "HTTP/1.1 503 Busy\r\nRetry-After: 7\r\nContent-Length: 5\r\n\r\nlater";
        let (request, answer) = tokio::join!(serve(listener.as_mut(), answer), bring(&client, &url, load));
        let answer = answer.expect("an answer");
        assert_eq!((answer.status, answer.retry_after), (503, Some(Duration::from_secs(7))));
        assert_eq!(answer.body, b"later");
        assert_eq!(
            request,
            "POST /v1 HTTP/1.1\r\nHost: idp\r\nConnection: close\r\nContent-Length: 4\r\nX-Key: a b\r\n\r\nload"
        );
    }

    #[tokio::test]
    async fn nobody_is_led_elsewhere() {
        let (mut listener, client) = hosts().await;
        let url = Url::parse("http://idp/keys").expect("a URL");
        let form = Form { fields: "a=b", authorization: "Basic eDp5" };
        let answer = "HTTP/1.1 302 Found\r\nLocation: http://elsewhere/\r\n\r\n";
        let (_, fetched) = tokio::join!(serve(listener.as_mut(), answer), fetch(&client, &url, Some(form)));
        assert_eq!(fetched.expect_err("it is elsewhere").to_string(), "the answer is 302");
    }

    #[test]
    fn what_is_cut_is_no_answer() {
        let answer = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nkeys\r\n0\r\n\r\n";
        let whole = answer.len() - 2;
        for end in 0..whole {
            assert_eq!(read_answer(&answer[..end], true), Ok(None), "{end}");
        }
        let keys = Answer { status: 200, retry_after: None, body: b"keys".to_vec() };
        assert_eq!(read_answer(&answer[..whole], false), Ok(Some(keys)));
        for (answer, why) in [
            ("SSH-2.0-OpenSSH\r\n\r\n", "the answer is not HTTP: invalid HTTP version"),
            ("HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n", "the answer does not say how long it is"),
            (
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
                "a chunk of the answer has no size",
            ),
            (
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\n",
                "a chunk of the answer is too long",
            ),
        ] {
            assert_eq!(read_answer(answer.as_bytes(), true), Err(why.to_owned()));
        }
    }
}
