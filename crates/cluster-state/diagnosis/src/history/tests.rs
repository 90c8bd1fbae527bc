//! Tests of events, causes, diffs and access, from encoded records to text.

use auth::{Operation, Resource as AclResource};
use metadata::{Image, MetadataDelta};
use model::{Offset, Uuid};
use private_rpc::diagnosis::{MetadataFile, MetadataListing, MetadataPage, PageBatch, PageRecord};
use record_schemas::metadata::*;

use super::*;

const ORDERS: Uuid = Uuid::from_u128(100);
const SECRET: &str = "s3cret-s3cret-s3cret";

fn batch(first_offset: i64, records: &[MetadataRecord]) -> PageBatch {
    let encode = |(offset, record): (i64, &MetadataRecord)| {
        let mut value = Vec::new();
        record.to_value(MetadataVersion::LATEST.level(), &mut value).expect("the record is valid");
        PageRecord { offset, key: Vec::new(), value }
    };
    PageBatch { timestamp: 0, epoch: 1, records: (first_offset..).zip(records).map(encode).collect() }
}

/// Creates `orders` with one partition on brokers 1, 2 and 3.
fn create(id: Uuid) -> Vec<MetadataRecord> {
    let (replicas, isr) = (vec![1, 2, 3], vec![3, 2, 1]);
    let partition = PartitionRecord {
        partition_id: 0,
        topic_id: id,
        replicas,
        isr,
        leader: 1,
        leader_epoch: 0,
        partition_epoch: 0,
        ..Default::default()
    };
    vec![TopicRecord { name: "orders".to_owned(), topic_id: id, origin: None }.into(), partition.into()]
}

fn change(leader: i32, isr: &[i32], cause: Option<(ChangeCause, i32)>) -> PartitionChangeRecord {
    let (cause, cause_broker) = cause.map_or((0, -1), |(cause, broker)| (cause as i8, broker));
    PartitionChangeRecord {
        partition_id: 0,
        topic_id: ORDERS,
        leader,
        isr: Some(isr.to_vec()),
        cause,
        cause_broker,
        ..Default::default()
    }
}

fn fence(broker_id: i32) -> MetadataRecord {
    BrokerRegistrationChangeRecord { broker_id, fenced: 1, ..Default::default() }.into()
}

fn config(resource_type: i8, resource: &str, key: &str, value: Option<&str>) -> MetadataRecord {
    let (resource_name, name) = (resource.to_owned(), key.to_owned());
    ConfigRecord { resource_type, resource_name, name, value: value.map(str::to_owned) }.into()
}

fn retention(value: Option<&str>) -> MetadataRecord {
    config(2, "orders", "retention.ms", value)
}

fn secrets() -> Vec<MetadataRecord> {
    let key = SECRET.as_bytes().to_vec();
    let scram = UserScramCredentialRecord {
        name: "alice".to_owned(),
        mechanism: 1,
        salt: key.clone(),
        stored_key: key.clone(),
        server_key: key,
        iterations: 4096,
    };
    vec![
        scram.into(),
        config(4, "1", "listener.name.a.plain.sasl.jaas.config", Some(SECRET)),
        config(4, "", "plugin.api.key", Some(SECRET)),
        DelegationTokenRecord {
            owner: "User:alice".to_owned(),
            token_id: SECRET.to_owned(),
            ..Default::default()
        }
        .into(),
        RemoveDelegationTokenRecord { token_id: SECRET.to_owned() }.into(),
    ]
}

fn from_zero(filter: ResourceFilter) -> History {
    History::new(filter, &ReadPlan { start_offset: 0, snapshot: None })
}

fn replay(history: &mut History, first_offset: i64, records: &[MetadataRecord]) -> Vec<Event> {
    let mut events = Vec::new();
    history.replay(&batch(first_offset, records), &mut events);
    events
}

/// Returns the events of one batch that follows the creation of `orders`.
fn after_creation(records: &[MetadataRecord]) -> Vec<Event> {
    let mut history = from_zero(ResourceFilter::default());
    replay(&mut history, 0, &create(ORDERS));
    replay(&mut history, 2, records)
}

#[track_caller]
fn check(events: &[Event], expected: &[&str]) {
    let line = |event: &Event| {
        let cause = event.cause.as_ref().map(|cause| format!(" ({})", cause.text)).unwrap_or_default();
        format!("{}: {}{cause}", event.change.resource, event.change.summary())
    };
    assert_eq!(events.iter().map(line).collect::<Vec<_>>(), expected);
}

#[track_caller]
fn check_diff(records: &[MetadataRecord], expected: &[&str]) {
    let mut diff = MetadataDiff::default();
    after_creation(records).into_iter().for_each(|event| diff.add(event.change));
    let events: Vec<Event> =
        diff.into_changes().map(|change| Event { offset: 0, time: 0, change, cause: None }).collect();
    check(&events, expected);
}

#[test]
fn a_stored_cause_wins_over_the_other_records_of_its_batch() {
    let lagged = change(-2, &[1, 3], Some((ChangeCause::LeaderRequest, 1)));
    check(
        &after_creation(&[lagged.into(), fence(2)])[..1],
        &[
            "partition orders-0: isr 1,2,3 -> 1,3 (broker 2 did not catch up with leader 1 within replica.lag.time.max.ms)",
        ],
    );
}

#[test]
fn a_comparison_after_unclean_stops_is_explained_and_is_clean() {
    let explain = |record: PartitionChangeRecord| {
        after_creation(&[record.into()])[0].cause.as_ref().expect("a cause").text.clone()
    };
    let mut restart = change(-1, &[], Some((ChangeCause::BrokerRestarted, 1)));
    restart.unconfirmed_replicas = Some(vec![1]);
    assert!(explain(restart).contains("leads only after a comparison"));
    let mut election = change(2, &[2], Some((ChangeCause::LogsCompared, -1)));
    election.compared_logs = vec![ComparedLog::default(); 2];
    assert!(!explain(election).contains("may be lost"));
}

#[test]
fn an_unclean_election_shows_the_logs_that_were_compared() {
    let log = |(broker_id, leader_epoch, end_offset)| ComparedLog { broker_id, leader_epoch, end_offset };
    let elected = PartitionChangeRecord {
        compared_logs: [(1, -1, 0), (2, 4, 1_000), (3, -1, -1)].map(log).to_vec(),
        ..change(2, &[2], Some((ChangeCause::UncleanElection, -1)))
    };
    let events = after_creation(&[elected.into()]);
    assert_eq!(
        events[0].cause.as_ref().expect("a cause").text,
        "a client requested an unclean leader election; the controller compared the logs of brokers 1 (end offset 0), \
         2 (leader epoch 4, end offset 1000), 3 (not reported); the election was unclean, so acknowledged records may \
         be lost"
    );
}

#[test]
fn a_replica_that_a_reassignment_removes_is_not_called_lagging() {
    let started = PartitionChangeRecord {
        replicas: Some(vec![1, 2, 4, 3]),
        adding_replicas: Some(vec![4]),
        removing_replicas: Some(vec![3]),
        ..change(-2, &[1, 2, 3], Some((ChangeCause::Reassignment, -1)))
    };
    let completed = PartitionChangeRecord {
        replicas: Some(vec![1, 2, 4]),
        adding_replicas: Some(vec![]),
        removing_replicas: Some(vec![]),
        ..change(1, &[1, 2, 4], Some((ChangeCause::LeaderRequest, 1)))
    };
    let events = after_creation(&[started.into(), completed.into()]);
    let causes: Vec<&str> =
        events.iter().filter_map(|event| Some(event.cause.as_ref()?.text.as_str())).collect();
    assert_eq!(
        causes,
        ["a client requested a reassignment", "broker 4 caught up with leader 1; the reassignment completed"]
    );
}

#[test]
fn without_a_stored_cause_only_an_affected_broker_in_the_same_batch_explains_a_change() {
    let code = |records: &[MetadataRecord]| after_creation(records)[0].cause.as_ref().map(|cause| cause.code);
    let failover = || change(2, &[2, 3], None).into();
    assert_eq!(code(&[failover(), fence(1)]), Some("broker-fenced"));
    assert_eq!(code(&[failover(), fence(3)]), Some("unknown"));
    assert_eq!(code(&[failover()]), Some("unknown"));
    let events = after_creation(&[failover(), change(-2, &[1, 2, 3], None).into()]);
    check(&events[1..], &["partition orders-0: isr 2,3 -> 1,2,3 (broker 1 caught up with the leader)"]);
    let of_later_release = PartitionChangeRecord { cause: 99, ..change(2, &[2, 3], None) };
    assert_eq!(code(&[of_later_release.into(), fence(1)]), Some("unknown"));
}

#[test]
fn an_unclean_election_says_that_records_may_be_lost() {
    let elected = PartitionChangeRecord {
        leader_recovery_state: 1,
        ..change(2, &[2], Some((ChangeCause::UncleanElection, -1)))
    };
    let events = after_creation(&[elected.into()]);
    assert!(
        events[0]
            .cause
            .as_ref()
            .is_some_and(|cause| cause.text.ends_with("acknowledged records may be lost"))
    );
}

#[test]
fn old_values_are_unknown_between_the_log_start_and_the_oldest_snapshot() {
    let file = |offset, epoch| MetadataFile { offset, epoch, bytes: 1 };
    let snapshots = vec![file(5, 1), file(13, 1), file(99, 1)];
    let plan = ReadPlan::new(&MetadataListing { segments: vec![file(10, -1)], snapshots, end_offset: 100 });
    assert_eq!(plan, ReadPlan { start_offset: 10, snapshot: Some(file(13, 1)) });
    let mut history = History::new(ResourceFilter::default(), &plan);
    history.load_snapshot(&batch(
        0,
        &[create(ORDERS), vec![retention(Some("2")), config(2, "orders", "segment.ms", Some("7"))]].concat(),
    ));
    let deleted = RemoveTopicRecord { topic_id: Uuid::from_u128(7), deletion: None };
    let early = [retention(Some("2")), change(1, &[1, 2, 3], None).into(), deleted.into()];
    check(
        &replay(&mut history, 10, &early),
        &[
            "topic orders: retention.ms ? -> 2",
            "partition orders-0: leader ? -> 1; isr ? -> 1,2,3 (unknown)",
            "topic AAAAAAAAAAAAAAAAAAAABw: deleted",
        ],
    );
    check(
        &replay(&mut history, 13, &[config(2, "orders", "segment.ms", None)]),
        &["topic orders: segment.ms 7 -> none"],
    );
    history.skip_to(20);
    check(&replay(&mut history, 20, &[retention(None)]), &["topic orders: retention.ms ? -> none"]);
}

#[test]
fn an_aborted_metadata_transaction_changes_nothing() {
    let begin = || BeginTransactionRecord::default().into();
    let aborted = [begin(), retention(Some("1")), AbortTransactionRecord::default().into()];
    let ended = [begin(), retention(Some("2")), EndTransactionRecord::default().into()];
    check(&after_creation(&[aborted, ended].concat()), &["topic orders: retention.ms none -> 2"]);
}

#[test]
fn a_removed_acl_is_described_and_a_deleted_topic_shows_its_last_configs() {
    let (id, resource_name, principal, host) =
        (Uuid::from_u128(9), "ord".to_owned(), "User:alice".to_owned(), "*".to_owned());
    let acl = AccessControlEntryRecord {
        id,
        resource_type: 2,
        resource_name,
        pattern_type: 4,
        principal,
        host,
        operation: 3,
        permission_type: 3,
    };
    let records = [
        acl.into(),
        retention(Some("1")),
        RemoveAccessControlEntryRecord { id }.into(),
        RemoveTopicRecord { topic_id: ORDERS, deletion: None }.into(),
    ];
    check(
        &after_creation(&records)[2..],
        &[
            "acl allow User:alice Read on Topic prefix ord from *: deleted",
            "topic orders: retention.ms 1 -> none",
            "topic orders: deleted",
        ],
    );
}

#[test]
fn events_have_no_secrets_but_show_each_change_of_one() {
    let events = after_creation(&[secrets(), secrets()].concat());
    assert!(!format!("{events:?}").contains(SECRET));
    check(
        &events[5..],
        &[
            "user alice: SCRAM-SHA-256 [hidden] -> [hidden]",
            "broker 1: listener.name.a.plain.sasl.jaas.config [hidden] -> [hidden]",
            "broker defaults: plugin.api.key [hidden] -> [hidden]",
            "token s3cret...: created: owner User:alice; expires 1970-01-01T00:00:00Z",
            "token s3cret...: deleted",
        ],
    );
}

#[test]
fn filters_select_by_name_and_type() {
    let records =
        [create(ORDERS), vec![retention(Some("1")), config(4, "1", "log.retention.ms", Some("1"))]].concat();
    let offsets =
        |filter| replay(&mut from_zero(filter), 0, &records).iter().map(|it| it.offset).collect::<Vec<_>>();
    let orders =
        ResourceFilter { names: [(ResourceKind::Topic, "orders".to_owned())].into(), ..Default::default() };
    assert_eq!(offsets(orders.clone()), [0, 1, 2]);
    assert_eq!(offsets(ResourceFilter { partition: Some(1), ..orders.clone() }), [0]);
    assert_eq!(offsets(ResourceFilter { has_configs: true, ..orders }), [2]);
    assert_eq!(offsets(ResourceFilter { has_configs: true, ..Default::default() }), [2, 3]);
    assert_eq!(offsets(ResourceFilter { kinds: [ResourceKind::Broker].into(), ..Default::default() }), [3]);
}

#[test]
fn a_diff_has_only_the_net_changes() {
    let (shrunk, restored) = (change(2, &[2, 3], None), change(-2, &[1, 2, 3], None));
    check_diff(
        &[shrunk.clone().into(), restored.into(), retention(Some("1")), retention(None)],
        &["partition orders-0: leader 1 -> 2"],
    );
    let remove = |topic_id| MetadataRecord::from(RemoveTopicRecord { topic_id, deletion: None });
    let other = Uuid::from_u128(7);
    check_diff(
        &[vec![shrunk.into(), remove(ORDERS)], create(other), vec![remove(other)]].concat(),
        &["topic orders: deleted"],
    );
    check_diff(
        &[vec![remove(ORDERS)], create(other)].concat(),
        &[
            "topic orders: recreated: id AAAAAAAAAAAAAAAAAAAAZA -> AAAAAAAAAAAAAAAAAAAABw",
            "partition orders-0: created: leader 1; isr 1,2,3; replicas 1,2,3",
        ],
    );
}

/// Returns a page with `orders` and all kinds of secrets, as a reader with these permissions gets it.
fn restricted(topic: Option<Uuid>, permits: &dyn Fn(Operation, AclResource<'_>) -> bool) -> MetadataPage {
    let mut image = Image::default();
    for record in create(ORDERS) {
        image.replay(Offset::ZERO, &record, &mut MetadataDelta::default()).expect("the record is valid");
    }
    let records = [create(ORDERS), vec![retention(Some("1"))], secrets()].concat();
    let mut page = MetadataPage { batches: vec![batch(0, &records)], ..MetadataPage::default() };
    restrict_page(&mut page, &LogReader { image: &image, topic, permits });
    let has_secret =
        |record: &PageRecord| record.value.windows(SECRET.len()).any(|bytes| bytes == SECRET.as_bytes());
    assert!(!page.batches[0].records.iter().any(has_secret));
    page
}

#[test]
fn a_page_has_no_secrets_and_only_the_resources_that_the_reader_may_describe() {
    let offsets = |page: MetadataPage| {
        (page.batches[0].records.iter().map(|it| it.offset).collect(), page.hidden_records)
    };
    assert_eq!(offsets(restricted(None, &|_, _| true)), (vec![0, 1, 2, 3, 4, 5, 6, 7], 0));
    assert_eq!(
        offsets(restricted(None, &|operation, _| operation == Operation::Describe)),
        (vec![0, 1, 3, 4, 5, 6, 7], 1)
    );
    assert_eq!(offsets(restricted(None, &|_, _| false)), (vec![3, 4, 5, 7], 4));
    assert_eq!(offsets(restricted(Some(ORDERS), &|_, _| true)), (vec![0, 1], 0));
}

#[test]
fn a_restore_names_its_origin_and_is_no_unclean_election() {
    let origin = Some(TopicOrigin { topic: "old".to_owned(), topic_id: ORDERS, ..Default::default() });
    let id = Uuid::from_u128(101);
    let topic = TopicRecord { name: "new".to_owned(), topic_id: id, origin };
    check(
        &after_creation(&[topic.into()]),
        &[&format!("topic new: created: id {id}; restored-from old ({ORDERS})")],
    );
    let restore = Some(PartitionRestore {
        leader_epoch: 1,
        start_offset: 5,
        remote_start_offset: -1,
        ..Default::default()
    });
    let record = PartitionChangeRecord { restore, leader_recovery_state: 0, ..change(2, &[2], None) };
    let expected = "partition orders-0: leader 1 -> 2; isr 1,2,3 -> 2; restored none -> from offset 5 in leader epoch 1 \
                    (a client restored records from the trash; replicas without them copy the log again)";
    check(&after_creation(&[record.into()]), &[expected]);
}
