//! Brokers that are down or killed while the cluster is mixed.

use std::fs;

use anyhow::{Result, ensure};
use needs::wait::{eventually, require};

use super::admin::produce;
use super::cluster::{LiveMigration, WAIT, with_zookeeper};
use super::requests;

/// Stops Kafka on broker `id`, and repeats `join` and `leave`, also after an interruption. Kastle never starts.
pub fn repeat_and_undo_join(cluster: &mut LiveMigration, id: i32) -> Result<()> {
    cluster.stop(id)?;
    let (meta, journal) =
        (cluster.data(id).join("meta.properties"), cluster.data(id).join("kastle-migration.json"));
    let before = fs::read(&meta)?;
    let interrupt =
        |stage: &str| fs::write(&journal, fs::read_to_string(&journal)?.replace("\"taken\"", stage));
    cluster.migrate(id, "join")?;
    ensure!(
        !cluster.has_znode("/kastle")? && !journal.exists(),
        "`join` without --yes has changed something"
    );
    cluster.migrate(id, "join --yes")?;
    interrupt("\"taking\"")?;
    super::refusals::check(cluster.run(&format!("start b{id}.kastle.properties")), "kastle migrate join")?;
    cluster.migrate(id, "join --yes")?;
    cluster.migrate(id, "join --yes")?;
    interrupt("\"returning\"")?;
    cluster.migrate(id, "leave")?;
    cluster.migrate(id, "leave")?;
    ensure!(fs::read(&meta)? == before && !journal.exists() && !cluster.has_znode("/kastle")?);
    Ok(())
}

/// Deletes and recreates a topic that broker `id` hosts, once while the broker runs and once across its restart.
pub fn recreate_topic_while_stopped(cluster: &mut LiveMigration, id: i32) -> Result<()> {
    const TOPIC: &str = "recreated";
    let other = id % 3 + 1;
    for round in 0..3 {
        requests::create_on(cluster, TOPIC, &[other, id])?;
        let line = format!("round {round}\n");
        produce(cluster, other, TOPIC, &line, "")?;
        cluster.await_same_logs("recreated-0", &[id, other])?;
        let read = cluster.kastle(id, "consume recreated --from-beginning -e")?;
        ensure!(read == line, "the recreated topic has {read:?}");
        if round == 1 {
            cluster.stop(id)?;
            // Kafka completes the deletion only when all replicas are back.
            let marker = "/admin/delete_topics/recreated";
            with_zookeeper(&cluster.connect, async |client| Ok(client.ensure_path(marker).await?))?;
            cluster.start_again(id)?;
        } else {
            cluster.kastle(id, "topics delete recreated")?;
        }
        eventually(WAIT, || {
            require(!cluster.has_znode("/brokers/topics/recreated")?, "the topic is deleted")
        })?;
    }
    cluster.await_phase(id).map(drop)
}

/// Kills `leader` while it has records that `follower` lacks. On its return, it must truncate its log.
pub fn diverge(cluster: &mut LiveMigration, leader: i32, follower: i32) -> Result<()> {
    let name = format!("diverged-on-{leader}");
    requests::create_on(cluster, &name, &[leader, follower])?;
    // On a slow machine, the paused follower may leave the ISR.
    cluster.kastle(leader, &format!("topics alter {name} --set unclean.leader.election.enable=true"))?;
    produce(cluster, leader, &name, "common\n", "")?;
    cluster.machine(follower).set_paused(true)?;
    // The first record completes the fetch that the follower sent before it was paused.
    for line in ["in flight\n", "lost\n", "lost\n"] {
        produce(cluster, leader, &name, line, " --acks 1 --no-idempotence")?;
    }
    cluster.kill(leader);
    cluster.machine(follower).set_paused(false)?;
    let partition = format!("{name}-0");
    eventually(WAIT, || {
        require(requests::leaders(cluster, follower)?[&partition].0 == follower, "the follower leads")
    })?;
    produce(cluster, follower, &name, "after the failover\n", "")?;
    cluster.start_again(leader)?;
    cluster.await_phase(leader)?;
    cluster.await_same_logs(&partition, &[leader, follower])?;
    requests::elect_preferred_leaders(cluster)?;
    let read = cluster.kastle(leader, &format!("consume {name} --from-beginning -e"))?;
    ensure!(read.replace("in flight\n", "") == "common\nafter the failover\n", "{name} has {read:?}");
    Ok(())
}
