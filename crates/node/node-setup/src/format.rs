//! Initializes a node's log directories before its first start.
//!
//! | file | where |
//! |---|---|
//! | `meta.properties` | every directory; written last, because it marks the directory as formatted |
//! | `bootstrap.checkpoint` | every directory |
//! | `__cluster_metadata-0/00000000000000000000-0000000000.checkpoint` | the metadata directory (dynamic
//! quorum) |
//! | `__cluster_metadata-0/new-cluster` | the metadata directory of a controller, with `--new-cluster` |
//!
//! On failure, everything that was written is removed.

use std::path::{Path, PathBuf};

use auth::sasl::{ITERATIONS_MIN, SALT_BYTES, Scram};
use config::NodeConfig;
use disk::{Disk, write_atomically};
use log::dirs::identity::{META_PROPERTIES, MetaProperties};
use model::{ClusterId, DirectoryId, Mechanism, Timestamp, Uuid};
use net::{Clock, SystemClock};
use quorum::Voters;
use record_schemas::metadata::{MetadataRecord, UserScramCredentialRecord};

use crate::error::{Error, Result};
use crate::features::InitialFeatures;

/// The directory of the metadata log.
const METADATA_LOG: &str = "__cluster_metadata-0";

/// The initial voters to write to the metadata directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InitialVoters {
    /// None: the quorum is static, or this node is not an initial voter.
    None,
    /// Only this node.
    Standalone,
    /// The voters of `--initial-controllers`.
    Listed(Voters),
}

/// The parameters of a format operation.
pub struct FormatPlan<'a> {
    /// The node's configuration.
    pub config: &'a NodeConfig,
    /// The cluster id.
    pub cluster: ClusterId,
    /// The initial voters.
    pub voters: InitialVoters,
    /// Whether no controller of the cluster has ever run.
    pub is_new_cluster: bool,
    /// Whether formatted directories are skipped.
    pub ignore_formatted: bool,
    /// The initial feature levels.
    pub levels: InitialFeatures,
    /// The initial SCRAM credentials.
    pub users: Vec<UserScramCredentialRecord>,
}

impl<'a> FormatPlan<'a> {
    /// Creates a plan with the latest feature levels, for a node with a static quorum.
    pub fn latest(config: &'a NodeConfig, cluster: ClusterId) -> Self {
        let levels = InitialFeatures::resolve(None, &[]).expect("the default levels are valid");
        let (voters, users) = (InitialVoters::None, Vec::new());
        Self { config, cluster, voters, is_new_cluster: false, ignore_formatted: true, levels, users }
    }

    /// Adds an initial SCRAM user. Unlike with `--add-scram`, the name and password may contain any character.
    pub fn add_scram_user(&mut self, mechanism: Mechanism, name: &str, password: &str) -> Result {
        let scram = Scram::from_mechanism(mechanism)
            .ok_or_else(|| format_error(format!("{mechanism} is not SCRAM")))?;
        let mut salt = vec![0; SALT_BYTES];
        getrandom::fill(&mut salt)
            .map_err(|error| format_error(format!("no random bytes for a salt: {error}")))?;
        let salted = scram.salted_password(password.as_bytes(), &salt, ITERATIONS_MIN);
        self.users.push(scram.credential(&salted, salt, ITERATIONS_MIN).into_record(scram, name.to_owned()));
        Ok(())
    }

    /// Returns the bootstrap records that the first active controller appends.
    fn to_records(&self) -> Vec<MetadataRecord> {
        let mut records = self.levels.to_records();
        records.extend(self.users.iter().cloned().map(MetadataRecord::UserScramCredential));
        records
    }
}

/// Generates a random ID under Kafka's rules: it is not reserved and does not start with `-`.
pub fn random_id() -> Uuid {
    loop {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes).expect("the system has a random source");
        if let Some(id) = Uuid::from_random(bytes) {
            return id;
        }
    }
}

fn format_error(cause: impl std::fmt::Display) -> Error {
    Error::Format(cause.to_string())
}

/// Formats the unformatted directories, and returns each with a description of its role. On failure,
/// everything that was written is removed.
pub fn format(disk: &dyn Disk, plan: &FormatPlan<'_>) -> Result<Vec<(PathBuf, &'static str)>> {
    let missing = find_unformatted(disk, plan)?;
    let mut formatter = DirFormatter { disk, created: Vec::new() };
    let mut written = Vec::new();
    for dir in missing {
        let is_metadata = dir == plan.config.metadata_log_dir;
        match formatter.format_dir(plan, &dir, is_metadata) {
            Ok(role) => written.push((dir, role)),
            Err(cause) => {
                formatter.roll_back();
                return Err(format_error(format!(
                    "{}: {cause}; check that it is a writable directory (all changes were rolled back)",
                    dir.display()
                )));
            }
        }
    }
    Ok(written)
}

/// Returns the directories without `meta.properties`, with the metadata directory last. Fails if a formatted
/// directory belongs to another node or cluster.
pub fn find_unformatted(disk: &dyn Disk, plan: &FormatPlan<'_>) -> Result<Vec<PathBuf>> {
    let mut missing = Vec::new();
    for dir in plan.config.all_dirs() {
        let path = dir.join(META_PROPERTIES);
        let Some(found) = MetaProperties::read(disk, &dir).map_err(format_error)? else {
            missing.push(dir);
            continue;
        };
        if found.cluster != plan.cluster {
            return Err(format_error(format!(
                "Invalid cluster.id in: {}. Expected {}, but read {}; use that id, or other directories",
                path.display(),
                plan.cluster,
                found.cluster
            )));
        }
        if found.node != plan.config.node_id {
            return Err(format_error(format!(
                "Invalid node.id in: {}. Expected {}, but read {}; correct node.id, or use other directories",
                path.display(),
                plan.config.node_id,
                found.node
            )));
        }
        if !plan.ignore_formatted {
            return Err(format_error(format!(
                "Log directory {} is already formatted. Use --ignore-formatted to ignore this directory and format \
                 the others.",
                dir.display()
            )));
        }
    }
    missing.sort_by_key(|dir| *dir == plan.config.metadata_log_dir);
    Ok(missing)
}

/// Writes files and directories, and records them for a rollback.
struct DirFormatter<'a> {
    disk: &'a dyn Disk,
    created: Vec<CreatedPath>,
}

enum CreatedPath {
    File(PathBuf),
    Dir(PathBuf),
}

impl DirFormatter<'_> {
    fn format_dir(
        &mut self,
        plan: &FormatPlan<'_>,
        dir: &Path,
        is_metadata: bool,
    ) -> Result<&'static str, String> {
        let now = SystemClock::new().wall();
        let disk = self.disk;
        self.make_dir(dir)?;
        let meta = self.meta_properties(plan, is_metadata);
        self.created.push(CreatedPath::File(dir.join("bootstrap.checkpoint")));
        quorum::format::write_bootstrap(disk, dir, &plan.to_records(), now)
            .map_err(|error| error.to_string())?;
        let voters = if is_metadata { self.voters(plan, meta.directory)? } else { None };
        let role = match (is_metadata, &plan.voters, &voters) {
            (false, ..) => "data directory",
            (true, _, None) => "metadata directory",
            (true, _, Some(voters)) if voters.0.contains_key(&plan.config.node_id) => {
                "dynamic metadata voter directory"
            }
            (true, ..) => "dynamic metadata directory",
        };
        if let Some(voters) = voters {
            self.write_voters(dir, &voters, now)?;
        }
        if is_metadata && plan.is_new_cluster && plan.config.roles.is_controller() {
            self.make_dir(&dir.join(METADATA_LOG))?;
            self.created.push(CreatedPath::File(dir.join(METADATA_LOG).join("new-cluster")));
            quorum::format::write_new_cluster(disk, dir).map_err(|error| error.to_string())?;
        }
        let path = dir.join(META_PROPERTIES);
        self.created.push(CreatedPath::File(path.clone()));
        write_atomically(disk, &path, meta.to_text().as_bytes()).map_err(|error| error.to_string())?;
        Ok(role)
    }

    /// Builds the directory's `meta.properties`. An initial voter's metadata directory gets the id from the
    /// voter list.
    fn meta_properties(&self, plan: &FormatPlan<'_>, is_metadata: bool) -> MetaProperties {
        let listed = match &plan.voters {
            InitialVoters::Listed(voters) if is_metadata => {
                voters.0.get(&plan.config.node_id).map(|voter| voter.directory)
            }
            _ => None,
        };
        let directory = listed.unwrap_or_else(random_id);
        MetaProperties { cluster: plan.cluster.clone(), node: plan.config.node_id, directory }
    }

    fn voters(&self, plan: &FormatPlan<'_>, directory: DirectoryId) -> Result<Option<Voters>, String> {
        match &plan.voters {
            InitialVoters::None => Ok(None),
            InitialVoters::Listed(voters) => Ok(Some(voters.clone())),
            InitialVoters::Standalone => {
                let listener =
                    plan.config.advertised_controllers.first().ok_or("it has no controller listener")?;
                let host = if listener.host.contains(':') {
                    format!("[{}]", listener.host)
                } else {
                    listener.host.clone()
                };
                let text = format!("{}@{host}:{}:{directory}", plan.config.node_id, listener.port);
                Voters::parse_initial(&text, &listener.name).map(Some).map_err(|error| error.to_string())
            }
        }
    }

    fn write_voters(&mut self, dir: &Path, voters: &Voters, now: Timestamp) -> Result<(), String> {
        let log_dir = dir.join(METADATA_LOG);
        self.make_dir(&log_dir)?;
        self.created.push(CreatedPath::File(log_dir.join("00000000000000000000-0000000000.checkpoint")));
        quorum::format::write_voters(self.disk, dir, voters, now).map_err(|error| error.to_string())
    }

    fn make_dir(&mut self, dir: &Path) -> Result<(), String> {
        if self.disk.exists(dir).map_err(|error| error.to_string())? {
            return Ok(());
        }
        self.disk.create_dir_all(dir).map_err(|error| error.to_string())?;
        self.created.push(CreatedPath::Dir(dir.to_owned()));
        Ok(())
    }

    /// Removes everything that was created, newest first. Errors are ignored: either the path was never
    /// created, or the disk is failing and the original error is the one to report.
    fn roll_back(self) {
        for created in self.created.into_iter().rev() {
            let _ = match created {
                CreatedPath::File(path) => self.disk.remove_file(&path),
                CreatedPath::Dir(path) => self.disk.remove_dir_all(&path),
            };
        }
    }
}

#[cfg(test)]
mod tests;
