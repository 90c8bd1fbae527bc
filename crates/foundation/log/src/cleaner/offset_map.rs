//! A fixed-size hash table from keys to their latest offsets, like Kafka's `SkimpyOffsetMap`.
//!
//! Only a 16-byte digest of each key is stored, so a collision would delete a record. Kafka uses MD5, for
//! which collisions can be crafted; this map uses truncated SHA-256. The 24-byte entries are stored in one
//! array with linear probing.

use model::Offset;
use sha2::{Digest, Sha256};

/// The size of an entry, which matches Kafka's accounting for `log.cleaner.dedupe.buffer.size`.
const ENTRY_BYTES: usize = size_of::<OffsetMapEntry>();
/// The offset that marks an empty slot.
const FREE: i64 = -1;

#[derive(Clone, Copy)]
struct OffsetMapEntry {
    key: [u64; 2],
    offset: i64,
}

/// Maps keys to their latest offsets.
pub(super) struct OffsetMap {
    entries: Vec<OffsetMapEntry>,
    used: usize,
    used_max: usize,
    latest_offset: Option<Offset>,
}

impl OffsetMap {
    /// Creates a map that uses at most `bytes` and is no larger than `keys` keys require. It fills up to
    /// `load_factor`.
    pub(super) fn new(bytes: usize, load_factor: f64, keys: u64) -> Self {
        let load_factor = load_factor.clamp(0.01, 0.99);
        let needed = (keys as f64 / load_factor).ceil().min(usize::MAX as f64) as usize;
        let slots = (bytes / ENTRY_BYTES).min(needed.saturating_add(1)).max(2);
        let entries = vec![OffsetMapEntry { key: [0; 2], offset: FREE }; slots];
        let used_max = ((slots as f64 * load_factor).ceil() as usize).clamp(1, slots - 1);
        Self { entries, used: 0, used_max, latest_offset: None }
    }

    /// Records `offset` for `key`. Offsets must be increasing. Returns false if the key is new and the map is
    /// full.
    pub(super) fn put(&mut self, key: &[u8], offset: Offset) -> bool {
        let key = digest(key);
        let slot = self.find_slot(key);
        let entry = &mut self.entries[slot];
        if entry.offset == FREE {
            if self.used == self.used_max {
                return false;
            }
            self.used += 1;
        }
        *entry = OffsetMapEntry { key, offset: offset.get() };
        self.update_latest_offset(offset);
        true
    }

    /// Returns the latest offset of `key`.
    pub(super) fn get(&self, key: &[u8]) -> Option<Offset> {
        let entry = self.entries[self.find_slot(digest(key))];
        (entry.offset != FREE).then(|| Offset::new(entry.offset))
    }

    /// Records that all keys up to `offset` are in the map.
    pub(super) fn update_latest_offset(&mut self, offset: Offset) {
        self.latest_offset = self.latest_offset.max(Some(offset));
    }

    /// Returns the highest offset that the map covers.
    pub(super) fn latest_offset(&self) -> Option<Offset> {
        self.latest_offset
    }

    /// Returns the number of keys.
    pub(super) fn len(&self) -> usize {
        self.used
    }

    /// Returns the slot that holds `key`, or the empty slot for it. Terminates because at least one slot is
    /// always empty.
    fn find_slot(&self, key: [u64; 2]) -> usize {
        let mut slot = (key[0] % self.entries.len() as u64) as usize;
        while self.entries[slot].offset != FREE && self.entries[slot].key != key {
            slot = (slot + 1) % self.entries.len();
        }
        slot
    }
}

fn digest(key: &[u8]) -> [u64; 2] {
    let hash = Sha256::digest(key);
    let half = |start: usize| u64::from_be_bytes(*hash[start..].first_chunk().expect("32 bytes"));
    [half(0), half(8)]
}

#[cfg(test)]
mod tests {
    use model::Offset;

    use super::{ENTRY_BYTES, OffsetMap};

    fn put(map: &mut OffsetMap, key: i64, offset: i64) -> bool {
        map.put(&key.to_be_bytes(), Offset::new(offset))
    }

    #[test]
    fn full_map_still_updates_existing_keys() {
        let mut map = OffsetMap::new(100 * ENTRY_BYTES, 0.9, u64::MAX);
        let inserted = (0..1_000).take_while(|&key| put(&mut map, key, key)).count() as i64;
        assert_eq!(inserted, 90);
        for key in 0..inserted {
            assert!(put(&mut map, key, 1_000 + key), "an existing key needs no new slot");
        }
        for key in 0..1_000 {
            let expected = (key < inserted).then(|| Offset::new(1_000 + key));
            assert_eq!(map.get(&key.to_be_bytes()), expected, "{key}");
        }
        assert_eq!((map.len(), map.latest_offset()), (90, Some(Offset::new(1_089))));
    }

    #[test]
    fn map_is_sized_for_its_keys() {
        for keys in [0, 1, 2, 10, 1_000] {
            let mut map = OffsetMap::new(1 << 30, 0.9, keys);
            assert!(map.entries.len() as u64 <= 2 * keys + 2, "{keys}");
            assert!((0..keys as i64).all(|key| put(&mut map, key, key)), "{keys}");
        }
    }
}
