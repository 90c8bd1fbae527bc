//! Runs the steps of a script with one binary against one node.

use std::fs::File;
use std::io::{Seek, Write};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use needs::wait::{Wait, eventually, unmet};
use serde_json::{Deserializer, Value};

use super::script::Step;
use crate::http::get_with_headers;

const WAIT: Wait = Wait::secs(60);
/// Limits a command that waits for the cluster, such as `mirrors create --wait`.
const EXIT: Wait = Wait::secs(90).every_ms(5).fail_fast();

/// The JSON values that a step printed.
pub type StepOutput = Vec<Value>;
/// An output, or the reason why the step failed.
pub type StepResult = Result<StepOutput, String>;

/// One run of the script.
pub struct Runner {
    pub binary: PathBuf,
    /// The working directory of the commands.
    pub dir: PathBuf,
    /// The value of `{run}`.
    pub name: String,
    pub server: String,
    pub console: String,
    pub placeholders: Vec<(&'static str, String)>,
}

/// Runs `steps` with each runner, up to its first failure.
pub fn run_in_parallel(runners: &[Runner], steps: &[Step]) -> Vec<Vec<StepResult>> {
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(runners.iter().map(|runner| scope.spawn(|| runner.run_all(steps))));
        threads.into_iter().map(|thread| thread.join().expect("a runner does not panic")).collect()
    })
}

impl Runner {
    fn run_all(&self, steps: &[Step]) -> Vec<StepResult> {
        let mut results = Vec::new();
        for step in steps {
            results.push(self.run(step).map_err(|error| format!("{error:#}")));
            if results.last().is_some_and(Result::is_err) {
                break;
            }
        }
        results
    }

    /// Runs a step. Fails unless it has the expected status and texts.
    pub fn run(&self, step: &Step) -> Result<StepOutput> {
        let result = match step.waits {
            true => eventually(WAIT, || self.attempt(step)),
            false => self.attempt(step),
        };
        result.with_context(|| step.command.clone())
    }

    fn attempt(&self, step: &Step) -> Result<StepOutput> {
        let command = self.expand(&step.command);
        let (success, (status, stdout, stderr)) = match command.strip_prefix("GET ") {
            Some(path) => (200, self.get(path)?),
            None => (0, self.execute(&command, &self.expand(&step.stdin))?),
        };
        let stdout = stdout.replace(&self.name, "{run}");
        let values: Result<StepOutput, _> = Deserializer::from_str(&stdout).into_iter().collect();
        let values = values.with_context(|| format!("the output is not JSON: {stdout}"))?;
        let text = String::from_iter(values.iter().map(Value::to_string)) + stderr.trim_end();
        let expected = step.status.unwrap_or(success);
        ensure!(status == expected, "status {status} instead of {expected}: {text}");
        for expected in &step.texts {
            ensure!(text.contains(expected), "the output lacks {expected}: {text}");
        }
        for absent in &step.absent_texts {
            ensure!(!text.contains(absent), "the output contains {absent}: {text}");
        }
        Ok(values)
    }

    fn expand(&self, text: &str) -> String {
        let text = text.replace("{run}", &self.name);
        self.placeholders.iter().fold(text, |text, (name, value)| text.replace(name, value))
    }

    fn get(&self, path: &str) -> Result<(i32, String, String)> {
        let login = format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode("admin:admin"));
        let (status, body) = get_with_headers(&self.console, path, &login)?;
        Ok((status.into(), body, String::new()))
    }

    /// Returns the exit code, stdout and stderr.
    fn execute(&self, command: &str, input: &str) -> Result<(i32, String, String)> {
        let mut arguments = Vec::from_iter(command.split_whitespace().skip(1).chain(["--json"]));
        if !arguments.iter().any(|it| *it == "-b" || it.starts_with("--bootstrap-")) {
            arguments.extend(["-b", &self.server]);
        }
        // Unlike pipes, files cannot fill up while this thread waits.
        let (mut stdin, stdout, stderr) =
            (tempfile::tempfile()?, tempfile::tempfile()?, tempfile::tempfile()?);
        stdin.write_all(input.as_bytes())?;
        stdin.rewind()?;
        let mut child = Command::new(&self.binary)
            .args(arguments)
            .current_dir(&self.dir)
            .stdin(stdin)
            .stdout(stdout.try_clone()?)
            .stderr(stderr.try_clone()?)
            .spawn()?;
        let status = eventually(EXIT, || child.try_wait()?.ok_or_else(|| unmet("the command has exited")));
        if status.is_err() {
            child.kill()?;
            child.wait()?;
        }
        Ok((status?.code().context("a signal ended the command")?, read(stdout)?, read(stderr)?))
    }
}

fn read(mut file: File) -> Result<String> {
    file.rewind()?;
    Ok(std::io::read_to_string(file)?)
}
