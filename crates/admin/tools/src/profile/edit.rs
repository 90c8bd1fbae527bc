//! `kastle profile create` and `set`: build a profile from options, a properties file and stdin.
//!
//! Secrets are read from stdin, because arguments appear in the process list and in the shell's history.

use std::path::PathBuf;

use clap::Args;
use client::ClusterClient;

use crate::change::ChangeArguments;
use crate::client_config::{BOOTSTRAP_SERVERS, ClientConfig, is_connection_key, is_public};
use crate::connection::parse_addresses;
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::profile_file::{Profile, ProfileFile};
use crate::secret_input;

const PROTOCOL: &str = "security.protocol";
const MECHANISM: &str = "sasl.mechanism";
const USER: &str = "sasl.username";
const PASSWORD: &str = "sasl.password";
const NAME_BYTES_MAX: usize = 100;

#[derive(Args)]
pub struct Arguments {
    /// Profile name.
    name: String,
    /// Comma-separated bootstrap servers. Defaults to those in --command-config.
    #[arg(long, short = 'b', value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// Copy the settings of this Java or librdkafka properties file. They replace the profile's TLS and SASL
    /// settings.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Connect with TLS.
    #[arg(long)]
    tls: bool,
    /// Authenticate as this SASL user. The password is read from stdin.
    #[arg(long, alias = "username", value_name = "NAME")]
    user: Option<String>,
    /// SASL mechanism. Defaults to SCRAM-SHA-512 for a new user.
    #[arg(long, value_name = "MECHANISM")]
    mechanism: Option<String>,
    /// Set a client property, by its Java or librdkafka name. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Set a property to the next line of stdin, such as ssl.key.password. Can be repeated.
    #[arg(long, value_name = "KEY")]
    secret: Vec<String>,
    /// Remove a property. Can be repeated.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    /// Accept secrets in --set, although other users can see them in the process list.
    #[arg(long)]
    allow_secret_arguments: bool,
    #[command(flatten)]
    change: ChangeArguments,
}

/// Whether an existing profile may be changed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Create,
    CreateOrUpdate,
}

pub fn run(arguments: &Arguments, mode: Mode) -> CommandResult {
    let (name, change) = (&arguments.name, arguments.change);
    let is_valid = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.chars().all(is_valid) {
        return Err(Failure::usage(format!(
            "invalid profile name: use up to {NAME_BYTES_MAX} ASCII letters, digits, '.', '_' and '-'"
        )));
    }
    let check_is_allowed = |file: &ProfileFile| match mode == Mode::Create && file.profiles.contains_key(name)
    {
        true => Err(Failure::rejected(format!(
            "cannot create profile {name}: it already exists; change it with `kastle profile set`"
        ))),
        false => Ok(()),
    };
    check_is_allowed(&ProfileFile::load()?)?;
    // Read all input before taking the lock, which a prompt would hold for long.
    let imported = arguments.command_config.as_deref().map(ClientConfig::read).transpose()?;
    let assigned = assignments(arguments)?;
    let mut existed = false;
    ProfileFile::update(change.dry_run, &mut |file| {
        check_is_allowed(file)?;
        existed = file.profiles.contains_key(name);
        let profile = file.profiles.entry(name.clone()).or_default();
        apply(profile, arguments, imported.as_ref(), &assigned)?;
        validate(name, profile)
    })?;
    let verb = match existed {
        true => change.verb("updated", "would update"),
        false => change.verb("created", "would create"),
    };
    print_line(format_args!("{verb} profile {name}"))?;
    if !existed && !change.dry_run {
        print_note(format_args!("select it with --profile {name}, or with `kastle profile use {name}`"));
    }
    change.note_dry_run();
    Ok(())
}

/// Collects the properties that the options and stdin set.
fn assignments(arguments: &Arguments) -> CommandResult<Profile> {
    let mut assigned = Profile::new();
    // The messages quote no unknown text, which may be a password.
    let check_key = |key: &str, option: &str| match is_connection_key(key) && !key.contains('=') {
        true => Ok(key.to_owned()),
        false => Err(Failure::usage(format!(
            "invalid {option}: expected a key that starts with security., ssl. or sasl."
        ))),
    };
    for text in &arguments.set {
        let (key, value) =
            text.split_once('=').ok_or_else(|| Failure::usage("invalid --set: expected KEY=VALUE"))?;
        let key = check_key(key.trim(), "--set")?;
        if !is_public(&key, value) && !arguments.allow_secret_arguments {
            return Err(Failure::usage(format!(
                "cannot set {key}: it is unknown or secret, and other users can see arguments; use --secret {key} \
                 to read it from stdin, or add --allow-secret-arguments"
            )));
        }
        let value = stored_value(&key, value);
        assigned.insert(key, value);
    }
    assigned.extend(arguments.bootstrap_server.clone().map(|list| (BOOTSTRAP_SERVERS.to_owned(), list)));
    assigned.extend(arguments.mechanism.as_ref().map(|it| (MECHANISM.to_owned(), it.to_ascii_uppercase())));
    if let Some(user) = &arguments.user {
        assigned.insert(USER.to_owned(), user.clone());
        if !assigned.contains_key(PASSWORD) && !arguments.secret.iter().any(|key| key == PASSWORD) {
            assigned.insert(PASSWORD.to_owned(), secret_input::read(&format!("Password for {user}:"))?);
        }
    }
    for key in &arguments.secret {
        assigned.insert(check_key(key, "--secret")?, secret_input::read(&format!("Value of {key}:"))?);
    }
    Ok(assigned)
}

fn apply(
    profile: &mut Profile,
    arguments: &Arguments,
    imported: Option<&ClientConfig>,
    assigned: &Profile,
) -> CommandResult {
    if let Some(imported) = imported {
        profile.retain(|key, _| key == BOOTSTRAP_SERVERS);
        let values = imported.values().into_iter().filter(|(key, _)| is_connection_key(key));
        profile.extend(values.map(|(key, value)| (key.clone(), stored_value(&key, &value))));
        profile.extend(imported.bootstrap.clone().map(|list| (BOOTSTRAP_SERVERS.to_owned(), list)));
    }
    for key in &arguments.unset {
        profile.remove(key).ok_or_else(|| {
            Failure::usage("invalid --unset: the profile has no such key; see `kastle profile show`")
        })?;
    }
    // The Java names would override the new values.
    if assigned.contains_key(USER) || assigned.contains_key(PASSWORD) {
        profile.remove("sasl.jaas.config");
    }
    if assigned.contains_key(MECHANISM) || assigned.contains_key("sasl.mechanisms") {
        profile.retain(|key, _| !key.starts_with(MECHANISM));
    }
    profile.extend(assigned.clone());
    let has_user = assigned.contains_key(USER);
    if has_user && !profile.keys().any(|key| key.starts_with(MECHANISM)) {
        profile.insert(MECHANISM.to_owned(), "SCRAM-SHA-512".to_owned());
    }
    let protocol = profile.get(PROTOCOL).map(|it| it.trim().to_ascii_uppercase()).unwrap_or_default();
    let needs_sasl = has_user || arguments.mechanism.is_some();
    if (needs_sasl || arguments.tls) && !assigned.contains_key(PROTOCOL) {
        let prefix = if needs_sasl || protocol.starts_with("SASL") { "SASL_" } else { "" };
        let transport = if arguments.tls || protocol.ends_with("SSL") { "SSL" } else { "PLAINTEXT" };
        profile.insert(PROTOCOL.to_owned(), format!("{prefix}{transport}"));
    }
    Ok(())
}

/// Makes a relative path absolute, so that the profile works in every directory.
fn stored_value(key: &str, value: &str) -> String {
    let is_path = key.ends_with(".location") || key == "sasl.kerberos.keytab" || key == config::JAAS_FILE;
    let is_literal = value != "probe" && !value.contains("${") && !value.starts_with("file:");
    let absolute = std::path::absolute(value.trim()).ok().filter(|_| is_path && is_literal);
    absolute.map_or_else(|| value.to_owned(), |path| path.display().to_string())
}

/// Checks everything that needs no connection, including the key stores.
fn validate(name: &str, profile: &Profile) -> CommandResult {
    let config = ClientConfig::from_values(&format!("profile {name}"), profile);
    let bootstrap = config.bootstrap.as_deref().ok_or_else(|| {
        Failure::usage(format!("cannot store profile {name}: it has no address; add --bootstrap-server"))
    })?;
    if bootstrap.contains('@') || bootstrap.contains("${") {
        return Err(Failure::usage("invalid bootstrap servers: they contain credentials or a placeholder"));
    }
    let addresses = parse_addresses(bootstrap, "--bootstrap-server")?;
    // A config provider may read a variable or file that exists only when the profile is used.
    if !profile.contains_key("config.providers") {
        ClusterClient::with_addresses(addresses, &config.security()?, Some(&config.source))?;
    }
    Ok(())
}
