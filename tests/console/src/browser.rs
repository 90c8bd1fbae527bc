//! Runs the Node.js programs in this package's directory: the browser scripts and the checks of the assets.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use needs::wait::{Wait, eventually, unmet};

use crate::TestCluster;

/// Time limit for a program. `browser/run.js` has shorter limits of its own, which give a better message.
const PROGRAM: Wait = Wait::secs(1200).every_ms(50).fail_fast();

/// Runs all browser scripts against `cluster` in one Chromium.
pub fn run_scripts(cluster: &TestCluster) -> Result<()> {
    let description = cluster.dir().join("cluster.json");
    fs::write(&description, cluster.describe()?.to_string())?;
    node(&["browser/run.js", &description.to_string_lossy()])
}

/// Runs Node.js in this package's directory, prints its output, and requires that it succeeds.
pub fn node(arguments: &[&str]) -> Result<()> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    needs::program(Path::new("node"), &["--version"], "apt-get install nodejs npm")?;
    if !dir.join("node_modules/playwright-core").exists() {
        return needs::missing("the npm packages are not installed", "npm ci --prefix tests/console");
    }
    let log = tempfile::NamedTempFile::new()?;
    let mut command = Command::new("node");
    // Cargo's library path would make kcat load the librdkafka of this build.
    command.args(arguments).current_dir(dir).env_remove("LD_LIBRARY_PATH").stdin(Stdio::null());
    let mut child = command.stdout(log.as_file().try_clone()?).stderr(log.as_file().try_clone()?).spawn()?;
    let status =
        eventually(PROGRAM, || child.try_wait()?.ok_or_else(|| unmet(format!("node {arguments:?} exits"))));
    println!("{}", String::from_utf8_lossy(&fs::read(log.path())?));
    if status.is_err() {
        child.kill()?;
        child.wait()?;
    }
    let status = status?;
    ensure!(status.success(), "node {arguments:?} failed with {status}; its output is above");
    Ok(())
}
