//! Admin changes that one broker receives, and that every broker must then report.

use std::fs;

use anyhow::{Result, ensure};
use needs::wait::{eventually, require};

use super::cluster::{IDS, LiveMigration, WAIT};
use super::requests;

/// Creates and changes topics, an ACL, a quota and a user through broker `id`. All are named after `name`.
pub fn change_everything(cluster: &LiveMigration, id: i32, name: &str) -> Result<()> {
    cluster.kastle(id, &format!("topics create {name} {name}-deleted -p 1"))?;
    cluster.kastle(id, &format!("topics alter {name} -p 2 --set retention.ms=123456789"))?;
    cluster.kastle(id, &format!("topics delete {name}-deleted"))?;
    produce(cluster, id, &format!("{name}-automatic"), "created\n", "")?;
    cluster.kastle(id, &format!("acls add User:{name} --allow Read --topic {name} --prefix"))?;
    cluster.kastle(id, &format!("quotas set producer_byte_rate=7654321 --user CN={name},O=a/b*"))?;
    cluster
        .kastle(id, &format!("quotas set consumer_byte_rate=8765432 --user-defaults --client-id {name}"))?;
    cluster.kastle(id, &format!("users set {name}"))?;
    await_changes(cluster, name)
}

/// Waits until each broker reports the changes of [`change_everything`].
pub fn await_changes(cluster: &LiveMigration, name: &str) -> Result<()> {
    for id in IDS {
        for (command, expected) in [
            (format!("topics describe {name}"), "123456789"),
            (format!("consume {name}-automatic --from-beginning -e"), "created"),
            (format!("acls list --principal User:{name}"), name),
            (format!("quotas list --user CN={name},O=a/b* --json"), "7654321"),
            (format!("quotas list --user-defaults --client-id {name} --json"), "8765432"),
            ("users list".to_owned(), name),
        ] {
            eventually(WAIT, || {
                let is_met = cluster.kastle(id, &command)?.contains(expected);
                require(is_met, format!("`{command}` on broker {id} prints {expected}"))
            })?;
        }
        eventually(WAIT, || {
            let leaders = requests::leaders(cluster, id)?;
            let has = |partition: &str| leaders.contains_key(&format!("{name}{partition}"));
            let is_met = has("-1")
                && !has("-deleted-0")
                && !cluster.data(id).join(format!("{name}-deleted-0")).exists();
            require(is_met, format!("broker {id} reports the partitions of {name}"))
        })?;
    }
    Ok(())
}

/// Moves the only replica of a partition from broker 2 to broker 1, and on to broker 3.
pub fn reassign(cluster: &LiveMigration, name: &str) -> Result<()> {
    let name = format!("{name}-moved");
    requests::create_on(cluster, &name, &[2])?;
    let mut expected = String::new();
    for (from, to) in [(2, 1), (1, 3)] {
        let line = format!("written on {from}\n");
        produce(cluster, from, &name, &line, "")?;
        expected += &line;
        requests::reassign(cluster, &name, &[to])?;
        let read = cluster.kastle(to, &format!("consume {name} --from-beginning -e"))?;
        ensure!(read == expected, "{name} has {read:?} on broker {to}");
        eventually(WAIT, || {
            require(!cluster.data(from).join(format!("{name}-0")).exists(), "the old replica is deleted")
        })?;
    }
    Ok(())
}

/// Deletes a topic of broker 1, which runs Kastle, and copies its records from the trash to all brokers.
/// Returns the output of the deletion.
pub fn restore_deleted_topic(cluster: &LiveMigration, name: &str) -> Result<String> {
    requests::create_on(cluster, name, &[1])?;
    produce(cluster, 1, name, "earlier\n", "")?;
    produce(cluster, 1, name, "one\ntwo\n", "")?;
    cluster.kastle(1, &format!("records delete {name} --before-offset 1"))?;
    let deleted = cluster.kastle(1, &format!("topics delete {name}"))?;
    let rejected = cluster.kastle(1, &format!("topics restore {name}"));
    ensure!(rejected.is_err_and(|error| format!("{error:#}").contains("kastle trash restore")));
    let restore = format!("trash restore {name} --cause topic-deleted");
    eventually(WAIT, || cluster.kastle(1, &format!("{restore} --dry-run")).map(drop))?;
    cluster.kastle(1, &restore)?;
    let read = cluster.kastle(1, &format!("consume {name}-restored --from-beginning -e"))?;
    ensure!(read == "one\ntwo\n", "the copy has {read:?}");
    cluster.await_same_logs(&format!("{name}-restored-0"), &IDS)?;
    Ok(deleted)
}

/// Produces `lines`. `options` is empty or starts with a space.
pub fn produce(cluster: &LiveMigration, id: i32, topic: &str, lines: &str, options: &str) -> Result<()> {
    fs::write(cluster.dir.join("lines"), lines)?;
    cluster.kastle(id, &format!("produce {topic} -f lines{options}")).map(drop)
}
