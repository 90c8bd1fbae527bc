//! Two clusters of three nodes under random faults, also during the promotion.
//!
//! Node 1 of each stays up, as the entry point of the test's clients. `KASTLE_SEEDS` sets the number of runs.

use std::time::Duration;

use model::ErrorCode;
use private_rpc::diagnosis::operation;
use tokio::time::sleep;

use super::{PROMOTED, Sites, await_partitions, call, eventually, named, status};
use crate::support::groups::TestGroup;
use crate::support::records::{batch, create, leader, produce, produce_request};
use crate::support::transactions::{TxnProducer, TxnProtocol, try_read};
use crate::support::{Cluster, run};

const SETTINGS: &str =
    "min.insync.replicas=2\noffsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\n";
const STEPS: usize = 12;

/// The committed records of a partition with their offsets, and its last stable offset.
type Content = (Vec<(i64, String)>, i64);

async fn content(cluster: &Cluster) -> Content {
    eventually(async || try_read(cluster, &[1], "t", 0).await, Option::is_some).await.expect("it was read")
}

/// Takes node 2 or 3 away in one of four ways, and brings it back.
async fn disturb(cluster: &mut Cluster, rng: &mut fastrand::Rng) {
    let (node, kind) = (rng.i32(2..=3), rng.u8(..4));
    match kind {
        0 => cluster.stop(node).await,
        1 => cluster.kill_for_restart(node),
        2 => cluster.lose_power(node),
        _ => cluster.network.isolate(&cluster.host(node)),
    }
    sleep(Duration::from_millis(rng.u64(..6_000))).await;
    match kind {
        3 => cluster.network.heal(&cluster.host(node)),
        _ => cluster.boot(node).await,
    }
    cluster.ready(node).await;
}

/// Produces until the future is dropped. Some records are not acknowledged, but the source decides what exists.
async fn produce_continuously(network: net::pipe::PipeNetwork) {
    let (network, options, timeout) =
        (network.host("client"), net::ConnectOptions::default(), Duration::from_millis(500));
    for number in 0.. {
        let host = format!("s{}", number % 3 + 1);
        if let Ok(Ok(connection)) =
            tokio::time::timeout(timeout, net::Connection::connect(&network, &host, 9092, &options)).await
        {
            drop(
                connection
                    .send(12, produce_request("t", -1, batch(&[&number.to_string()], None)), timeout)
                    .await,
            );
        }
        sleep(Duration::from_millis(50)).await;
    }
}

async fn check_prefix(sites: &Sites, group: &TestGroup) -> Content {
    let synced: i64 = group.offsets(&sites.local, "t", &[0]).await.parse().expect("an offset");
    let copy = content(&sites.local).await;
    eventually(async || content(&sites.source).await.0, |source| source.starts_with(&copy.0)).await;
    eventually(async || content(&sites.local).await.1, |end| synced <= *end).await;
    assert_eq!(status(&sites.local).await.partitions[0].failure, "", "the source has lost nothing");
    copy
}

async fn simulate(seed: u64) {
    let (local, mut rng) = (Cluster::start_configured(3, 3, SETTINGS).await, fastrand::Rng::with_seed(seed));
    let mut sites = Sites { source: local.start_beside(3, SETTINGS).await, local };
    create(&sites.source.client(1).await, "t", 1, 3, &[("internal.segment.bytes", "3000")]).await;
    let (group, mut producer) = (TestGroup::new("g"), TxnProducer::new("p", TxnProtocol::V2));
    producer.init(&sites.source).await;
    sites.mirror(&[]).await;
    let producing = tokio::task::spawn_local(produce_continuously(sites.source.network.clone()));
    for step in 0..STEPS {
        let is_sent = producer.send(&sites.source, "t", 0, &format!("txn{step}")).await == ErrorCode::None;
        disturb(if rng.bool() { &mut sites.source } else { &mut sites.local }, &mut rng).await;
        if !is_sent || producer.end(&sites.source, rng.bool()).await != ErrorCode::None {
            producer.init(&sites.source).await;
        }
        group.commit(&sites.source, "t", &[(0, content(&sites.source).await.1)]).await;
        check_prefix(&sites, &group).await;
    }
    let is_planned = seed.is_multiple_of(2);
    if is_planned {
        producing.abort();
    } else {
        producer.send(&sites.source, "t", 0, "open").await;
        sleep(Duration::from_secs(1)).await;
    }
    let before = check_prefix(&sites, &group).await;
    let operation = if is_planned { operation::PROMOTE_MIRROR } else { operation::FAIL_OVER_MIRROR };
    eventually(
        async || call(&sites.local, operation, named()).await,
        |it| it.as_ref().is_ok_and(|it| it.blockers.is_empty()),
    )
    .await
    .expect("it is accepted");
    disturb(&mut sites.local, &mut rng).await;
    await_partitions(&sites.local, |it| it.state == PROMOTED).await;
    producing.abort();
    // The source's transactional producer had this ID.
    let write = async || {
        let client = sites.local.client(leader(&sites.local.client(1).await, "t").await.0).await;
        produce(&client, "t", -1, batch(&["local"], Some((0, 0)))).await
    };
    let offset = eventually(write, Result::is_ok).await.expect("it was written");
    let mut after = eventually(async || content(&sites.local).await, |it| it.1 > offset).await.0;
    assert_eq!(after.pop(), Some((offset, "local".to_owned())));
    assert!(
        after.starts_with(&before.0)
            && before.0.len() > STEPS
            && after.iter().all(|(_, value)| value != "open")
    );
    if is_planned {
        assert_eq!(after, content(&sites.source).await.0);
        assert_eq!(
            group.offsets(&sites.local, "t", &[0]).await,
            group.offsets(&sites.source, "t", &[0]).await
        );
    }
    sites.stop().await;
}

#[test]
fn a_mirror_stays_a_prefix_of_its_source_and_is_promoted_without_a_loss() {
    for seed in 0..std::env::var("KASTLE_SEEDS").map_or(2, |it| it.parse().expect("a number")) {
        eprintln!("seed {seed}");
        run(simulate(seed));
    }
}
