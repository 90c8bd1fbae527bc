//! A blocking client for setup and control requests: topics, metadata, offsets and the quorum.
//!
//! `wire` encodes the requests and decodes the responses, one at a time. The produce and fetch load does not
//! use this client.

use std::io::{Read, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use model::{ErrorCode, ProducerEpoch, ProducerId, private_tags};
use private_rpc::diagnosis::{DiagnosisRequest, DiagnosisResponse, TrashQuery};
use records::batch::BatchProducer;
use wire::api::ApiKey;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{
    BrokerId, CreateTopicsRequest, DeleteTopicsRequest, DescribeClusterRequest, DescribeQuorumRequest,
    IncrementalAlterConfigsRequest, InitProducerIdRequest, ListOffsetsRequest, MetadataRequest,
    MetadataResponse, RequestKind, ResponseKind, text, topic,
};

use crate::load::stream::{LoadStream, dial};

/// Request timeout. Kafka takes a while to create thousands of partitions.
const TIMEOUT: Duration = Duration::from_secs(120);
const TIMEOUT_MS: i32 = 120_000;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const METADATA: i16 = 12;
const CREATE_TOPICS: i16 = 7;
const DELETE_TOPICS: i16 = 5;
const DESCRIBE_QUORUM: i16 = 2;
const DESCRIBE_CLUSTER: i16 = 0;
const LIST_OFFSETS: i16 = 5;
const ALTER_CONFIGS: i16 = 1;
const INIT_PRODUCER_ID: i16 = 4;
const RESOURCE_TOPIC: i8 = 2;

/// Limit on the size of a response.
pub const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// A connection to one node.
pub struct ControlClient {
    stream: LoadStream,
    next_id: i32,
}

/// A topic to create.
#[derive(Clone, Debug)]
pub struct BenchTopic {
    /// Its name.
    pub name: String,
    /// Number of partitions.
    pub partitions: i32,
    /// Topic configs.
    pub configs: Vec<(&'static str, &'static str)>,
}

impl ControlClient {
    /// Connects to a port on 127.0.0.1.
    pub fn connect(port: u16) -> Result<Self> {
        let stream = dial(port)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self::from_stream(LoadStream::Plain(stream)))
    }

    /// Wraps an existing connection.
    pub fn from_stream(stream: LoadStream) -> Self {
        Self { stream, next_id: 0 }
    }

    /// Sends a request and waits for its response.
    pub fn call(&mut self, version: i16, request: impl Into<RequestKind>) -> Result<ResponseKind> {
        self.next_id += 1;
        let (api, frame) = encode_frame(self.next_id, version, &request.into())?;
        self.stream.write_all(&frame)?;
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let mut bytes = vec![0; wire::frame::length(length, RESPONSE_BYTES_MAX)?];
        self.stream.read_exact(&mut bytes)?;
        decode_frame(self.next_id, api, version, bytes)
    }

    /// Requests the metadata of topic `name`, or of all topics.
    pub fn metadata(&mut self, name: Option<&str>) -> Result<MetadataResponse> {
        let item = name.map(|name| vec![MetadataRequestTopic::default().with_name(Some(topic(name)))]);
        let request = MetadataRequest::default().with_topics(item);
        match self.call(METADATA, request)? {
            ResponseKind::Metadata(response) => Ok(response),
            other => bail!("unexpected response to Metadata: {other:?}"),
        }
    }

    /// Creates topics in one request.
    pub fn create(&mut self, topics: &[BenchTopic]) -> Result<()> {
        let creatable = topics.iter().map(|new| {
            let configs = new.configs.iter().map(|&(name, value)| {
                CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
            });
            CreatableTopic::default()
                .with_name(topic(&new.name))
                .with_num_partitions(new.partitions)
                .with_replication_factor(-1)
                .with_configs(configs.collect())
        });
        let request =
            CreateTopicsRequest::default().with_topics(creatable.collect()).with_timeout_ms(TIMEOUT_MS);
        let ResponseKind::CreateTopics(response) = self.call(CREATE_TOPICS, request)? else {
            bail!("unexpected response to CreateTopics");
        };
        let failed = response.topics.iter().find(|topic| topic.error_code != 0);
        failed.map_or(Ok(()), |topic| {
            bail!("{:?} was not created: error {} {:?}", topic.name, topic.error_code, topic.error_message)
        })
    }

    /// Deletes a topic.
    pub fn delete(&mut self, name: &str) -> Result<()> {
        let request =
            DeleteTopicsRequest::default().with_topic_names(vec![topic(name)]).with_timeout_ms(TIMEOUT_MS);
        let ResponseKind::DeleteTopics(response) = self.call(DELETE_TOPICS, request)? else {
            bail!("unexpected response to DeleteTopics");
        };
        let failed = response.responses.iter().find(|topic| topic.error_code != 0);
        failed.map_or(Ok(()), |topic| bail!("{name} was not deleted: error {}", topic.error_code))
    }

    /// Sends an operation of the trash. Returns `None` if the server has no trash.
    pub fn trash(&mut self, operation: i8, query: TrashQuery) -> Result<Option<DiagnosisResponse>> {
        let request =
            DiagnosisRequest { node_id: -1, trash: Some(query), ..DiagnosisRequest::new(operation) };
        let request = DescribeClusterRequest::default()
            .with_unknown_tagged_field(private_tags::DIAGNOSIS, request.to_bytes().into());
        let ResponseKind::DescribeCluster(response) = self.call(DESCRIBE_CLUSTER, request)? else {
            bail!("unexpected response to DescribeCluster");
        };
        let Some(bytes) = response.unknown_tagged_fields.get(&private_tags::DIAGNOSIS) else {
            return Ok(None);
        };
        let response = DiagnosisResponse::from_bytes(bytes)?;
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => Ok(Some(response)),
            ErrorCode::UnsupportedVersion => Ok(None),
            code => bail!("the trash operation failed: {} ({})", response.error_message, code.name()),
        }
    }

    /// Sets one config of a topic.
    pub fn set_topic_config(&mut self, name: &str, key: &str, value: &str) -> Result<()> {
        let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(RESOURCE_TOPIC)
            .with_resource_name(text(name))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let ResponseKind::IncrementalAlterConfigs(response) = self.call(ALTER_CONFIGS, request)? else {
            bail!("unexpected response to IncrementalAlterConfigs");
        };
        let failed = response.responses.iter().find(|resource| resource.error_code != 0);
        ensure!(failed.is_none(), "cannot set {key} of {name}: {failed:?}");
        Ok(())
    }

    /// Obtains a producer ID, retrying while the broker has none to allocate.
    pub fn new_producer(&mut self) -> Result<BatchProducer> {
        let start_time = Instant::now();
        loop {
            let request = InitProducerIdRequest::default().with_transactional_id(None);
            let ResponseKind::InitProducerId(response) = self.call(INIT_PRODUCER_ID, request)? else {
                bail!("unexpected response to InitProducerId");
            };
            let (id, epoch) =
                (ProducerId::new(response.producer_id.0), ProducerEpoch::new(response.producer_epoch));
            match ErrorCode::from_code(response.error_code) {
                ErrorCode::None => return Ok(BatchProducer { id, epoch, base_sequence: 0 }),
                code if code.is_retriable() && start_time.elapsed() < TIMEOUT => {
                    std::thread::sleep(POLL_INTERVAL)
                }
                code => bail!("InitProducerId failed: {}", code.name()),
            }
        }
    }

    /// Waits until `partitions` partitions of topic `name`, or of all topics, have a leader. Returns that
    /// metadata.
    pub fn await_leaders(&mut self, name: Option<&str>, partitions: usize) -> Result<MetadataResponse> {
        let start_time = Instant::now();
        loop {
            let metadata = self.metadata(name)?;
            let all = metadata.topics.iter().flat_map(|topic| &topic.partitions);
            let led = all.filter(|partition| partition.leader_id.0 >= 0).count();
            if led >= partitions {
                return Ok(metadata);
            }
            ensure!(
                start_time.elapsed() < TIMEOUT,
                "only {led} of {partitions} partitions have a leader after {TIMEOUT:?}"
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Whether the node, as their leader, serves all these partitions of `name`.
    pub fn serves(&mut self, name: &str, partitions: &[i32]) -> Result<bool> {
        Ok(self.end_offsets(name, partitions)?.is_some())
    }

    /// Returns the sum of the end offsets of these partitions of `name`, which the node must lead.
    pub fn total_end_offset(&mut self, name: &str, partitions: &[i32]) -> Result<i64> {
        let offsets = self.end_offsets(name, partitions)?;
        Ok(offsets.with_context(|| format!("cannot list the offsets of {name}"))?.into_iter().sum())
    }

    fn end_offsets(&mut self, name: &str, partitions: &[i32]) -> Result<Option<Vec<i64>>> {
        let item = partitions.iter().map(|&index| {
            ListOffsetsPartition::default()
                .with_partition_index(index)
                .with_current_leader_epoch(-1)
                .with_timestamp(-1)
        });
        let item = ListOffsetsTopic::default().with_name(topic(name)).with_partitions(item.collect());
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![item]);
        let ResponseKind::ListOffsets(response) = self.call(LIST_OFFSETS, request)? else {
            bail!("unexpected response to ListOffsets");
        };
        let responses = response.topics.iter().flat_map(|topic| &topic.partitions);
        Ok(responses.map(|partition| (partition.error_code == 0).then_some(partition.offset)).collect())
    }

    /// Returns the ID of the active controller.
    pub fn controller(&mut self) -> Result<i32> {
        use wire::messages::describe_quorum_request::{PartitionData, TopicData};
        let partition = PartitionData::default().with_partition_index(0);
        let item = TopicData::default()
            .with_topic_name(topic("__cluster_metadata"))
            .with_partitions(vec![partition]);
        let request = DescribeQuorumRequest::default().with_topics(vec![item]);
        let ResponseKind::DescribeQuorum(response) = self.call(DESCRIBE_QUORUM, request)? else {
            bail!("unexpected response to DescribeQuorum");
        };
        let partition = response.topics.first().and_then(|topic| topic.partitions.first());
        Ok(partition.context("the DescribeQuorum response has no partition")?.leader_id.0)
    }
}

/// Encodes a request frame, and returns it with its API key.
pub fn encode_frame(id: i32, version: i16, request: &RequestKind) -> Result<(ApiKey, Vec<u8>)> {
    let api = wire::request::api_of(request).context("the request has no API key")?;
    let mut frame = Vec::new();
    wire::client::encode_request(id, Some(&text("side-by-side")), api, version, request, &mut frame)?;
    Ok((api, frame))
}

/// Decodes the response to the request with correlation ID `expected_id`.
pub fn decode_frame(expected_id: i32, api: ApiKey, version: i16, bytes: Vec<u8>) -> Result<ResponseKind> {
    let (id, response) = wire::client::decode_response(api, version, bytes.into())?;
    ensure!(id == expected_id, "got correlation ID {id} in the response to request {expected_id}");
    Ok(response)
}
