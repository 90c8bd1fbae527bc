//! Validation of constraints between several keys, with Kafka's error messages.
//!
//! The constraints on listeners, quorum voters and group bounds are in their own modules.

use std::path::PathBuf;

use crate::key::Value;
use crate::listener::Listeners;
use crate::reader::Reader;

const IDLE_MAX: &str = "connections.max.idle.ms";
const FAILURE_DELAY: &str = "connection.failed.authentication.delay.ms";
const QUEUED_BYTES: &str = "queued.max.request.bytes";
const REQUEST_BYTES: &str = "socket.request.max.bytes";
const CORDONED: &str = "cordoned.log.dirs";
const EARLY: &str = "early.start.listeners";

pub(crate) fn check(reader: &mut Reader<'_>, log_dirs: &[PathBuf], listeners: &Listeners) {
    let number = |reader: &Reader<'_>, key| match reader.try_value(key) {
        Some(Value::Number(number)) => number,
        _ => 0,
    };
    let (idle, delay) = (number(reader, IDLE_MAX), number(reader, FAILURE_DELAY));
    if idle >= 0 && delay >= idle {
        let cause = format!(
            "{FAILURE_DELAY}={delay} should always be less than {IDLE_MAX}={idle} to prevent failed \
             authentication responses from timing out"
        );
        reader.conflict(&[IDLE_MAX, FAILURE_DELAY], cause, format!("raise it, or lower {FAILURE_DELAY}"));
    }
    let queued = number(reader, QUEUED_BYTES);
    if queued > 0 && queued < number(reader, REQUEST_BYTES) {
        let cause = format!("{QUEUED_BYTES} must be larger or equal to {REQUEST_BYTES}");
        reader.conflict(&[QUEUED_BYTES, REQUEST_BYTES], cause, "raise it, or remove the key");
    }
    check_cordoned(reader, log_dirs);
    check_early(reader, listeners);
}

fn check_cordoned(reader: &mut Reader<'_>, log_dirs: &[PathBuf]) {
    let cordoned = reader.list(CORDONED);
    if cordoned == ["*"] {
        return;
    }
    let is_missing = |dir: &&String| !log_dirs.contains(&PathBuf::from(dir));
    let missing: Vec<&str> = cordoned.iter().filter(is_missing).map(String::as_str).collect();
    if !missing.is_empty() {
        let cause = format!(
            "All entries in {CORDONED} must be present in log.dirs or log.dir. Missing entries : {}",
            missing.join(", ")
        );
        reader.conflict(
            &[CORDONED, "log.dirs", "log.dir"],
            cause,
            "list only directories from log.dirs, or * for all of them",
        );
    }
}

fn check_early(reader: &mut Reader<'_>, listeners: &Listeners) {
    let Some(Value::List(names)) = reader.try_value(EARLY) else { return };
    let is_known = |name: &String| {
        let name = name.to_uppercase();
        listeners.all.iter().any(|listener| listener.name == name)
            || listeners.controller_names.contains(&name)
    };
    if let Some(unknown) = names.iter().find(|name| !is_known(name)) {
        let cause = format!(
            "{EARLY} contains listener {unknown}, but this is not contained in listeners or \
             controller.listener.names"
        );
        reader.conflict(
            &[EARLY, "listeners", "controller.listener.names"],
            cause,
            "list only listeners of this node",
        );
    }
}
