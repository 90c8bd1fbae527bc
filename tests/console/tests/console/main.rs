//! Tests of the web console. They are one program, so that they share the clusters.

mod access;
mod assets;
mod groups;
mod guards;
mod history;
mod identity;
mod logs;
mod manual;
mod mirrors;
mod overview;
mod proxy;
mod raw;
mod records;
mod schema_registry;
mod sessions;
mod subjects;
mod topics;
mod transactions;
mod trash;

use anyhow::Result;
use kastle_console_tests::{browser, open, secured};

#[test]
#[ignore = "needs Node.js and Chromium"]
fn browser_scripts_pass_without_authentication() -> Result<()> {
    browser::run_scripts(open())
}

#[test]
#[ignore = "needs Node.js and Chromium"]
fn browser_scripts_pass_with_authentication() -> Result<()> {
    browser::run_scripts(secured())
}
