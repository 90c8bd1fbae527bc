//! Runs many connections as tasks of one thread, which leaves the CPUs to the server.

use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::task::JoinSet;

/// Runs `task` for each stream on the calling thread, and returns the results in any order.
pub fn for_each<S, T, F>(
    streams: impl IntoIterator<Item = (TcpStream, S)>,
    task: impl Fn(tokio::net::TcpStream, S) -> F,
    timeout: Duration,
) -> Result<Vec<T>>
where
    T: Send + 'static,
    F: Future<Output = Result<T>> + Send + 'static,
{
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut tasks = JoinSet::new();
        for (stream, state) in streams {
            stream.set_nonblocking(true)?;
            tasks.spawn(task(tokio::net::TcpStream::from_std(stream)?, state));
        }
        let results = tokio::time::timeout(timeout, tasks.join_all()).await;
        results.with_context(|| format!("no response within {timeout:?}"))?.into_iter().collect()
    })
}
