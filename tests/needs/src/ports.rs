//! Allocates ports for test nodes.

use std::fs::File;
use std::net::TcpListener;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use anyhow::{Result, bail};

const PORTS: Range<u16> = 10_000..32_000;

/// Returns `N` [free ports](free_port).
pub fn free_ports<const N: usize>() -> Result<[u16; N]> {
    let mut ports = [0; N];
    for port in &mut ports {
        *port = free_port()?;
    }
    Ok(ports)
}

/// Returns an unused port, a different one on each call in any process of this user.
/// Ports are below the ephemeral range, so no outgoing connection takes one while its node is down. The next few ports
/// are left free for the controller listeners that `kastle migrate` adds.
pub fn free_port() -> Result<u16> {
    const GAP: u16 = 8;
    let name = format!("kastle-test-ports-{}", rustix::process::geteuid().as_raw());
    let path = std::env::temp_dir().join(name);
    let last = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
    last.lock()?;
    let mut bytes = [0; 2];
    last.read_at(&mut bytes, 0)?;
    let mut port = u16::from_le_bytes(bytes);
    for _ in PORTS.step_by(GAP.into()) {
        port = port.checked_add(GAP).filter(|next| PORTS.contains(next)).unwrap_or(PORTS.start);
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            last.write_all_at(&port.to_le_bytes(), 0)?;
            return Ok(port);
        }
    }
    bail!("no port from {} to {} is free", PORTS.start, PORTS.end)
}
