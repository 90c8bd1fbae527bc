//! Formats the container's empty log directories: cluster ID, initial controllers and initial SCRAM users.
//!
//! A container has the same variables on every start, so an empty volume may be a lost one. Therefore a
//! controller bootstraps a dynamic quorum only if a variable requests it, and never alone while its bootstrap
//! servers name other controllers. Several initial controllers are safe: each one contacts the others before
//! it votes.

use std::path::Path;

use config::NodeConfig;
use disk::RealDisk;
use log::dirs::identity::MetaProperties;
use model::{ClusterId, Mechanism, NodeId, Uuid};
use quorum::Voters;
use sha2::{Digest, Sha256};

use super::invalid;
use super::variables::{Variable, Variables};
use crate::error::Result;
use crate::format::{FormatPlan, InitialVoters, format, random_id};

const INITIAL_CONTROLLERS: &str = "KAFKA_INITIAL_CONTROLLERS";
const STANDALONE: &str = "KASTLE_STANDALONE";
const SCRAM_USERS: &str = "KASTLE_SCRAM_USERS";
const SKIP_FORMAT: &str = "KAFKA_SKIP_KRAFT_STORAGE_INIT";

/// Credentials from a variable. It has no `Debug`, because of the password.
#[derive(Clone)]
pub struct User {
    pub name: String,
    pub password: String,
    /// The variable with the password.
    pub source: &'static str,
}

impl User {
    /// Refuses two passwords for one name, because only one of them could take effect.
    pub fn check_same_password(&self, other: &Self) -> Result {
        if self.name == other.name && self.password != other.password {
            return Err(invalid(format!(
                "{} and {} define different passwords for the same user; use different user names",
                self.source, other.source
            )));
        }
        Ok(())
    }
}

/// The way in which a controller with an empty volume enters a dynamic quorum.
enum Quorum {
    Join,
    Standalone,
    /// `ID@HOST:PORT:DIRECTORY-ID,...`
    Initial(String),
}

/// The settings that apply only when storage is formatted.
pub struct Bootstrap {
    cluster_id: Option<Variable>,
    quorum: Quorum,
    users: Vec<(User, Mechanism)>,
    skips_format: bool,
}

impl Bootstrap {
    pub(super) fn take(variables: &mut Variables) -> Result<Self> {
        let mut cluster_id = None;
        for name in ["KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID", "CLUSTER_ID"] {
            cluster_id = variables.take_or_read(name)?.or(cluster_id);
        }
        let mut flag = |name| variables.take_or_read(name)?.map_or(Ok(false), |variable| variable.flag());
        let (is_standalone, skips_format) = (flag(STANDALONE)?, flag(SKIP_FORMAT)?);
        let quorum = match (variables.take_or_read(INITIAL_CONTROLLERS)?, is_standalone) {
            (None, false) => Quorum::Join,
            (None, true) => Quorum::Standalone,
            (Some(list), false) => Quorum::Initial(list.value.trim().to_owned()),
            (Some(_), true) => {
                return Err(invalid(format!("set only one of {INITIAL_CONTROLLERS} and {STANDALONE}")));
            }
        };
        let mut bootstrap = Self { cluster_id, quorum, users: Vec::new(), skips_format };
        for user in
            variables.take_or_read(SCRAM_USERS)?.as_ref().map(parse_users).transpose()?.unwrap_or_default()
        {
            bootstrap.add_user(&user, Mechanism::ScramSha256)?;
            bootstrap.add_user(&user, Mechanism::ScramSha512)?;
        }
        Ok(bootstrap)
    }

    pub(super) fn add_user(&mut self, user: &User, mechanism: Mechanism) -> Result {
        match self.users.iter().find(|(existing, existing_mechanism)| {
            existing.name == user.name && *existing_mechanism == mechanism
        }) {
            Some((existing, _)) => existing.check_same_password(user)?,
            None => self.users.push((user.clone(), mechanism)),
        }
        Ok(())
    }

    /// The host of a node in the list of initial controllers.
    pub(super) fn initial_host(&self, node: NodeId) -> Option<String> {
        let Quorum::Initial(list) = &self.quorum else { return None };
        let voters = Voters::parse_initial(list, "CONTROLLER").ok()?;
        Some(voters.0.get(&node)?.endpoints.first()?.host.clone())
    }

    /// The default of `controller.quorum.bootstrap.servers`, if the variables bootstrap a dynamic quorum.
    pub(super) fn controller_addresses(&self) -> Option<String> {
        let address = |voter: &str| Some(voter.split_once('@')?.1.rsplit_once(':')?.0.to_owned());
        match &self.quorum {
            Quorum::Join => None,
            Quorum::Standalone => Some("localhost:9093".to_owned()),
            Quorum::Initial(list) => Some(list.split(',').filter_map(address).collect::<Vec<_>>().join(",")),
        }
    }
}

/// Parses `NAME:PASSWORD` entries. A file has one per line, so its passwords may contain commas.
fn parse_users(variable: &Variable) -> Result<Vec<User>> {
    let separators: &[char] = if variable.name == SCRAM_USERS { &[',', '\n', '\r'] } else { &['\n', '\r'] };
    let entries = variable.value.split(separators).filter(|entry| !entry.trim().is_empty());
    let parse = |(number, entry): (usize, &str)| match entry.split_once(':') {
        Some((name, password)) if !name.trim().is_empty() && !password.is_empty() => {
            Ok(User { name: name.trim().to_owned(), password: password.to_owned(), source: SCRAM_USERS })
        }
        _ => Err(invalid(format!("entry {number} of {} is not NAME:PASSWORD", variable.name))),
    };
    (1..).zip(entries).map(parse).collect()
}

/// Formats the directories that are not formatted yet, and returns warnings for the node's log.
pub fn prepare(config: &NodeConfig, bootstrap: &Bootstrap) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    let is_new = stored_cluster_id(&config.metadata_log_dir).is_none();
    let may_create_users = is_new && config.roles.is_controller();
    if !bootstrap.users.is_empty() && !may_create_users {
        warnings.push(
            "SCRAM users from environment variables are created only when the controllers start a new cluster; use \
             `kastle users set` to add a user or change a password"
                .to_owned(),
        );
    }
    if bootstrap.skips_format {
        if is_new {
            return Err(invalid(format!(
                "{} is not formatted, and {SKIP_FORMAT} forbids formatting it; mount the node's volume, or remove \
                 the variable",
                config.metadata_log_dir.display()
            )));
        }
        return Ok(warnings);
    }
    let mut plan = FormatPlan::latest(config, cluster_id(config, bootstrap, &mut warnings)?);
    if is_new {
        plan.voters = initial_voters(config, &bootstrap.quorum, &mut warnings)?;
        for (user, mechanism) in &bootstrap.users {
            plan.add_scram_user(*mechanism, &user.name, &user.password)?;
        }
    }
    format(&RealDisk, &plan)?;
    Ok(warnings)
}

/// An unreadable `meta.properties` counts as missing here; formatting reports it and writes nothing.
fn stored_cluster_id(dir: &Path) -> Option<ClusterId> {
    MetaProperties::read(&RealDisk, dir).ok().flatten().map(|found| found.cluster)
}

/// The stored ID, else the configured one, else one that every node derives from the static voters.
fn cluster_id(config: &NodeConfig, bootstrap: &Bootstrap, warnings: &mut Vec<String>) -> Result<ClusterId> {
    let given = bootstrap.cluster_id.as_ref().map(|variable| (&variable.name, variable.value.trim()));
    if let Some(stored) = config.all_dirs().iter().find_map(|dir| stored_cluster_id(dir)) {
        if let Some((name, id)) = given.filter(|(_, id)| *id != stored.as_str()) {
            warnings.push(format!("{name}={id} is ignored: the volume belongs to cluster {stored}"));
        }
        return Ok(stored);
    }
    if let Some((name, id)) = given {
        return id.parse().map_err(|error| invalid(format!("{name}={id}: {error}")));
    }
    if config.quorum.voters.is_empty() {
        return Err(invalid(
            "a dynamic quorum needs CLUSTER_ID, the same on every node; `kastle storage random-uuid` prints a new one",
        ));
    }
    if config.quorum.voters.len() == 1 && config.roles.is_controller() && config.roles.is_broker() {
        return Ok(random_id().into());
    }
    let voters = config.file.get("controller.quorum.voters").map_or("", |text| text.trim());
    let digest = Sha256::digest(voters);
    let bytes = digest[..16].try_into().expect("SHA-256 has 32 bytes");
    Ok(Uuid::from_random(bytes).unwrap_or(Uuid::from_bytes([1; 16])).into())
}

/// The voters to write to an empty metadata log directory.
fn initial_voters(config: &NodeConfig, quorum: &Quorum, warnings: &mut Vec<String>) -> Result<InitialVoters> {
    if !config.roles.is_controller() {
        return Ok(InitialVoters::None);
    }
    if !config.quorum.voters.is_empty() {
        if !matches!(quorum, Quorum::Join) {
            warnings.push(format!(
                "the quorum is static because controller.quorum.voters is set; {INITIAL_CONTROLLERS} and \
                 {STANDALONE} have no effect"
            ));
        }
        return Ok(InitialVoters::None);
    }
    let voters = match quorum {
        Quorum::Join => return join(config, warnings),
        Quorum::Standalone => InitialVoters::Standalone,
        Quorum::Initial(list) => {
            let listener = config.controller_listener_names.first().map_or("", String::as_str);
            let voters = Voters::parse_initial(list, listener)
                .map_err(|error| invalid(format!("{INITIAL_CONTROLLERS}: {error}")))?;
            if !voters.0.contains_key(&config.node_id) {
                return join(config, warnings);
            }
            if voters.0.len() > 1 {
                return Ok(InitialVoters::Listed(voters));
            }
            InitialVoters::Listed(voters)
        }
    };
    if config.quorum.bootstrap_servers.len() > 1 {
        return Err(invalid(format!(
            "this controller has an empty volume and would found a quorum alone, but \
             controller.quorum.bootstrap.servers names other controllers. To rejoin an existing cluster, remove \
             {STANDALONE} or {INITIAL_CONTROLLERS}. To found a new one, list all controllers in {INITIAL_CONTROLLERS}"
        )));
    }
    warnings.push(format!(
        "the volume is empty: founding a new quorum with node {} as its only voter; before you add controllers, \
         list them in controller.quorum.bootstrap.servers",
        config.node_id
    ));
    Ok(voters)
}

fn join(config: &NodeConfig, warnings: &mut Vec<String>) -> Result<InitialVoters> {
    let is_own = |(host, port): &(String, u16)| {
        let mut own = config.advertised_controllers.iter();
        own.any(|own| {
            own.port == *port && [own.host.as_str(), "localhost", "127.0.0.1"].contains(&host.as_str())
        })
    };
    let to_found = format!("set {INITIAL_CONTROLLERS}, or {STANDALONE}=true for a single controller");
    if config.quorum.bootstrap_servers.iter().all(is_own) {
        return Err(invalid(format!(
            "the volume is empty, and controller.quorum.bootstrap.servers names no other controller to join; to \
             found a new cluster, {to_found}"
        )));
    }
    warnings
        .push(format!("the volume is empty: joining an existing quorum; to found a new cluster, {to_found}"));
    Ok(InitialVoters::None)
}
