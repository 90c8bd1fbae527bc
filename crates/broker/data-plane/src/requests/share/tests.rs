//! Share consumers on one partition, with a share coordinator that can inject failures.
//!
//! A script has one step per line. The expected response follows `->`: the acquired records or an error.
//! `waits` starts a fetch in the background, `hears` returns its response, and `says` sends an
//! acknowledgement.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use auth::{Peer, RequestContext};
use futures_util::future::BoxFuture;
use log::LogConfig;
use model::{ErrorCode, LeaderEpoch, Offset, Timestamp};
use net::{Blocking, HandlerResult};
use record_schemas::metadata::{ConfigRecord, FeatureLevelRecord};
use records::batch::{BatchBuilder, NewRecord};
use tokio::task::JoinHandle;
use wire::api::{ApiKey, ListenerKind};
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{
    GroupId, ProduceRequest, RequestKind, ResponseKind, ShareAcknowledgeRequest, ShareFetchRequest,
    ShareFetchResponse, share_acknowledge_request as acknowledge, share_fetch_request as fetch, text,
    to_wire_uuid, topic,
};

use crate::tests::{
    Harness, TOPIC, change_leader, disk, partition, request_context, run, stall_first_segment,
    topic as topic_record,
};
use crate::{DataPlane, ShareKey, ShareState, StateBatch, StatePersister};

/// Stores the state of one share partition, per record.
#[derive(Default)]
struct MockPersister(Mutex<StoredState>);

#[derive(Default)]
struct StoredState {
    state: ShareState,
    records: BTreeMap<Offset, (i8, i16)>,
    /// The error for the next write.
    failure: Option<ErrorCode>,
}

impl StatePersister for MockPersister {
    fn read(&self, _: ShareKey, _: LeaderEpoch) -> BoxFuture<'static, Result<ShareState, ErrorCode>> {
        let stored = self.0.lock().expect("no panic");
        let batches = stored.records.iter().map(|(&offset, &(delivery_state, delivery_count))| StateBatch {
            first: offset,
            last: offset,
            delivery_state,
            delivery_count,
        });
        let state = ShareState { batches: batches.collect(), ..stored.state.clone() };
        Box::pin(std::future::ready(Ok(state)))
    }

    fn write(
        &self,
        _: ShareKey,
        _: LeaderEpoch,
        change: ShareState,
    ) -> BoxFuture<'static, Result<(), ErrorCode>> {
        let mut stored = self.0.lock().expect("no panic");
        let failure = stored.failure.take();
        if change.state_epoch != stored.state.state_epoch {
            return Box::pin(std::future::ready(Err(ErrorCode::FencedStateEpoch)));
        }
        if failure.is_none() {
            stored.state.start_offset = change.start_offset.or(stored.state.start_offset);
            let start = stored.state.start_offset.unwrap_or(Offset::ZERO);
            stored.records = stored.records.split_off(&start);
            for batch in change.batches {
                let each = batch.first.get()..=batch.last.get();
                let record_state = (batch.delivery_state, batch.delivery_count);
                stored.records.extend(each.map(|offset| (Offset::new(offset), record_state)));
            }
        }
        Box::pin(async move {
            tokio::time::sleep(Duration::from_millis(2)).await;
            failure.map_or(Ok(()), Err)
        })
    }
}

/// A member and the session epoch of its next request.
struct Member {
    peer: Arc<Peer>,
    epoch: i32,
    waiting: Option<JoinHandle<String>>,
}

struct Scenario {
    harness: Harness,
    coordinator: Arc<MockPersister>,
    members: BTreeMap<String, Member>,
}

async fn await_response(response: HandlerResult) -> ResponseKind {
    response.response().await.expect("a message")
}

fn name(code: i16) -> String {
    ErrorCode::from_code(code).name().to_owned()
}

/// Formats the acquired records and the errors of a response.
fn describe(response: &ShareFetchResponse) -> String {
    if response.error_code != 0 {
        return name(response.error_code);
    }
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let each = partitions.flat_map(|partition| {
        let errors = [partition.error_code, partition.acknowledge_error_code].into_iter();
        let errors = errors.filter(|code| *code != 0).map(name);
        let acquired = partition.acquired_records.iter();
        errors.chain(
            acquired.map(|it| format!("{}-{}x{}", it.first_offset, it.last_offset + 1, it.delivery_count)),
        )
    });
    each.collect::<Vec<_>>().join(" ")
}

fn fetch_request(member: &str, epoch: i32) -> ShareFetchRequest {
    let topic = fetch::FetchTopic::default()
        .with_topic_id(to_wire_uuid(TOPIC))
        .with_partitions(vec![fetch::FetchPartition::default()]);
    ShareFetchRequest::default()
        .with_group_id(Some(GroupId(text("g"))))
        .with_member_id(Some(text(member)))
        .with_share_session_epoch(epoch)
        .with_max_wait_ms(5_000)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_max_records(100)
        .with_batch_size(100)
        .with_topics(if epoch == 0 { vec![topic] } else { Vec::new() })
}

async fn send_fetch(data: Arc<DataPlane>, peer: Arc<Peer>, request: ShareFetchRequest) -> String {
    let ctx = RequestContext::new(ApiKey::ShareFetch, 1, peer);
    match await_response(data.handle(ctx, Box::new(request.into())).await).await {
        ResponseKind::ShareFetch(response) => describe(&response),
        other => panic!("{other:?}"),
    }
}

impl Scenario {
    async fn new() -> Self {
        Self::on(Harness::open(&disk(), true).await).await
    }

    async fn on(mut harness: Harness) -> Self {
        let (name, value) = ("share.auto.offset.reset".to_owned(), Some("earliest".to_owned()));
        harness
            .apply_records(vec![
                FeatureLevelRecord { name: "share.version".to_owned(), feature_level: 2 }.into(),
                ConfigRecord { resource_type: 32, resource_name: "g".to_owned(), name, value }.into(),
                topic_record(TOPIC, "t"),
                partition(TOPIC, 0, &[1], 1),
            ])
            .await;
        let coordinator = Arc::new(MockPersister::default());
        harness.data.set_share_persister(coordinator.clone());
        Self { harness, coordinator, members: BTreeMap::new() }
    }

    fn member(&mut self, name: &str) -> &mut Member {
        let new = || Member { peer: Peer::internal(ListenerKind::Broker), epoch: 0, waiting: None };
        self.members.entry(name.to_owned()).or_insert_with(new)
    }

    /// Produces one batch of records with values of `size` bytes.
    async fn produce(&self, count: i64, size: usize) {
        let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0));
        let timestamp = Timestamp::new(1_700_000_000_000);
        let value = vec![b'v'; size];
        let record = NewRecord { timestamp, value: Some(&value), ..NewRecord::default() };
        (0..count).for_each(|_| builder.push(&record));
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("no codec");
        let part = PartitionProduceData::default().with_index(0).with_records(Some(bytes.into()));
        let part = TopicProduceData::default().with_name(topic("t")).with_partition_data(vec![part]);
        let request =
            ProduceRequest::default().with_acks(1).with_timeout_ms(1_000).with_topic_data(vec![part]);
        await_response(self.harness.data.handle(request_context(11), Box::new(request.into())).await).await;
    }

    /// Acknowledges a range of records with one type.
    async fn acknowledge(&mut self, member: &str, words: &str) -> String {
        let (word, offsets) = words.split_once(' ').expect("a verdict and offsets");
        let number =
            ["gap", "accept", "release", "reject"].iter().position(|it| *it == word).expect("a verdict");
        let (first, end) = offsets.split_once('-').expect("two offsets");
        let number_of = |text: &str| text.parse::<i64>().expect("an offset");
        let batch = acknowledge::AcknowledgementBatch::default()
            .with_first_offset(number_of(first))
            .with_last_offset(number_of(end) - 1)
            .with_acknowledge_types(vec![number as i8]);
        let partition =
            acknowledge::AcknowledgePartition::default().with_acknowledgement_batches(vec![batch]);
        let topic = acknowledge::AcknowledgeTopic::default()
            .with_topic_id(to_wire_uuid(TOPIC))
            .with_partitions(vec![partition]);
        let Member { peer, epoch, .. } = self.member(member);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(GroupId(text("g"))))
            .with_member_id(Some(text(member)))
            .with_share_session_epoch(*epoch)
            .with_topics(vec![topic]);
        *epoch += 1;
        let ctx = RequestContext::new(ApiKey::ShareAcknowledge, 1, peer.clone());
        let request = RequestKind::from(request);
        let ResponseKind::ShareAcknowledge(response) =
            await_response(self.harness.data.handle(ctx, Box::new(request)).await).await
        else {
            panic!("unexpected response")
        };
        match response.responses.first() {
            Some(topic) if topic.partitions[0].error_code != 0 => name(topic.partitions[0].error_code),
            None => name(response.error_code),
            Some(_) => String::new(),
        }
    }

    async fn step(&mut self, step: &str) -> String {
        let data = self.harness.data.clone();
        let words: Vec<&str> = step.splitn(3, ' ').collect();
        match words[..] {
            ["produce", count] => self.produce(count.parse().expect("a count"), 0).await,
            ["produce", count, size] => {
                self.produce(count.parse().expect("a count"), size.parse().expect("bytes")).await;
            }
            ["later", seconds] => {
                tokio::time::sleep(Duration::from_secs(seconds.parse().expect("seconds"))).await;
            }
            ["coordinator", "has"] => {
                let stored = self.coordinator.0.lock().expect("no panic");
                let start = stored.state.start_offset.map_or(0, Offset::get);
                let each =
                    stored.records.iter().map(|(offset, (state, count))| format!("{offset}:{state}x{count}"));
                return format!("from {start}: {}", each.collect::<Vec<_>>().join(" ")).trim_end().to_owned();
            }
            ["coordinator", "holds", record] => {
                let numbers: Vec<i16> =
                    record.split([':', 'x']).map(|it| it.parse().expect("a number")).collect();
                let mut stored = self.coordinator.0.lock().expect("no panic");
                stored.state.start_offset = Some(Offset::ZERO);
                stored.records.insert(Offset::new(numbers[0].into()), (numbers[1] as i8, numbers[2]));
            }
            ["coordinator", code] => {
                let code = ErrorCode::ALL.iter().find(|it| it.name() == code).copied();
                self.coordinator.0.lock().expect("no panic").failure = code;
            }
            ["group", "set", to] => {
                let mut stored = self.coordinator.0.lock().expect("no panic");
                stored.state.state_epoch += 1;
                stored.state.start_offset = Some(Offset::new(to.parse().expect("an offset")));
                stored.records.clear();
            }
            ["dead", "letters"] => {
                let (name, value) =
                    ("errors.deadletterqueue.topic.name".to_owned(), Some("dlq.t".to_owned()));
                let config = ConfigRecord { resource_type: 32, resource_name: "g".to_owned(), name, value };
                self.harness.apply_records(vec![config.into()]).await;
            }
            ["leader", "again"] => self.harness.apply_records(vec![change_leader(TOPIC, 0, 1)]).await,
            [member, "fetches"] => {
                let Member { peer, epoch, .. } = self.member(member);
                let (peer, request) = (peer.clone(), fetch_request(member, *epoch));
                *epoch += 1;
                return send_fetch(data, peer, request).await;
            }
            [member, "fetches", bytes] => {
                let Member { peer, epoch, .. } = self.member(member);
                let request = fetch_request(member, *epoch).with_max_bytes(bytes.parse().expect("bytes"));
                *epoch += 1;
                return send_fetch(data, peer.clone(), request).await;
            }
            [member, "waits"] => {
                let it = self.member(member);
                let request = fetch_request(member, it.epoch).with_max_wait_ms(600_000);
                it.epoch += 1;
                it.waiting = Some(tokio::spawn(send_fetch(data, it.peer.clone(), request)));
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            [member, "hears"] => {
                return self.member(member).waiting.take().expect("it waits").await.expect("no panic");
            }
            [member, "says", words] => return self.acknowledge(member, words).await,
            [member, "closes"] => {
                let peer = self.member(member).peer.clone();
                let response = send_fetch(data, peer, fetch_request(member, -1)).await;
                self.members.remove(member);
                return response;
            }
            [member, "ends", "session"] => {
                return send_fetch(data, self.member(member).peer.clone(), fetch_request(member, -1)).await;
            }
            [member, "hangs", "up"] => drop(self.members.remove(member)),
            _ => panic!("unknown step: {step}"),
        }
        String::new()
    }
}

fn check(steps: &str) {
    run(async {
        let mut scenario = Scenario::new().await;
        for line in steps.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (step, expected) = line.split_once(" ->").unwrap_or((line, ""));
            assert_eq!(scenario.step(step).await, expected.trim(), "{step}");
        }
        scenario.members.clear();
        assert!(scenario.harness.data.stop().await);
    });
}

#[test]
fn members_share_a_partition_and_accepted_records_are_not_redelivered() {
    check(
        "
        produce 5
        a fetches -> 0-5x1
        b fetches ->
        a says accept 0-3 ->
        a says release 3-5 ->
        b fetches -> 3-5x2
        a says accept 3-5 -> INVALID_RECORD_STATE
        b closes ->
        a fetches -> 3-5x3
        a closes ->
        a says accept 0-1 -> INVALID_SHARE_SESSION_EPOCH
        ",
    );
}

/// The first read of a partition is small: too small for the second batch here.
#[test]
fn the_first_fetch_fills_the_members_limits() {
    check(
        "
        produce 20 3000
        produce 20 3000
        a fetches -> 0-40x1
        ",
    );
}

#[test]
fn max_bytes_of_zero_gets_nothing_and_of_one_gets_a_batch() {
    check(
        "
        produce 3
        produce 3
        a fetches 0 ->
        a fetches 1 -> 0-3x1
        a fetches -> 3-6x1
        ",
    );
}

#[test]
fn a_waiting_fetch_gets_new_released_and_expired_records() {
    check(
        "
        a waits
        produce 2
        a hears -> 0-2x1
        b waits
        a says release 0-1 ->
        b hears -> 0-1x2
        b says accept 0-1 ->
        b waits
        later 30
        b hears -> 1-2x2
        ",
    );
}

#[test]
fn a_disconnect_releases_the_members_records_at_once() {
    check(
        "
        produce 2
        a fetches -> 0-2x1
        b waits
        a hangs up
        b hears -> 0-2x2
        ",
    );
}

#[test]
fn delivery_counts_survive_a_closed_session_a_dropped_connection_and_a_leader_change() {
    check(
        "
        produce 1
        a fetches -> 0-1x1
        a closes ->
        coordinator has -> from 0: 0:0x1
        a fetches -> 0-1x2
        a hangs up
        later 1
        leader again
        b fetches -> 0-1x3
        b hangs up
        b fetches -> 0-1x4
        b hangs up
        later 1
        c fetches -> 0-1x5
        c hangs up
        later 1
        coordinator has -> from 1:
        d fetches ->
        ",
    );
}

#[test]
fn a_delivery_count_survives_a_failed_write_after_the_last_member_has_left() {
    check(
        "
        produce 1
        a fetches -> 0-1x1
        coordinator NOT_COORDINATOR
        a closes ->
        b fetches -> 0-1x2
        coordinator NOT_COORDINATOR
        b says accept 0-1 -> COORDINATOR_NOT_AVAILABLE
        b closes ->
        c fetches -> 0-1x3
        ",
    );
}

#[test]
fn a_waiting_fetch_acquires_nothing_after_its_session_is_closed() {
    check(
        "
        produce 1
        a fetches -> 0-1x1
        b fetches ->
        a waits
        a ends session ->
        a hears ->
        b fetches -> 0-1x2
        ",
    );
}

#[test]
fn an_acknowledgement_that_is_not_persisted_is_rolled_back() {
    check(
        "
        produce 2
        a fetches -> 0-2x1
        coordinator NOT_COORDINATOR
        a says accept 0-2 -> COORDINATOR_NOT_AVAILABLE
        a says accept 0-1 ->
        later 31
        a fetches -> 1-2x2
        ",
    );
}

#[test]
fn a_new_leader_resumes_from_the_persisted_state() {
    check(
        "
        produce 4
        a fetches -> 0-4x1
        a says accept 1-3 ->
        leader again
        a says accept 0-1 -> NOT_LEADER_OR_FOLLOWER
        a fetches -> 0-1x1 3-4x1
        ",
    );
}

#[test]
fn a_group_resumes_at_its_reset_offset() {
    check(
        "
        produce 4
        a fetches -> 0-4x1
        a says accept 0-4 ->
        group set 2
        a closes ->
        a fetches -> 2-4x1
        group set 1
        a says accept 2-4 -> NOT_LEADER_OR_FOLLOWER
        a fetches -> 1-4x1
        ",
    );
}

/// The group's dead-letter topic does not exist.
#[test]
fn a_failed_dlq_write_does_not_block_the_group() {
    check(
        "
        dead letters
        produce 3
        a fetches -> 0-3x1
        a says reject 0-1 ->
        a says accept 1-2 ->
        later 1
        coordinator has -> from 1: 1:2x1
        leader again
        a fetches -> 2-3x1
        ",
    );
}

/// Kafka, or a leader that crashed, can leave records in this state.
#[test]
fn the_next_leader_resumes_pending_dlq_writes() {
    check(
        "
        dead letters
        produce 3
        coordinator holds 0:3x1
        a fetches -> 1-3x1
        later 1
        a says accept 1-2 ->
        coordinator has -> from 1: 1:2x1
        ",
    );
}

#[test]
fn a_cold_read_holds_no_lock_that_producers_or_other_members_need() {
    run(async {
        let disk = disk();
        let scenario = Scenario::on(Harness::open(&disk, true).await).await;
        let small = LogConfig { segment_bytes: 1_000, ..LogConfig::default() };
        scenario.harness.data.plane.partitions()[0].write().log.as_mut().expect("online").set_config(small);
        for _ in 0..3 {
            scenario.produce(2, 300).await;
        }
        assert!(scenario.harness.data.stop().await);
        let mut scenario = Scenario::on(Harness::open_with(&disk, true, Blocking::Threads).await).await;
        let release = stall_first_segment(&disk);
        let (data, peer) = (scenario.harness.data.clone(), scenario.member("a").peer.clone());
        let cold = tokio::spawn(send_fetch(data, peer, fetch_request("a", 0)));
        scenario.member("a").epoch = 1;
        for _ in 0..50 {
            tokio::time::advance(Duration::from_millis(1)).await;
            // Real time, in which the blocking thread reaches the disk.
            std::thread::sleep(Duration::from_millis(1));
            scenario.produce(1, 1).await;
        }
        assert_eq!(scenario.acknowledge("a", "accept 0-1").await, "INVALID_REQUEST");
        assert!(!cold.is_finished());
        release.send(()).expect("the cold read blocked the other requests");
        assert_eq!(cold.await.expect("no panic"), "0-2x1");
    });
}
