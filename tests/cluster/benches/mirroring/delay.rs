//! Starts a source whose second listener is behind a relay that delays both directions.
//!
//! The relay has no congestion window, so it is a link on which TCP's buffers are large enough.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use kastle_cluster::{Cluster, ClusterSpec};

const CHUNK_BYTES: usize = 256 << 10;

/// Returns the cluster, and the address at which it has this round-trip time.
pub fn start_source(settings: &str, round_trip: Duration) -> Result<(Cluster, String)> {
    if round_trip.is_zero() {
        let source = Cluster::start(ClusterSpec::new(1).with(settings))?;
        let address = source.bootstrap();
        return Ok((source, address));
    }
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    let spec = ClusterSpec::custom(1, "PLAINTEXT://127.0.0.1:{port},DISTANT://127.0.0.1:{port+1}")
        .with("listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,DISTANT:PLAINTEXT")
        .with(&format!("advertised.listeners=PLAINTEXT://127.0.0.1:{{port}},DISTANT://{address}"));
    let source = Cluster::start(spec.with(settings))?;
    let port = source.nodes[0].client_port + 1;
    thread::spawn(move || listener.incoming().try_for_each(|inbound| relay(inbound?, port, round_trip / 2)));
    Ok((source, address))
}

fn relay(inbound: TcpStream, port: u16, delay: Duration) -> io::Result<()> {
    let outbound = TcpStream::connect(("127.0.0.1", port))?;
    for (mut from, mut to) in [(inbound.try_clone()?, outbound.try_clone()?), (outbound, inbound)] {
        to.set_nodelay(true)?;
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || {
            let mut chunk = vec![0; CHUNK_BYTES];
            while let Ok(count @ 1..) = from.read(&mut chunk)
                && sender.send((Instant::now() + delay, chunk[..count].to_vec())).is_ok()
            {}
        });
        thread::spawn(move || {
            for (due, chunk) in receiver {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                to.write_all(&chunk)?;
            }
            to.shutdown(Shutdown::Write)
        });
    }
    Ok(())
}
