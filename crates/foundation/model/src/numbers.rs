//! Newtypes for node ids, offsets, epochs and producer ids.
//!
//! Each type has the signed width that the Kafka protocol uses. The protocol's `-1` for "none" is converted
//! at the boundary; internal code uses `Option`.

use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name($inner);

        impl $name {
            /// Wraps a raw value.
            pub const fn new(value: $inner) -> Self {
                Self(value)
            }

            /// Returns the raw value.
            pub const fn get(self) -> $inner {
                self.0
            }

            /// Converts a protocol value. Negative values mean "absent" and yield `None`.
            pub const fn from_wire(value: $inner) -> Option<Self> {
                if value < 0 { None } else { Some(Self(value)) }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// The `node.id` of a process, shared by its broker and controller roles.
    NodeId(i32)
}
number! {
    /// The index of a partition within its topic.
    PartitionIndex(i32)
}
number! {
    /// The position of a record in its partition. A log end offset is the offset of the next record.
    Offset(i64)
}
number! {
    /// The leader epoch of a partition or of the metadata quorum. Incremented for each new leader.
    LeaderEpoch(i32)
}
number! {
    /// The version of a partition's state. Incremented on each leader or ISR change (KIP-497).
    PartitionEpoch(i32)
}
number! {
    /// Identifies one registration of a broker (KIP-380).
    BrokerEpoch(i64)
}
number! {
    /// The id of an idempotent or transactional producer (KIP-98).
    ProducerId(i64)
}
number! {
    /// Distinguishes successive instances of a producer with the same id.
    ProducerEpoch(i16)
}

impl Offset {
    /// The first offset of a log.
    pub const ZERO: Self = Self(0);

    /// Returns this offset advanced by `records`.
    pub fn plus(self, records: i64) -> Self {
        Self(self.0.checked_add(records).expect("offsets stay below 2^63"))
    }

    /// Returns the next offset.
    pub fn next(self) -> Self {
        self.plus(1)
    }

    /// Returns `self - earlier`, which is negative if `earlier` is the larger offset.
    pub const fn since(self, earlier: Self) -> i64 {
        self.0 - earlier.0
    }
}

impl LeaderEpoch {
    /// Returns the next epoch.
    pub fn next(self) -> Self {
        Self(self.0.checked_add(1).expect("leader epoch overflow"))
    }
}

impl PartitionEpoch {
    /// Returns the next epoch.
    pub fn next(self) -> Self {
        Self(self.0.checked_add(1).expect("partition epoch overflow"))
    }
}
