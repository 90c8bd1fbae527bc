//! Tests of a console on loopback behind a proxy: the shipped configurations, and the manuals' nginx examples.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};
use cluster::free_ports;
use kastle_console_tests::{Mode, TIMEOUT, TestCluster};
use needs::wait::eventually;

use crate::raw::{JSON, repository, request};

const CLOSED: [&str; 2] = ["console.records.enable=false", "console.changes.enable=false"];
/// Leaves no sign of a proxy in the request.
const INVISIBLE: &str = "location / { proxy_pass http://127.0.0.1:9644; proxy_http_version 1.1; }";

/// An nginx process, which is killed on drop.
struct Nginx(Child);

impl Nginx {
    /// Serves each `location` block on its own address, in front of node 1.
    fn start<const N: usize>(cluster: &TestCluster, locations: [&str; N]) -> Result<(Self, [String; N])> {
        let addresses = free_ports::<N>()?.map(|port| format!("127.0.0.1:{port}"));
        let mut http = "access_log off;\n".to_owned();
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        http.extend(temporary.map(|name| format!("{name}_temp_path nginx-{name};\n")));
        for (address, location) in addresses.iter().zip(locations) {
            let location = location.replace("127.0.0.1:9644", &cluster.http_address(1));
            http += &format!("server {{ listen {address};\n{location}\n}}\n");
        }
        let file = cluster.dir().join("nginx.conf");
        fs::write(
            &file,
            format!("daemon off; master_process off; pid nginx.pid; events {{}}\nhttp {{\n{http}}}"),
        )?;
        let mut command = Command::new("nginx");
        command.args(["-e", "stderr", "-p"]).arg(cluster.dir()).arg("-c").arg(file);
        let nginx = Self(command.stdin(Stdio::null()).spawn()?);
        eventually(TIMEOUT, || request(&addresses[0], "GET /livez", &[], ""))?;
        Ok((nginx, addresses))
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn read(path: &str) -> Result<String> {
    Ok(fs::read_to_string(repository().join(path))?)
}

fn nginx_example(page: &str) -> Result<String> {
    let text = read(page)?;
    let block = text.split("```").find_map(|block| block.strip_prefix("nginx\n"));
    Ok(block.context("the page has no example")?.to_owned())
}

#[test]
fn the_shipped_files_turn_off_records_and_changes() -> Result<()> {
    for name in ["server", "local/node1", "local/node2", "local/node3"] {
        let text = read(&format!("deploy/{name}.properties"))?;
        assert!(CLOSED.iter().all(|setting| text.lines().any(|line| line == *setting)), "{name}");
    }
    Ok(())
}

#[test]
fn a_node_that_relies_on_the_default_warns_at_startup_and_in_doctor() -> Result<()> {
    let cluster = TestCluster::start(Mode::Open, 1, &[CLOSED[0]])?;
    let warning = "the web console relies on the default of console.changes.enable:";
    assert!(cluster.nodes[0].log().contains(&format!("WARN {warning}")), "{}", cluster.nodes[0].log());
    let report = Command::new(cluster::binary()?).args(["doctor", "-b", &cluster.bootstrap()]).output()?;
    let report = String::from_utf8(report.stdout)?;
    let expected = ["warning [console-open]", warning, "fix: set console.changes.enable=false in"];
    assert!(expected.iter().all(|text| report.contains(text)), "{report}");
    Ok(())
}

#[test]
#[ignore = "needs nginx"]
fn nginx_gives_no_access_to_records_or_changes() -> Result<()> {
    needs::program(Path::new("nginx"), &["-v"], "apt-get install nginx")?;
    let shipped = read("deploy/server.properties")?;
    let settings: Vec<_> = shipped.lines().filter(|line| line.starts_with("console.")).collect();
    let cluster = TestCluster::start(Mode::Open, 1, &settings)?;
    assert!(!cluster.nodes[0].log().contains("relies on the default"));
    cluster.kastle(&["topics", "create", "orders"])?;
    let examples =
        [nginx_example("docs/operations/console.md")?, nginx_example("docs/operations/monitoring.md")?];
    let (_nginx, [invisible, console, metrics]) =
        Nginx::start(&cluster, [INVISIBLE, &examples[0], &examples[1]])?;

    // nginx sends `Connection: close` with HTTP/1.1 here, which a local script may do too.
    assert_eq!(request(&invisible, "GET /api/v1/session", &[], "")?.json()["is_local"], true);
    for (address, prefix) in [(&invisible, "/api/v1"), (&console, "/kafka/api/v1")] {
        for (method, path, key) in [
            ("GET", "records?topic=orders", "console.records.enable"),
            ("DELETE", "topic?name=orders", "console.changes.enable"),
        ] {
            let response = request(address, &format!("{method} {prefix}/{path}"), &[JSON], "")?;
            assert_eq!(response.outcome(), "403 CAPABILITY_DISABLED", "{prefix}/{path}");
            assert!(response.text().contains(key), "{}", response.text());
        }
        assert_eq!(request(address, &format!("GET {prefix}/topic?name=orders"), &[], "")?.status, 200);
    }

    assert!(request(&metrics, "GET /metrics", &[], "")?.text().contains("kafka_server_"));
    for path in ["/", "/api/v1/session", "/metrics/../api/v1/session", "/metrics/%2e%2e/api/v1/session"] {
        assert_eq!(request(&metrics, &format!("GET {path}"), &[], "")?.status, 404, "{path}");
    }
    Ok(())
}
