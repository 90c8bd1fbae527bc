//! Preflight checks: conditions in the znodes that an operator should know about before the migration.
//!
//! Partitions with the same problem share one finding, because one offline broker affects thousands of them.

use serde::Deserialize;

use super::Translator;
use crate::finding::{Finding, summarize};
use crate::tree::ROOTS;

/// Names of the topics, partitions and configs that the findings report.
#[derive(Debug, Default)]
pub(super) struct PreflightNames {
    pub without_id: Vec<String>,
    pub reassigned: Vec<String>,
    pub under_replicated: Vec<String>,
    pub leaderless: Vec<String>,
    pub tiered: Vec<String>,
}

/// The `/migration` znode of Kafka's own migration to KRaft.
#[derive(Debug, Deserialize)]
struct MigrationZnode {
    kraft_metadata_offset: i64,
}

impl Translator<'_> {
    pub(super) fn preflight(&mut self) {
        self.partitions();
        self.kafka_migration();
        self.pending_admin_requests();
        self.legacy_features();
        self.unknown_znodes();
    }

    fn partitions(&mut self) {
        let PreflightNames { without_id, reassigned, under_replicated, leaderless, tiered } =
            std::mem::take(&mut self.preflight_names);
        let describe = |names: &[String], description: &str| {
            (!names.is_empty()).then(|| format!("{description}: {}", summarize(names)))
        };
        // Stopping all brokers leaves each partition offline with one replica in its ISR, so those checks
        // apply only while a broker is running.
        let is_running = self.brokers.values().any(|broker| broker.registration.is_some());
        let while_running = |finding| is_running.then_some(finding).flatten();
        let findings = [
            describe(&tiered, "tiered storage is enabled, and its migration is not supported").map(
                |description| {
                    let remedy = "set remote.storage.enable=false and wait until all segments are local";
                    Finding::blocker("topics", description, remedy)
                },
            ),
            describe(&reassigned, "being reassigned").map(|description| {
                let remedy = "wait until `kastle reassign list` shows nothing; otherwise the \
                     reassignment continues after the migration";
                Finding::warning("partitions", description, remedy)
            }),
            while_running(describe(&leaderless, "without a leader").map(|description| {
                Finding::warning("partitions", description, "start the brokers that are down")
            })),
            while_running(describe(&under_replicated, "under-replicated").map(|description| {
                Finding::warning(
                    "partitions",
                    description,
                    "wait until all replicas have caught up, then stop the brokers",
                )
            })),
            describe(
                &without_id,
                "their znodes have no topic ID, so the migration takes it from their logs or assigns one",
            )
            .map(|description| Finding::info("topics", description)),
        ];
        self.findings.extend(findings.into_iter().flatten());
    }

    /// Checks for Kafka's own migration (KIP-866). Once that has copied the metadata, its KRaft quorum is
    /// authoritative.
    fn kafka_migration(&mut self) {
        let Some(migration) = self.read::<MigrationZnode>("/migration") else { return };
        self.findings.push(match migration.kraft_metadata_offset > 0 {
            true => Finding::blocker(
                "cluster",
                "Kafka's own migration to KRaft has copied the metadata, and its controllers are now \
                 authoritative",
                "finish that migration and then migrate the KRaft cluster, or roll it back; once its controllers are \
                 gone and a broker is the controller again, run `zookeeper-shell.sh HOST:PORT/CHROOT delete /migration`",
            ),
            false => Finding::warning(
                "cluster",
                "Kafka's own migration to KRaft was prepared",
                "stop its controllers, and run `zookeeper-shell.sh HOST:PORT/CHROOT delete /migration`",
            ),
        });
    }

    /// Warns about admin requests that the controller has not completed; the migration drops them.
    fn pending_admin_requests(&mut self) {
        for (path, description) in [
            ("/admin/reassign_partitions", "a pending reassignment request is not migrated"),
            ("/admin/preferred_replica_election", "a pending preferred leader election is not migrated"),
        ] {
            if self.tree.get(path).is_some() {
                let remedy =
                    "wait until the controller has completed it, or repeat the request after the migration";
                self.findings.push(Finding::warning(format!("znode {path}"), description, remedy));
            }
        }
    }

    fn legacy_features(&mut self) {
        let groups = self.tree.children("/consumers").map(|(name, _)| name.to_owned()).collect::<Vec<_>>();
        if !groups.is_empty() {
            let description =
                format!("their offsets are in ZooKeeper and are not migrated: {}", summarize(&groups));
            let remedy = "move any group that is still in use to a consumer of Kafka 0.9 or later first";
            self.findings.push(Finding::warning("groups of old consumers", description, remedy));
        }
        if self.tree.get("/brokers/seqid").is_some_and(|znode| znode.version > 0) {
            let description =
                "ZooKeeper generated broker IDs; each `node.id` is taken from the broker's meta.properties";
            self.findings.push(Finding::info("brokers", description));
        }
    }

    /// Reports znodes that no Kafka release writes, such as a vendor's or manually created ones.
    fn unknown_znodes(&mut self) {
        let (mut in_kafka_roots, mut foreign) = (Vec::new(), Vec::new());
        for (path, _) in self.tree.iter().filter(|(path, _)| !is_kafka_path(path)) {
            let root = path[1..].split('/').next().unwrap_or_default();
            if ROOTS.contains(&root) {
                in_kafka_roots.push(path.to_owned())
            } else {
                foreign.push(path.to_owned())
            }
        }
        if !in_kafka_roots.is_empty() {
            let description = format!("unknown to Kafka and not migrated: {}", summarize(&in_kafka_roots));
            self.findings.push(Finding::warning(
                "znodes",
                description,
                "check whether anything depends on them",
            ));
        }
        if !foreign.is_empty() {
            let description = format!("not owned by Kafka and left unchanged: {}", summarize(&foreign));
            self.findings.push(Finding::info("znodes", description));
        }
    }
}

/// Whether any Kafka release creates a znode at this path.
fn is_kafka_path(path: &str) -> bool {
    let is_match = |pattern: &&str| {
        let mut names = path[1..].split('/');
        let is_match = pattern
            .split('/')
            .all(|segment| names.next().is_some_and(|name| segment == "*" || segment == name));
        is_match && names.next().is_none()
    };
    path.starts_with("/consumers/") || KAFKA_PATHS.iter().any(is_match)
}

/// The paths of all of Kafka's znodes, the most frequent first. `*` matches any name.
const KAFKA_PATHS: &[&str] = &[
    "brokers/topics/*/partitions/*",
    "brokers/topics/*/partitions/*/state",
    "brokers/topics/*",
    "brokers/topics/*/partitions",
    "config/topics/*",
    "admin",
    "admin/delete_topics",
    "admin/delete_topics/*",
    "admin/preferred_replica_election",
    "admin/reassign_partitions",
    "brokers",
    "brokers/ids",
    "brokers/ids/*",
    "brokers/seqid",
    "brokers/topics",
    "cluster",
    "cluster/id",
    "config",
    "config/brokers",
    "config/brokers/*",
    "config/changes",
    "config/changes/*",
    "config/clients",
    "config/clients/*",
    "config/ips",
    "config/ips/*",
    "config/topics",
    "config/users",
    "config/users/*",
    "config/users/*/clients",
    "config/users/*/clients/*",
    "consumers",
    "controller",
    "controller_epoch",
    "delegation_token",
    "delegation_token/token_changes",
    "delegation_token/token_changes/*",
    "delegation_token/tokens",
    "delegation_token/tokens/*",
    "feature",
    "isr_change_notification",
    "isr_change_notification/*",
    "kafka-acl",
    "kafka-acl-changes",
    "kafka-acl-changes/*",
    "kafka-acl-extended",
    "kafka-acl-extended-changes",
    "kafka-acl-extended-changes/*",
    "kafka-acl-extended/*",
    "kafka-acl-extended/*/*",
    "kafka-acl-extended/*/*/*",
    "kafka-acl/*",
    "kafka-acl/*/*",
    "latest_producer_id_block",
    "log_dir_event_notification",
    "log_dir_event_notification/*",
    "migration",
];
