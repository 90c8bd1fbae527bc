//! Tests of when the balancer moves, pauses and cancels. The planner has its own.

mod second_faults;

use private_rpc::diagnosis::{BrokerSetting, DirectoryLoad, LoadReport, ReplicaLoad};
use record_schemas::metadata::{BrokerRegistrationChangeRecord, ConfigRecord, PartitionChangeRecord};
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::{AlterPartitionReassignmentsRequest, BrokerId, topic};

use super::*;
use crate::requests::reassign;
use crate::testing::{TestCluster, cluster, directory, epoch, topic_id};

const GB: i64 = 1_000_000_000;
/// A ninth of the window of 90 s.
const SAMPLE: Duration = Duration::from_secs(10);
/// Broker 3 is new.
const UNEVEN: &str = "broker 1\nbroker 2\nbroker 3\nt-0 replicas=1,2 leader=1\nt-1 replicas=2,1 leader=2\nt-2 replicas=1,2 leader=1";

/// A controller, and brokers that report 1 GB for each replica in an ISR.
struct Fixture {
    cluster: TestCluster,
    balancer: Balancer,
    presence: BrokerPresence,
    traffic: TrafficWindow,
    edit: Box<ReportEdit>,
}

/// Changes a broker's report, or returns an error in its place.
type ReportEdit = dyn FnMut(i32, &mut LoadReport) -> Option<&'static str>;

impl Fixture {
    fn new(spec: &str) -> Self {
        let configs = ["mode=automatic", "window.ms=90000", "broker.timeout.ms=200000"]
            .map(|it| format!("config broker - balancer.{it}\n"));
        let cluster = cluster(&(configs.concat() + spec));
        let mut presence = BrokerPresence::new(cluster.now);
        presence.observe(&cluster.image, cluster.now);
        let balancer = Balancer::new(&cluster.image, &cluster.settings, cluster.next_offset);
        Self { cluster, balancer, presence, traffic: TrafficWindow::default(), edit: Box::new(|_, _| None) }
    }

    /// Returns the fixture after its first moves have started.
    fn moving(spec: &str) -> Self {
        let mut fixture = Self::new(spec);
        assert_ne!(fixture.run(10), [""; 0]);
        fixture
    }

    fn apply(&mut self, records: Vec<MetadataRecord>) {
        let before = self.cluster.image.clone();
        self.cluster.replay(&records);
        self.balancer.observe(
            &self.cluster.view(),
            &MetadataDelta::between(&before, &self.cluster.image),
            &records,
        );
        self.presence.observe(&self.cluster.image, self.cluster.now);
    }

    fn set(&mut self, name: &str, value: &str) {
        let (name, value) = (format!("balancer.{name}"), Some(value.to_owned()));
        self.apply(vec![
            ConfigRecord { resource_type: ResourceKind::BROKER.0, resource_name: String::new(), name, value }
                .into(),
        ]);
    }

    /// Changes only the registration, and not the partitions.
    fn fence(&mut self, broker_id: i32, is_fenced: bool) {
        let (broker_epoch, fenced) = (epoch(broker_id), if is_fenced { 1 } else { -1 });
        self.apply(vec![
            BrokerRegistrationChangeRecord { broker_id, broker_epoch, fenced, ..Default::default() }.into(),
        ]);
    }

    fn report(&self, node: NodeId) -> LoadReport {
        let replicas = self.cluster.image.partitions_on(node).map(|(topic, index, it)| ReplicaLoad {
            topic_id: topic.id,
            partition: index.get(),
            bytes: if it.adding.contains(&node) { 0 } else { GB },
            moved_bytes: -1,
            ..ReplicaLoad::default()
        });
        let (id, path) = (directory(node.get()), "/data".to_owned());
        let dir = DirectoryLoad {
            id,
            path,
            total_bytes: 100 * GB,
            free_bytes: 90 * GB,
            ..DirectoryLoad::default()
        };
        LoadReport { directories: vec![dir], replicas: replicas.collect(), ..LoadReport::default() }
    }

    fn plan(&mut self) {
        let mut loads = LoadReports { time: self.cluster.now, ..LoadReports::default() };
        for node in Vec::from_iter(self.cluster.image.brokers().filter(|it| !it.fenced).map(|it| it.id)) {
            let mut report = self.report(node);
            match (self.edit)(node.get(), &mut report) {
                Some(error) => drop(loads.errors.insert(node, error.to_owned())),
                None => drop(loads.reports.insert(node, report)),
            }
        }
        let snapshot = self.balancer.snapshot(&self.cluster.view(), &self.presence);
        self.balancer.accept(assess(&snapshot, &loads, &mut self.traffic));
    }

    /// Returns the moves that one tick starts (`+`) and ends (`-`), with their reasons.
    fn tick(&mut self) -> Vec<String> {
        let records = self.balancer.advance(&self.cluster.view(), &self.presence).records;
        let describe = |record: &MetadataRecord| {
            let MetadataRecord::PartitionChange(PartitionChangeRecord {
                partition_id,
                balancer_move: Some(it),
                ..
            }) = record
            else {
                panic!("{record:?} is not a move");
            };
            let (sign, kind) = (if it.is_running { '+' } else { '-' }, it.kind().expect("a kind").name());
            format!("{sign}{kind} {partition_id} {}>{}: {}", it.from, it.to, it.reason)
        };
        let lines = records.iter().map(describe).collect();
        self.apply(records);
        lines
    }

    /// Plans and ticks once per sample.
    fn run(&mut self, samples: usize) -> Vec<String> {
        let round = |_| {
            self.cluster.now = self.cluster.now.after(SAMPLE);
            self.plan();
            self.tick()
        };
        (0..samples).flat_map(round).collect()
    }

    #[track_caller]
    fn assert_paused(&mut self, samples: usize, part: &str) {
        assert_eq!(self.run(samples), [""; 0]);
        let status = self.balancer.status(&self.cluster.view(), &self.presence, false);
        assert!(status.state == "paused" && status.pause.contains(part), "{status:?}");
    }

    #[track_caller]
    fn assert_problem(&self, part: &str) {
        let status = self.balancer.status(&self.cluster.view(), &self.presence, false);
        assert!(status.problems.iter().any(|it| it.is_urgent && it.message.contains(part)), "{status:?}");
    }

    fn partition(&self, index: i32) -> &PartitionRegistration {
        self.cluster
            .image
            .partition(topic_id("t"), model::PartitionIndex::new(index))
            .expect("the partition exists")
    }

    fn reassign(&mut self, index: i32, replicas: Option<&[i32]>) {
        let replicas = replicas.map(|ids| ids.iter().copied().map(BrokerId).collect());
        let partition = ReassignablePartition::default().with_partition_index(index).with_replicas(replicas);
        let topics =
            vec![ReassignableTopic::default().with_name(topic("t")).with_partitions(vec![partition])];
        let request = AlterPartitionReassignmentsRequest::default().with_topics(topics);
        self.apply(reassign::decide(&self.cluster.view(), &request).records);
    }
}

#[test]
fn moves_start_after_a_window_keep_the_old_replica_and_are_not_planned_twice() {
    let mut fixture = Fixture::new(UNEVEN);
    fixture.assert_paused(9, "measures the traffic");
    let moves = fixture.run(1);
    assert!(
        moves.len() == 2
            && moves.iter().all(|it| it.starts_with("+replica") && it.contains(">3: uneven stored bytes")),
        "{moves:?}"
    );
    for partition in (0..3).map(|index| fixture.partition(index)).filter(|it| it.is_reassigning()) {
        assert_eq!(
            (partition.replicas.len(), partition.isr.len(), &*partition.adding),
            (3, 2, &[NodeId::new(3)][..])
        );
    }
    assert_eq!(fixture.run(3), [""; 0]);
}

#[test]
fn recommending_and_excluding_move_nothing() {
    for config in ["mode=recommend", "mode=off", "excluded.topics=other,t*"] {
        assert_eq!(
            Fixture::new(&format!("{UNEVEN}\nconfig broker - balancer.{config}")).run(20),
            [""; 0],
            "{config}"
        );
    }
}

#[test]
fn a_move_that_would_raise_the_min_isr_or_delete_the_last_intact_log_does_not_start() {
    assert_eq!(Fixture::new(&format!("{UNEVEN}\nconfig topic t min.insync.replicas=3")).run(20), [""; 0]);
    let mut fixture = Fixture::new(UNEVEN);
    fixture.edit = Box::new(|node, report| {
        report.replicas.iter_mut().for_each(|it| it.is_damaged = node == 2);
        None
    });
    assert_eq!(fixture.run(20), [""; 0]);
}

#[test]
fn the_copies_to_one_broker_are_limited() {
    assert_eq!(
        Fixture::new(&format!("{UNEVEN}\nconfig broker - balancer.moves.per.broker=1")).run(15).len(),
        1
    );
}

#[test]
fn missing_stale_and_migrating_reports_pause() {
    let mut fixture = Fixture::new(UNEVEN);
    fixture.edit = Box::new(|node, _| (node == 3).then_some("timed out"));
    fixture.assert_paused(20, "broker 3 did not report its load to the controller: timed out");
    fixture.edit = Box::new(|node, report| {
        report.is_migrating = node == 2;
        None
    });
    fixture.assert_paused(20, "broker 2 has not finalized its migration");
    fixture.edit = Box::new(|_, _| None);
    fixture.plan();
    fixture.cluster.now = fixture.cluster.now.after(5 * SAMPLE);
    assert_eq!(fixture.tick(), [""; 0]);
    fixture.assert_paused(0, "the last load reports are 50.0 s old");
}

#[test]
fn a_restart_pauses_for_a_window_and_until_the_broker_has_caught_up() {
    let mut fixture = Fixture::new(&format!("{UNEVEN}\nt-3 replicas=1,2 isr=1 leader=1"));
    fixture.assert_paused(15, "broker 2 is catching up on t-3");
    let mut fixture = Fixture::new(UNEVEN);
    fixture.run(9);
    fixture.fence(2, true);
    fixture
        .assert_paused(15, "broker 2 is down; its replicas are replaced if it does not return within 50.0 s");
    fixture.fence(2, false);
    fixture.assert_paused(8, "broker 2 started");
    assert_eq!(fixture.run(1).len(), 2);
}

#[test]
fn one_lost_broker_is_replaced_in_time_despite_a_failover_and_two_are_not() {
    let spec = "broker 1\nbroker 2 fenced\nbroker 3\nbroker 4\nt-0 replicas=2,1 isr=1 leader=1";
    let mut fixture = Fixture::new(spec);
    fixture.assert_paused(9, "broker 2 is down");
    fixture.balancer =
        Balancer::new(&fixture.cluster.image, &fixture.cluster.settings, fixture.cluster.next_offset);
    fixture.traffic = TrafficWindow::default();
    fixture.assert_paused(10, "broker 2 is down");
    assert_eq!(
        fixture.run(1),
        ["+replica 0 2>3: broker 2 has been down for longer than balancer.broker.timeout.ms"]
    );
    assert_eq!(*fixture.partition(0).replicas, [1, 3, 2].map(NodeId::new));

    Fixture::new(&format!("{spec}\nt-1 replicas=1,9 isr=1 leader=1"))
        .assert_paused(40, "2 of 5 brokers are down");
}

#[test]
fn a_manual_reassignment_pauses_and_is_never_canceled() {
    let mut fixture = Fixture::moving(UNEVEN);
    let moving = (0..3).find(|index| fixture.partition(*index).is_reassigning()).expect("a move");
    let target = Vec::from_iter(fixture.partition(moving).replicas[..2].iter().map(|it| it.get()));
    fixture.reassign(moving, None);
    fixture.assert_paused(8, "a client changed a reassignment");
    fixture.reassign(moving, Some(&target));
    fixture.assert_paused(20, &format!("a client is reassigning t-{moving}"));
    fixture.set("mode", "off");
    assert_eq!(fixture.tick().len(), 1);
    assert!(fixture.partition(moving).is_reassigning());
}

#[test]
fn the_next_controller_cancels_the_moves_if_it_is_off_but_not_without_a_leader() {
    let mut fixture = Fixture::moving(
        "broker 1\nbroker 2\nt-0 replicas=1 leader=1\nt-1 replicas=1 leader=1\nconfig topic t unclean.leader.election.enable=true",
    );
    let moving = (0..2).find(|index| fixture.partition(*index).is_reassigning()).expect("a move");
    let elect = |leader| {
        vec![
            PartitionChangeRecord {
                topic_id: topic_id("t"),
                partition_id: moving,
                leader,
                ..Default::default()
            }
            .into(),
        ]
    };
    fixture.fence(1, true);
    fixture.apply(elect(-1));
    assert_eq!(fixture.cluster.recover("2=5/10"), "", "the incomplete copy is elected");
    fixture.set("mode", "off");
    fixture.balancer =
        Balancer::new(&fixture.cluster.image, &fixture.cluster.settings, fixture.cluster.next_offset);
    assert_eq!(fixture.tick(), [""; 0]);
    fixture.fence(1, false);
    fixture.apply(elect(1));
    assert_eq!(fixture.tick(), [format!("-replica {moving} 1>2: balancer.mode is off")]);
    assert_eq!(
        (&*fixture.partition(moving).replicas, fixture.partition(moving).is_reassigning()),
        (&[NodeId::new(1)][..], false)
    );
}

#[test]
fn a_move_is_canceled_if_its_target_fills_up_is_cordoned_or_stays_down() {
    let edits: [(fn(&mut DirectoryLoad), _); 2] = [
        (|dir| dir.free_bytes = 2 * GB, "/data on broker 3 is running out of space"),
        (|dir| dir.is_cordoned = true, "is cordoned"),
    ];
    for (edit, reason) in edits {
        let mut fixture = Fixture::moving(UNEVEN);
        fixture.edit = Box::new(move |node, report| {
            report.directories.iter_mut().filter(|_| node == 3).for_each(edit);
            None
        });
        let moves = fixture.run(1);
        assert!(moves.len() == 2 && moves.iter().all(|it| it.ends_with(reason)), "{moves:?}");
    }
    let mut fixture = Fixture::moving(UNEVEN);
    fixture.fence(3, true);
    assert_eq!(fixture.run(8), [""; 0]);
    assert_eq!(fixture.run(1).iter().filter(|it| it.ends_with("broker 3 is down")).count(), 2);
}

#[test]
fn a_burst_moves_nothing_and_lasting_traffic_moves_a_leader_once_it_knows() {
    let mut fixture = Fixture::new(
        "broker 1\nbroker 2\nt-0 replicas=1,2 leader=1\nt-1 replicas=1,2 leader=1\nt-2 replicas=2,1 leader=2",
    );
    fixture.run(10);
    // The counters of broker 1 grow in four samples, stand still for a window, and then grow for good.
    let (mut sample, mut fetched) = (0, 0);
    fixture.edit = Box::new(move |node, report| {
        if node == 1 {
            sample += 1;
            fetched += if (5..=13).contains(&sample) { 0 } else { GB };
            report.replicas[..2].iter_mut().for_each(|it| it.bytes_out = fetched);
        }
        None
    });
    assert_eq!(fixture.run(17), [""; 0]);
    let moves = fixture.run(1);
    assert!(moves.len() == 1 && moves[0].starts_with("+leader") && moves[0].contains("1>2"), "{moves:?}");
    assert_eq!(fixture.run(1), [""; 0], "the leader has not replayed the move");
    fixture.cluster.record_heartbeat(1, fixture.cluster.next_offset.get() - 1);
    assert_eq!(fixture.run(2), [moves[0].replace('+', "-")]);
    assert_eq!((0..2).filter(|index| fixture.partition(*index).leader == Some(NodeId::new(2))).count(), 1);
}

#[test]
fn brokers_with_different_settings_get_no_replica_from_each_other() {
    let mut fixture = Fixture::new(UNEVEN);
    fixture.edit = Box::new(|node, report| {
        let value = if node == 3 { "604800000" } else { "-1" }.to_owned();
        report.settings.push(BrokerSetting { name: "log.retention.ms".to_owned(), value });
        None
    });
    fixture.assert_paused(20, "differ in log.retention.ms");
    fixture.assert_problem("-1 on broker 1 and 604800000 on broker 3");

    let mut running = Fixture { edit: fixture.edit, ..Fixture::moving(UNEVEN) };
    let moves = running.run(3);
    assert!(
        moves.len() == 2 && moves.iter().all(|it| it.starts_with('-') && it.contains("differ in")),
        "{moves:?}"
    );
}

#[test]
fn the_min_isr_in_the_brokers_files_counts() {
    let mut fixture = Fixture::new(UNEVEN);
    fixture.edit = Box::new(|_, report| {
        report.settings.push(BrokerSetting { name: "min.insync.replicas".to_owned(), value: "3".to_owned() });
        None
    });
    assert_eq!(fixture.run(20), [""; 0]);
}

#[test]
fn a_failed_copy_is_canceled_reported_and_not_repeated() {
    let mut fixture = Fixture::moving(UNEVEN);
    fixture.edit = Box::new(|_, report| {
        report.replicas.iter_mut().for_each(|it| it.copy_error = Some("a bad CRC".to_owned()));
        None
    });
    let moves = fixture.run(30);
    let count = |sign| moves.iter().filter(|it| it.starts_with(sign)).count();
    assert_eq!((count('+'), count('-')), (1, 3), "only the third partition is tried: {moves:?}");
    fixture.assert_problem(
        "t-0 and 2 more are not moving after a failed copy: broker 3 cannot copy it: a bad CRC",
    );
}

#[test]
fn a_partition_is_repaired_after_an_unclean_election() {
    let mut fixture = Fixture::new("broker 1\nbroker 2\nbroker 3\nt-0 replicas=1,2 isr=1 leader=1");
    let change = PartitionChangeRecord {
        topic_id: topic_id("t"),
        partition_id: 0,
        leader_recovery_state: 1,
        ..Default::default()
    };
    fixture.apply(vec![change.into()]);
    fixture.fence(2, true);
    let moves = fixture.run(25);
    assert!(moves.len() == 1 && moves[0].starts_with("+replica 0 2>3"), "{moves:?}");
}

#[test]
fn below_the_min_isr_a_full_disk_is_relieved_only_within_its_broker() {
    let spec = "broker 1\nbroker 2\nt-0 replicas=1 leader=1\nconfig topic t min.insync.replicas=2";
    for has_second_disk in [false, true] {
        let mut fixture = Fixture::new(spec);
        fixture.edit = Box::new(move |node, report| {
            if node == 1 {
                let second = DirectoryLoad { id: directory(9), disk: 1, ..report.directories[0].clone() };
                (report.directories[0].total_bytes, report.directories[0].free_bytes) =
                    (GB + GB / 10, GB / 10);
                report.directories.extend(has_second_disk.then_some(second));
            }
            None
        });
        let moves = fixture.run(10);
        if has_second_disk {
            assert!(moves.len() == 1 && moves[0].starts_with("+directory 0 1>1"), "{moves:?}");
        } else {
            assert_eq!(moves, [""; 0]);
            fixture.assert_problem("fewer replicas than min.insync.replicas");
        }
    }
}

#[test]
fn brokers_know_the_codes_of_the_urgent_goals() {
    assert_eq!(Goal::from_code(BalancerMove::REPAIR_GOAL), Some(Goal::Repair));
    assert_eq!(Goal::from_code(BalancerMove::DISK_GOAL), Some(Goal::Disk));
}
