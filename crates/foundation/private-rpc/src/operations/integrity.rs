//! The arguments and results of the verification of replicas. Ranges exclude their end.

use model::Uuid;
use record_schemas::codec::{DecodeError, EncodeError, Form, NullableStruct, Reader, Wire};

wire_struct! {
    /// The position at which a broker continues a verification.
    VerifyCursor { topic_id: Uuid, partition: i32, offset: i64 }
}

wire_struct! {
    /// The result of one step of a verification.
    #[derive(Default)]
    VerifyProgress {
        /// Absent after the last replica.
        next: Option<VerifyCursor>,
        /// The bytes that this step has read.
        verified_bytes: i64,
        remaining_bytes: i64,
        remaining_replicas: i32,
        /// The reason for each replica that this step could not verify. Damage is not an error.
        errors: Vec<String>,
    }
}

wire_struct! {
    /// The state of one replica's local log.
    ReplicaIntegrity {
        start_offset: i64,
        /// Below this offset, intact replicas may have different batches.
        compacted_end: i64,
        high_watermark: i64,
        /// Whether every segment has a digest, and no known damage.
        is_verified: bool,
        damage: Vec<DamagedRange>,
        /// The state of the repair, or empty without damage.
        repair: String,
        /// Absent if the replica is not in the ISR, has nothing comparable in the range, or changed meanwhile.
        digest: Option<RangeDigest>,
        /// The first offset at which the replica is known to differ from that of the request's `peer`, or -1.
        difference: i64,
    }
}

wire_struct! {
    /// Offsets that a replica should have and cannot serve.
    DamagedRange { start: i64, end: i64, cause: String }
}

wire_struct! {
    /// The digest of committed, uncompacted batches.
    RangeDigest { leader_epoch: i32, start: i64, end: i64, digest: i64 }
}

wire_struct! {
    /// Some committed records of one segment.
    RecordSample {
        leader_epoch: i32,
        /// The end of the segment.
        end: i64,
        /// The end of the log's compacted part.
        compacted_end: i64,
        /// In the order of their offsets.
        records: Vec<RecordDigest>,
    }
}

wire_struct! {
    /// The digest of a record's key and value, which compaction does not change.
    RecordDigest { offset: i64, digest: i32 }
}

impl RecordSample {
    /// Returns the first offset at which both samples have a record, and not the same one.
    pub fn first_difference(&self, other: &Self) -> Option<i64> {
        let differs = |own: &&RecordDigest| {
            let found = other.records.binary_search_by_key(&own.offset, |it| it.offset);
            found.is_ok_and(|index| other.records[index].digest != own.digest)
        };
        self.records.iter().find(differs).map(|it| it.offset)
    }
}

impl RangeDigest {
    /// Whether two replicas have the same batches. Returns `None` for digests of different ranges or leader epochs.
    pub fn matches(&self, other: &Self) -> Option<bool> {
        let scope = |it: &Self| (it.leader_epoch, it.start, it.end);
        (scope(self) == scope(other)).then_some(self.digest == other.digest)
    }
}

impl NullableStruct for VerifyCursor {
    const IS_TAGGED: bool = false;
}

impl NullableStruct for RangeDigest {
    const IS_TAGGED: bool = false;
}
