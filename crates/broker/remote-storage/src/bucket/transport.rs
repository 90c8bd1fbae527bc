//! The transports that `object_store` sends its requests through.
//!
//! They return only successful, validated responses. Anything else becomes a [`RequestFailure`], because the library would
//! put the raw response into its error, and S3 echoes session tokens there.
//!
//! A request fails when it makes no progress. A limit on its whole duration alone could never be met on a slow link,
//! and every retry would fail too.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::BodyExt;
use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};
use reqwest::header::{AUTHORIZATION, CONTENT_LENGTH, HeaderValue, RANGE};
use reqwest::{Body, Method, Request, Url};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::SMALL_BYTES_MAX;
use crate::bucket::checksum::Checksum;
use crate::bucket::failure::RequestFailure;
use crate::bucket::http::{Clients, Http};
use crate::bucket::response::{Expectation, Response};
use crate::bucket::signing_time::SigningTime;

/// Time for which a request may make no progress, in addition to the time for its bytes.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);
/// The rate assumed where progress is not visible: in socket buffers, and in a proxy that buffers the whole body.
const BYTES_PER_SECOND_MIN: usize = 512 << 10;
/// Joining the parts of an upload can take several minutes, and not every store sends white space meanwhile.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// Ends a request that progresses forever. The largest one needs 10 KiB/s to meet it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// Every request to the bucket waits while credentials are fetched.
const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(10);
/// Credential responses are a few KiB.
const CREDENTIALS_BYTES_MAX: usize = 1 << 20;

/// Sends requests for objects and listings.
#[derive(Clone, Debug)]
pub struct ObjectTransport {
    pub http: Arc<dyn Http>,
    pub checksum: Checksum,
    /// Set for S3.
    pub signing_time: Option<SigningTime>,
}

/// Sends requests for credentials.
#[derive(Clone, Debug)]
pub struct CredentialTransport {
    pub clients: Clients,
    /// Replaces the URL of every request.
    pub container: Option<ContainerEndpoint>,
}

/// The credential endpoint of an ECS task or of EKS Pod Identity.
#[derive(Clone)]
pub struct ContainerEndpoint {
    pub url: Url,
    /// Read for each request, since Kubernetes rotates it. It takes precedence over `token`.
    pub token_file: Option<PathBuf>,
    pub token: Option<String>,
}

#[async_trait]
impl HttpService for ObjectTransport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let checksum = self.checksum.add(&mut request).await?;
        let signature = match &self.signing_time {
            Some(signing_time) => Some((signing_time, signing_time.correct(&mut request).await?)),
            None => None,
        };
        let requested = range_bytes(&request).unwrap_or(0);
        let transferred = request.body().content_length() + requested;
        let request = convert(request, REQUEST_TIMEOUT)?;
        let idle_max = match completes_upload(&request) {
            true => COMPLETION_TIMEOUT,
            false => PROGRESS_TIMEOUT + Duration::from_secs((transferred / BYTES_PER_SECOND_MIN) as u64),
        };
        let expectation = Expectation::for_request(&request);
        let response =
            exchange(self.http.as_ref(), request, requested.max(SMALL_BYTES_MAX), idle_max).await?;
        if let Err(mut failure) = response.validate(&expectation) {
            failure.is_retriable |= signature.is_some_and(|(it, signed_at)| it.adopt(&response, signed_at));
            return Err(failure.into());
        }
        if let Some(sent) = checksum {
            self.checksum.verify(&sent, &response.headers)?;
        }
        Ok(response.into())
    }
}

#[async_trait]
impl HttpService for CredentialTransport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut request = convert(request, CREDENTIALS_TIMEOUT)?;
        if let Some(container) = &self.container {
            container.apply_to(&mut request)?;
        }
        let origin = request.url().origin().ascii_serialization();
        // Metadata services use plain HTTP; token services such as STS use HTTPS.
        let is_local = request.url().scheme() == "http" || self.container.is_some();
        let http = if is_local { &self.clients.direct } else { &self.clients.proxied };
        let response = exchange(http.as_ref(), request, CREDENTIALS_BYTES_MAX, PROGRESS_TIMEOUT).await;
        let response = response.and_then(|response| response.validate_credentials().map(|()| response));
        let context = |failure: RequestFailure| RequestFailure {
            message: format!("cannot get credentials from {origin}: {}", failure.message),
            ..failure
        };
        Ok(response.map_err(context)?.into())
    }
}

impl HttpConnector for ObjectTransport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl HttpConnector for CredentialTransport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl ContainerEndpoint {
    fn apply_to(&self, request: &mut Request) -> Result<(), RequestFailure> {
        let failure =
            |message| RequestFailure { kind: io::ErrorKind::PermissionDenied, is_retriable: false, message };
        *request.url_mut() = self.url.clone();
        let read = |path: &PathBuf| {
            std::fs::read_to_string(path)
                .map_err(|error| failure(format!("cannot read the token file {}: {error}", path.display())))
        };
        if let Some(token) = self.token_file.as_ref().map(read).transpose()?.or_else(|| self.token.clone()) {
            let value = HeaderValue::from_str(token.trim())
                .map_err(|_| failure("the container's authorization token is not one line".to_owned()))?;
            request.headers_mut().insert(AUTHORIZATION, value);
        }
        Ok(())
    }
}

impl fmt::Debug for ContainerEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ContainerEndpoint").finish_non_exhaustive()
    }
}

fn convert(request: HttpRequest, timeout: Duration) -> Result<Request, RequestFailure> {
    let mut request = Request::try_from(request.map(Body::wrap))?;
    *request.timeout_mut() = Some(timeout);
    Ok(request)
}

/// Whether the request is a CompleteMultipartUpload, or Azure's Put Block List.
fn completes_upload(request: &Request) -> bool {
    request.url().query_pairs().any(|(name, value)| match &*name {
        "uploadId" => request.method() == Method::POST,
        name => name == "comp" && value == "blocklist",
    })
}

/// Sends a request and reads the whole response, so that a connection lost in the body is retried as well. Fails if
/// nothing is sent or received for `idle_max`.
async fn exchange(
    http: &dyn Http,
    mut request: Request,
    bytes_max: usize,
    idle_max: Duration,
) -> Result<Response, RequestFailure> {
    let timed_out = || RequestFailure {
        kind: io::ErrorKind::TimedOut,
        is_retriable: true,
        message: format!("the request timed out after {} s without progress", idle_max.as_secs()),
    };
    let sent = Arc::new(Notify::new());
    // A mapped body has no known size, so only the header prevents chunked encoding.
    if request.headers().get(CONTENT_LENGTH).is_some_and(|length| length != "0") {
        let sent = sent.clone();
        let observe = move |frame| {
            sent.notify_one();
            frame
        };
        *request.body_mut() = request.body_mut().take().map(|body| Body::wrap(body.map_frame(observe)));
    }
    let mut sending = http.send(request);
    let mut response = loop {
        tokio::select! {
            response = &mut sending => break response?,
            () = sent.notified() => {}
            () = sleep(idle_max) => return Err(timed_out()),
        }
    };
    let announced = response.content_length().and_then(|length| usize::try_from(length).ok());
    let mut body = Vec::with_capacity(announced.unwrap_or(0).min(bytes_max));
    while let Some(piece) = timeout(idle_max, response.chunk()).await.map_err(|_| timed_out())?? {
        if body.len() + piece.len() > bytes_max {
            let failure = RequestFailure::invalid(format!("the response is longer than {bytes_max} bytes"));
            return Err(RequestFailure { is_retriable: false, ..failure });
        }
        body.extend_from_slice(&piece);
    }
    let headers = std::mem::take(response.headers_mut());
    Ok(Response { status: response.status(), headers, body: Bytes::from(body) })
}

/// Returns the length of the requested range.
fn range_bytes(request: &HttpRequest) -> Option<usize> {
    let (first, last) =
        request.headers().get(RANGE)?.to_str().ok()?.strip_prefix("bytes=")?.split_once('-')?;
    (last.parse::<usize>().ok()? + 1).checked_sub(first.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::Arc;
    use std::time::Duration;

    use async_trait::async_trait;
    use bytes::Bytes;
    use futures_util::{StreamExt, stream};
    use http_body_util::{BodyExt, StreamBody};
    use hyper::body::Frame;
    use object_store::PutPayload;
    use object_store::client::HttpService;
    use reqwest::{Body, Request, Response};
    use tokio::time::sleep;

    use super::{Checksum, Http, ObjectTransport};

    /// The number of pieces in each body.
    const PIECES: usize = 20;

    /// A store that pauses for so many seconds: after each piece that it receives, before its response, and before
    /// each piece that it sends.
    #[derive(Debug)]
    struct SlowStore([u64; 3]);

    #[async_trait]
    impl Http for SlowStore {
        async fn send(&self, mut request: Request) -> reqwest::Result<Response> {
            let [receiving, processing, sending] = self.0.map(Duration::from_secs);
            let mut body = request.body_mut().take().expect("a body");
            while body.frame().await.is_some() {
                sleep(receiving).await;
            }
            sleep(processing).await;
            let pieces = stream::iter(0..PIECES).then(move |_| async move {
                sleep(sending).await;
                Ok::<_, Infallible>(Frame::data(Bytes::from_static(b" ")))
            });
            Ok(hyper::Response::new(Body::wrap(StreamBody::new(pieces))).into())
        }
    }

    async fn succeeds(method: &str, query: &str, pauses: [u64; 3]) -> bool {
        let payload: PutPayload = std::iter::repeat_n(Bytes::from_static(b"x"), PIECES).collect();
        let request = hyper::Request::builder().method(method).uri(format!("http://127.0.0.1/b/a?{query}"));
        let request = request.header("content-length", PIECES).body(payload.into()).expect("a valid request");
        let transport =
            ObjectTransport { http: Arc::new(SlowStore(pauses)), checksum: Checksum::S3, signing_time: None };
        transport.call(request).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_transfer_succeeds_and_a_hung_one_fails() {
        assert!(succeeds("PUT", "partNumber=1&uploadId=1", [25, 0, 25]).await);
        for pauses in [[35, 0, 0], [0, 35, 0], [0, 0, 35]] {
            assert!(!succeeds("PUT", "partNumber=1&uploadId=1", pauses).await, "{pauses:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn completing_an_upload_may_take_minutes() {
        for (method, query) in [("POST", "uploadId=1"), ("PUT", "comp=blocklist")] {
            assert!(succeeds(method, query, [0, 300, 60]).await, "{query}");
            assert!(!succeeds(method, query, [0, 900, 0]).await, "{query}");
        }
    }
}
