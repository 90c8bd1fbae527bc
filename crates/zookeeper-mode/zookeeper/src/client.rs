//! Session setup, its errors, and the ACLs of newly created znodes.

use std::sync::Arc;

use net::{Network, TcpNetwork};

use crate::options::ClientOptions;
use crate::wire::{ConnectString, Error, OutagePolicy, SessionOpenError, ZkAcl, ZkClient, ZkEvents};

/// An error in reading from or writing to an ensemble.
#[derive(Debug, thiserror::Error)]
pub enum EnsembleError {
    #[error("invalid ZooKeeper connect string `{connect}`: {reason}; expected HOST:PORT,HOST:PORT/CHROOT")]
    Address { connect: String, reason: String },
    #[error("cannot connect to ZooKeeper at {connect}: {source}")]
    Connect { connect: String, source: Error },
    #[error(
        "the chroot {chroot} does not exist in ZooKeeper at {connect}; use the chroot in the brokers' \
         `zookeeper.connect`"
    )]
    NoChroot { connect: String, chroot: String },
    #[error("cannot load the TLS certificates for ZooKeeper: {0}")]
    Certificates(String),
    #[error("cannot access {path}: denied by its ZooKeeper ACL; connect with the brokers' credentials")]
    AccessDenied { path: String },
    #[error("cannot access {path}: {source}")]
    Request { path: String, source: Error },
}

impl EnsembleError {
    /// Describes the failure of a request for `path`.
    pub fn for_path(path: &str, source: Error) -> Self {
        let path = path.to_owned();
        match source {
            Error::NoAuth => Self::AccessDenied { path },
            source => Self::Request { path, source },
        }
    }
}

impl ZkClient {
    /// Opens a session at `HOST:PORT,HOST:PORT/CHROOT` and checks that the chroot exists.
    ///
    /// The session outlasts an outage of the ensemble. Meanwhile, waiting requests fail once per session timeout.
    pub async fn connect(
        network: Arc<dyn Network>,
        connect: &str,
        options: &ClientOptions,
    ) -> Result<(Self, ZkEvents), EnsembleError> {
        open_on(network, connect, options, OutagePolicy::KeepSession).await
    }
}

/// Opens a session over TCP that ends when no server is reachable.
pub(crate) async fn open(connect: &str, options: &ClientOptions) -> Result<ZkClient, EnsembleError> {
    Ok(open_on(Arc::new(TcpNetwork), connect, options, OutagePolicy::EndSession).await?.0)
}

async fn open_on(
    network: Arc<dyn Network>,
    connect: &str,
    options: &ClientOptions,
    policy: OutagePolicy,
) -> Result<(ZkClient, ZkEvents), EnsembleError> {
    let connect = connect.to_owned();
    let address = match ConnectString::parse(&connect) {
        Ok(address) => address,
        Err(reason) => return Err(EnsembleError::Address { connect, reason }),
    };
    let chroot = address.path("/");
    let (client, events) = match ZkClient::start(network, address, options, policy).await {
        Ok(started) => started,
        Err(SessionOpenError::Certificates(reason)) => return Err(EnsembleError::Certificates(reason)),
        Err(SessionOpenError::Connect(source)) => return Err(EnsembleError::Connect { connect, source }),
    };
    let error = match chroot_exists(&client).await {
        Ok(true) => return Ok((client, events)),
        Ok(false) => EnsembleError::NoChroot { connect, chroot },
        Err(source) => EnsembleError::for_path("/", source),
    };
    client.close().await;
    Err(error)
}

async fn chroot_exists(client: &ZkClient) -> Result<bool, Error> {
    // The server may lag behind its leader. After a sync, its reads are at least as recent as this call.
    client.sync().await?;
    client.exists("/").await
}

/// Returns the ACL for a new znode.
pub(crate) fn acls(options: &ClientOptions, path: &str) -> &'static [ZkAcl] {
    ZkAcl::for_path(options.set_acl, path)
}
