//! An in-memory network, for running whole clusters in one test process.
//!
//! Each host has a name and a private address. A host can be *killed* (its connections are reset and its
//! ports refuse, as when a process dies), or *isolated* (its traffic stalls and its connects hang, as in a
//! network partition) and healed. There are no sockets and no real timers, so it works with a paused tokio
//! clock.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Buf;
use locks::{Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf};
use tokio::sync::{Notify, mpsc};
use tokio::time::sleep;

use crate::frames::FrameReader;
use crate::network::{Halves, Listener, Network, Stream};

/// The buffer size of each direction, like a socket buffer.
const PIPE_BYTES: usize = 256 << 10;
/// The number of connections that may await `accept` before further ones are refused.
const BACKLOG: usize = 1024;
/// The first ephemeral port.
const FIRST_FREE_PORT: u16 = 40_000;

/// The hosts and their connections.
#[derive(Clone, Default)]
pub struct PipeNetwork {
    world: Arc<PipeNetworkInner>,
}

#[derive(Default)]
struct PipeNetworkInner {
    state: Mutex<State>,
    /// Notified when a partition heals.
    healed: Notify,
}

#[derive(Default)]
struct State {
    hosts: BTreeMap<String, Host>,
    /// Pairs of hosts that are partitioned from each other.
    partitions: BTreeSet<(String, String)>,
    links: Vec<(String, String, Weak<Link>)>,
}

struct Host {
    address: IpAddr,
    is_isolated: bool,
    /// The generation of the host's current process. Operations of a killed process fail.
    process: u32,
    next_port: u16,
    ports: BTreeMap<u16, mpsc::Sender<Box<dyn Stream>>>,
}

impl PipeNetwork {
    /// A network without hosts.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the network as seen by the process on host `name`, creating the host if needed. After
    /// [`PipeNetwork::kill`] this is the network of the next process.
    pub fn host(&self, name: &str) -> PipeHost {
        let mut state = self.world.lock();
        let number = u8::try_from(state.hosts.len() + 1).expect("a test has few hosts");
        let host = state.hosts.entry(name.to_owned()).or_insert_with(|| Host {
            address: IpAddr::V4(Ipv4Addr::new(10, 0, 0, number)),
            is_isolated: false,
            process: 0,
            next_port: FIRST_FREE_PORT,
            ports: BTreeMap::new(),
        });
        PipeHost { name: name.to_owned(), process: host.process, world: self.world.clone() }
    }

    /// Kills the process on `name`: its ports refuse, and its connections are reset at both ends.
    pub fn kill(&self, name: &str) {
        let mut state = self.world.lock();
        if let Some(host) = state.hosts.get_mut(name) {
            host.ports.clear();
            host.process += 1;
        }
        state.each_link(name, |link| link.change(|link_state| link_state.dead = true));
    }

    /// Returns the number of connections between two hosts.
    pub fn connections(&self, one: &str, other: &str) -> usize {
        let state = self.world.lock();
        let joins = |from: &str, to: &str| (from == one && to == other) || (from == other && to == one);
        state.links.iter().filter(|(from, to, link)| joins(from, to) && link.strong_count() > 0).count()
    }

    /// Isolates `name`: its connections stall but stay open.
    pub fn isolate(&self, name: &str) {
        self.world.lock().set_isolated(name, true);
    }

    /// Partitions two hosts from each other. All other hosts still reach both.
    pub fn partition(&self, one: &str, other: &str) {
        let mut state = self.world.lock();
        state.partitions.insert((one.to_owned(), other.to_owned()));
        state.update_links();
    }

    /// Heals the partition between two hosts.
    pub fn heal_partition(&self, one: &str, other: &str) {
        let mut state = self.world.lock();
        state.partitions.remove(&(one.to_owned(), other.to_owned()));
        state.update_links();
        self.world.healed.notify_waiters();
    }

    /// Ends the isolation of `name`; stalled traffic resumes.
    pub fn heal(&self, name: &str) {
        self.world.lock().set_isolated(name, false);
        self.world.healed.notify_waiters();
    }
}

impl PipeNetworkInner {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the lock is not poisoned")
    }

    /// Waits until the two hosts can reach each other.
    async fn reachable(&self, from: &str, to: &str) {
        loop {
            let healed = self.healed.notified();
            if !self.lock().is_blocked(from, to) {
                return;
            }
            healed.await;
        }
    }
}

impl State {
    /// Returns the host of `process`, unless the process was killed.
    fn alive(&mut self, process: &PipeHost) -> io::Result<&mut Host> {
        let host = self.hosts.get_mut(&process.name).filter(|host| host.process == process.process);
        host.ok_or_else(|| io::ErrorKind::NetworkDown.into())
    }

    fn each_link(&mut self, name: &str, act: impl Fn(&Link)) {
        self.links.retain(|(one, other, link)| match link.upgrade() {
            Some(link) => {
                if one == name || other == name {
                    act(&link);
                }
                true
            }
            None => false,
        });
    }

    fn set_isolated(&mut self, name: &str, is_isolated: bool) {
        if let Some(host) = self.hosts.get_mut(name) {
            host.is_isolated = is_isolated;
        }
        self.update_links();
    }

    fn update_links(&self) {
        for (one, other, link) in &self.links {
            if let Some(link) = link.upgrade() {
                let is_stalled = self.is_blocked(one, other);
                link.change(|link_state| link_state.is_stalled = is_stalled);
            }
        }
    }

    fn is_blocked(&self, one: &str, other: &str) -> bool {
        let is_off = |name: &str| self.hosts.get(name).is_some_and(|host| host.is_isolated);
        let is_partitioned =
            |from: &str, to: &str| self.partitions.contains(&(from.to_owned(), to.to_owned()));
        is_off(one) || is_off(other) || is_partitioned(one, other) || is_partitioned(other, one)
    }

    /// Resolves `name` (a host name, an IP address or localhost) as seen from the host `from`.
    fn resolve(&self, from: &str, name: &str) -> Option<String> {
        if matches!(name, "localhost" | "127.0.0.1" | "0.0.0.0") {
            return Some(from.to_owned());
        }
        let address: Option<IpAddr> = name.parse().ok();
        let (found, _) = self
            .hosts
            .iter()
            .find(|(host_name, host)| *host_name == name || Some(host.address) == address)?;
        Some(found.clone())
    }
}

/// One host's view of the network.
#[derive(Clone)]
pub struct PipeHost {
    name: String,
    process: u32,
    world: Arc<PipeNetworkInner>,
}

#[async_trait]
impl Network for PipeHost {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let (_, port) = address.rsplit_once(':').ok_or(io::ErrorKind::InvalidInput)?;
        let requested: u16 = port.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
        let mut state = self.world.lock();
        let host = state.alive(self)?;
        let port = if requested == 0 { host.next_port } else { requested };
        if host.ports.get(&port).is_some_and(|existing| !existing.is_closed()) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        host.next_port = host.next_port.max(port.saturating_add(1));
        let (backlog, incoming) = mpsc::channel(BACKLOG);
        host.ports.insert(port, backlog);
        Ok(Box::new(PipeListener { incoming, local: SocketAddr::new(host.address, port) }))
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        let unknown = || io::Error::new(io::ErrorKind::NotFound, format!("no host is named '{host}'"));
        let target = self.world.lock().resolve(&self.name, host).ok_or_else(unknown)?;
        self.world.reachable(&self.name, &target).await;
        let mut state = self.world.lock();
        let there = state.hosts.get(&target).ok_or_else(unknown)?;
        let to = SocketAddr::new(there.address, port);
        let backlog = there.ports.get(&port).cloned().ok_or(io::ErrorKind::ConnectionRefused)?;
        let here = state.alive(self)?;
        let from = SocketAddr::new(here.address, here.next_port);
        here.next_port = here.next_port.checked_add(1).unwrap_or(FIRST_FREE_PORT);
        let link = Arc::new(Link::default());
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        let far = Pipe { bytes: far, link: link.clone(), side: 0, local: to, peer: from };
        backlog.try_send(Box::new(far)).map_err(|_| io::ErrorKind::ConnectionRefused)?;
        state.links.retain(|(_, _, link)| link.strong_count() > 0);
        state.links.push((self.name.clone(), target, Arc::downgrade(&link)));
        Ok(Box::new(Pipe { bytes: near, link, side: 1, local: from, peer: to }))
    }
}

struct PipeListener {
    incoming: mpsc::Receiver<Box<dyn Stream>>,
    local: SocketAddr,
}

#[async_trait]
impl Listener for PipeListener {
    async fn accept(&mut self) -> io::Result<Box<dyn Stream>> {
        match self.incoming.recv().await {
            Some(stream) => Ok(stream),
            // The host was killed. Like the process's other tasks, this one never runs again.
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.local)
    }
}

/// The fault state of one connection, shared by both ends.
#[derive(Default)]
struct Link {
    link_state: Mutex<LinkState>,
}

#[derive(Default)]
struct LinkState {
    is_stalled: bool,
    dead: bool,
    /// One reader and one writer at each end.
    wakers: [Option<Waker>; 4],
}

impl Link {
    fn change(&self, change: impl FnOnce(&mut LinkState)) {
        let mut link_state = self.link_state.lock().expect("the lock is not poisoned");
        change(&mut link_state);
        for waker in &mut link_state.wakers {
            if let Some(waker) = waker.take() {
                waker.wake();
            }
        }
    }

    /// Returns `Pending` while the connection is stalled, an error once it is reset, and `Ok` otherwise.
    fn poll(&self, slot: usize, cx: &Context<'_>) -> Poll<io::Result<()>> {
        let mut link_state = self.link_state.lock().expect("the lock is not poisoned");
        if link_state.dead {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        link_state.wakers[slot] = Some(cx.waker().clone());
        if link_state.is_stalled { Poll::Pending } else { Poll::Ready(Ok(())) }
    }
}

struct Pipe {
    bytes: DuplexStream,
    link: Arc<Link>,
    side: usize,
    local: SocketAddr,
    peer: SocketAddr,
}

impl Pipe {
    fn poll_link(&self, writing: bool, cx: &Context<'_>) -> Poll<io::Result<()>> {
        self.link.poll(2 * self.side + usize::from(writing), cx)
    }
}

impl Stream for Pipe {
    fn peer_addr(&self) -> SocketAddr {
        self.peer
    }

    fn local_addr(&self) -> SocketAddr {
        self.local
    }

    fn split(self: Box<Self>) -> io::Result<Halves> {
        let (read, write) = tokio::io::split(*self);
        Ok((Box::new(read), Box::new(write)))
    }
}

impl AsyncRead for Pipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.poll_link(false, cx) {
            Poll::Ready(Ok(())) => Pin::new(&mut self.bytes).poll_read(cx, buf),
            other => other,
        }
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match self.poll_link(true, cx) {
            Poll::Ready(Ok(())) => Pin::new(&mut self.bytes).poll_write(cx, buf),
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => Poll::Pending,
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.bytes).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.bytes).poll_shutdown(cx)
    }
}

/// Responds to each request with an empty ApiVersions response, except while paused.
pub async fn serve_api_versions(stream: Box<dyn Stream>, is_paused: Arc<AtomicBool>) {
    let (read, mut write) = stream.split().expect("a pipe has two ends");
    let mut frames = FrameReader::new(read, 1 << 10);
    while let Ok(Some(mut frame)) = frames.next().await {
        while is_paused.load(Ordering::Relaxed) {
            sleep(Duration::from_millis(10)).await;
        }
        frame.advance(4);
        let id = frame.get_i32();
        let response = [&10_i32.to_be_bytes()[..], &id.to_be_bytes(), &[0; 6]].concat();
        if write.write_all(&response).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::time::timeout;

    use super::{PipeHost, PipeNetwork};
    use crate::network::{Halves, Network, Stream};

    const MOMENT: Duration = Duration::from_millis(50);

    async fn pair(a: &PipeHost, b: &PipeHost) -> (Halves, Halves) {
        let mut listener = b.bind("b:9092").await.expect("the port is free");
        let near = a.connect("b", 9092).await.expect("it listens");
        let far = listener.accept().await.expect("it was connected to");
        assert_eq!(near.local_addr(), far.peer_addr());
        let split = |stream: Box<dyn Stream>| stream.split().expect("splitting a pipe cannot fail");
        (split(near), split(far))
    }

    #[tokio::test(start_paused = true)]
    async fn bytes_cross_between_hosts_and_an_unbound_port_refuses() {
        let network = PipeNetwork::new();
        let (a, b) = (network.host("a"), network.host("b"));
        let ((_, mut write), (mut read, _)) = pair(&a, &b).await;
        write.write_all(b"hello").await.expect("the other end reads");
        let mut got = [0; 5];
        read.read_exact(&mut got).await.expect("five bytes were sent");
        assert_eq!(&got, b"hello");
        let refused = a.connect("b", 1).await.err().expect("nothing listens there");
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    }

    #[tokio::test(start_paused = true)]
    async fn isolated_host_is_unreachable_until_healed() {
        let network = PipeNetwork::new();
        let (a, b) = (network.host("a"), network.host("b"));
        let ((_, mut write), (mut read, _)) = pair(&a, &b).await;
        network.isolate("b");
        assert!(timeout(MOMENT, write.write_all(b"x")).await.is_err());
        assert!(timeout(MOMENT, a.connect("b", 9092)).await.is_err());
        network.heal("b");
        write.write_all(b"y").await.expect("healed");
        assert_eq!(read.read_u8().await.expect("healed"), b'y');
    }

    #[tokio::test(start_paused = true)]
    async fn a_killed_host_breaks_its_connections_and_refuses_new_ones() {
        let network = PipeNetwork::new();
        let (a, b) = (network.host("a"), network.host("b"));
        let ((mut read, _), _far) = pair(&a, &b).await;
        network.kill("b");
        let broken = read.read_u8().await.expect_err("the process is dead");
        assert_eq!(broken.kind(), ErrorKind::ConnectionReset);
        let refused = a.connect("b", 9092).await.err().expect("the process is dead");
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
        assert!(b.bind("b:9092").await.is_err(), "a dead process cannot bind");
        network.host("b").bind("b:9092").await.expect("a new process takes the port");
    }
}
