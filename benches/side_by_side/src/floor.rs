//! The floor: the minimal server that can handle the workload, which shows the limit of the machine.
//!
//! It reads a frame, validates each batch's CRC and record bounds, appends to a file in the page cache, and
//! responds. It serves fetches with `sendfile`. Each connection has a thread and uses blocking calls. It
//! supports only Produce v11 and Fetch v11, has no metadata, and trusts its client; any other request closes
//! the connection.

mod parse;
mod partition;

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use anyhow::{Result, bail, ensure};

use parse::{FloorFetch, FloorHeader, ProduceParser};
use partition::FloorPartition;

type SharedPartition = Arc<Mutex<FloorPartition>>;
type Topics = HashMap<Vec<u8>, HashMap<i32, SharedPartition>>;

/// Initial size of a connection's read buffer.
const READ_BYTES: usize = 128 << 10;

/// All partitions.
struct FloorStore {
    dir: PathBuf,
    topics: Mutex<Topics>,
}

impl FloorStore {
    fn partition(&self, topic: &[u8], index: i32) -> Result<SharedPartition> {
        let mut topics = self.topics.lock().expect("the lock is not poisoned");
        let partitions = topics.entry(topic.to_vec()).or_default();
        if let Some(existing) = partitions.get(&index) {
            return Ok(existing.clone());
        }
        let path = self.dir.join(format!("{}-{index}.log", String::from_utf8_lossy(topic)));
        let created = Arc::new(Mutex::new(FloorPartition::create(&path)?));
        partitions.insert(index, created.clone());
        Ok(created)
    }
}

/// Serves until the process is killed.
pub fn serve(port: u16, dir: &Path) -> Result<()> {
    let listener = TcpListener::bind(("127.0.0.1", port))?;
    let store = Arc::new(FloorStore { dir: dir.to_owned(), topics: Mutex::default() });
    for stream in listener.incoming() {
        let (stream, store) = (stream?, store.clone());
        stream.set_nodelay(true)?;
        std::thread::spawn(move || {
            let connection = FloorConnection { stream, store, cache: Topics::new(), responses: Vec::new() };
            if let Err(error) = connection.run() {
                eprintln!("closing a connection: {error:#}");
            }
        });
    }
    Ok(())
}

struct FloorConnection {
    stream: TcpStream,
    store: Arc<FloorStore>,
    /// Partitions that this connection has used, cached to avoid the global lock.
    cache: Topics,
    responses: Vec<u8>,
}

impl FloorConnection {
    fn run(mut self) -> Result<()> {
        let mut buffer = vec![0; READ_BYTES];
        let mut filled = 0;
        loop {
            let read = self.stream.read(&mut buffer[filled..])?;
            if read == 0 {
                return Ok(());
            }
            filled += read;
            let mut consumed = 0;
            while let Some(length) = complete_frame(&buffer[consumed..filled])? {
                self.handle(&mut buffer[consumed + 4..consumed + 4 + length])?;
                consumed += 4 + length;
            }
            if !self.responses.is_empty() {
                self.stream.write_all(&self.responses)?;
                self.responses.clear();
            }
            buffer.copy_within(consumed..filled, 0);
            filled -= consumed;
            let needed = declared_length(&buffer[..filled]).map_or(READ_BYTES, |length| 4 + length);
            if buffer.len() < needed {
                buffer.resize(needed, 0);
            }
        }
    }

    fn handle(&mut self, frame: &mut [u8]) -> Result<()> {
        let (header, body) = FloorHeader::parse(frame)?;
        match (header.api_key, header.version) {
            (0, 11) => self.produce(header.correlation_id, body),
            (1, 11) => self.fetch(header.correlation_id, &FloorFetch::parse(body)?),
            other => bail!("the floor does not support API and version {other:?}"),
        }
    }

    fn partition(&mut self, topic: &[u8], index: i32) -> Result<&SharedPartition> {
        let is_known = self.cache.get(topic).is_some_and(|partitions| partitions.contains_key(&index));
        if !is_known {
            let partition = self.store.partition(topic, index)?;
            self.cache.entry(topic.to_vec()).or_default().insert(index, partition);
        }
        Ok(&self.cache[topic][&index])
    }

    fn produce(&mut self, correlation_id: i32, body: &mut [u8]) -> Result<()> {
        let start = self.responses.len();
        self.responses.extend_from_slice(&[0; 4]);
        self.responses.extend_from_slice(&correlation_id.to_be_bytes());
        self.responses.push(0);
        let mut produce = ProduceParser::parse(body)?;
        parse::write_varint(produce.topics + 1, &mut self.responses);
        for _ in 0..produce.topics {
            let (name, partitions) = produce.topic()?;
            let name = name.to_vec();
            parse::write_varint(u32::try_from(name.len())? + 1, &mut self.responses);
            self.responses.extend_from_slice(&name);
            parse::write_varint(partitions + 1, &mut self.responses);
            for _ in 0..partitions {
                let (index, batch) = produce.partition()?;
                let base = append(self.partition(&name, index)?, batch)?;
                self.responses.extend_from_slice(&index.to_be_bytes());
                self.responses.extend_from_slice(&0i16.to_be_bytes());
                self.responses.extend_from_slice(&base.to_be_bytes());
                self.responses.extend_from_slice(&(-1i64).to_be_bytes());
                self.responses.extend_from_slice(&0i64.to_be_bytes());
                // No record errors, no message, no tagged fields.
                self.responses.extend_from_slice(&[1, 0, 0]);
            }
            produce.end_topic()?;
            self.responses.push(0);
        }
        // Throttle time and no tagged fields.
        self.responses.extend_from_slice(&[0; 5]);
        let length = u32::try_from(self.responses.len() - start - 4)?;
        self.responses[start..start + 4].copy_from_slice(&length.to_be_bytes());
        Ok(())
    }

    fn fetch(&mut self, correlation_id: i32, request: &FloorFetch) -> Result<()> {
        let shared = self.partition(request.topic, request.index)?.clone();
        let (file, range, end) = {
            let partition = shared.lock().expect("the lock is not poisoned");
            (partition.file.clone(), partition.range(request.offset, request.bytes_max), partition.end)
        };
        let records = u32::try_from(range.end - range.start)?;
        let mut head = vec![0; 4];
        head.extend_from_slice(&correlation_id.to_be_bytes());
        // Throttle time, error, session; one topic.
        head.extend_from_slice(&[0; 10]);
        head.extend_from_slice(&1u32.to_be_bytes());
        head.extend_from_slice(&u16::try_from(request.topic.len())?.to_be_bytes());
        head.extend_from_slice(request.topic);
        head.extend_from_slice(&1u32.to_be_bytes());
        head.extend_from_slice(&request.index.to_be_bytes());
        head.extend_from_slice(&0i16.to_be_bytes());
        head.extend_from_slice(&end.to_be_bytes());
        head.extend_from_slice(&end.to_be_bytes());
        head.extend_from_slice(&0i64.to_be_bytes());
        // No aborted transactions, and no preferred read replica.
        head.extend_from_slice(&(-1i32).to_be_bytes());
        head.extend_from_slice(&(-1i32).to_be_bytes());
        head.extend_from_slice(&records.to_be_bytes());
        let length = u32::try_from(head.len() - 4)? + records;
        head[..4].copy_from_slice(&length.to_be_bytes());
        crate::os::send_more(&self.stream, &head)?;
        let mut at = range.start;
        while at < range.end {
            let left = usize::try_from(range.end - at)?;
            let sent = crate::os::send_file(&self.stream, &file, &mut at, left)?;
            ensure!(sent > 0, "the file is shorter than the appended data");
        }
        Ok(())
    }
}

fn append(partition: &SharedPartition, batch: &mut [u8]) -> Result<i64> {
    parse::check_batch(batch)?;
    partition.lock().expect("the lock is not poisoned").append(batch)
}

fn declared_length(bytes: &[u8]) -> Option<usize> {
    bytes.first_chunk().map(|&length| u32::from_be_bytes(length) as usize)
}

fn complete_frame(bytes: &[u8]) -> Result<Option<usize>> {
    let Some(length) = declared_length(bytes) else { return Ok(None) };
    ensure!(length <= wire::frame::FRAME_BYTES_MAX, "a frame of {length} bytes is too large");
    Ok((bytes.len() >= 4 + length).then_some(length))
}
