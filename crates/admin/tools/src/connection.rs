//! Selects the cluster and the security settings from options, environment variables and profiles.
//!
//! An option overrides a variable, and a variable overrides the current profile.
//!
//! Invariant: a profile's credentials go to an address from elsewhere only if `--profile` names the profile.

use std::path::{Path, PathBuf};

use clap::Args;
use client::{Address, ClusterClient, format_address};
use config::ClientSecurity;
use futures_util::future::LocalBoxFuture;

use crate::change;
use crate::client_config::ClientConfig;
use crate::failure::{CommandResult, Failure, print_note};
use crate::profile_file::ProfileFile;

const DEFAULT_ADDRESS: &str = "localhost:9092";
const SERVER_VARIABLE: &str = "KASTLE_BOOTSTRAP_SERVER";
const CONFIG_VARIABLE: &str = "KASTLE_COMMAND_CONFIG";
/// The variable that selects a profile. An empty value selects none.
pub const PROFILE_VARIABLE: &str = "KASTLE_PROFILE";

/// The arguments of every command that connects to a cluster.
#[derive(Args, Clone, Default)]
pub struct ConnectionArguments {
    /// Comma-separated bootstrap servers. Defaults to KASTLE_BOOTSTRAP_SERVER, the profile, or localhost:9092.
    #[arg(long, short = 'b', value_name = "HOST:PORT")]
    pub bootstrap_server: Option<String>,
    /// Comma-separated controllers, to connect to the active one instead of a broker.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "bootstrap_server")]
    pub bootstrap_controller: Option<String>,
    /// Client properties file with the TLS and SASL settings, in Java's or librdkafka's names. Defaults to
    /// KASTLE_COMMAND_CONFIG.
    #[arg(long, value_name = "FILE")]
    pub command_config: Option<PathBuf>,
    /// Profile with the address and credentials. Defaults to KASTLE_PROFILE, or the current profile.
    #[arg(long, value_name = "NAME")]
    pub profile: Option<String>,
    /// Print the result as JSON.
    #[arg(long)]
    pub json: bool,
}

/// The address and security settings that [`ConnectionArguments`] select.
pub struct Target {
    /// Comma-separated bootstrap servers.
    pub bootstrap: String,
    /// The TLS and SASL settings.
    pub security: ClientSecurity,
    /// The option, variable, file or profile that supplied the address. `None` for the default address.
    pub address_source: Option<String>,
    /// The file or profile that supplied the security settings.
    pub security_source: Option<String>,
}

/// Runs a command against the cluster that `target` names.
pub fn run_with_client<F>(
    target: &ConnectionArguments,
    command: impl FnOnce(ClusterClient) -> F,
) -> CommandResult
where
    F: Future<Output = CommandResult>,
{
    run_with_existing_client(target.client()?, command)
}

/// Runs a command against an existing [`ClusterClient`].
pub fn run_with_existing_client<F>(
    cluster: ClusterClient,
    command: impl FnOnce(ClusterClient) -> F,
) -> CommandResult
where
    F: Future<Output = CommandResult>,
{
    let unreachable = cluster.unreachable_addresses();
    block_on(Box::pin(command(cluster))).map_err(|failure| failure.with_connection_error(unreachable.first()))
}

/// Not generic, so that the runtime's code is compiled once rather than for each command.
fn block_on(command: LocalBoxFuture<'_, CommandResult>) -> CommandResult {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| {
        Failure::rejected(format!("cannot start the runtime: {error}; too many threads?"))
    })?;
    let outcome = runtime.block_on(command);
    // A thread that still reads stdin must not delay the exit.
    runtime.shutdown_background();
    outcome.map_err(Failure::single_line)
}

/// Parses `HOST:PORT,...`, and prints a note for each address that is skipped. `source` names the list in errors.
pub fn parse_addresses(list: &str, source: &str) -> CommandResult<Vec<Address>> {
    let (addresses, skipped) = client::parse_addresses(list, source)?;
    skipped.into_iter().for_each(print_note);
    Ok(addresses)
}

impl ConnectionArguments {
    /// Creates a client for the selected cluster. Does not connect yet.
    pub fn client(&self) -> CommandResult<ClusterClient> {
        let Target { bootstrap, security, address_source, security_source } = self.resolve()?;
        let addresses = parse_addresses(&bootstrap, address_source.as_deref().unwrap_or_default())?;
        let list = addresses.iter().map(format_address).collect::<Vec<_>>().join(",");
        let source = address_source.as_deref().unwrap_or("the default address");
        change::set_cluster_description(format!("{list} ({source})"));
        let client = ClusterClient::with_addresses(addresses, &security, security_source.as_deref())?;
        let source = address_source.unwrap_or_else(|| "--bootstrap-server".to_owned());
        Ok(client.selected_by_user(source, self.bootstrap_controller.is_some()))
    }

    /// Reads the variables and files that apply.
    pub fn resolve(&self) -> CommandResult<Target> {
        // With `--profile`, variables that were set for another cluster must not apply.
        let variable = |name| std::env::var_os(name).filter(|_| self.profile.is_none());
        let file = self.command_config.clone().or_else(|| variable(CONFIG_VARIABLE).map(PathBuf::from));
        let file = file.as_deref().map(read_file).transpose()?;
        let options = [
            (&self.bootstrap_server, "--bootstrap-server"),
            (&self.bootstrap_controller, "--bootstrap-controller"),
        ];
        let given = options
            .into_iter()
            .find_map(|(address, source)| Some((address.clone()?, source.to_owned())))
            .or_else(|| Some((variable(SERVER_VARIABLE)?.display().to_string(), SERVER_VARIABLE.to_owned())));
        let given = given.or_else(|| {
            let file = file.as_ref().filter(|file| file.has_librdkafka_names && self.profile.is_none())?;
            Some((file.bootstrap.clone()?, format!("the address in {}", file.source)))
        });
        let profile = self.select_profile(given.as_ref().map(|(_, source)| source.as_str()))?;
        let address = given.or_else(|| {
            let profile = profile.as_ref()?;
            Some((
                profile.bootstrap.clone().unwrap_or_default(),
                format!("the address in {}", profile.source),
            ))
        });
        if let Some(file) = file.as_ref().filter(|file| address.is_none() && file.bootstrap.is_some()) {
            print_note(format_args!(
                "connecting to {DEFAULT_ADDRESS}, not to the bootstrap.servers in {}; use --bootstrap-server, or \
                 import the file with `kastle profile create`",
                file.source
            ));
        }
        let settings = file.or(profile);
        let (bootstrap, address_source) = address.unzip();
        Ok(Target {
            bootstrap: bootstrap.unwrap_or_else(|| DEFAULT_ADDRESS.to_owned()),
            security: settings.as_ref().map(ClientConfig::security).transpose()?.unwrap_or_default(),
            address_source,
            security_source: settings.map(|settings| settings.source),
        })
    }

    /// Loads the profile that applies, given the source of an address that is not a profile's.
    fn select_profile(&self, address_source: Option<&str>) -> CommandResult<Option<ClientConfig>> {
        let variable = std::env::var_os(PROFILE_VARIABLE).map(|name| name.display().to_string());
        let name = match (&self.profile, address_source, variable) {
            (Some(name), ..) => Some(name.clone()),
            (None, _, Some(name)) if name.is_empty() => return Ok(None),
            (None, Some(source), Some(name)) => {
                print_note(format_args!(
                    "{source} overrides {PROFILE_VARIABLE}; add --profile {name} to use the profile's credentials"
                ));
                return Ok(None);
            }
            (None, Some(_), None) => return Ok(None),
            (None, None, name) => name,
        };
        let profiles = ProfileFile::load()?;
        let Some(name) = name.or_else(|| profiles.current.clone()) else { return Ok(None) };
        Ok(Some(ClientConfig::from_values(&format!("profile {name}"), profiles.get(&name)?)))
    }
}

fn read_file(path: &Path) -> CommandResult<ClientConfig> {
    if path.as_os_str().is_empty() {
        return Err(Failure::usage(format!(
            "invalid {CONFIG_VARIABLE}: it is empty; unset it, or name a file"
        )));
    }
    ClientConfig::read(path)
}
