//! The liveness probe. It shares the reconcilers' only thread, so it fails if they block it.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// The time for which a client may hold a connection.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Further connections are closed. Only the kubelet is expected.
const CONNECTIONS_MAX: usize = 64;
const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 3\r\nconnection: close\r\n\r\nok\n";

/// Responds to every request with status 200. Never returns.
pub async fn serve(listener: Option<TcpListener>) {
    let Some(listener) = listener else { return std::future::pending().await };
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        if connections.len() < CONNECTIONS_MAX {
            connections.spawn(tokio::time::timeout(TIMEOUT, respond(stream)));
        }
    }
}

async fn respond(mut stream: TcpStream) -> std::io::Result<()> {
    let mut request = [0; 1024];
    if stream.read(&mut request).await? > 0 {
        stream.write_all(RESPONSE).await?;
        stream.shutdown().await?;
        // Closing with unread data would reset the connection before the client has the response.
        while stream.read(&mut request).await? > 0 {}
    }
    Ok(())
}
