//! Encodes Produce requests for partition 0 of a topic, and sends them with little CPU time.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result};
use kastle_cluster::Cluster;
use model::{ErrorCode, Timestamp};
use needs::wait::{Wait, block_on, eventually, require};
use records::batch::BatchBuilder;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{ApiKey, ProduceRequest, RequestKind, topic};

/// The last version without varints, so that the error code of a response is easy to find.
const VERSION: i16 = 8;

pub fn now() -> Timestamp {
    Timestamp::new(UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as i64))
}

/// Returns the frame of a request with `acks=all`.
pub fn request(name: &str, batch: &BatchBuilder) -> Result<Vec<u8>> {
    let (mut records, mut frame) = (Vec::new(), Vec::new());
    batch.finish(&mut records)?;
    let partition = PartitionProduceData::default().with_records(Some(records.into()));
    let data = TopicProduceData::default().with_name(topic(name)).with_partition_data(vec![partition]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(60_000).with_topic_data(vec![data]);
    wire::client::encode_request(
        0,
        None,
        ApiKey::Produce,
        VERSION,
        &RequestKind::Produce(request),
        &mut frame,
    )?;
    Ok(frame)
}

/// A connection to the leader of a topic's partition 0.
pub struct Producer {
    stream: BufReader<TcpStream>,
    /// The leader's node ID.
    pub leader: i32,
    error_code_position: usize,
    response: Vec<u8>,
}

impl Producer {
    pub fn connect(cluster: &Cluster, name: &str) -> Result<Self> {
        let partitions = block_on(cluster.client()?.partitions(name, false))?;
        let leader = *partitions.leaders.get(&0).context("the topic has no partition")?;
        let stream = TcpStream::connect(("127.0.0.1", cluster.nodes[leader as usize - 1].client_port))?;
        stream.set_nodelay(true)?;
        // The correlation ID, one topic with its name, and one partition with its index come first.
        let error_code_position = 4 + 4 + 2 + name.len() + 4 + 4;
        Ok(Self { stream: BufReader::new(stream), leader, error_code_position, response: Vec::new() })
    }

    /// Repeats a request until it has the expected result, because the leader may still be loading.
    pub fn call(&mut self, frame: &[u8], expected: ErrorCode) -> Result<()> {
        eventually(Wait::secs(30), || {
            self.send(frame)?;
            let code = self.receive()?;
            require(code == expected, format_args!("Produce returns {expected:?}, not {code:?}"))
        })
    }

    pub fn send(&mut self, frames: &[u8]) -> Result<()> {
        Ok(self.stream.get_mut().write_all(frames)?)
    }

    /// Returns the error code of the next response.
    pub fn receive(&mut self) -> Result<ErrorCode> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        self.response.resize(u32::from_be_bytes(length) as usize, 0);
        self.stream.read_exact(&mut self.response)?;
        let code = &self.response[self.error_code_position..];
        Ok(ErrorCode::from_code(i16::from_be_bytes([code[0], code[1]])))
    }
}
