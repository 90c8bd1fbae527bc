//! Runs the commands of `docs/operations/administration.md`.

use std::path::Path;
use std::process::Command;

use super::{await_output, page};
use crate::support::{FORMAT, TestSite, run};

const PAGE: &str = include_str!("../../../../docs/operations/administration.md");

#[test]
fn the_page_shows_the_actual_output() {
    let site = TestSite::new();
    site.configure(&["SASL_PLAINTEXT"], "sasl.enabled.mechanisms=SCRAM-SHA-512");
    site.succeed(FORMAT);
    let _node = site.start("error");
    let ports = [":9093", ":9092", ":9094"].into_iter().zip(site.ports);
    let page = ports.fold(PAGE.to_owned(), |page, (shown, port)| page.replace(shown, &format!(":{port}")));
    let (_, file) = page.split_once("```properties\n").expect("the page has a file");
    site.write("kcat.conf", file.split("```").next().expect("the block ends"));
    let binaries = Path::new(env!("CARGO_BIN_EXE_kastle")).parent().expect("a directory");
    for step in page::steps(&page) {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("exec 2>&1; {}", step.command)]).current_dir(site.path(""));
        shell.env_clear().env("PATH", binaries).env("HOME", site.path("home"));
        // The variable stands in for the default address, which these commands do not use.
        if !step.command.contains("profile") && !step.command.contains("--command-config") {
            shell.env("KASTLE_BOOTSTRAP_SERVER", format!("localhost:{}", site.ports[1]));
        }
        assert_eq!(step.difference(&run(&mut shell, "").1), None);
        if step.command.contains("users set") {
            await_output(&site, "users list", "SCRAM-SHA-512");
        }
    }
}
