//! A digest of the whole image. Two nodes at the same metadata offset must have the same digest.

use record_schemas::metadata::{MetadataRecord, MetadataVersion};

use crate::image::Image;

/// 128-bit FNV-1a, which is identical on every platform and sufficient to detect accidental differences.
#[derive(Clone, Copy)]
struct Fnv(u128);

impl Fnv {
    const START: Self = Self(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d);
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;

    fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u128::from(*byte)).wrapping_mul(Self::PRIME);
        }
    }
}

impl Image {
    /// Returns a deterministic hash of the contents. Traverses the whole image.
    pub fn digest(&self) -> u128 {
        let mut hash = Fnv::START;
        let mut bytes = Vec::new();
        let level = MetadataVersion::LATEST;
        self.for_each_record(level, &mut |record: MetadataRecord| {
            bytes.clear();
            record
                .to_value(level.level(), &mut bytes)
                .expect("the latest metadata version can encode every record");
            hash.add(&(bytes.len() as u64).to_be_bytes());
            hash.add(&bytes);
        });
        hash.0
    }
}
