//! One file of a [`MemDisk`](super::MemDisk), with an undo log of its unsynced changes.
//!
//! The contents are stored once. Each unsynced change records its position and the bytes that it replaced. A
//! sync clears the undo log. A power loss rolls it back and then reapplies the changes that the [`PowerLossModel`]
//! lets survive. Appends and syncs therefore need no extra copy of the data.

use model::Timestamp;

use crate::power_loss::{PowerLossModel, PowerLossStats};

/// The state of one file.
#[derive(Debug, Default)]
pub struct FileState {
    /// The current contents.
    bytes: Vec<u8>,
    /// The changes since the last sync, oldest first.
    unsynced: Vec<FileChange>,
    /// The number of directory entries for the file. A file without any uses no disk space.
    pub links: u32,
    /// The number of background writeback errors.
    pub writeback_errors: u64,
    /// The modification time, or `None` if the disk's clock was never set.
    pub modified: Option<Timestamp>,
    /// The bytes whose reads fail.
    pub unreadable: std::ops::Range<u64>,
}

/// An unsynced change, with the data needed to undo it.
#[derive(Debug)]
enum FileChange {
    /// A write of `len` bytes at `position` that replaced `old` in a file of `old_len` bytes.
    Write { position: usize, len: usize, old: Vec<u8>, old_len: usize },
    /// A resize from `old_len` to `len` bytes. `removed` holds the truncated bytes.
    Resize { len: usize, removed: Vec<u8>, old_len: usize },
}

/// A change to reapply.
enum Redo {
    Write { position: usize, bytes: Vec<u8> },
    Resize { len: usize },
}

impl FileState {
    /// Returns the current contents.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Reads at `position` until `buffer` is full or the file ends.
    pub fn read(&self, buffer: &mut [u8], position: u64) -> std::io::Result<usize> {
        let from = to_usize(position.min(self.len()));
        let len = buffer.len().min(self.bytes.len() - from);
        if self.unreadable.start.max(position) < self.unreadable.end.min((from + len) as u64) {
            return Err(rustix::io::Errno::IO.into());
        }
        buffer[..len].copy_from_slice(&self.bytes[from..from + len]);
        Ok(len)
    }

    /// Returns the length in bytes.
    pub fn len(&self) -> u64 {
        self.bytes.len() as u64
    }

    /// Writes `bytes`, extending the file if necessary.
    pub fn write(&mut self, bytes: &[u8], position: u64) {
        let position = to_usize(position);
        let old_len = self.bytes.len();
        let overwritten = position.min(old_len)..(position + bytes.len()).min(old_len);
        let old = self.bytes[overwritten].to_vec();
        self.put(bytes, position);
        self.unsynced.push(FileChange::Write { position, len: bytes.len(), old, old_len });
    }

    /// Truncates the file or pads it with zeros.
    pub fn resize(&mut self, len: u64) {
        let len = to_usize(len);
        let old_len = self.bytes.len();
        if len == old_len {
            return;
        }
        let removed = self.bytes[len.min(old_len)..].to_vec();
        self.bytes.resize(len, 0);
        self.unsynced.push(FileChange::Resize { len, removed, old_len });
    }

    /// Makes all changes durable. After a writeback error, no change since the last successful sync becomes
    /// durable.
    pub fn sync(&mut self) {
        if self.writeback_errors == 0 {
            self.unsynced.clear();
        }
    }

    /// Whether there are unsynced changes.
    pub fn is_dirty(&self) -> bool {
        !self.unsynced.is_empty()
    }

    /// XORs one byte with `bits`, if the byte exists.
    pub fn flip(&mut self, position: u64, bits: u8) {
        if let Some(byte) = usize::try_from(position).ok().and_then(|position| self.bytes.get_mut(position)) {
            *byte ^= bits;
        }
    }

    /// Rolls back the unsynced changes, except those that survive. The result is durable.
    pub fn drop_unsynced(&mut self, model: &mut dyn PowerLossModel, loss: &mut PowerLossStats) {
        if self.unsynced.is_empty() {
            return;
        }
        self.writeback_errors = 0;
        let redo = self.undo_all();
        let total = redo.iter().map(Redo::len).sum();
        model.begin_file(total);
        for (later, change) in redo.into_iter().enumerate().rev() {
            match change {
                Redo::Write { position, bytes } => {
                    let surviving = model.surviving_bytes(bytes.len(), later).min(bytes.len());
                    loss.bytes_lost += (bytes.len() - surviving) as u64;
                    loss.bytes_survived += surviving as u64;
                    loss.writes_torn += u64::from(surviving > 0 && surviving < bytes.len());
                    if surviving > 0 {
                        self.put(&bytes[..surviving], position);
                    }
                }
                Redo::Resize { len } if model.resize_survives() => self.bytes.resize(len, 0),
                // File systems do not reorder a write before an earlier change of length.
                Redo::Resize { .. } => break,
            }
        }
    }

    /// Undoes all changes since the last sync and returns them, newest first.
    fn undo_all(&mut self) -> Vec<Redo> {
        let mut redo = Vec::with_capacity(self.unsynced.len());
        while let Some(change) = self.unsynced.pop() {
            match change {
                FileChange::Write { position, len, old, old_len } => {
                    redo.push(Redo::Write { position, bytes: self.bytes[position..position + len].to_vec() });
                    self.bytes.truncate(old_len);
                    let position = position.min(old_len);
                    self.bytes[position..position + old.len()].copy_from_slice(&old);
                }
                FileChange::Resize { len, removed, old_len } => {
                    redo.push(Redo::Resize { len });
                    self.bytes.truncate(old_len);
                    self.bytes.extend_from_slice(&removed);
                }
            }
        }
        redo
    }

    fn put(&mut self, bytes: &[u8], position: usize) {
        let end = position + bytes.len();
        if position == self.bytes.len() {
            self.bytes.extend_from_slice(bytes);
            return;
        }
        if self.bytes.len() < end {
            self.bytes.resize(end, 0);
        }
        self.bytes[position..end].copy_from_slice(bytes);
    }
}

impl Redo {
    fn len(&self) -> usize {
        match self {
            Self::Write { bytes, .. } => bytes.len(),
            Self::Resize { .. } => 0,
        }
    }
}

fn to_usize(position: u64) -> usize {
    usize::try_from(position).expect("an in-memory file fits in the address space")
}

#[cfg(test)]
mod tests {
    use super::FileState;
    use crate::power_loss::{LoseAll, PowerLossModel, PowerLossStats};

    /// Lets each write survive up to the next length in the list. Resizes always survive.
    struct Lengths(Vec<usize>);

    impl PowerLossModel for Lengths {
        fn surviving_bytes(&mut self, _len: usize, _later: usize) -> usize {
            self.0.remove(0)
        }

        fn resize_survives(&mut self) -> bool {
            true
        }
    }

    fn changed() -> FileState {
        let mut file = FileState::default();
        file.write(b"abcdef", 0);
        file.sync();
        file.write(b"XY", 1);
        file.write(b"ghi", 6);
        file.resize(4);
        file.write(b"!!", 7);
        file
    }

    fn check(model: &mut dyn PowerLossModel, expected: &[u8], survived: u64) {
        let mut file = changed();
        assert_eq!(file.bytes(), b"aXYd\0\0\0!!");
        let mut loss = PowerLossStats::default();
        file.drop_unsynced(model, &mut loss);
        assert_eq!(file.bytes(), expected);
        assert_eq!(loss.bytes_survived, survived);
        let again = file.bytes().to_vec();
        file.drop_unsynced(&mut LoseAll, &mut loss);
        assert_eq!(file.bytes(), again, "the state after a power loss is durable");
    }

    #[test]
    fn power_loss_undoes_unsynced_changes_except_the_survivors() {
        check(&mut LoseAll, b"abcdef", 0);
        check(&mut Lengths(vec![2, 3, 2]), b"aXYd\0\0\0!!", 7);
        check(&mut Lengths(vec![1, 3, 0]), b"aXcd", 4);
        check(&mut Lengths(vec![0, 0, 1]), b"abcd\0\0\0!", 1);
    }
}
