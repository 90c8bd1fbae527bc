//! A disk that is rolled back to a snapshot of its running broker does not lead over a newer replica.

use std::time::Duration;

use private_rpc::diagnosis::fault_kind;
use private_rpc::operations::DescribeNode;
use tokio::time::sleep;

use crate::support::records::{
    batch, create_on, fetch, leader, leader_and_isr, produce, reassign, wait_for_isr,
};
use crate::support::{Client, Cluster, run, trash};

/// Writes two records to nodes 2 and 3, kills both, and starts node 2. Also returns a client of the controller.
async fn restart_leader(min_isr: &str, is_rolled_back: bool) -> (Cluster, Client) {
    let mut cluster = Cluster::start_configured(1, 3, "auto.leader.rebalance.enable=false\n").await;
    let (client, writer) = (cluster.client(1).await, cluster.client(2).await);
    create_on(&client, "t", &[2, 3], &[("min.insync.replicas", min_isr)]).await;
    wait_for_isr(&writer, "t", "2 [2, 3]").await;
    assert_eq!(produce(&writer, "t", -1, batch(&["a"], None)).await, Ok(0));
    let snapshot = cluster.disk(2).deep_copy();
    assert_eq!(produce(&writer, "t", -1, batch(&["b"], None)).await, Ok(1));
    cluster.kill_for_restart(3);
    wait_for_isr(&client, "t", "2 [2]").await;
    cluster.kill_for_restart(2);
    if is_rolled_back {
        cluster.replace_disk(2, snapshot);
    }
    cluster.boot(2).await;
    cluster.ready(2).await;
    (cluster, client)
}

#[test]
fn a_killed_leader_waits_for_a_second_log_and_the_newer_one_leads() {
    for (is_rolled_back, elected) in [(true, 3), (false, 2)] {
        run(async {
            let (mut cluster, client) = restart_leader("2", is_rolled_back).await;
            sleep(Duration::from_secs(30)).await;
            assert_eq!(leader_and_isr(&client, "t").await, "-1 []");
            let facts = cluster.client(2).await.invoke(DescribeNode {}).await.expect("the facts");
            let faults = facts.records.expect("it is a broker").faults;
            assert!(
                faults.iter().any(|it| it.kind == fault_kind::UNCONFIRMED && it.isr == [3]),
                "{faults:?}"
            );
            cluster.boot(3).await;
            wait_for_isr(&client, "t", &format!("{elected} [2, 3]")).await;
            sleep(Duration::from_secs(1)).await;
            let (node, id) = leader(&client, "t").await;
            assert_eq!(fetch(&cluster.client(node).await, id, 0, 0).await, "@0 a @1 b hw=2");
            assert_eq!(trash::describe(&client).await, [""; 0]);
        });
    }
}

#[test]
fn a_reassigned_log_with_records_that_a_rolled_back_leader_lacks_is_a_stray() {
    for (is_rolled_back, expected) in [(true, "3 stray 0..2"), (false, "3 replaced 0..2")] {
        run(async {
            let (mut cluster, client) = restart_leader("1", is_rolled_back).await;
            wait_for_isr(&client, "t", "2 [2]").await;
            reassign(&client, "t", &[2]).await;
            sleep(Duration::from_secs(1)).await;
            cluster.boot(3).await;
            cluster.ready(3).await;
            sleep(Duration::from_secs(5)).await;
            assert_eq!(trash::describe(&client).await, [expected]);
        });
    }
}

/// The clone is from the previous run, and has the marker of its clean shutdown.
#[test]
fn a_cloned_disk_does_not_lead() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 3, "auto.leader.rebalance.enable=false\n").await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[3, 2], &[("min.insync.replicas", "2")]).await;
        wait_for_isr(&cluster.client(2).await, "t", "3 [2, 3]").await;
        cluster.stop(2).await;
        let clone = cluster.disk(2).deep_copy();
        cluster.boot(2).await;
        cluster.ready(2).await;
        let writer = cluster.client(3).await;
        wait_for_isr(&writer, "t", "3 [2, 3]").await;
        assert_eq!(produce(&writer, "t", -1, batch(&["a"], None)).await, Ok(0));
        cluster.kill_for_restart(3);
        wait_for_isr(&client, "t", "2 [2]").await;
        cluster.kill_for_restart(2);
        cluster.replace_disk(2, clone);
        cluster.boot(2).await;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(leader_and_isr(&client, "t").await, "-1 []");
        cluster.boot(3).await;
        wait_for_isr(&client, "t", "3 [2, 3]").await;
        sleep(Duration::from_secs(1)).await;
        let (node, id) = leader(&client, "t").await;
        assert_eq!(fetch(&cluster.client(node).await, id, 0, 0).await, "@0 a hw=1");
    });
}

#[test]
fn any_two_of_three_killed_nodes_serve_the_partition() {
    for returning in [[1, 2], [1, 3], [2, 3]] {
        run(async {
            let mut cluster = Cluster::start_with(3, 3).await;
            let client = cluster.client(1).await;
            create_on(&client, "t", &[1, 2, 3], &[("min.insync.replicas", "2")]).await;
            wait_for_isr(&client, "t", "1 [1, 2, 3]").await;
            assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
            for id in 1..=3 {
                cluster.kill_for_restart(id);
            }
            for id in returning {
                cluster.boot(id).await;
            }
            sleep(Duration::from_secs(30)).await;
            let (node, id) = leader(&cluster.client(returning[0]).await, "t").await;
            assert_eq!(fetch(&cluster.client(node).await, id, 0, 0).await, "@0 a hw=1");
        });
    }
}
