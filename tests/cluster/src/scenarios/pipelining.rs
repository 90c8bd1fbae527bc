//! Pipelines requests on several connections until the node moves connections to another network thread.
//! Every response must arrive in order on the connection of its request.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use needs::wait::{Wait, eventually, require};

use crate::cluster::{Cluster, ClusterSpec};

const CLIENTS: usize = 6;
/// In-flight requests per connection.
const WINDOW: i32 = 64;
/// Time limit for the node to move a connection.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Name of the node's second network thread, as set by `net`.
const SECOND_THREAD: &str = "connections-1";

/// Runs until a connection has been moved. Returns the number of responses, all of which were in order.
pub fn run() -> Result<u64> {
    let mut cluster = Cluster::start(ClusterSpec::new(1))?;
    let port = cluster.nodes.first().context("the cluster has no nodes")?.client_port;
    let pid = cluster.node(1).pid().context("the node is not running")?;
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS).map(|_| scope.spawn(|| send_requests(port, &stop))).collect();
        let spread = await_spread(pid);
        stop.store(true, Ordering::Relaxed);
        let mut responses = 0;
        for client in clients {
            responses += client.join().expect("a client does not panic")?;
        }
        spread.map(|()| responses)
    })
}

fn await_spread(pid: u32) -> Result<()> {
    if std::thread::available_parallelism().map_or(1, usize::from) < 2 {
        // With one CPU there is only one thread, so only the order can be checked.
        std::thread::sleep(Duration::from_secs(1));
        return Ok(());
    }
    let wait = Wait::from(TIMEOUT).every_ms(100).fail_fast();
    eventually(wait, || require(second_thread_is_active(pid)?, "a connection is moved"))
}

/// Whether the second thread has used 50 ms of CPU time. It does nothing but serve connections.
fn second_thread_is_active(pid: u32) -> Result<bool> {
    for task in fs::read_dir(format!("/proc/{pid}/task"))? {
        let stat = fs::read_to_string(task?.path().join("stat"))?;
        let Some((name, rest)) = stat.split_once('(').and_then(|(_, rest)| rest.rsplit_once(") ")) else {
            bail!("a thread's stat file has no name: {stat}");
        };
        if name == SECOND_THREAD {
            // Counting from the state field, user and system time are the 12th and 13th fields, in units of
            // 10 ms.
            let mut times = rest.split(' ').skip(11).map(|word| word.parse::<u64>().unwrap_or(0));
            return Ok(times.next().unwrap_or(0) + times.next().unwrap_or(0) >= 5);
        }
    }
    bail!("the node has no thread {SECOND_THREAD}")
}

/// Sends ApiVersions requests in a loop until `stop` is set.
fn send_requests(port: u16, stop: &AtomicBool) -> Result<u64> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut next_id = 0_i32;
    let mut response = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let ids = next_id..next_id + WINDOW;
        next_id = ids.end;
        let requests: Vec<u8> = ids.clone().flat_map(frame).collect();
        stream.write_all(&requests)?;
        for id in ids {
            let mut length = [0; 4];
            stream.read_exact(&mut length).with_context(|| format!("no response to request {id}"))?;
            response.resize(u32::from_be_bytes(length) as usize, 0);
            stream.read_exact(&mut response)?;
            let correlation_id = response.first_chunk().map(|id| i32::from_be_bytes(*id));
            ensure!(
                correlation_id == Some(id),
                "request {id} got a response with correlation ID {correlation_id:?}"
            );
        }
    }
    Ok(u64::try_from(next_id)?)
}

/// Encodes an ApiVersions v0 request without a client ID.
fn frame(id: i32) -> [u8; 14] {
    let mut frame = [0; 14];
    frame[3] = 10;
    frame[5] = 18;
    frame[8..12].copy_from_slice(&id.to_be_bytes());
    frame[12..].fill(0xff);
    frame
}
