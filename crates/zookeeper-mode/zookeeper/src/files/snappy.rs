//! Reader for a snapshot in the stream format of snappy-java, one block at a time.
//!
//! ```text
//! 0x82 "SNAPPY" 0x00 | version (int) | compatible version (int) | length-prefixed raw blocks
//! ```

use std::io::{self, Cursor, Read};

use crate::jute::{JuteReader, invalid};

const MAGIC: i64 = i64::from_be_bytes(*b"\x82SNAPPY\0");
/// The limit on a decompressed block. ZooKeeper writes blocks of 32 KiB.
const BLOCK_BYTES_MAX: usize = 1 << 20;

/// Decompresses a stream. A snapshot marks its own end, so a read beyond the last block is an error.
pub(super) struct SnappyReader<R> {
    jute: JuteReader<R>,
    block: Cursor<Vec<u8>>,
}

impl<R: Read> SnappyReader<R> {
    pub fn open(input: R) -> io::Result<Self> {
        let mut jute = JuteReader::new(input);
        if jute.long()? != MAGIC {
            return Err(invalid("it is not a snappy stream"));
        }
        jute.long()?;
        Ok(Self { jute, block: Cursor::default() })
    }
}

impl<R: Read> Read for SnappyReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.block.position() == self.block.get_ref().len() as u64 {
            let compressed = self.jute.bytes()?;
            if snap::raw::decompress_len(&compressed)? > BLOCK_BYTES_MAX {
                return Err(invalid("a snappy block is larger than 1 MiB"));
            }
            self.block = Cursor::new(snap::raw::Decoder::new().decompress_vec(&compressed)?);
        }
        self.block.read(buffer)
    }
}
