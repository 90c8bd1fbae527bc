//! One member for each group protocol. Both stay in their groups however long a handover takes.
//!
//! A coordinator restarts the session timeouts when it loads a group, so only a client's own timers can end a
//! membership during a handover. librdkafka has such a timer for the classic protocol, so that member sends raw requests.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use needs::wait::{Wait, block_on, eventually, unmet};
use net::{ConnectOptions, Connection, TcpNetwork};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{CommitMode, Consumer};
use rdkafka::{Offset, TopicPartitionList};
use wire::messages::join_group_request::JoinGroupRequestProtocol;
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::sync_group_request::SyncGroupRequestAssignment;
use wire::messages::{
    GroupId, HeartbeatRequest, JoinGroupRequest, OffsetCommitRequest, RequestKind, ResponseKind,
    SyncGroupRequest, text, topic,
};

/// The groups of the classic and the KIP-848 protocol.
pub const GROUPS: [&str; 2] = ["old", "new"];

/// The default of Kafka's clients.
const SESSION_TIMEOUT_MS: i32 = 45_000;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The members, which are assigned the only partition of one topic.
pub struct Members {
    port: u16,
    topic: &'static str,
    /// Identifies the classic member.
    heartbeat: HeartbeatRequest,
    consumer: Arc<cluster::Member>,
    /// Ends the heartbeats and polls when it is dropped.
    _stop: mpsc::Sender<()>,
}

impl Members {
    /// Joins both groups, whose coordinator listens on `port`.
    pub fn join(mut config: ClientConfig, port: u16, topic: &'static str) -> Result<Self> {
        config
            .set("group.id", GROUPS[1])
            .set("group.protocol", "consumer")
            .set("enable.auto.commit", "false");
        let consumer = Arc::new(cluster::Member::new(&config)?);
        consumer.subscribe(&[topic])?;
        eventually(Wait::from(REQUEST_TIMEOUT).every_ms(0).fail_fast(), || {
            if consumer.assignment()?.count() > 0 {
                return Ok(());
            }
            consumer.poll(Duration::from_millis(100)).transpose()?;
            Err(unmet("the consumer has an assignment"))
        })?;
        let heartbeat = join_classic(port, topic)?;
        let ((_stop, stopped), request, polled) = (mpsc::channel(), heartbeat.clone(), consumer.clone());
        std::thread::spawn(move || {
            // Both fail during a handover. The next commit detects a lost membership.
            while stopped.recv_timeout(HEARTBEAT_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                drop((send(port, 3, request.clone()), polled.poll(Duration::ZERO)));
            }
        });
        Ok(Self { port, topic, heartbeat, consumer, _stop })
    }

    /// Commits an offset, which succeeds only if each member is still in its group.
    pub fn commit(&self, offset: i64) -> Result<()> {
        let partitions = vec![OffsetCommitRequestPartition::default().with_committed_offset(offset)];
        let item =
            OffsetCommitRequestTopic::default().with_name(topic(self.topic)).with_partitions(partitions);
        let request = OffsetCommitRequest::default()
            .with_group_id(self.heartbeat.group_id.clone())
            .with_member_id(self.heartbeat.member_id.clone())
            .with_generation_id_or_member_epoch(self.heartbeat.generation_id)
            .with_topics(vec![item]);
        match send(self.port, 8, request)? {
            ResponseKind::OffsetCommit(it) if it.topics[0].partitions[0].error_code == 0 => {}
            other => bail!("{other:?}"),
        }
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(self.topic, 0, Offset::Offset(offset))?;
        Ok(self.consumer.commit(&offsets, CommitMode::Sync)?)
    }
}

fn join_classic(port: u16, name: &str) -> Result<HeartbeatRequest> {
    // Version 0 of the consumer protocol: one topic, in an assignment its partitions, and no user data.
    let encode = |partitions: &[u8]| {
        [&[0, 0, 0, 0, 0, 1, 0, name.len() as u8], name.as_bytes(), partitions, &[0xff; 4]].concat()
    };
    let group = GroupId(text(GROUPS[0]));
    let protocol =
        JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(encode(&[]).into());
    let join = JoinGroupRequest::default()
        .with_group_id(group.clone())
        .with_session_timeout_ms(SESSION_TIMEOUT_MS)
        .with_rebalance_timeout_ms(SESSION_TIMEOUT_MS)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    let (member, generation) = match send(port, 3, join)? {
        ResponseKind::JoinGroup(it) if it.error_code == 0 => (it.member_id, it.generation_id),
        other => bail!("{other:?}"),
    };
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(member.clone())
        .with_assignment(encode(&[0, 0, 0, 1, 0, 0, 0, 0]).into());
    let sync = SyncGroupRequest::default()
        .with_group_id(group.clone())
        .with_member_id(member.clone())
        .with_generation_id(generation)
        .with_assignments(vec![assignment]);
    let synced = send(port, 3, sync)?;
    ensure!(matches!(&synced, ResponseKind::SyncGroup(it) if it.error_code == 0), "{synced:?}");
    Ok(HeartbeatRequest::default().with_group_id(group).with_member_id(member).with_generation_id(generation))
}

fn send(port: u16, version: i16, request: impl Into<RequestKind>) -> Result<ResponseKind> {
    let request: RequestKind = request.into();
    block_on(async {
        let connection =
            Connection::connect(&TcpNetwork, "127.0.0.1", port, &ConnectOptions::default()).await?;
        Ok(connection.send(version, request, REQUEST_TIMEOUT).await?)
    })
}
