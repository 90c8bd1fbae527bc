//! Reader for the transaction log `log.ZXID`, which starts at that zxid.
//!
//! ```text
//! "ZKLG" | version 2 (int) | database (long)
//! entry: Adler-32 of the transaction (long) | length-prefixed transaction | "B";  zeros follow the last
//! transaction: session (long), cxid (int), zxid (long), time (long), type (int), body
//! ```

use std::io::{self, Read};

use adler2::{Adler32, adler32_slice};

use super::checksum::Adler32Reader;
use crate::jute::{JuteReader, VALUE_BYTES_MAX, invalid};

const MAGIC: i32 = i32::from_be_bytes(*b"ZKLG");
/// The size of an entry's checksum and length.
const PREFIX_BYTES: usize = 12;
const END_MARKER: u8 = b'B';
/// The amount of padding that is checked at a time.
const PADDING_BYTES: u64 = 64 << 10;

/// One transaction.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ZkTransaction {
    pub zxid: i64,
    /// In milliseconds since 1970.
    pub time: i64,
    pub session: i64,
    /// Several for a multi-operation, and none for a transaction that changes no znode.
    pub changes: Vec<ZnodeChange>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum ZnodeChange {
    Create {
        path: String,
        data: Vec<u8>,
        is_ephemeral: bool,
    },
    SetData {
        path: String,
        data: Vec<u8>,
        version: i32,
    },
    Delete {
        path: String,
    },
    /// Deletes all ephemeral znodes of the session.
    CloseSession,
}

/// Reads the transactions of one log in order.
pub(super) struct TxnLogReader<R> {
    jute: JuteReader<Adler32Reader<R>>,
}

impl<R: Read> TxnLogReader<R> {
    pub fn open(input: R) -> io::Result<Self> {
        let mut jute = JuteReader::new(Adler32Reader::new(input));
        super::check_header(&mut jute, MAGIC)?;
        Ok(Self { jute })
    }

    /// Returns the next transaction, or `None` at the end.
    ///
    /// A crash may have left the last transaction incomplete; it was never acknowledged and is ignored. Any other
    /// invalid entry is an error, because later transactions would be lost unnoticed.
    pub fn next(&mut self) -> io::Result<Option<ZkTransaction>> {
        let position = self.jute.input().position();
        self.read_entry().map_err(|error| invalid(format!("the transaction at byte {position}: {error}")))
    }

    fn read_entry(&mut self) -> io::Result<Option<ZkTransaction>> {
        let mut entry = Vec::new();
        self.jute.up_to(PREFIX_BYTES as u64, &mut entry)?;
        let Some((checksum, length)) = prefix(&entry) else { return Ok(None) };
        if length as u64 > VALUE_BYTES_MAX {
            return Err(invalid(format!("its length of {length} bytes is invalid")));
        }
        self.jute.up_to(length as u64 + 1, &mut entry)?;
        if let Some(transaction) = valid_transaction(&entry) {
            return parse_transaction(transaction).map(Some);
        }
        // A partial write ends with the file, or in the zeros with which the file was preallocated.
        let is_partial = entry.get(PREFIX_BYTES + length).is_none_or(|marker| *marker == 0)
            && !has_complete_transaction(&entry[PREFIX_BYTES..], checksum)
            && self.is_rest_padding()?;
        if is_partial { Ok(None) } else { Err(invalid("it does not match its length or its checksum")) }
    }

    fn is_rest_padding(&mut self) -> io::Result<bool> {
        let (mut bytes, zeros) = (Vec::new(), vec![0; PADDING_BYTES as usize]);
        while self.jute.up_to(PADDING_BYTES, &mut bytes)? > 0 {
            if !zeros.starts_with(&bytes) {
                return Ok(false);
            }
            bytes.clear();
        }
        Ok(true)
    }
}

/// Returns the checksum and the length at the start of an entry.
fn prefix(entry: &[u8]) -> Option<(u64, usize)> {
    let (checksum, rest) = entry.split_first_chunk()?;
    Some((u64::from_be_bytes(*checksum), u32::from_be_bytes(*rest.first_chunk()?) as usize))
}

/// Returns the transaction of the entry at the start of `bytes`, if that is complete and has the right checksum.
fn valid_transaction(bytes: &[u8]) -> Option<&[u8]> {
    let (checksum, length) = prefix(bytes)?;
    let (transaction, rest) = bytes[PREFIX_BYTES..].split_at_checked(length)?;
    let is_complete = length > 0 && rest.first() == Some(&END_MARKER);
    (is_complete && u32::try_from(checksum).ok()? == adler32_slice(transaction)).then_some(transaction)
}

/// Whether an entry's length is too large: `body` has the whole transaction with `checksum`, or a later entry.
fn has_complete_transaction(body: &[u8], checksum: u64) -> bool {
    let mut sum = Adler32::new();
    (0..body.len()).any(|at| {
        let is_own_end = body[at] == END_MARKER && u64::from(sum.checksum()) == checksum;
        sum.write_slice(&body[at..=at]);
        is_own_end || valid_transaction(&body[at..]).is_some()
    })
}

fn parse_transaction(bytes: &[u8]) -> io::Result<ZkTransaction> {
    let mut jute = JuteReader::new(bytes);
    let session = jute.long()?;
    jute.int()?;
    let (zxid, time, kind) = (jute.long()?, jute.long()?, jute.int()?);
    let mut changes = Vec::new();
    match kind {
        MULTI => parse_multi(&mut jute, &mut changes)?,
        kind => changes.extend(parse_change(kind, &mut jute)?),
    }
    Ok(ZkTransaction { zxid, time, session, changes })
}

const MULTI: i32 = 14;
const ERROR: i32 = -1;

/// Parses a multi-operation. If one part failed, none was applied.
fn parse_multi(jute: &mut JuteReader<&[u8]>, changes: &mut Vec<ZnodeChange>) -> io::Result<()> {
    let mut has_failed = false;
    for _ in 0..jute.int()? {
        let (kind, body) = (jute.int()?, jute.bytes()?);
        has_failed |= kind == ERROR;
        changes.extend(parse_change(kind, &mut JuteReader::new(body.as_slice()))?);
    }
    if has_failed {
        changes.clear();
    }
    Ok(())
}

fn parse_change(kind: i32, jute: &mut JuteReader<&[u8]>) -> io::Result<Option<ZnodeChange>> {
    // The rest of each body (ACLs, child version, TTL) is not needed.
    Ok(Some(match kind {
        // create, create2
        1 | 15 => {
            let (path, data) = (jute.text()?, jute.bytes()?);
            jute.skip_acls()?;
            ZnodeChange::Create { path, data, is_ephemeral: jute.byte()? != 0 }
        }
        // createContainer, createTTL
        19 | 21 => ZnodeChange::Create { path: jute.text()?, data: jute.bytes()?, is_ephemeral: false },
        // delete, deleteContainer
        2 | 20 => ZnodeChange::Delete { path: jute.text()? },
        5 => ZnodeChange::SetData { path: jute.text()?, data: jute.bytes()?, version: jute.int()? },
        -11 => ZnodeChange::CloseSession,
        // createSession, an error, setACL, check, reconfig
        -10 | ERROR | 7 | 13 | 16 => return Ok(None),
        kind => return Err(invalid(format!("unknown transaction type {kind}"))),
    }))
}
