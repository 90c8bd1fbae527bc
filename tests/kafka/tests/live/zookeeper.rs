//! Live migration of a cluster in ZooKeeper mode, with clients that run throughout.
//!
//! The tests use Kafka 3.9.2, or the releases that `KASTLE_KAFKA_VERSIONS` lists, such as `2.8.2,3.6.2` or `all`.

mod admin;
mod cluster;
mod faults;
mod membership;
mod outages;
mod page;
mod refusals;
mod requests;
mod secured;
mod topic_ids;
mod transactions;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use kastle_kafka_tests::Kafka;

use self::cluster::{IDS, LiveMigration};
use self::transactions::OpenTransaction;
use super::workload::{Workload, plaintext};

const VERSIONS: &str = "KASTLE_KAFKA_VERSIONS";
const ALL_VERSIONS: &str = "2.8.2,3.3.2,3.6.2,3.9.2";

/// Runs `test` with each selected release in a new directory, which is kept if the test fails.
fn with_each_release(test: impl Fn(Kafka, &Path) -> Result<()>) -> Result<()> {
    let selected = std::env::var(VERSIONS).unwrap_or_else(|_| "3.9.2".to_owned());
    for version in selected.replace("all", ALL_VERSIONS).split(',') {
        let dir = tempfile::tempdir()?;
        if let Err(error) = test(Kafka::find_version(version)?, dir.path()) {
            return Err(error.context(format!("Kafka {version}; the logs are in {}", dir.keep().display())));
        }
    }
    Ok(())
}

/// Starts the workload, with the Java client of the cluster's release.
fn start_workload(cluster: &LiveMigration) -> Result<Workload> {
    let settings = plaintext(&cluster.bootstrap());
    Workload::start(&cluster.kafka, &cluster.dir, &settings, &settings)
}

#[test]
#[ignore = "needs a JDK and Kafka's jars (see tests/README.md); run with --include-ignored"]
fn three_brokers_go_to_kastle_one_at_a_time_and_lose_their_zookeeper() -> Result<()> {
    let _permit = super::ClusterPermit::acquire();
    with_each_release(|kafka, dir| {
        let mut cluster = LiveMigration::start(kafka, dir)?;
        let workload = start_workload(&cluster)?;
        refusals::before_the_first_join(&cluster)?;
        // The file of a broker whose ID ZooKeeper has generated.
        fs::write(cluster.file(3), fs::read_to_string(cluster.file(3))?.replace("broker.id=3\n", ""))?;
        IDS.into_iter().try_for_each(|id| page::run(&mut cluster, "1. Check", id))?;
        let mut producer_ids = BTreeSet::new();
        for id in IDS {
            requests::check_new_producer_ids(&cluster, &mut producer_ids)?;
            page::run(&mut cluster, "2. Replace", id)?;
            requests::elect_preferred_leaders(&cluster)?;
            workload.await_progress().with_context(|| format!("after broker {id} joined"))?;
            super::check_console(
                &cluster.http_address(id)?,
                "zookeeper",
                if id == 3 { "brokers" } else { "mixed" },
            )?;
            if id == 1 {
                refusals::while_mixed(&cluster)?;
                admin::restore_deleted_topic(&cluster, "mixed-trash")?;
            }
        }
        admin::change_everything(&cluster, 2, "before")?;
        let deleted = admin::restore_deleted_topic(&cluster, "joined-trash")?;
        ensure!(deleted.contains("kastle trash restore"), "{deleted}");
        let (open, leaders) = (OpenTransaction::begin(&cluster, "switch")?, requests::leaders(&cluster, 1)?);
        page::run(&mut cluster, "3. Switch", 2)?;
        ensure!(cluster.await_phase(3)? == "switched");
        ensure!(requests::leaders(&cluster, 1)? == leaders, "the switch changed a leader or an epoch");
        cluster.migrate(1, "switch").context("repeating the switch")?;
        open.commit_and_check()?;
        workload.await_progress().context("after the switch")?;
        cluster.kastle(1, "trash restore mixed-trash --cause topic-deleted --as switched-trash")?;
        page::run(&mut cluster, "4. Finalize", 1)?;
        cluster.kill_zookeeper();
        for id in IDS {
            cluster.migrate(id, "finalize")?;
            cluster.stop(id)?;
            cluster.start_kastle([id])?;
            cluster.await_in_sync()?;
        }
        requests::check_new_producer_ids(&cluster, &mut producer_ids)?;
        admin::await_changes(&cluster, "before")?;
        admin::change_everything(&cluster, 1, "final")?;
        workload.await_progress().context("without ZooKeeper")?;
        workload.finish()?;
        cluster.stop_and_compare_logs()
    })
}

#[test]
#[ignore = "needs a JDK and Kafka's jars (see tests/README.md); run with --include-ignored"]
fn brokers_return_to_kafka_from_three_two_and_one_kastle_brokers() -> Result<()> {
    let _permit = super::ClusterPermit::acquire();
    with_each_release(|kafka, dir| {
        let mut cluster = LiveMigration::start(kafka, dir)?;
        let workload = start_workload(&cluster)?;
        let open = OpenTransaction::begin(&cluster, "to-kastle")?;
        faults::repeat_and_undo_join(&mut cluster, 1)?;
        cluster.join(1)?;
        admin::change_everything(&cluster, 1, "on-kastle")?;
        admin::change_everything(&cluster, 2, "on-kafka")?;
        admin::reassign(&cluster, "mixed")?;
        faults::recreate_topic_while_stopped(&mut cluster, 1)?;
        faults::diverge(&mut cluster, 1, 2)?;
        faults::diverge(&mut cluster, 2, 1)?;
        for id in [2, 3] {
            workload.await_progress().with_context(|| format!("before broker {id} joined"))?;
            cluster.join(id)?;
        }
        open.commit_and_check()?;
        let open = OpenTransaction::begin(&cluster, "to-kafka")?;
        admin::change_everything(&cluster, 3, "interim")?;
        admin::reassign(&cluster, "interim")?;
        for id in [2, 3, 1] {
            workload.await_progress().with_context(|| format!("before broker {id} left"))?;
            page::run(&mut cluster, "Return a broker", id)?;
            requests::elect_preferred_leaders(&cluster)?;
        }
        open.commit_and_check()?;
        for name in ["on-kastle", "on-kafka", "interim"] {
            admin::await_changes(&cluster, name)?;
        }
        ensure!(!cluster.has_znode("/kastle")?, "the last `leave` removes /kastle");
        workload.await_progress().context("back on Kafka")?;
        workload.finish()?;
        cluster.stop_and_compare_logs()
    })
}

#[test]
#[ignore = "needs a JDK, Kafka's jars and openssl (see tests/README.md); run with --include-ignored"]
fn a_secured_cluster_is_switched_and_rolled_back() -> Result<()> {
    let _permit = super::ClusterPermit::acquire();
    with_each_release(secured::switch_and_roll_back)
}

#[test]
#[ignore = "needs a JDK and Kafka's jars (see tests/README.md); run with --include-ignored"]
fn two_brokers_outlast_lost_disks_and_voters_and_get_a_third_controller() -> Result<()> {
    let _permit = super::ClusterPermit::acquire();
    with_each_release(membership::change_switch_and_roll_back)
}
