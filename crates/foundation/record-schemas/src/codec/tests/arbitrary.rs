//! Random values for tests: anything that a version can represent, mostly small values.

use model::Uuid;

use crate::codec::{Float64, Form, Message, Wire};

/// The seeded random number generator.
pub(crate) type Random = fastrand::Rng;

/// Generates a random value that `form` can represent.
pub(crate) trait Arbitrary {
    fn arbitrary(form: Form, random: &mut Random) -> Self;
}

/// A random record in `version`.
pub(crate) fn record<T: Message + Arbitrary>(version: i16, seed: u64) -> T {
    let form = T::form(version).expect("the record has this version");
    T::arbitrary(form, &mut Random::with_seed(seed))
}

macro_rules! number {
    ($($type:ident)*) => {$(
        impl Arbitrary for $type {
            fn arbitrary(_: Form, random: &mut Random) -> Self {
                match random.u8(..4) {
                    0 => 0,
                    1 => $type::MAX,
                    2 => $type::MIN,
                    _ => random.$type(..),
                }
            }
        }
    )*};
}

number!(i8 i16 u16 i32 i64);

impl Arbitrary for bool {
    fn arbitrary(_: Form, random: &mut Random) -> Self {
        random.bool()
    }
}

impl Arbitrary for Float64 {
    fn arbitrary(_: Form, random: &mut Random) -> Self {
        Self::new(f64::from_bits(random.u64(..)))
    }
}

impl Arbitrary for Uuid {
    fn arbitrary(_: Form, random: &mut Random) -> Self {
        Self::from_u128(if random.bool() { 0 } else { random.u128(..) })
    }
}

impl Arbitrary for String {
    fn arbitrary(_: Form, random: &mut Random) -> Self {
        // A length above 127 takes two bytes.
        let length = if random.u8(..8) == 0 { random.usize(100..200) } else { random.usize(..8) };
        (0..length).map(|_| if random.u8(..8) == 0 { 'ß' } else { random.alphanumeric() }).collect()
    }
}

impl Arbitrary for Vec<u8> {
    fn arbitrary(_: Form, random: &mut Random) -> Self {
        (0..random.usize(..20)).map(|_| random.u8(..)).collect()
    }
}

impl<T: Arbitrary + Wire> Arbitrary for Vec<T> {
    fn arbitrary(form: Form, random: &mut Random) -> Self {
        let count = if random.u8(..16) == 0 { random.usize(100..200) } else { random.usize(..4) };
        (0..count).map(|_| T::arbitrary(form, random)).collect()
    }
}

impl<T: Arbitrary> Arbitrary for Option<T> {
    fn arbitrary(form: Form, random: &mut Random) -> Self {
        random.bool().then(|| T::arbitrary(form, random))
    }
}
