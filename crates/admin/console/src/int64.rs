//! 64-bit integers in JSON. JavaScript rounds numbers above 2^53, so they are sent as decimal strings.

use std::fmt;

use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// An integer that is written as a string, and read from a string or a number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Int64(pub(crate) i64);

impl From<i64> for Int64 {
    fn from(value: i64) -> Self {
        Self(value)
    }
}

impl Serialize for Int64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Int64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Int64Visitor)
    }
}

struct Int64Visitor;

impl Visitor<'_> for Int64Visitor {
    type Value = Int64;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a 64-bit integer")
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Int64, E> {
        Ok(Int64(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Int64, E> {
        i64::try_from(value).map(Int64).map_err(|_| E::invalid_value(Unexpected::Unsigned(value), &self))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Int64, E> {
        text.parse().map(Int64).map_err(|_| E::invalid_value(Unexpected::Str(text), &self))
    }
}

#[cfg(test)]
mod tests {
    use super::Int64;

    #[test]
    fn integers_keep_all_their_digits() {
        assert_eq!(serde_json::to_string(&Int64(i64::MAX)).expect("JSON"), r#""9223372036854775807""#);
        let read = |json: &str| serde_json::from_str::<Int64>(json).ok().map(|it| it.0);
        assert_eq!(read(r#""9007199254740993""#), Some(9_007_199_254_740_993));
        assert_eq!((read("7"), read("-1")), (Some(7), Some(-1)));
        for invalid in ["9223372036854775808", "1.5", r#""""#, r#""1e3""#, "null"] {
            assert_eq!(read(invalid), None, "{invalid}");
        }
    }
}
