//! Group configs, and the broker configs that bound them.
//!
//! For each bounded group config the broker has a default and a minimum, a maximum or both
//! (`group.consumer.min.session.timeout.ms`). They are compared with each other when the file is read, and
//! with a group's override when that changes.

use crate::key::{Scope, Value};
use crate::reader::Reader;
use crate::table;

/// The group types and their bounded configs, in the order in which Kafka validates them.
pub(crate) const BOUNDED: [(&str, &[&str]); 3] = [
    (
        "consumer",
        &["consumer.heartbeat.interval.ms", "consumer.session.timeout.ms", "consumer.assignment.interval.ms"],
    ),
    (
        "share",
        &[
            "share.heartbeat.interval.ms",
            "share.session.timeout.ms",
            "share.record.lock.duration.ms",
            "share.delivery.count.limit",
            "share.partition.max.record.locks",
            "share.assignment.interval.ms",
        ],
    ),
    (
        "streams",
        &[
            "streams.heartbeat.interval.ms",
            "streams.session.timeout.ms",
            "streams.num.standby.replicas",
            "streams.num.warmup.replicas",
            "streams.assignment.interval.ms",
            "streams.task.offset.interval.ms",
        ],
    ),
];

/// Returns the broker keys for the minimum and the maximum of a group config. Not every config has both.
pub(crate) fn limits(kind: &str, key: &str) -> [Option<&'static str>; 2] {
    // The name of a bound omits `num.`, as in `group.streams.max.standby.replicas`.
    let rest = key.strip_prefix(kind).unwrap_or(key).trim_start_matches('.').trim_start_matches("num.");
    ["min", "max"].map(|limit| {
        let name = format!("group.{kind}.{limit}.{rest}");
        table::find(Scope::Broker, &name).map(|key| key.name)
    })
}

/// Reports defaults that are outside their bounds, and bounds that conflict.
pub(crate) fn check(reader: &mut Reader<'_>) {
    for (kind, keys) in BOUNDED {
        for key in keys {
            let [min, max] = limits(kind, key);
            check_one(reader, &format!("group.{key}"), min, max);
        }
        let (heartbeat, session) =
            (format!("group.{kind}.heartbeat.interval.ms"), format!("group.{kind}.session.timeout.ms"));
        if number(reader, &session) <= number(reader, &heartbeat) {
            let cause = format!("{heartbeat} must be less than {session}");
            reader.conflict(&[&heartbeat, &session], cause, format!("lower it, or raise {session}"));
        }
    }
    let (sessions, size) = ("group.share.max.share.sessions", "group.share.max.size");
    if number(reader, sessions) < number(reader, size) {
        let cause = format!("{sessions} must be greater than or equal to {size}");
        reader.conflict(&[sessions, size], cause, format!("raise it, or lower {size}"));
    }
}

fn check_one(reader: &mut Reader<'_>, key: &str, min: Option<&str>, max: Option<&str>) {
    let at_least_message = |low: &str, high: &str| format!("{high} must be greater than or equal to {low}");
    let value = number(reader, key);
    let [min_value, max_value] = [min, max].map(|limit| limit.and_then(|limit| number(reader, limit)));
    if let (Some(min), Some(max)) = (min, max)
        && max_value < min_value
    {
        reader.conflict(&[max, min], at_least_message(min, max), format!("raise it, or lower {min}"));
    } else if let Some(min) = min.filter(|_| value < min_value) {
        reader.conflict(&[key, min], at_least_message(min, key), format!("raise it, or lower {min}"));
    } else if let Some(max) = max.filter(|_| value > max_value) {
        let cause = format!("{key} must be less than or equal to {max}");
        reader.conflict(&[key, max], cause, format!("lower it, or raise {max}"));
    }
}

fn number(reader: &Reader<'_>, key: &str) -> Option<i64> {
    match reader.try_value(key) {
        Some(Value::Number(number)) => Some(number),
        _ => None,
    }
}
