//! A topic that librdkafka writes and the console reads.
//!
//! Creating or growing a topic waits until all its leaders respond, so later requests must succeed at once.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Mutex;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use kastle_console_tests::{ADMIN, Api, Response, TIMEOUT, TestCluster};
use needs::wait::eventually;
use rdkafka::ClientConfig;
use rdkafka::message::ToBytes;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::Value;

/// The node whose console the tests use. The browser scripts use node 1, and so have their own limits.
pub const NODE: i32 = 2;

/// Held during a request. Tests in one process are one user, and would exceed that user's concurrent searches.
static REQUEST: Mutex<()> = Mutex::new(());

pub struct Topic<'a> {
    pub cluster: &'a TestCluster,
    pub api: Api,
    pub name: String,
}

/// The lines of one response.
pub struct Page {
    pub start: Value,
    pub records: Vec<Value>,
    pub end: Value,
}

/// An open stream.
pub struct LiveStream {
    reader: BufReader<TcpStream>,
    pub cursor: String,
}

impl<'a> Topic<'a> {
    pub fn create(cluster: &'a TestCluster, name: &str, flags: &[&str]) -> Result<Self> {
        eventually(TIMEOUT, || {
            cluster.kastle(&[&["topics", "create", name, "--if-not-exists"], flags].concat())
        })?;
        let topic = Self { cluster, api: cluster.api_as(NODE, ADMIN)?, name: name.to_owned() };
        eventually(TIMEOUT, || topic.page(""))?;
        Ok(topic)
    }

    pub fn grow(&self, count: i32) -> Result<()> {
        eventually(TIMEOUT, || {
            // An attempt that timed out may have taken effect.
            let _ = self.cluster.kastle(&["topics", "alter", &self.name, "-p", &count.to_string(), "--yes"]);
            for server in self.cluster.bootstrap().split(',') {
                let last = (count - 1).to_string();
                self.cluster.kastle(&[
                    "records",
                    "delete",
                    &self.name,
                    "-p",
                    &last,
                    "--all",
                    "--dry-run",
                    "-b",
                    server,
                ])?;
            }
            self.page("").map(drop)
        })
    }

    pub fn producer(&self, settings: &[(&str, &str)]) -> Result<BaseProducer> {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", self.cluster.bootstrap()).set("enable.idempotence", "true");
        // Without the delay, the size of the batches would depend on the scheduler.
        config.set("linger.ms", "5000").set("allow.auto.create.topics", "false");
        config.extend(settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        Ok(config.create()?)
    }

    pub fn write(&self, partition: i32, values: impl IntoIterator<Item = impl AsRef<str>>) -> Result<()> {
        let producer = self.producer(&[])?;
        for value in values {
            send(
                &producer,
                BaseRecord::to(&self.name).partition(partition).key("k").payload(value.as_ref()),
            )?;
        }
        Ok(producer.flush(TIMEOUT)?)
    }

    pub fn get(&self, route: &str, query: &str) -> Result<Response> {
        let _turn = REQUEST.lock();
        self.api.send("GET", &format!("{route}?topic={}&{query}", self.name), None)
    }

    pub fn post(&self, route: &str, mut body: Value) -> Result<Response> {
        body.as_object_mut().context("not an object")?.entry("topic").or_insert(self.name.clone().into());
        let _turn = REQUEST.lock();
        self.api.send("POST", route, Some(&body))
    }

    /// Returns one response, whatever the reason for its end.
    pub fn request(&self, query: &str) -> Result<Page> {
        let response = self.get("records", query)?;
        ensure!(response.status == 200, "{response:?}");
        let mut lines = response.lines()?;
        let (start, end) = (lines.remove(0), lines.pop().context("no last line")?);
        ensure!(start["type"] == "start" && end["type"] == "end", "{response:?}");
        lines.retain(|line| line["type"] == "record");
        Ok(Page { start, records: lines, end })
    }

    /// Returns a page without errors that no time limit ended.
    pub fn page(&self, query: &str) -> Result<Page> {
        let page = self.request(query)?;
        ensure!(page.end["reason"] != "time" && page.end["errors"][0].is_null(), "{}", page.end);
        Ok(page)
    }

    /// Follows the cursors to the end of the log.
    pub fn read_all(&self, query: &str) -> Result<Vec<Value>> {
        let (mut records, mut cursor) = (Vec::new(), String::new());
        for _ in 0..1_000 {
            let page = self.page(&format!("{query}{cursor}"))?;
            cursor = format!("&cursor={}", page.end["cursor"].as_str().context("no cursor")?);
            records.extend(page.records);
            if page.end["complete"] == true {
                return Ok(records);
            }
        }
        bail!("{query} does not reach the end of the log")
    }

    /// Opens a live view, and waits until it has a position in every partition.
    pub fn follow(&self, query: &str) -> Result<LiveStream> {
        let mut stream = LiveStream::open(self, "records/live", query)?;
        let deadline = Instant::now() + TIMEOUT;
        while query.is_empty() && !stream.next_line(deadline)?["errors"][0].is_null() {}
        Ok(stream)
    }
}

impl Page {
    pub fn cursor(&self, name: &str) -> &str {
        self.start[name].as_str().expect("the first line has the cursor")
    }
}

impl LiveStream {
    /// Fails with the status and the body unless the status is 200.
    pub fn open(topic: &Topic<'_>, route: &str, query: &str) -> Result<Self> {
        let address = topic.cluster.http_address(NODE);
        let mut socket = TcpStream::connect(&address)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        let (name, cookie) = (&topic.name, topic.api.cookie.as_deref().unwrap_or_default());
        let request = format!(
            "GET /api/v1/{route}?topic={name}&{query} HTTP/1.0\r\nHost: {address}\r\nCookie: {cookie}\r\n\r\n"
        );
        socket.write_all(request.as_bytes())?;
        let (mut reader, mut head) = (BufReader::new(socket), String::new());
        while reader.read_line(&mut head)? > 2 {}
        if !head.starts_with("HTTP/1.0 200") {
            reader.read_to_string(&mut head)?;
            bail!("{head}");
        }
        Ok(Self { reader, cursor: String::new() })
    }

    /// Returns the values up to the end of the interval that has `last`, and the number of skipped offsets.
    pub fn until(&mut self, last: &str) -> Result<(Vec<String>, i64)> {
        let (mut records, mut skipped, deadline) = (Vec::new(), 0, Instant::now() + TIMEOUT);
        loop {
            let line = self.next_line(deadline)?;
            let Some(count) = line["skipped_offsets"].as_str() else {
                records.push(line);
                continue;
            };
            skipped += count.parse::<i64>()?;
            if texts(&records).iter().any(|text| text == last) {
                return Ok((texts(&records), skipped));
            }
        }
    }

    pub fn await_close(mut self) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        while self.next_line(deadline).is_ok() {}
        ensure!(Instant::now() < deadline, "the stream is still open");
        Ok(())
    }

    fn next_line(&mut self, deadline: Instant) -> Result<Value> {
        let mut text = String::new();
        ensure!(
            Instant::now() < deadline && self.reader.read_line(&mut text)? > 0,
            "the stream has no such line"
        );
        let line: Value = serde_json::from_str(&text)?;
        ensure!(line["type"] != "error", "{line}");
        line["cursor"].as_str().inspect(|cursor| self.cursor = (*cursor).to_owned());
        Ok(line)
    }
}

pub fn send<K: ToBytes + ?Sized, P: ToBytes + ?Sized>(
    producer: &BaseProducer,
    record: BaseRecord<'_, K, P>,
) -> Result<()> {
    Ok(producer.send(record).map_err(|(error, _)| error)?)
}

/// Returns the text of each value.
pub fn texts(records: &[Value]) -> Vec<String> {
    records.iter().map(|record| record["value"]["text"].as_str().unwrap_or("null").to_owned()).collect()
}

pub fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as i64
}
