//! Runs the commands of documentation pages that start their own nodes.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster::{Node, binary, free_port};
use kastle_kafka_tests::page::steps;
use tempfile::TempDir;

/// The page that provides the initial node configuration.
pub const CONTROLLERS: &str = include_str!("../../../docs/operations/controllers.md");
const CLUSTER: &str = "4L6g3nShT-eMCtK--X86sw";

/// A shell in a temporary directory, with free ports in place of the page's.
pub struct DocShell {
    dir: TempDir,
    /// Maps each of the page's ports to a free one.
    ports: BTreeMap<&'static str, u16>,
    /// The background jobs, `%1` first.
    jobs: Vec<Node>,
}

impl DocShell {
    /// Creates a shell with the config files of three nodes.
    pub fn new() -> Result<Self> {
        let mut ports = BTreeMap::new();
        for port in ["19092", "19093", "29092", "29093", "39092", "39093"] {
            ports.insert(port, free_port()?);
        }
        let shell = Self { dir: tempfile::tempdir()?, ports, jobs: Vec::new() };
        shell.configure(CONTROLLERS, 1)?;
        Ok(shell)
    }

    /// Writes the config files of nodes `first` to 3, based on the file that `page` shows for node `first`.
    pub fn configure(&self, page: &str, first: i32) -> Result<()> {
        let (_, template) = page.split_once("```properties\n").context("the page has no properties block")?;
        let (template, _) = template.split_once("```").context("unterminated code block")?;
        for node in first..=3 {
            let text = template
                .replace(&format!("node.id={first}"), &format!("node.id={node}"))
                .replace(&format!("://localhost:{first}909"), &format!("://localhost:{node}909"));
            let dir = format!("{}/data{node}", self.dir.path().display());
            fs::write(self.config(node), self.replace_ports(&text).replace(&format!("data{first}"), &dir))?;
        }
        Ok(())
    }

    /// Runs all commands of a page and checks that their output matches it.
    pub fn check(&mut self, page: &str) -> Result<()> {
        let mut mismatches = Vec::new();
        for step in steps(page) {
            let output = self.run_command(&step.command).with_context(|| step.command.clone())?;
            mismatches.extend(step.difference(&output));
        }
        ensure!(mismatches.is_empty(), "the page differs from the actual output:\n{}", mismatches.join("\n"));
        Ok(())
    }

    pub fn config(&self, node: i32) -> std::path::PathBuf {
        self.dir.path().join(format!("node{node}.properties"))
    }

    fn replace_ports(&self, text: &str) -> String {
        self.ports.iter().fold(text.to_owned(), |text, (port, free)| text.replace(port, &free.to_string()))
    }

    pub fn address(&self, port: &str) -> String {
        format!("localhost:{}", self.ports[port])
    }

    pub fn run_command(&mut self, command: &str) -> Result<String> {
        if let Some(file) = command.strip_prefix("kastle start ") {
            let file = file.trim_end_matches(" &");
            let mut node = Node::from_config(0, self.dir.path().join(file), 0);
            node.start()?;
            self.jobs.push(node);
            return Ok(String::new());
        }
        if let Some(job) = command.strip_prefix("kill -9 %") {
            let job: usize = job.parse()?;
            self.jobs[job - 1].kill()?;
            return Ok(String::new());
        }
        if let Some(job) = command.strip_prefix("kill %") {
            self.jobs[job.parse::<usize>()? - 1].stop()?;
            return Ok(String::new());
        }
        let tools = binary()?;
        let tools = tools.parent().context("a directory")?.display().to_string();
        let output = Command::new("sh")
            .current_dir(self.dir.path())
            .args(["-c", &format!("exec 2>&1; {command}")])
            .env("PATH", format!("{tools}:{}", std::env::var("PATH").unwrap_or_default()))
            .env("KASTLE_BOOTSTRAP_SERVER", self.address("19092"))
            .output()?;
        let text =
            String::from_utf8_lossy(&output.stdout).replace(&format!("{}/", self.dir.path().display()), "");
        ensure!(output.status.success(), "{text}");
        Ok(text)
    }

    pub fn format(&mut self, node: i32, voters: &str) -> Result<()> {
        let file = format!("node{node}.properties");
        self.run_command(&format!("kastle storage format -t {CLUSTER} -c {file} {voters}"))?;
        self.run_command(&format!("kastle start {file} &"))?;
        Ok(())
    }
}
