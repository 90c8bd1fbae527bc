//! Tests the conventions that all commands share, profiles, and client settings.
//!
//! Every command runs without the user's environment, so no test reads the user's profiles.

mod changes;
mod connections;
mod manual;
mod mirrors;
#[path = "../../../tests/kafka/src/page.rs"]
mod page;
mod profiles;
mod readme;
mod repair;
mod schema_registry;
mod schemas;
mod trash;

use needs::wait::{Wait, eventually, require};

use crate::support::{self, TestSite};

/// Checks a command's exit status, and that its output contains `part`.
#[track_caller]
fn check((status, text): (i32, String), expected: i32, part: &str) -> String {
    assert!(
        status == expected && text.contains(part),
        "expected {expected} and {part:?}, got {status}: {text}"
    );
    text
}

/// Runs a command that connects to the PLAINTEXT listener.
fn kastle(site: &TestSite, arguments: &str) -> (i32, String) {
    support::run(&mut site.command(arguments), "")
}

/// Waits until a command's output contains `part`, because a broker applies a change after the controller.
fn await_output(site: &TestSite, arguments: &str, part: &str) {
    let printed = eventually(Wait::secs(120).every_ms(50), || {
        let (_, text) = kastle(site, arguments);
        require(text.contains(part), format!("'{part}' in: {text}"))
    });
    printed.expect(arguments);
}
