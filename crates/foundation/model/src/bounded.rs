//! A default value with bounds for overrides.

use std::time::Duration;

/// A default value, and the range that an override is clamped to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounded<T = Duration> {
    /// The value used when there is no override.
    pub default: T,
    /// The smallest allowed override.
    pub min: T,
    /// The largest allowed override.
    pub max: T,
}

impl<T: Ord> Bounded<T> {
    /// Returns `value` clamped to the bounds, or the default if it is `None`.
    pub fn resolve(self, value: Option<T>) -> T {
        // Not `clamp`, which panics if an operator has configured `min` above `max`.
        value.map_or(self.default, |value| value.max(self.min).min(self.max))
    }
}

impl Bounded {
    /// Creates a `Bounded` from values in seconds.
    pub const fn from_secs(default: u64, min: u64, max: u64) -> Self {
        Self {
            default: Duration::from_secs(default),
            min: Duration::from_secs(min),
            max: Duration::from_secs(max),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Bounded;

    #[test]
    fn override_is_clamped_to_the_bounds() {
        let check = |(min, max), value, expected| {
            assert_eq!(
                Bounded { default: 7, min, max }.resolve(value),
                expected,
                "{value:?} in {min}..={max}"
            );
        };
        check((1, 9), None, 7);
        check((1, 9), Some(3), 3);
        check((1, 9), Some(0), 1);
        check((1, 9), Some(10), 9);
        // The bounds apply only to overrides, not to the default.
        check((8, 9), None, 7);
        check((9, 1), Some(3), 1);
    }
}
