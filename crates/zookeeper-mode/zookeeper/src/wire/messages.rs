//! The subset of ZooKeeper's messages that the client needs; `zookeeper.jute` defines them all.
//!
//! ```text
//! request:  xid (int), type (int), body
//! response: xid (int), zxid (long), error (int), body unless there is an error
//! ```

use std::io;
use std::time::Duration;

use bytes::Bytes;

use super::error::Error;
use crate::jute::{JuteReader, JuteWriter, invalid};

pub(super) const CREATE: i32 = 1;
pub(super) const DELETE: i32 = 2;
const EXISTS: i32 = 3;
const GET_DATA: i32 = 4;
pub(super) const SET_DATA: i32 = 5;
const GET_CHILDREN: i32 = 8;
const SYNC: i32 = 9;
const PING: i32 = 11;
pub(super) const CHECK: i32 = 13;
const MULTI: i32 = 14;
const AUTH: i32 = 100;
const SET_WATCHES: i32 = 101;
const SASL: i32 = 102;
const CLOSE: i32 = -11;
pub(super) const ERROR: i32 = -1;

/// Reserved xids of requests that bypass the request order.
pub(super) const NOTIFICATION_XID: i32 = -1;
pub(super) const SET_WATCHES_XID: i32 = -8;
pub(super) const PING_XID: i32 = -2;
pub(super) const AUTH_XID: i32 = -4;

/// Matches any znode version.
const ANY_VERSION: i32 = -1;

/// One entry of a znode's ACL.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ZkAcl {
    pub permissions: i32,
    pub scheme: &'static str,
    pub id: &'static str,
}

impl ZkAcl {
    pub const READ: i32 = 1;
    pub const ALL: i32 = 31;

    /// Returns the ACL for a new znode. With `zookeeper.set.acl`, as in Kafka, only the creator may write, and
    /// znodes without secrets are world-readable.
    pub fn for_path(set_acl: bool, path: &str) -> &'static [Self] {
        const SENSITIVE: &[&str] = &["/config/users", "/config/brokers", "/delegation_token/tokens"];
        const ANYONE: &[ZkAcl] = &[ZkAcl { permissions: ZkAcl::ALL, scheme: "world", id: "anyone" }];
        const CREATOR: &[ZkAcl] = &[ZkAcl { permissions: ZkAcl::ALL, scheme: "auth", id: "" }];
        const READABLE: &[ZkAcl] =
            &[CREATOR[0], ZkAcl { permissions: ZkAcl::READ, scheme: "world", id: "anyone" }];
        match (set_acl, SENSITIVE.iter().any(|prefix| path.starts_with(prefix))) {
            (false, _) => ANYONE,
            (true, true) => CREATOR,
            (true, false) => READABLE,
        }
    }
}

/// The metadata of a znode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    /// The zxid of the creation.
    pub czxid: i64,
    /// The zxid of the last change to the data.
    pub mzxid: i64,
    /// The zxid of the last change to the list of children.
    pub pzxid: i64,
    /// The time of the last change to the data, in milliseconds since 1970.
    pub mtime: i64,
    /// The number of changes to the data.
    pub version: i32,
    /// The number of changes to the list of children.
    pub cversion: i32,
    /// The owning session of an ephemeral znode; zero for a persistent one.
    pub ephemeral_owner: i64,
    pub num_children: i32,
}

/// A request's type and body.
#[derive(Clone, Debug)]
pub(super) struct ZkRequest {
    kind: i32,
    body: JuteWriter,
}

impl ZkRequest {
    fn new(kind: i32, body: JuteWriter) -> Self {
        Self { kind, body }
    }

    fn read_request(kind: i32, path: &str, sets_watch: bool) -> Self {
        Self::new(kind, JuteWriter::default().text(path).byte(sets_watch.into()))
    }

    pub fn exists(path: &str, sets_watch: bool) -> Self {
        Self::read_request(EXISTS, path, sets_watch)
    }

    pub fn get_data(path: &str, sets_watch: bool) -> Self {
        Self::read_request(GET_DATA, path, sets_watch)
    }

    pub fn get_children(path: &str, sets_watch: bool) -> Self {
        Self::read_request(GET_CHILDREN, path, sets_watch)
    }

    /// Builds a request that restores the watches on data, on missing znodes and on children. The server
    /// triggers those whose znodes changed after `zxid`.
    pub fn set_watches(zxid: i64, lists: &[Vec<&str>; 3]) -> Self {
        let add = |body: JuteWriter, paths: &Vec<&str>| {
            let count = i32::try_from(paths.len()).expect("a request has a bounded size");
            paths.iter().fold(body.int(count), |body, path| body.text(path))
        };
        Self::new(SET_WATCHES, lists.iter().fold(JuteWriter::default().long(zxid), add))
    }

    pub fn check(path: &str, version: i32) -> Self {
        Self::new(CHECK, JuteWriter::default().text(path).int(version))
    }

    pub fn sync(path: &str) -> Self {
        Self::new(SYNC, JuteWriter::default().text(path))
    }

    /// Builds a request that creates a znode, which is persistent if `flags` is zero.
    pub fn create(path: &str, data: &[u8], acls: &[ZkAcl], flags: i32) -> Self {
        let count = i32::try_from(acls.len()).expect("an ACL has few entries");
        let body = JuteWriter::default().text(path).bytes(data).int(count);
        let add = |body: JuteWriter, acl: &ZkAcl| body.int(acl.permissions).text(acl.scheme).text(acl.id);
        Self::new(CREATE, acls.iter().fold(body, add).int(flags))
    }

    pub fn set_data(path: &str, data: &[u8], version: Option<i32>) -> Self {
        let body = JuteWriter::default().text(path).bytes(data);
        Self::new(SET_DATA, body.int(version.unwrap_or(ANY_VERSION)))
    }

    pub fn delete(path: &str, version: Option<i32>) -> Self {
        Self::new(DELETE, JuteWriter::default().text(path).int(version.unwrap_or(ANY_VERSION)))
    }

    /// Builds a request that applies all parts atomically.
    pub fn multi(parts: &[Self]) -> Self {
        let add = |body: JuteWriter, part: &Self| body.int(part.kind).byte(0).int(-1).append(&part.body);
        Self::new(MULTI, parts.iter().fold(JuteWriter::default(), add).int(-1).byte(1).int(-1))
    }

    pub fn ping() -> Self {
        Self::new(PING, JuteWriter::default())
    }

    pub fn close() -> Self {
        Self::new(CLOSE, JuteWriter::default())
    }

    pub fn auth(scheme: &str, token: &[u8]) -> Self {
        Self::new(AUTH, JuteWriter::default().int(0).text(scheme).bytes(token))
    }

    pub fn sasl(token: &[u8]) -> Self {
        Self::new(SASL, JuteWriter::default().bytes(token))
    }

    pub fn len(&self) -> usize {
        self.body.0.len()
    }

    /// Encodes the request as a length-prefixed frame.
    pub fn frame(&self, xid: i32) -> Vec<u8> {
        let length = i32::try_from(self.len() + 8).expect("a request is smaller than 2 GiB");
        JuteWriter::default().int(length).int(xid).int(self.kind).append(&self.body).0
    }
}

/// A response header and its undecoded body.
#[derive(Debug)]
pub(super) struct ZkResponse {
    pub xid: i32,
    pub zxid: i64,
    /// Zero on success.
    pub error: i32,
    pub body: Bytes,
}

impl ZkResponse {
    pub fn parse(frame: Bytes) -> io::Result<Self> {
        const HEADER: usize = 16;
        let mut jute = JuteReader::new(frame.as_ref());
        let (xid, zxid, error) = (jute.int()?, jute.long()?, jute.int()?);
        Ok(Self { xid, zxid, error, body: frame.slice(HEADER..) })
    }

    pub fn result(self) -> Result<Bytes, Error> {
        if self.error == 0 { Ok(self.body) } else { Err(Error::from_code(self.error)) }
    }
}

pub(super) fn stat(jute: &mut JuteReader<&[u8]>) -> io::Result<Stat> {
    let (czxid, mzxid, _ctime, mtime) = (jute.long()?, jute.long()?, jute.long()?, jute.long()?);
    let (version, cversion, _aversion) = (jute.int()?, jute.int()?, jute.int()?);
    let (ephemeral_owner, _data_length, num_children) = (jute.long()?, jute.int()?, jute.int()?);
    let pzxid = jute.long()?;
    Ok(Stat { czxid, mzxid, pzxid, mtime, version, cversion, ephemeral_owner, num_children })
}

pub(super) fn data_and_stat(jute: &mut JuteReader<&[u8]>) -> io::Result<(Vec<u8>, Stat)> {
    Ok((jute.bytes()?, stat(jute)?))
}

pub(super) fn children(jute: &mut JuteReader<&[u8]>) -> io::Result<Vec<String>> {
    let mut names = (0..jute.int()?).map(|_| jute.text()).collect::<io::Result<Vec<_>>>()?;
    names.sort_unstable();
    Ok(names)
}

/// The ID, password and timeout of a session. The server issues the password; it is not the user's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SessionInfo {
    /// Zero until the server has created the session.
    pub id: i64,
    pub password: Vec<u8>,
    pub timeout_ms: i32,
}

impl SessionInfo {
    /// Returns the idle time after which the session expires.
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(u64::try_from(self.timeout_ms).unwrap_or_default())
    }

    /// Encodes a connect request that creates or resumes the session. A server that is behind `zxid` closes
    /// the connection.
    pub fn request(&self, zxid: i64) -> Vec<u8> {
        let protocol = JuteWriter::default().int(0).long(zxid).int(self.timeout_ms);
        // The last byte declines read-only servers.
        let body = protocol.long(self.id).bytes(&self.password).byte(0);
        JuteWriter::default().bytes(&body.0).0
    }

    /// Decodes a connect response. Returns `None` if the session has expired.
    pub fn parse(frame: &[u8]) -> io::Result<Option<Self>> {
        let mut jute = JuteReader::new(frame);
        let (protocol, timeout_ms) = (jute.int()?, jute.int()?);
        let (session, password) = (jute.long()?, jute.bytes()?);
        // Servers since 3.4 append a read-only flag, which is ignored.
        match protocol {
            0 => Ok((timeout_ms > 0).then_some(Self { id: session, password, timeout_ms })),
            protocol => Err(invalid(format!("unsupported protocol version {protocol}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{SessionInfo, ZkAcl, ZkRequest, children};
    use crate::jute::{JuteReader, JuteWriter};

    #[test]
    fn a_request_frame_has_a_length_a_header_and_a_body() {
        let anyone = ZkAcl { permissions: ZkAcl::ALL, scheme: "world", id: "anyone" };
        let frame = ZkRequest::create("/a", b"data", &[anyone], 0).frame(7);
        let body =
            JuteWriter::default().text("/a").text("data").int(1).int(31).text("world").text("anyone").int(0);
        assert_eq!(
            frame,
            JuteWriter::default().bytes(&JuteWriter::default().int(7).int(1).append(&body).0).0
        );
    }

    #[test]
    fn a_count_beyond_the_end_of_the_frame_is_rejected() {
        let frame = JuteWriter::default().int(i32::MAX).text("a").0;
        assert!(children(&mut JuteReader::new(frame.as_slice())).is_err());
    }

    #[test]
    fn a_zero_timeout_means_that_the_session_expired() {
        let response = |timeout_ms| JuteWriter::default().int(0).int(timeout_ms).long(5).bytes(b"secret").0;
        let session = SessionInfo { id: 5, password: b"secret".to_vec(), timeout_ms: 9 };
        assert_eq!(SessionInfo::parse(&response(9)).expect("an answer"), Some(session));
        assert_eq!(SessionInfo::parse(&response(0)).expect("an answer"), None);
        assert!(SessionInfo::parse(&response(9)[..20]).is_err());
    }
}
