//! Compares the console's manual and API reference with a running node.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use kastle_console_tests::{ADMIN, Mode, TIMEOUT, TestCluster, secured};
use needs::wait::eventually;

use crate::raw::{JSON, repository, request, routes};

/// Records each failed request, also in a pipe. Status 28 is the end of a live view at its `--max-time`.
const CHECKED_CURL: &str = r#"curl() {
    command curl --noproxy '*' --fail-with-body --max-time 90 "$@"
    case "$? $*" in 0\ * | 28\ *--max-time*) ;; *) echo "curl $*" >> failed ;; esac
}
"#;

fn page(name: &str) -> Result<String> {
    Ok(fs::read_to_string(repository().join("docs").join(name))?)
}

#[test]
fn the_reference_describes_exactly_the_routes_of_the_router() -> Result<()> {
    let reference = page("reference/console-api.md")?;
    let headings = reference.lines().filter_map(|line| line.strip_prefix("### "));
    let documented: BTreeSet<String> =
        headings.filter(|it| it.contains(" /api/")).map(str::to_owned).collect();
    let routes = routes()?;
    let different: Vec<_> = routes.symmetric_difference(&documented).collect();
    assert!(different.is_empty(), "only in the router or only in the reference: {different:#?}");
    Ok(())
}

#[test]
#[ignore = "needs curl"]
fn the_examples_succeed() -> Result<()> {
    needs::program(Path::new("curl"), &["--version"], "apt-get install curl")?;
    let cluster = TestCluster::start(Mode::Open, 1, &[])?;
    cluster.kastle(&["topics", "create", "orders", "--partitions", "3"])?;
    cluster.kastle_with_input(&["produce", "orders"], "an order\n".repeat(30).as_bytes())?;
    let commit = ["groups", "reset-offsets", "billing", "-t", "orders", "--to-earliest", "--execute"];
    eventually(TIMEOUT, || cluster.kastle(&commit))?;
    let (register, schema) = ("POST /subjects/orders-value/versions", r#"{"schema": "\"string\""}"#);
    eventually(TIMEOUT, || {
        let response = request(&cluster.registry_address(1), register, &[JSON], schema)?;
        ensure!(response.status == 200, "{}", response.text());
        Ok(())
    })?;
    let text = page("operations/console.md")? + &page("reference/console-api.md")?;
    // One script, because an example can use the variables of an earlier one.
    let mut script = CHECKED_CURL.to_owned();
    for example in text.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()) {
        let login = r#""user": "alice", "password": "alice-secret""#;
        let target = if example.contains(login) { secured() } else { &cluster };
        let example =
            example.replace(login, &format!(r#""user": "{}", "password": "{}""#, ADMIN.name, ADMIN.password));
        script += &example.replace("localhost:9644", &target.http_address(1));
    }
    let output = Command::new("sh").args(["-c", &script]).current_dir(cluster.dir()).output()?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let failed = fs::read_to_string(cluster.dir().join("failed")).unwrap_or_default();
    ensure!(output.status.success() && failed.is_empty(), "{printed}\nfailed examples:\n{failed}");
    ensure!(printed.contains("User:admin"), "the examples did not run: {printed}");
    Ok(())
}
