//! Streams a response as newline-delimited JSON.
//!
//! A task writes the lines, so that a client that stops reading cannot hold a slot forever. The body owns the task, so
//! closing the connection stops the work.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use serde::Serialize;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::error::{ApiError, ApiResult};

/// The lines that may wait for the client.
const QUEUED_LINES_MAX: usize = 16;
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

/// The sending side of a stream.
#[derive(Clone)]
pub(super) struct Lines(mpsc::Sender<Bytes>);

#[derive(Serialize)]
struct Line<'a, T> {
    #[serde(rename = "type")]
    kind: &'static str,
    #[serde(flatten)]
    fields: &'a T,
}

#[derive(Serialize)]
struct ErrorLine {
    status: u16,
    code: &'static str,
    message: String,
}

/// Returns the response with the lines that `write` sends. If it fails, the last line has the type `error`.
pub(super) fn respond<F>(write: impl FnOnce(Lines) -> F) -> Response
where
    F: Future<Output = ApiResult<()>> + Send + 'static,
{
    let (sender, receiver) = mpsc::channel(QUEUED_LINES_MAX);
    let lines = Lines(sender);
    let writing = write(lines.clone());
    let task = AbortOnDropHandle::new(tokio::spawn(async move {
        if let Err(ApiError { status, code, message }) = writing.await {
            let _ = lines.send("error", &ErrorLine { status: status.as_u16(), code, message }).await;
        }
    }));
    let chunks = stream::unfold((receiver, task), |(mut receiver, task)| async move {
        Some((Ok::<_, Infallible>(receiver.recv().await?), (receiver, task)))
    });
    ([(CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(chunks)).into_response()
}

impl Lines {
    pub async fn send(&self, kind: &'static str, fields: &(impl Serialize + Sync)) -> ApiResult<()> {
        let mut line = serde_json::to_vec(&Line { kind, fields }).expect("a line is a struct");
        line.push(b'\n');
        let sent = self.0.send_timeout(line.into(), SEND_TIMEOUT).await;
        sent.map_err(|_| ApiError::unavailable("the client did not read the response in time"))
    }
}
