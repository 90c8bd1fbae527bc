//! Runs the quick start of `README.md` as pasted, without waiting for any node. Only ports and directories differ.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process_group};

use crate::support::TestSite;

const README: &str = include_str!("../../../../README.md");

#[test]
fn the_quick_start_works_when_it_is_pasted() {
    let section = README.split("\n## ").find(|it| it.starts_with("Quick start")).expect("the section");
    let blocks: Vec<&str> = section.split("```").skip(1).step_by(2).collect();
    let site = TestSite::new();
    let script = create_checkout(&site, &blocks[1..].concat());

    let arguments = blocks[0].trim().strip_prefix("cargo run --release -- ").expect("one cargo command");
    let mut first_terminal =
        site.command(&format!("{arguments} --port {} --set http.listener=", site.ports[1]));
    let _node = site.spawn(first_terminal.env("TMPDIR", site.path("")));

    // A pipe would stay open as long as the nodes in the background run.
    let output = File::create(site.path("output")).expect("writable");
    let mut shell = Command::new("/bin/sh");
    shell.args(["-ec", &script]).current_dir(site.path("")).process_group(0);
    shell.env_clear().env("PATH", "/nonexistent");
    shell.env("KASTLE_BOOTSTRAP_SERVER", format!("localhost:{}", site.ports[1]));
    let mut shell = shell.stdout(output.try_clone().expect("a file")).stderr(output).spawn().expect("sh");
    let status = shell.wait().expect("it ends");
    let _ = kill_process_group(Pid::from_child(&shell), Signal::KILL);

    let output = site.read("output");
    assert!(status.success(), "{output}\n{}", site.read("node.log"));
    for part in ["created orders", "1 book", "2 pens", "LAST-CAUGHT-UP-MS"] {
        assert!(output.contains(part), "{part} is missing in:\n{output}");
    }
}

/// Creates the binary and the configs that `script` uses, and returns it with the ports of those configs.
fn create_checkout(site: &TestSite, script: &str) -> String {
    let mut changes = vec![("=/tmp/kastle".to_owned(), "=data".to_owned())];
    for shown in
        [1, 2, 3].into_iter().flat_map(|node| [9092, 9093, 9644].map(|port| format!(":{node}{port}")))
    {
        // The mark keeps a new port from being replaced again.
        changes.push((shown, format!(":\0{}", needs::ports::free_port().expect("a free port"))));
    }
    let adapt =
        |text: String| changes.iter().fold(text, |it, (old, new)| it.replace(old, new)).replace('\0', "");
    for dir in ["target/release", "deploy/local"] {
        fs::create_dir_all(site.path(dir)).expect("writable");
    }
    symlink(env!("CARGO_BIN_EXE_kastle"), site.path("target/release/kastle")).expect("writable");
    for file in [1, 2, 3].map(|node| format!("deploy/local/node{node}.properties")) {
        let original = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(&file);
        site.write(&file, &adapt(fs::read_to_string(original).expect("a config")));
    }
    adapt(script.to_owned())
}
