//! The operations of an atomic write, and their results.

use std::io;

use super::address::ConnectString;
use super::error::Error;
use super::messages::{self, CHECK, CREATE, DELETE, ERROR, SET_DATA, Stat, ZkAcl, ZkRequest};
use crate::jute::{JuteReader, invalid};

/// One operation of a multi. Paths are relative to the chroot, and a version of `None` matches any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZkOp {
    Create { path: String, data: Vec<u8>, mode: CreateMode },
    SetData { path: String, data: Vec<u8>, version: Option<i32> },
    Delete { path: String, version: Option<i32> },
    Check { path: String, version: i32 },
}

/// The kind of a new znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreateMode {
    Persistent,
    /// Deleted when the session ends.
    Ephemeral,
    /// The server appends a counter of ten digits to the name.
    PersistentSequential,
}

/// The result of one operation of a successful multi.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZkOpResult {
    /// The path of the new znode, including the counter of a sequential one.
    Created(String),
    DataSet(Stat),
    Deleted,
    Checked,
}

/// The error of a multi. Nothing was applied if `index` is present.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{error}")]
pub struct MultiError {
    /// The position of the operation that the server rejected.
    pub index: Option<usize>,
    pub error: Error,
}

impl From<Error> for MultiError {
    fn from(error: Error) -> Self {
        Self { index: None, error }
    }
}

impl ZkOp {
    pub(super) fn request(&self, address: &ConnectString, set_acl: bool) -> ZkRequest {
        match self {
            Self::Create { path, data, mode } => {
                let flags = match mode {
                    CreateMode::Persistent => 0,
                    CreateMode::Ephemeral => 1,
                    CreateMode::PersistentSequential => 2,
                };
                ZkRequest::create(&address.path(path), data, ZkAcl::for_path(set_acl, path), flags)
            }
            Self::SetData { path, data, version } => ZkRequest::set_data(&address.path(path), data, *version),
            Self::Delete { path, version } => ZkRequest::delete(&address.path(path), *version),
            Self::Check { path, version } => ZkRequest::check(&address.path(path), *version),
        }
    }
}

/// Decodes the response to a multi.
pub(super) fn results(
    jute: &mut JuteReader<&[u8]>,
    address: &ConnectString,
) -> io::Result<Result<Vec<ZkOpResult>, MultiError>> {
    /// The codes of operations that were rolled back or skipped because another one failed.
    const NOT_AT_FAULT: [i32; 2] = [0, -2];
    let (mut results, mut codes) = (Vec::new(), Vec::new());
    loop {
        let (kind, is_end) = (jute.int()?, jute.byte()? != 0);
        jute.int()?;
        match kind {
            _ if is_end => break,
            CREATE => results.push(ZkOpResult::Created(address.relative(&jute.text()?))),
            SET_DATA => results.push(ZkOpResult::DataSet(messages::stat(jute)?)),
            DELETE => results.push(ZkOpResult::Deleted),
            CHECK => results.push(ZkOpResult::Checked),
            ERROR => codes.push(jute.int()?),
            kind => return Err(invalid(format!("unexpected result of type {kind} in a multi-operation"))),
        }
    }
    let index = codes.iter().position(|code| !NOT_AT_FAULT.contains(code));
    Ok(match codes.get(index.unwrap_or(0)) {
        None => Ok(results),
        Some(&code) => Err(MultiError { index, error: Error::from_code(code) }),
    })
}

#[cfg(test)]
mod tests {
    use super::{ConnectString, Error, MultiError, ZkOpResult, results};
    use crate::jute::{JuteReader, JuteWriter};

    /// Decodes a response whose operations have these error codes.
    fn outcome(codes: &[i32]) -> Result<Vec<ZkOpResult>, MultiError> {
        let add = |written: JuteWriter, &code: &i32| written.int(-1).byte(0).int(code).int(code);
        let written = codes.iter().fold(JuteWriter::default(), add).int(-1).byte(1).int(-1);
        let address = ConnectString::parse("zk").expect("an address");
        results(&mut JuteReader::new(written.0.as_slice()), &address).expect("a response")
    }

    #[test]
    fn a_multi_reports_the_operation_that_failed() {
        assert_eq!(outcome(&[]), Ok(Vec::new()));
        assert_eq!(outcome(&[0, -110]), Err(MultiError { index: Some(1), error: Error::NodeExists }));
        assert_eq!(outcome(&[-103, -2]), Err(MultiError { index: Some(0), error: Error::BadVersion }));
        assert!(outcome(&[0, -2]).is_err());
    }
}
