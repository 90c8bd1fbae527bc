//! A load connection, in plaintext or with TLS.

use std::io::{IoSlice, Read, Result, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::Context;
use rustls::{ClientConnection, Stream, StreamOwned};

/// A server that does not respond for this long has failed.
pub const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// One connection to a server.
pub enum LoadStream {
    /// Plaintext.
    Plain(TcpStream),
    /// TLS.
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

/// Connects with the socket options of the load generator.
pub fn dial(port: u16) -> anyhow::Result<TcpStream> {
    let stream =
        TcpStream::connect(("127.0.0.1", port)).with_context(|| format!("cannot connect to port {port}"))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    Ok(stream)
}

impl LoadStream {
    /// Discards up to `scratch.len()` incoming bytes, in the kernel if possible. Returns their number.
    pub fn discard(&mut self, scratch: &mut [u8]) -> Result<usize> {
        match self {
            Self::Plain(stream) => crate::os::discard(stream, scratch),
            Self::Tls(stream) => stream.read(scratch),
        }
    }
}

impl Read for LoadStream {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        match self {
            Self::Plain(stream) => stream.read(buffer),
            Self::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for LoadStream {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        match self {
            Self::Plain(stream) => stream.write(bytes),
            Self::Tls(stream) => stream.write(bytes),
        }
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> Result<usize> {
        match self {
            Self::Plain(stream) => stream.write_vectored(slices),
            // `StreamOwned` would write only the first slice.
            Self::Tls(stream) => Stream::new(&mut stream.conn, &mut stream.sock).write_vectored(slices),
        }
    }

    fn flush(&mut self) -> Result<()> {
        match self {
            Self::Plain(stream) => stream.flush(),
            Self::Tls(stream) => stream.flush(),
        }
    }
}
