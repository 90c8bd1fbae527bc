//! The handshake of a new connection: session setup, then authentication.

use std::io::{self, ErrorKind};

use bytes::Bytes;

use super::connection::ZkConnection;
use super::digest_md5::{self, URI};
use super::error::ConnectionFailure;
use super::frames::CONNECT_RESPONSE_BYTES_MAX;
use super::messages::{AUTH_XID, SessionInfo, ZkRequest, ZkResponse};
use crate::jute::{JuteReader, invalid};
use crate::options::ZkCredentials;

/// The size limit of an authentication response. A challenge has a few hundred bytes.
const AUTH_RESPONSE_BYTES_MAX: usize = 64 << 10;
/// The xid of SASL requests. Ordinary requests start at 1.
const SASL_XID: i32 = 0;

/// Creates or resumes a session, and authenticates.
pub(super) async fn open(
    connection: &mut ZkConnection,
    session: &SessionInfo,
    zxid: i64,
    credentials: Option<&ZkCredentials>,
) -> Result<SessionInfo, ConnectionFailure> {
    let connect_response = connection.round_trip(&session.request(zxid), CONNECT_RESPONSE_BYTES_MAX).await;
    let connect_response =
        connect_response.map_err(|error| add_hint(error, connection.input.frames.received()))?;
    let session = SessionInfo::parse(&connect_response)
        .map_err(|error| invalid(format!("the server does not use the ZooKeeper protocol: {error}")))?
        .ok_or_else(|| {
            ConnectionFailure::session(
                "the session has expired: no server was reachable within the session timeout",
            )
        })?;
    match credentials {
        None => {}
        Some(ZkCredentials::Digest { user, password }) => {
            let request = ZkRequest::auth("digest", format!("{user}:{password}").as_bytes());
            auth_round_trip(connection, &request, AUTH_XID, user).await?;
        }
        Some(ZkCredentials::Sasl { user, password }) => sasl(connection, user, password).await?,
    }
    Ok(session)
}

/// Adds a hint to the error if the peer does not seem to be a ZooKeeper client port.
fn add_hint(error: io::Error, received: &[u8]) -> io::Error {
    match (error.kind(), received) {
        (ErrorKind::UnexpectedEof, _) => {
            let hint = "check that this is ZooKeeper's client port, and whether it requires TLS";
            io::Error::new(error.kind(), format!("{error} without a response; {hint}"))
        }
        // A TLS alert record.
        (ErrorKind::InvalidData, [0x15, 0x03, ..]) => {
            invalid("the server uses TLS; set `zookeeper.ssl.client.enable=true`")
        }
        (ErrorKind::InvalidData, received) => {
            let prefix = received[..received.len().min(16)].escape_ascii();
            invalid(format!(
                "the server does not use the ZooKeeper protocol; its response begins with `{prefix}`"
            ))
        }
        _ => error,
    }
}

async fn sasl(connection: &mut ZkConnection, user: &str, password: &str) -> Result<(), ConnectionFailure> {
    let challenge = auth_round_trip(connection, &ZkRequest::sasl(b""), SASL_XID, user).await?;
    // A server without SASL configured returns no challenge, and lets the client continue unauthenticated.
    let Some(challenge) = JuteReader::new(challenge.as_ref()).optional_bytes()? else { return Ok(()) };
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(io::Error::other)?;
    let cnonce = format!("{:032x}", u128::from_ne_bytes(random));
    let response = digest_md5::respond(&challenge, URI, (user, password), &cnonce)?;
    let proof =
        auth_round_trip(connection, &ZkRequest::sasl(response.text.as_bytes()), SASL_XID, user).await?;
    if JuteReader::new(proof.as_ref()).bytes()? != response.expected.as_bytes() {
        return Err(ConnectionFailure::session(
            "the server failed to prove that it knows the password, so it is not trusted",
        ));
    }
    Ok(())
}

/// Performs one round trip of the authentication.
async fn auth_round_trip(
    connection: &mut ZkConnection,
    request: &ZkRequest,
    xid: i32,
    user: &str,
) -> Result<Bytes, ConnectionFailure> {
    let response =
        ZkResponse::parse(connection.round_trip(&request.frame(xid), AUTH_RESPONSE_BYTES_MAX).await?)?;
    match response.error {
        _ if response.xid != xid => Err(invalid("unexpected response during authentication").into()),
        0 => Ok(response.body),
        _ => Err(ConnectionFailure::session(format!(
            "ZooKeeper authentication failed for user `{user}`; check the user name and password"
        ))),
    }
}
