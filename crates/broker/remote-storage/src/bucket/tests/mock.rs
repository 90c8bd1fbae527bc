//! A server on loopback that acts as S3 or GCS, and as any credential provider that a test scripts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::HeaderMap;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use reqwest::Url;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

/// Keys per page, so that listings have several.
const PAGE: usize = 2;

pub type Reply = hyper::Response<Full<Bytes>>;
/// May change a request, and returns a reply in place of the store's.
type Script = Box<dyn FnMut(&mut ReceivedRequest) -> Option<Reply> + Send>;

#[derive(Clone)]
pub struct Mock {
    pub url: String,
    /// While this is true, parts get no response.
    pub holds_parts: watch::Sender<bool>,
    state: Arc<Mutex<MockState>>,
}

#[derive(Default)]
pub struct MockState {
    pub objects: BTreeMap<String, Bytes>,
    /// The parts of incomplete multipart uploads, by key.
    pub uploads: BTreeMap<String, BTreeMap<u32, Bytes>>,
    pub requests: Vec<ReceivedRequest>,
    pub connections: usize,
    script: Option<Script>,
}

#[derive(Clone, Debug)]
pub struct ReceivedRequest {
    pub method: String,
    pub url: Url,
    pub headers: HeaderMap,
    pub body: Bytes,
}

pub fn reply(status: u16, body: impl Into<Bytes>) -> Reply {
    let head = hyper::Response::builder().status(status).header("etag", "\"0\"");
    let head = head.header("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT");
    head.body(Full::new(body.into())).expect("a valid response")
}

pub fn error(status: u16, code: &str) -> Reply {
    reply(status, format!("<?xml version=\"1.0\"?>\n<Error><Code>{code}</Code></Error>"))
}

impl ReceivedRequest {
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().expect("ASCII"))
    }

    pub fn query(&self, name: &str) -> Option<String> {
        self.url.query_pairs().find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
    }

    /// The URL that the client addressed, without the query.
    pub fn target(&self) -> String {
        format!("{}{}", self.header("x-test-origin"), self.url.path())
    }

    fn has_valid_checksum(&self) -> bool {
        let sha = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &self.body);
        let hex: String = sha.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        let crc = BASE64_STANDARD.encode(crc32c::crc32c(&self.body).to_be_bytes());
        let expected = [
            ("x-amz-content-sha256", hex),
            ("x-amz-checksum-sha256", BASE64_STANDARD.encode(sha)),
            ("x-goog-hash", format!("crc32c={crc}")),
        ];
        expected.iter().all(|(name, value)| ["", value].contains(&self.header(name)))
    }
}

impl Mock {
    pub async fn start() -> Self {
        Self::start_with(None).await
    }

    pub async fn start_with(tls: Option<TlsAcceptor>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", listener.local_addr().expect("it is bound"));
        let mock = Self { url, holds_parts: watch::Sender::new(false), state: Arc::default() };
        let server = mock.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                server.state().connections += 1;
                let (server, tls) = (server.clone(), tls.clone());
                tokio::spawn(async move {
                    let Some(tls) = tls else { return server.serve(stream).await };
                    if let Ok(stream) = tls.accept(stream).await {
                        server.serve(stream).await;
                    }
                });
            }
        });
        mock
    }

    pub fn state(&self) -> MutexGuard<'_, MockState> {
        self.state.lock().expect("no handler panicked")
    }

    pub fn script(&self, script: impl FnMut(&mut ReceivedRequest) -> Option<Reply> + Send + 'static) {
        self.state().script = Some(Box::new(script));
    }

    pub fn count(&self, matches: impl Fn(&ReceivedRequest) -> bool) -> usize {
        self.state().requests.iter().filter(|request| matches(request)).count()
    }

    pub fn last(&self) -> ReceivedRequest {
        self.state().requests.last().expect("there was a request").clone()
    }

    async fn serve(self, stream: impl AsyncRead + AsyncWrite + Unpin) {
        let service = service_fn(|request| self.clone().handle(request));
        // Clients hang up in many tests.
        let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
    }

    async fn handle(self, request: hyper::Request<Incoming>) -> hyper::Result<Reply> {
        let (head, body) = request.into_parts();
        let url = Url::parse(&self.url).and_then(|base| base.join(&head.uri.to_string())).expect("a URL");
        let body = body.collect().await?.to_bytes();
        let mut request =
            ReceivedRequest { method: head.method.to_string(), url, headers: head.headers, body };
        let reply = {
            let mut state = self.state();
            state.requests.push(request.clone());
            let scripted = state.script.as_mut().and_then(|script| script(&mut request));
            scripted.unwrap_or_else(|| state.respond(&request))
        };
        if request.query("partNumber").is_some() {
            self.holds_parts.subscribe().wait_for(|holds| !holds).await.expect("the sender lives");
        }
        Ok(reply)
    }
}

impl MockState {
    fn respond(&mut self, request: &ReceivedRequest) -> Reply {
        let Some(key) = request.url.path().strip_prefix("/b") else { return error(404, "NoSuchBucket") };
        let decoder = Url::parse(&format!("x:?={}", key.trim_start_matches('/'))).expect("a URL");
        let key = decoder.query_pairs().map(|(_, key)| key.into_owned()).collect::<String>();
        if !request.has_valid_checksum() {
            return error(400, "BadDigest");
        }
        if request.query("uploadId").is_some() {
            return self.respond_multipart(request, key);
        }
        match request.method.as_str() {
            "POST" => {
                self.uploads.insert(key, BTreeMap::new());
                return reply(
                    200,
                    "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>",
                );
            }
            "PUT" => drop(self.objects.insert(key, request.body.clone())),
            "DELETE" if self.objects.remove(&key).is_some() => {}
            _ if request.query("list-type").is_some() => return self.list(request),
            _ => {
                return self.objects.get(&key).map_or(error(404, "NoSuchKey"), |object| get(request, object));
            }
        }
        reply(200, "")
    }

    fn respond_multipart(&mut self, request: &ReceivedRequest, key: String) -> Reply {
        let Some(mut parts) = self.uploads.remove(&key) else { return error(404, "NoSuchUpload") };
        if let Some(number) = request.query("partNumber") {
            parts.insert(number.parse().expect("a number"), request.body.clone());
            self.uploads.insert(key, parts);
        } else if request.method == "POST" {
            self.objects.insert(key, parts.into_values().collect::<Vec<_>>().concat().into());
            return reply(
                200,
                "<CompleteMultipartUploadResult><ETag>0</ETag></CompleteMultipartUploadResult>",
            );
        }
        reply(200, "")
    }

    fn list(&self, request: &ReceivedRequest) -> Reply {
        let [prefix, after] =
            ["prefix", "continuation-token"].map(|it| request.query(it).unwrap_or_default());
        let is_listed = |name: &str| request.query("delimiter").is_none() || !name.contains('/');
        let keys = self
            .objects
            .keys()
            .filter(|key| **key > after && key.strip_prefix(&prefix).is_some_and(is_listed));
        let keys: Vec<_> = keys.collect();
        let mut text = format!("<ListBucketResult><IsTruncated>{}</IsTruncated>", keys.len() > PAGE);
        for key in keys.iter().take(PAGE) {
            let details = "<Size>0</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
            text += &format!("<Contents><Key>{key}</Key>{details}</Contents>");
        }
        if keys.len() > PAGE {
            text += &format!("<NextContinuationToken>{}</NextContinuationToken>", keys[PAGE - 1]);
        }
        reply(200, text + "</ListBucketResult>")
    }
}

fn get(request: &ReceivedRequest, object: &Bytes) -> Reply {
    let range = request.header("range").strip_prefix("bytes=").and_then(|range| range.split_once('-'));
    let Some((first, last)) = range else { return reply(200, object.clone()) };
    let [first, last] = [first, last].map(|text| text.parse::<usize>().expect("a number"));
    let last = last.min(object.len() - 1);
    let mut reply = reply(206, object.slice(first..=last));
    let range = format!("bytes {first}-{last}/{}", object.len());
    reply.headers_mut().insert("content-range", range.parse().expect("ASCII"));
    reply
}
