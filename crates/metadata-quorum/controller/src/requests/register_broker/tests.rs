//! Tests for BrokerRegistration.

use model::{NodeId, PartitionIndex, TopicName, TopicPartition, Uuid};
use wire::inventory::{Coverage, Inventory};
use wire::messages::broker_registration_request::{Feature, Listener};
use wire::messages::{BrokerId, BrokerRegistrationRequest, text, to_wire_uuid};

use super::{decide, error_response};
use crate::testing::{TestCluster, assert_lines, cluster, directory, fields, ids, incarnation};

const THREE: &str = "
    broker 1
    broker 2
    broker 3
    t-0 replicas=1,2,3 isr=1,2,3 leader=1
    t-1 replicas=2,3,1 isr=2 leader=2 elr=1
";

/// Parses a request like `id=1 run=7 cluster=x dirs=1,2 previous=101 level=33`, where `run=0` is the
/// registered incarnation. `logs=0,1` lists the broker's partitions of `t`; `some_logs` does the same for a
/// broker that could not read all its directories.
fn request(input: &str) -> BrokerRegistrationRequest {
    let fields = fields(input);
    let number =
        |name: &str, default: i64| fields.get(name).map_or(default, |text| text.parse().expect(name));
    let id = i32::try_from(number("id", 1)).expect("an id");
    let run = number("run", 7).unsigned_abs();
    let incarnation = if run == 0 { incarnation(id) } else { Uuid::from_u128(u128::from(run) << 70) };
    let dirs = fields.get("dirs").map_or(vec![id], |dirs| ids(dirs));
    let level = i16::try_from(number("level", 33)).expect("a level");
    let metadata = Feature::default()
        .with_name(text("metadata.version"))
        .with_min_supported_version(7)
        .with_max_supported_version(level);
    let elr =
        Feature::default().with_name(text("eligible.leader.replicas.version")).with_max_supported_version(1);
    let listener = Listener::default().with_name(text("PLAINTEXT")).with_host(text("here")).with_port(9092);
    let request = BrokerRegistrationRequest::default()
        .with_broker_id(BrokerId(id))
        .with_cluster_id(text(fields.get("cluster").unwrap_or(&"cluster")))
        .with_incarnation_id(to_wire_uuid(incarnation))
        .with_log_dirs(dirs.into_iter().map(|dir| to_wire_uuid(directory(dir))).collect())
        .with_previous_broker_epoch(number("previous", -1))
        .with_listeners(vec![listener])
        .with_features(if level > 0 { vec![metadata, elr] } else { Vec::new() })
        .with_is_migrating_zk_broker(fields.contains_key("zk"));
    match (fields.get("logs"), fields.get("some_logs")) {
        (Some(logs), _) if fields.contains_key("damaged") => {
            let partition = PartitionIndex::new(ids(fields["damaged"])[0]);
            let damaged = TopicPartition { topic: TopicName::new("t").expect("a name"), partition };
            let epoch = model::BrokerEpoch::from_wire(number("ran_as", 101));
            inventory(logs, Coverage::Complete).with_damage(epoch, &[&damaged]).add_to(request)
        }
        (Some(logs), _) => inventory(logs, Coverage::Complete).add_to(request),
        (_, Some(logs)) => inventory(logs, Coverage::Partial).add_to(request),
        (None, None) => request,
    }
}

fn inventory(partitions: &str, coverage: Coverage) -> Inventory {
    let topic = TopicName::new("t").expect("a name");
    let log = |index| TopicPartition { topic: topic.clone(), partition: PartitionIndex::new(index) };
    let logs: Vec<TopicPartition> = ids(partitions).into_iter().map(log).collect();
    Inventory::new(&logs.iter().collect::<Vec<_>>(), coverage)
}

fn register(cluster: &mut TestCluster, input: &str) -> String {
    let request = request(input);
    match decide(&cluster.view(), &request) {
        Ok(decision) => {
            let (records, response) = cluster.apply(decision);
            assert!(cluster.sessions.is_alive(
                NodeId::new(request.broker_id.0),
                model::BrokerEpoch::new(response.broker_epoch),
                cluster.settings.session_timeout,
                cluster.now
            ));
            records
        }
        Err(error) => {
            assert_eq!(error_response(&error).broker_epoch, -1);
            format!("{}: {error}", error.code())
        }
    }
}

#[track_caller]
fn check(spec: &str, input: &str, expected: &str) {
    assert_lines(&register(&mut cluster(spec), input), expected);
}

#[test]
fn first_registration_is_fenced_and_its_offset_is_the_epoch() {
    check("", "id=1", "+broker 1 epoch=1000 fenced");
    check(THREE, "id=9", "+broker 9 epoch=1000 fenced");
}

#[test]
fn unclean_restart_removes_the_broker_from_every_isr_and_elr() {
    let elr = format!(
        "feature eligible.leader.replicas.version=1\n config broker - min.insync.replicas=2\n{THREE}"
    );
    check(
        &elr,
        "id=1",
        "
        +broker 1 epoch=1000 fenced
        t-0 leader=2 isr=2,3
        t-1 elr= last=1
        ",
    );
}

#[test]
fn broker_that_presents_its_previous_epoch_stays_in_the_elr() {
    let elr = format!(
        "feature eligible.leader.replicas.version=1\n config broker - min.insync.replicas=2\n{THREE}"
    );
    check(
        &elr,
        "id=1 previous=101",
        "
        +broker 1 epoch=1000 fenced
        t-0 leader=2 isr=2,3
        ",
    );
}

#[test]
fn damaged_log_removes_the_broker_from_the_elr_of_that_partition_only() {
    let stopped = "
        feature eligible.leader.replicas.version=1
        config broker - min.insync.replicas=2
        broker 1 fenced
        broker 2 fenced
        t-0 replicas=1,2 isr= elr=1,2 last=1
        t-1 replicas=1,2 isr= elr=1,2 last=1
    ";
    let changed = |input: &str| {
        let records = register(&mut cluster(stopped), input);
        ["t-0 elr=2", "t-1 elr=2"].map(|change| records.contains(change))
    };
    assert_eq!(changed("id=1 logs=0,1 damaged=1"), [false, true]);
    assert_eq!(
        changed("id=1 logs=0,1 damaged=1 ran_as=100"),
        [true, true],
        "the report is for another epoch"
    );
}

#[test]
fn damaged_log_leaves_an_imported_elr_and_no_replica_is_preferred() {
    let imported = "
        feature eligible.leader.replicas.version=1
        t-0 replicas=1,2 isr= elr=1
        t-1 replicas=1,2 isr= elr=1
    ";
    let mut cluster = cluster(imported);
    register(&mut cluster, "id=1 logs=0,1 damaged=1 ran_as=-1");
    let topic = cluster.image.topic("t").expect("exists");
    let counts = [0, 1].map(|index| {
        let partition = topic.partition(PartitionIndex::new(index)).expect("exists");
        (partition.elr.len(), partition.last_known_elr.len())
    });
    assert_eq!(counts, [(1, 0), (0, 0)]);
}

#[test]
fn missing_log_removes_the_broker_from_the_elr_after_a_clean_shutdown() {
    let stopped = "
        feature eligible.leader.replicas.version=1
        config broker - min.insync.replicas=2
        broker 1 fenced
        broker 2 fenced
        t-0 replicas=1,2 isr= elr=1,2 last=1
        t-1 replicas=1,2 isr= elr=1,2 last=1
    ";
    let check = |input: &str, changes: &str| {
        check(
            stopped,
            &format!("id=1 previous=101 {input}"),
            &format!("+broker 1 epoch=1000 fenced\n{changes}"),
        );
    };
    check("logs=0", "t-1 elr=2 last=2");
    check("logs=", "t-0 elr=2 last=2\n t-1 elr=2 last=2");
    check("logs=0,1,7", "");
    // An Apache Kafka broker sends no inventory.
    check("", "");
    // A log in an unreadable directory does not count as missing.
    check("some_logs=0", "t-1 elr=2 last=2");
    check("some_logs= dirs=8", "");
    check("logs=0 dirs=8", "t-1 elr=2 last=2");
}

#[test]
fn oversized_registration_follows_its_cleanup_and_a_retry_completes_any_prefix() {
    let spec = "
        feature eligible.leader.replicas.version=1
        config broker - min.insync.replicas=2
        broker 1
        broker 2
        broker 3 fenced
        t-0 replicas=1,2 isr=1,2 leader=1
        t-1 replicas=1,3 isr=1 leader=1 elr=3
        t-2 replicas=1,3 isr=1 leader=1
        t-3 replicas=2,1 isr=2 leader=2 elr=1
    ";
    let input = "id=1 previous=101 logs=0";
    let mut unsplit = cluster(spec);
    register(&mut unsplit, input);
    let partition_states = |cluster: &TestCluster| -> Vec<_> {
        let partitions = cluster.view().partitions();
        partitions
            .map(|(_, _, it)| (it.leader, it.isr.to_vec(), it.elr.to_vec(), it.last_known_elr.to_vec()))
            .collect()
    };
    for committed in 0..=4 {
        let mut split = cluster(spec);
        split.settings.batch_limit.bytes = 200;
        let decision = decide(&split.view(), &request(input)).expect("a valid request");
        assert_eq!((decision.records.len(), decision.response.broker_epoch), (5, 1_004));
        split.replay(&decision.records[..committed]);
        assert_eq!(split.image.broker(NodeId::new(1)).expect("registered").epoch.get(), 101);
        for broker in 1..=3 {
            let resumed = crate::resume(&split.view(), NodeId::new(broker));
            split.apply(resumed);
        }
        register(&mut split, input);
        assert_eq!(partition_states(&split), partition_states(&unsplit), "after {committed} records");
    }
}

#[test]
fn same_incarnation_keeps_its_epoch_and_fencing_state() {
    check(THREE, "id=1 run=0", "+broker 1 epoch=101 unfenced");
    check("broker 1 fenced", "id=1 run=0", "+broker 1 epoch=101 fenced");
}

#[test]
fn second_process_is_rejected_while_the_first_is_alive() {
    let mut cluster = cluster("broker 1");
    cluster.record_heartbeat(1, 5);
    let duplicate_error = "DUPLICATE_BROKER_REGISTRATION: Another broker is registered with that broker id. If the broker was \
                   recently restarted this should self-resolve once the heartbeat manager expires the broker's session.";
    assert_lines(&register(&mut cluster, "id=1"), duplicate_error);
    assert_lines(&register(&mut cluster, "id=1 run=0"), "+broker 1 epoch=101 unfenced");
    let later = cluster.now.after(cluster.settings.session_timeout);
    cluster.now = later;
    assert_lines(&register(&mut cluster, "id=1"), "+broker 1 epoch=1001 fenced");
}

#[test]
fn dead_stopping_or_superseded_incarnation_is_replaced_immediately() {
    let mut alive = cluster("broker 1");
    alive.record_heartbeat(1, 5);
    assert_lines(&register(&mut alive, "id=1 previous=101"), "+broker 1 epoch=1000 fenced");

    let mut stopping = cluster("broker 1 stopping");
    stopping.record_heartbeat(1, 5);
    assert_lines(&register(&mut stopping, "id=1"), "+broker 1 epoch=1000 fenced");

    let mut dead = cluster("broker 1");
    dead.record_heartbeat(1, 5);
    let fenced =
        crate::fence_unresponsive(&dead.view(), NodeId::new(1), crate::testing::broker_epoch(&dead, 1));
    assert_lines(&dead.apply(fenced).0, "broker 1 fenced");
    assert_lines(&register(&mut dead, "id=1"), "+broker 1 epoch=1001 fenced");
}

#[test]
fn restarted_broker_registers_immediately_after_a_controller_failover() {
    check("broker 1", "id=1", "+broker 1 epoch=1000 fenced");
}

#[test]
fn incompatible_broker_is_rejected() {
    check("", "id=1 cluster=x", "INCONSISTENT_CLUSTER_ID: Expected cluster ID cluster, but got cluster ID x");
    check("", "id=1 zk=1", "BROKER_ID_NOT_REGISTERED: Controller does not support registering ZK brokers.");
    check("", "id=-1", "INVALID_REQUEST: Invalid broker ID -1");
    check("", "id=1 level=0", "INVALID_REGISTRATION: Request features do not contain 'metadata.version'");
    check(
        "",
        "id=1 level=32",
        "UNSUPPORTED_VERSION: Unable to register because the broker does not support finalized version 33 of \
         metadata.version. The broker wants a version between 7 and 32, inclusive.",
    );
    check(
        "feature share.version=1",
        "id=1",
        "UNSUPPORTED_VERSION: Unable to register because the broker does not support finalized version 1 of \
         share.version. The broker wants a version between 0 and 0, inclusive.",
    );
}

#[test]
fn directory_ids_must_be_valid_and_unique() {
    check("", "id=1 dirs=", "INVALID_REQUEST: No directories specified in request");
    check("", "id=1 dirs=4,4", "INVALID_REQUEST: Duplicate directory ID in request");
    check("", "id=1 dirs=0", "INVALID_REQUEST: Reserved directory ID in request");
    let in_use_error =
        format!("INVALID_REQUEST: Broker 2 is already registered with directory {}", directory(2));
    check("broker 2", "id=1 dirs=1,2", &in_use_error);
}
