//! Plans for 200 brokers and 500,000 partitions, and compares the bytes to copy with a lower bound.
//!
//! Each of three racks has one replica of every partition. The bound ignores traffic and the sizes of replicas: all bytes of
//! gone brokers must be copied, and enough to bring the others into the range of bytes that the plan reaches in their rack.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use fastrand::Rng;
use kastle_reassignment::automatic::{
    BalancePlan, DiskLoad, Goal, LoadedCluster, Mobility, PartitionLoad, Policy, Transfer, UnmetGoal, plan,
};
use kastle_reassignment::{BrokerAvailability, BrokerLayout, PartitionLayout};
use model::{NodeId, PartitionIndex, TopicName, TopicPartition};

const BROKERS: usize = 200;
const PARTITIONS: usize = 500_000;
const ROUNDS: usize = 3;
const DISK_BYTES: u64 = 16_000_000_000_000;

/// The brokers below `used` have replicas, and the first `gone` of them are lost. `rack` returns the rack of a broker.
struct Scenario {
    name: &'static str,
    used: usize,
    gone: usize,
    rack: fn(usize) -> usize,
}

fn main() {
    let (even, uneven) = (|broker| broker % 3, |broker| [0, 0, 0, 1, 1, 2][broker % 6]);
    let scenarios = [
        Scenario { name: "20 brokers added", used: 180, gone: 0, rack: even },
        Scenario { name: "100 brokers added", used: 100, gone: 0, rack: even },
        Scenario { name: "3 brokers gone", used: BROKERS, gone: 3, rack: even },
        Scenario { name: "20 added, racks of 3:2:1", used: 180, gone: 0, rack: uneven },
        Scenario { name: "balanced", used: BROKERS, gone: 0, rack: even },
    ];
    let started = BTreeSet::new();
    let policy = Policy {
        disk_threshold: 0.8,
        tolerance: 0.1,
        bytes_tolerated: 1 << 30,
        rate_tolerated: 1 << 20,
        started,
    };
    println!(
        "| Scenario | Time, s | Copies | Leader moves | TB copied | Lower bound, TB | Ratio | Loads still uneven |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    for scenario in scenarios {
        let cluster = generate(&scenario);
        let mut rounds: Vec<(Duration, BalancePlan)> = Vec::new();
        for _ in 0..ROUNDS {
            let start = Instant::now();
            let planned = plan(&cluster, &policy);
            rounds.push((start.elapsed(), planned));
        }
        rounds.sort_by_key(|(time, _)| *time);
        let (time, planned) = &rounds[ROUNDS / 2];
        let copies = Vec::from_iter(planned.moves.iter().filter_map(|it| match it.transfer {
            Transfer::Replica { bytes, .. } => Some(bytes as f64 / 1e12),
            Transfer::Leadership => None,
        }));
        let copied = copies.iter().fold(0.0, |sum, it| sum + it);
        let bound: f64 = (0..3).map(|rack| lower_bound(&cluster, planned, rack) / 1e12).sum();
        println!(
            "| {} | {:.1} | {} | {} | {copied:.1} | {bound:.1} | {} | {} |",
            scenario.name,
            time.as_secs_f64(),
            copies.len(),
            planned.moves.len() - copies.len(),
            if bound > 0.0 { format!("{:.2}", copied / bound) } else { "-".to_owned() },
            planned.unmet.iter().filter(|it| matches!(it, UnmetGoal::Uneven(..))).count(),
        );
    }
}

fn lower_bound(cluster: &LoadedCluster, planned: &BalancePlan, rack: usize) -> f64 {
    let in_rack =
        planned.loads.iter().filter(|(node, _)| cluster.layout.brokers[node].rack == Some(rack.to_string()));
    let bytes =
        in_rack.map(|(node, loads)| (cluster.gone.contains(node), loads.map(|it| it.get(Goal::Bytes))));
    let (gone, live): (Vec<_>, Vec<_>) = bytes.partition(|(is_gone, _)| *is_gone);
    let after = live.iter().map(|(_, [_, after])| *after);
    let (low, high) = (after.clone().fold(f64::MAX, f64::min), after.fold(0.0, f64::max));
    let lost: f64 = gone.iter().map(|(_, [before, _])| before).sum();
    let surplus: f64 = live.iter().map(|(_, [before, _])| (before - high).max(0.0)).sum();
    let deficit: f64 = live.iter().map(|(_, [before, _])| (low - before).max(0.0)).sum();
    (lost + surplus).max(deficit)
}

/// Places each partition on a random broker of each rack. The sizes and rates of topics span a factor of a thousand.
fn generate(scenario: &Scenario) -> LoadedCluster {
    let (mut cluster, mut rng) = (LoadedCluster::default(), Rng::with_seed(1));
    let node = |broker: usize| NodeId::new(broker as i32);
    for broker in 0..BROKERS {
        let state =
            if broker < scenario.gone { BrokerAvailability::Down } else { BrokerAvailability::Active };
        let rack = Some((scenario.rack)(broker).to_string());
        cluster.layout.brokers.insert(node(broker), BrokerLayout { rack, state, free_bytes: None });
        let (total, free) = (DISK_BYTES, DISK_BYTES);
        cluster.disks.push(DiskLoad {
            node: node(broker),
            accepts_replicas: true,
            total,
            free,
            ..DiskLoad::default()
        });
    }
    cluster.gone = (0..scenario.gone).map(node).collect();
    let racks =
        [0, 1, 2].map(|rack| Vec::from_iter((0..scenario.used).filter(|it| (scenario.rack)(*it) == rack)));
    while cluster.loads.len() < PARTITIONS {
        let topic = TopicName::new(&format!("t{:06}", cluster.loads.len())).expect("a valid name");
        let (size, hours, consumers) =
            (4e6 * 1e3_f64.powf(rng.f64()), 6.0 * 28_f64.powf(rng.f64()), rng.u64(..4));
        for index in 0..(1 << rng.u32(..9)).min(PARTITIONS - cluster.loads.len()) {
            let mut brokers = racks.each_ref().map(|rack| rack[rng.usize(..rack.len())]);
            rng.shuffle(&mut brokers);
            let bytes = (size * (0.5 + rng.f64())) as u64;
            for disk in brokers {
                let disk = &mut cluster.disks[disk];
                (disk.logs, disk.free) = (disk.logs + bytes, disk.free - bytes);
                disk.partitions.push(cluster.loads.len());
            }
            let isr = Vec::from_iter(brokers.into_iter().filter(|it| *it >= scenario.gone).map(node));
            let mobility =
                [Mobility::NoSource, Mobility::Relief, Mobility::Relief, Mobility::Free][isr.len()];
            let produce_rate = (bytes as f64 / hours / 3_600.0) as u64;
            cluster.loads.push(PartitionLoad {
                produce_rate,
                fetch_rate: produce_rate * consumers,
                mobility,
                left: Vec::new(),
            });
            let layout = PartitionLayout {
                replicas: brokers.map(node).to_vec(),
                leader: isr.first().copied(),
                isr,
                bytes,
            };
            let name = TopicPartition { topic: topic.clone(), partition: PartitionIndex::new(index as i32) };
            cluster.layout.partitions.insert(name, layout);
        }
    }
    cluster
}
