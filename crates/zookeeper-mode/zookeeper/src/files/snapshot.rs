//! Reader for `snapshot.ZXID`, a fuzzy snapshot of all znodes.
//!
//! ```text
//! "ZKSN" | version 2 (int) | database (long)
//! sessions: count, each id (long), timeout (int)
//! ACLs: count, each id (long), entries
//! znodes: path, data, ACL id (long), czxid, mzxid, ctime, mtime (longs),
//!         version, cversion, aversion (ints), ephemeral owner, pzxid (longs);  "/" ends them
//! Adler-32 of all preceding bytes (long) | "/" | digests of later versions
//! ```

use std::io::{self, Read};

use super::checksum::Adler32Reader;
use crate::jute::{JuteReader, invalid};
use crate::tree::Znode;

const MAGIC: i32 = i32::from_be_bytes(*b"ZKSN");

/// Calls `put` for each znode. An error means that the snapshot is incomplete or corrupt.
pub(super) fn read(input: impl Read, mut put: impl FnMut(&str, Znode)) -> io::Result<()> {
    let mut jute = JuteReader::new(Adler32Reader::new(input));
    super::check_header(&mut jute, MAGIC)?;
    for _ in 0..jute.int()? {
        jute.long()?;
        jute.int()?;
    }
    for _ in 0..jute.int()? {
        jute.long()?;
        jute.skip_acls()?;
    }
    loop {
        let path = jute.text()?;
        // The root's path is empty, so "/" can mark the end of the list.
        if path == "/" {
            break;
        }
        put(&path, znode(&mut jute)?);
    }
    let (sum, expected) = (jute.input().checksum(), jute.long()?);
    if sum != expected {
        return Err(invalid(format!("its checksum is {sum:08x}, but the stored checksum is {expected:08x}")));
    }
    Ok(())
}

fn znode(jute: &mut JuteReader<impl Read>) -> io::Result<Znode> {
    let data = jute.bytes()?;
    jute.long()?;
    let (czxid, _mzxid, _ctime, mtime) = (jute.long()?, jute.long()?, jute.long()?, jute.long()?);
    let (version, _cversion, _aversion) = (jute.int()?, jute.int()?, jute.int()?);
    let (ephemeral_owner, _pzxid) = (jute.long()?, jute.long()?);
    Ok(Znode { data, version, czxid, mtime, ephemeral_owner })
}
