//! Runs instances of a Kafka Streams word count application, feeds it input and checks its output.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use needs::wait::{eventually, require};

use crate::{BackgroundTool, Kafka};

/// The application id, which is also its group id.
pub const APPLICATION: &str = "words";
/// The application is run from source.
const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/java/WordCount.java");
const TIMEOUT: Duration = Duration::from_secs(120);

/// The word count application and the input written so far.
pub struct WordCount {
    server: String,
    /// The working directory.
    dir: PathBuf,
    written: usize,
}

impl WordCount {
    /// Creates the topics `lines` and `counts` in the cluster at `server`.
    pub fn new(server: String, dir: PathBuf) -> Result<Self> {
        let words = Self { server, dir, written: 0 };
        words.kastle("topics create lines -p 3")?;
        words.kastle("topics create counts -p 2")?;
        Ok(words)
    }

    fn kastle(&self, arguments: &str) -> Result<String> {
        let arguments: Vec<&str> = arguments.split(' ').collect();
        cluster::run(&[&arguments[..], &["-b", &self.server]].concat())
    }

    /// Starts an instance and waits until it is running.
    pub fn start(&self, kafka: &Kafka, name: &str) -> Result<BackgroundTool> {
        let state = self.dir.join(name);
        let output = state.with_extension("log");
        let state = state.display().to_string();
        let arguments = [&self.server, APPLICATION, "lines", "counts", &state];
        let program = kafka.start(SOURCE, &arguments, &output)?;
        await_running(&program)?;
        Ok(program)
    }

    /// Produces more lines of two words each. In some lines both words are the same.
    pub fn write(&mut self, lines: usize) -> Result<()> {
        let new = self.written..self.written + lines;
        let text: String = new.map(|line| format!("w{} w{}\n", line % 7, line % 5)).collect();
        let file = self.dir.join("lines.txt");
        fs::write(&file, text)?;
        self.written += lines;
        self.kastle(&format!("produce lines -f {}", file.display())).map(drop)
    }

    /// Waits until the latest count of each word equals the number of times it was written. Counts must
    /// strictly increase, since each record is processed exactly once.
    pub fn await_counts(&self) -> Result<()> {
        let mut expected: BTreeMap<String, u64> = BTreeMap::new();
        for line in 0..self.written {
            for word in [line % 7, line % 5] {
                *expected.entry(format!("w{word}")).or_default() += 1;
            }
        }
        eventually(TIMEOUT, || {
            let counts = self.counts()?;
            require(counts == expected, format!("the counts are {expected:?}, not {counts:?}"))
        })
    }

    fn counts(&self) -> Result<BTreeMap<String, u64>> {
        let read = "consume counts --from-beginning --exit-at-end --read-committed --format %k=%v\\n";
        let mut counts = BTreeMap::new();
        for line in self.kastle(read)?.lines() {
            let (word, count) = line.split_once('=').unwrap_or((line, ""));
            let count: u64 = count.parse()?;
            let before = counts.insert(word.to_owned(), count).unwrap_or(0);
            assert!(before < count, "the count of {word} went from {before} to {count}");
        }
        Ok(counts)
    }
}

/// Waits until an instance reaches the RUNNING state.
pub fn await_running(instance: &BackgroundTool) -> Result<()> {
    eventually(TIMEOUT, || require(instance.text().contains("state RUNNING"), "the instance is running"))
        .with_context(|| instance.text())
}
