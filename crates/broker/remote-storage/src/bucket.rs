//! Remote storage in Amazon S3, Google Cloud Storage or Azure Blob Storage, through `object_store`.
//!
//! The library signs requests, obtains credentials and retries with backoff. [`transport`] sends the requests
//! and validates the responses. All of it runs on the bucket's own threads, so that hashing and TLS for whole
//! segments never delay a produce request.

mod checksum;
mod client;
mod failure;
mod http;
mod msk;
mod response;
mod signing_time;
mod transport;
mod upload;

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use config_types::BucketConfig;
use futures_util::{StreamExt, stream};
use net::Chunk;
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{GetOptions, GetRange};
use tokio::runtime::Runtime;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::RemoteStorage;
use crate::bucket::client::ObjectClient;
pub use crate::bucket::failure::OpenError;
use crate::bucket::failure::io_error;
use crate::bucket::http::{Clients, Environment};
pub use crate::bucket::msk::MskTokens;
use crate::bucket::upload::Upload;

/// Each thread hashes and encrypts about 1 GB/s.
const THREADS_MAX: usize = 4;
/// Time that a stopping node gives to aborting its multipart uploads.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// A client for one bucket and prefix.
pub struct Bucket {
    client: Arc<dyn ObjectClient>,
    /// The bucket's name, for error messages.
    name: String,
    prefix: String,
    /// Bytes that uploads may still buffer.
    upload_memory: Arc<Semaphore>,
    tasks: TaskTracker,
    /// Taken on drop only.
    runtime: Option<Runtime>,
}

impl Bucket {
    /// Opens the bucket that `config` names, without sending a request.
    pub fn open(config: &BucketConfig, environment: Environment<'_>) -> Result<Self, OpenError> {
        let clients = Clients::new(config, environment)?;
        Self::new(config, client::build(config, environment, &clients, client::retry_config())?)
    }

    fn new(config: &BucketConfig, client: Arc<dyn ObjectClient>) -> Result<Self, OpenError> {
        Path::parse(&config.prefix).map_err(|_| OpenError::Prefix(config.prefix.clone()))?;
        let threads = std::thread::available_parallelism().map_or(1, usize::from).min(THREADS_MAX);
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(threads).thread_name("remote-storage").enable_all().build();
        Ok(Self {
            client,
            name: config.bucket.clone(),
            prefix: config.prefix.clone(),
            upload_memory: Arc::new(Semaphore::new(upload::MEMORY_BYTES_MAX)),
            tasks: TaskTracker::new(),
            runtime: Some(runtime.map_err(OpenError::Threads)?),
        })
    }

    /// Runs an operation on the bucket's threads. Its token is canceled when the caller stops waiting.
    async fn spawn<T, F>(
        &self,
        verb: &str,
        name: &str,
        start: impl FnOnce(BucketOperation) -> F,
    ) -> io::Result<T>
    where
        T: Send + 'static,
        F: Future<Output = io::Result<T>> + Send + 'static,
    {
        let key = format!("{}{name}", self.prefix);
        let context = |error: io::Error| {
            io::Error::new(error.kind(), format!("cannot {verb} {}/{key}: {error}", self.name))
        };
        // `parse` keeps the name as it is, whereas `from` would percent-encode it.
        let path = Path::parse(&key).map_err(|error| context(io::Error::other(error)))?;
        let canceled = CancellationToken::new();
        let _cancel_on_drop = canceled.clone().drop_guard();
        let operation = start(BucketOperation { client: self.client.clone(), path, canceled });
        let runtime = self.runtime.as_ref().expect("the runtime lives until drop");
        let joined = self.tasks.spawn_on(Box::pin(operation), runtime.handle()).await;
        joined.unwrap_or_else(|error| Err(io::Error::other(error))).map_err(context)
    }

    /// Runs an operation that needs no cleanup when it is canceled.
    async fn run<T, F>(
        &self,
        verb: &str,
        name: &str,
        start: impl FnOnce(BucketOperation) -> F,
    ) -> io::Result<T>
    where
        T: Send + 'static,
        F: Future<Output = io::Result<T>> + Send + 'static,
    {
        let cancelable = |operation: BucketOperation| {
            let running = operation.canceled.clone().run_until_cancelled_owned(start(operation));
            async { running.await.unwrap_or_else(|| Err(io::ErrorKind::Interrupted.into())) }
        };
        self.spawn(verb, name, cancelable).await
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        // A plain drop would block, which tokio forbids inside another runtime.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

#[async_trait]
impl RemoteStorage for Bucket {
    async fn put(&self, name: &str, content: Vec<Chunk>) -> io::Result<()> {
        let memory = self.upload_memory.clone();
        let upload = |BucketOperation { client, path, canceled }| {
            Upload { client, path, content: content.into(), memory }.run(canceled)
        };
        self.spawn("upload", name, upload).await
    }

    async fn read(&self, name: &str, range: Range<u64>) -> io::Result<Bytes> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        self.run("download", name, |operation| operation.get(Some(range))).await
    }

    async fn read_all(&self, name: &str) -> io::Result<Bytes> {
        self.run("download", name, |operation| operation.get(None)).await
    }

    async fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        self.run("list", folder, |operation| async move { operation.names(false).await }).await
    }

    async fn remove(&self, name: &str) -> io::Result<()> {
        let remove =
            |operation: BucketOperation| async move { operation.delete(vec![operation.path.clone()]).await };
        self.run("delete", name, remove).await
    }

    async fn clear(&self, folder: &str) -> io::Result<()> {
        self.run("delete", folder, BucketOperation::clear).await
    }

    async fn close(&self) {
        self.tasks.close();
        if tokio::time::timeout(CLOSE_TIMEOUT, self.tasks.wait()).await.is_err() {
            tracing::warn!(bucket = self.name, "incomplete multipart uploads may remain in the bucket");
        }
    }
}

/// One call of [`RemoteStorage`] on an object or a folder.
struct BucketOperation {
    client: Arc<dyn ObjectClient>,
    path: Path,
    canceled: CancellationToken,
}

impl BucketOperation {
    async fn get(self, range: Option<Range<u64>>) -> io::Result<Bytes> {
        let options = GetOptions { range: range.clone().map(GetRange::Bounded), ..GetOptions::default() };
        let response = self.client.get_opts(&self.path, options).await.map_err(io_error)?;
        let bytes = response.bytes().await.map_err(io_error)?;
        match range {
            Some(range) if range.end - range.start != bytes.len() as u64 => Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                format!("the object ends before byte {}", range.end),
            )),
            _ => Ok(bytes),
        }
    }

    /// Lists the folder through all pages. The names are sorted and relative to the folder.
    async fn names(&self, is_recursive: bool) -> io::Result<Vec<String>> {
        let prefix = self.folder_prefix();
        let (mut names, mut tokens, mut page_token) = (BTreeSet::new(), BTreeSet::new(), None);
        loop {
            let delimiter = (!is_recursive).then_some("/".into());
            let options = PaginatedListOptions { delimiter, page_token, ..PaginatedListOptions::default() };
            let page = self.client.list_paginated(Some(&prefix), options).await.map_err(io_error)?;
            let keys = page.result.objects.iter().map(|object| object.location.as_ref());
            names.extend(keys.filter_map(|key| key.strip_prefix(&prefix)).map(str::to_owned));
            let Some(next) = page.page_token.filter(|token| !token.is_empty()) else {
                return Ok(names.into_iter().collect());
            };
            if !tokens.insert(next.clone()) {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "the listing repeats a page"));
            }
            page_token = Some(next);
        }
    }

    async fn clear(self) -> io::Result<()> {
        let prefix = self.folder_prefix();
        let names = self.names(true).await?;
        let paths = names.iter().map(|name| Path::parse(format!("{prefix}{name}")).map_err(io::Error::other));
        self.delete(paths.collect::<io::Result<_>>()?).await
    }

    async fn delete(&self, paths: Vec<Path>) -> io::Result<()> {
        let mut results = self.client.delete_stream(stream::iter(paths).map(Ok).boxed());
        while let Some(result) = results.next().await {
            match result.map_err(io_error) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    fn folder_prefix(&self) -> String {
        if self.path.as_ref().is_empty() { String::new() } else { format!("{}/", self.path) }
    }
}

#[cfg(test)]
mod tests;
