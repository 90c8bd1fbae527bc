//! HTTP/1.1 requests for JWKS, token endpoints and metrics collectors: hyper's client on a [`Network`]'s streams.
//!
//! Each request has its own connection. Redirects are not followed, because they lead to a host that the operator did
//! not configure. The caller provides TLS and the timeout.

use std::error::Error;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io, iter};

use bytes::Bytes;
use futures_util::future::{Either, select};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, CONNECTION, CONTENT_LENGTH, HOST, RETRY_AFTER, USER_AGENT};
use hyper::http::request;
use hyper::{Method, Request, Uri};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, ReadBuf};

use crate::addresses::exchange_with_any;
use crate::network::{Halves, Network, ReadHalf, Stream};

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
    /// Names and values of headers, `Content-Type` among them.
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
        let uri: Uri = text.parse().ok()?;
        let is_secure = match uri.scheme_str()? {
            "https" => true,
            "http" => false,
            _ => return None,
        };
        let (authority, host) = (uri.authority()?.to_string(), uri.host()?);
        // User information fails here, and so does an invalid port, which `Uri` treats as none.
        let port = match authority.strip_prefix(host)? {
            "" if is_secure => 443,
            "" => 80,
            rest => rest.strip_prefix(':')?.parse().ok()?,
        };
        let host = host.trim_matches(['[', ']']).to_owned();
        let path = uri.path_and_query()?.to_string();
        (!host.is_empty()).then_some(Self { is_secure, host, port, authority, path })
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
    // Web application firewalls commonly block requests without a user agent.
    let head = head(Method::GET, url).header(USER_AGENT, "kastle").header(ACCEPT, "application/json");
    let response = exchange(network, url, head, &[]).await?;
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
    let head = head(Method::POST, url).header(CONTENT_LENGTH, content.body.len());
    let head = content.headers.iter().fold(head, |head, (name, value)| head.header(name, value));
    exchange(network, url, head, content.body).await
}

fn head(method: Method, url: &Url) -> request::Builder {
    Request::builder().method(method).uri(&url.path).header(HOST, &url.authority).header(CONNECTION, "close")
}

async fn exchange(
    network: &dyn Network,
    url: &Url,
    head: request::Builder,
    body: &[u8],
) -> io::Result<HttpResponse> {
    let request = &head.body(Full::new(Bytes::copy_from_slice(body))).map_err(io::Error::other)?;
    let exchange = |stream: Box<dyn Stream>| async move {
        exchange_on(stream.split()?, request.clone()).await.map_err(|error| io_error(&*error))
    };
    exchange_with_any(network, &url.host, url.port, RESEND_DELAY, exchange).await
}

async fn exchange_on(
    (read, write): Halves,
    request: Request<Full<Bytes>>,
) -> Result<HttpResponse, BoxedError> {
    let stream = TokioIo::new(tokio::io::join(UncleanCloseAsEnd(read), write));
    let mut options = http1::Builder::new();
    options.title_case_headers(true).max_header_size(HEAD_BYTES_MAX).max_headers(HEADERS_MAX);
    let (mut sender, connection) = options.handshake(stream).await?;
    let response = pin!(async {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await?.to_bytes().into();
        // The date form depends on two clocks, and is ignored.
        let seconds = head.headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        Ok(HttpResponse { status: head.status.as_u16(), retry_after: seconds.map(Duration::from_secs), body })
    });
    // An error of the connection also fails the response, unless that is complete.
    match select(response, Box::pin(connection)).await {
        Either::Left((response, _)) => response,
        Either::Right((_, response)) => response.await,
    }
}

/// Keeps the kind of a network error. Any other failure is `InvalidData`.
fn io_error(error: &(dyn Error + 'static)) -> io::Error {
    let causes = iter::successors(Some(error), |&error| error.source());
    let cause = causes.filter(|it| it.is::<io::Error>() || it.is::<hyper::Error>()).last().unwrap_or(error);
    let is_truncated =
        cause.downcast_ref().is_some_and(|it: &hyper::Error| it.is_incomplete_message() || it.is_canceled());
    match cause.downcast_ref().map(io::Error::kind) {
        _ if error.is::<LengthLimitError>() => {
            invalid_data(format!("the response is longer than {BODY_BYTES_MAX} bytes"))
        }
        kind if is_truncated || kind == Some(io::ErrorKind::UnexpectedEof) => {
            invalid_data("the response is truncated")
        }
        None | Some(io::ErrorKind::InvalidInput) => {
            invalid_data(format!("the response is not HTTP: {cause}"))
        }
        Some(kind) => io::Error::new(kind, cause.to_string()),
    }
}

fn invalid_data(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

type BoxedError = Box<dyn Error + Send + Sync>;

/// Accepts the end of a TLS connection without a close_notify alert, which many servers omit.
struct UncleanCloseAsEnd(Box<dyn ReadHalf>);

impl AsyncRead for UncleanCloseAsEnd {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf).map(|read| match read {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            read => read,
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::network::Listener;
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
            "http://h:1@h/",
            "http://:1/",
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
                request.starts_with(
                    "GET /token HTTP/1.1\r\nHost: idp\r\nConnection: close\r\nUser-Agent: kastle\r\n"
                ),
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
        // The client closes the connection as soon as it rejects the response.
        for part in response.as_bytes().chunks(7) {
            let _ = write.write_all(part).await;
        }
        let _ = write.shutdown().await;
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

    /// Returns the text of the error that `response` causes.
    async fn rejection(response: &str) -> String {
        let (mut listener, client) = hosts().await;
        let url = Url::parse("http://idp/keys").expect("a URL");
        let (_, fetched) = tokio::join!(serve(listener.as_mut(), response), get_json(&client, &url));
        let error = fetched.expect_err("an invalid response");
        assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
        error.to_string()
    }

    #[tokio::test]
    async fn redirects_are_not_followed() {
        let error = rejection("HTTP/1.1 302 Found\r\nLocation: http://elsewhere/\r\n\r\n").await;
        assert!(error.starts_with("HTTP status 302; redirects are not"), "{error}");
    }

    #[tokio::test]
    async fn truncated_malformed_and_oversized_responses_are_rejected() {
        let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
        let sized = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n";
        for response in [format!("{chunked}4\r\nkeys\r\n0\r\n\r\n"), format!("{sized}keys")] {
            for end in 0..response.len() {
                assert_eq!(rejection(&response[..end]).await, "the response is truncated", "{end}");
            }
        }
        for (response, reason) in [
            ("SSH-2.0-OpenSSH\r\n\r\n".to_owned(), "the response is not HTTP: invalid HTTP version"),
            (sized.replace('4', "x"), "invalid content-length"),
            (format!("{chunked}zz\r\n"), "chunk size"),
            (format!("{chunked}fffffffffffffffff\r\n"), "chunk size"),
            (format!("HTTP/1.1 200 OK\r\nA: {}\r\n\r\n", "a".repeat(HEAD_BYTES_MAX)), "head is too large"),
            (format!("HTTP/1.1 200 OK\r\n{}\r\n", "A: a\r\n".repeat(HEADERS_MAX + 1)), "head is too large"),
            (
                format!("HTTP/1.1 200 OK\r\n\r\n{}", "a".repeat(BODY_BYTES_MAX + 1)),
                "longer than 1048576 bytes",
            ),
        ] {
            let error = rejection(&response).await;
            assert!(error.contains(reason), "{error}");
        }
    }

    struct NoCloseNotify;

    impl AsyncRead for NoCloseNotify {
        fn poll_read(self: Pin<&mut Self>, _: &mut Context<'_>, _: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()))
        }
    }

    #[tokio::test]
    async fn a_body_may_end_without_close_notify() {
        let (mut listener, client) = hosts().await;
        let (read, write) = client.connect("idp", 80).await.expect("it listens").split().expect("in memory");
        let exchange = exchange_on((Box::new(read.chain(NoCloseNotify)), write), Request::default());
        let (_, response) = tokio::join!(serve(listener.as_mut(), "HTTP/1.0 200 OK\r\n\r\nkeys"), exchange);
        assert_eq!(response.expect("a response").body, b"keys");
    }
}
