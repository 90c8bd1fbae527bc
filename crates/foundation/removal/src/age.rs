//! Compares times with a limit of age.

use std::time::Duration;

use model::Timestamp;

/// A lower `retention.ms` or `log.trash.retention.ms` was probably meant in another unit.
pub const PLAUSIBLE_RETENTION_MIN: Duration = Duration::from_secs(1);

/// Whether more than `age` has passed between `time` and `now`.
pub fn is_older(time: Timestamp, now: Timestamp, age: Duration) -> bool {
    elapsed_ms(time, now) > millis(age)
}

/// Returns the time until `time` is `age` old. A time after `now` counts as `now`.
pub fn time_until_age(time: Timestamp, now: Timestamp, age: Duration) -> Duration {
    age.saturating_sub(Duration::from_millis(u64::try_from(elapsed_ms(time, now)).unwrap_or(0)))
}

#[inline]
pub(crate) fn elapsed_ms(from: Timestamp, to: Timestamp) -> i64 {
    to.get().saturating_sub(from.get())
}

#[inline]
pub(crate) fn millis(age: Duration) -> i64 {
    i64::try_from(age.as_millis()).unwrap_or(i64::MAX)
}
