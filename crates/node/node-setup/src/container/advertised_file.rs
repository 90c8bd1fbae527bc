//! Reads `advertised.listeners` from a file that is copied into the running container.
//!
//! A randomly mapped port, as with Testcontainers, is known only after the container has started. The file must end
//! with a line break, which shows that it is complete.

use std::ffi::OsString;
use std::time::{Duration, Instant};

use super::invalid;
use crate::error::Result;

const VARIABLE: &str = "KASTLE_ADVERTISED_LISTENERS_FILE";
/// The default startup timeout of Testcontainers.
pub const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Waits for the file, if one is configured, and returns the variable that it stands for.
pub fn read(timeout: Duration) -> Result<Option<(OsString, OsString)>> {
    let Some(path) = std::env::var_os(VARIABLE).filter(|path| !path.is_empty()) else { return Ok(None) };
    let deadline = Instant::now() + timeout;
    loop {
        // Any error may be temporary, because a runtime can set the permissions last.
        let cause = match std::fs::read_to_string(&path) {
            Ok(text) if text.trim().is_empty() => "it is empty".to_owned(),
            Ok(text) if !text.ends_with('\n') => "it does not end with a line break".to_owned(),
            Ok(text) => return Ok(Some(("KAFKA_ADVERTISED_LISTENERS".into(), text.trim().into()))),
            Err(error) => error.to_string(),
        };
        if Instant::now() >= deadline {
            return Err(invalid(format!(
                "{VARIABLE} names {}: {cause}; copy a readable file with a line such as PLAINTEXT://HOST:PORT there",
                path.display()
            )));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
