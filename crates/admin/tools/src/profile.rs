//! `kastle profile`: manages named addresses and credentials.
//!
//! Invariant: no command prints a secret.

mod edit;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::change::ChangeArguments;
use crate::client_config::{BOOTSTRAP_SERVERS, is_public};
use crate::connection::PROFILE_VARIABLE;
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::output;
use crate::profile_file::{Profile, ProfileFile};

#[derive(Subcommand)]
pub enum Command {
    /// Create a profile.
    #[command(alias = "add")]
    Create(edit::Arguments),
    /// Change a profile, or create it if it does not exist.
    Set(edit::Arguments),
    /// Select the current profile, which applies when a command names no cluster.
    Use(UseArguments),
    /// List profiles.
    List(ListArguments),
    /// Show a profile's settings, with secrets hidden.
    #[command(alias = "describe")]
    Show(ShowArguments),
    /// Delete a profile.
    #[command(alias = "remove")]
    Delete(DeleteArguments),
}

#[derive(Args)]
pub struct UseArguments {
    /// Profile name.
    #[arg(required_unless_present = "none")]
    name: Option<String>,
    /// Select no profile.
    #[arg(long, conflicts_with = "name")]
    none: bool,
    #[command(flatten)]
    change: ChangeArguments,
}

#[derive(Args)]
pub struct ListArguments {
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub struct ShowArguments {
    /// Profile name. Defaults to KASTLE_PROFILE, or the current profile.
    name: Option<String>,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub struct DeleteArguments {
    /// Profile name.
    name: String,
    #[command(flatten)]
    change: ChangeArguments,
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::Create(arguments) => edit::run(&arguments, edit::Mode::Create),
        Command::Set(arguments) => edit::run(&arguments, edit::Mode::CreateOrUpdate),
        Command::Use(arguments) => select(&arguments),
        Command::List(arguments) => list(arguments.json),
        Command::Show(arguments) => show(&arguments),
        Command::Delete(arguments) => delete(&arguments),
    }
}

fn select(&UseArguments { ref name, change, .. }: &UseArguments) -> CommandResult {
    ProfileFile::update(change.dry_run, &mut |file| {
        name.as_deref().map(|name| file.get(name)).transpose()?;
        file.current.clone_from(name);
        Ok(())
    })?;
    let selected = name.as_ref().map_or_else(|| "no profile".to_owned(), |name| format!("profile {name}"));
    print_line(format_args!("{} {selected}", change.verb("using", "would use")))?;
    for variable in ["KASTLE_BOOTSTRAP_SERVER", "KASTLE_COMMAND_CONFIG", PROFILE_VARIABLE] {
        if std::env::var_os(variable).is_some() {
            print_note(format_args!("{variable} is set, and overrides the current profile"));
        }
    }
    change.note_dry_run();
    Ok(())
}

fn list(as_json: bool) -> CommandResult {
    let file = ProfileFile::load()?;
    if as_json {
        return output::json(&file.profiles.iter().map(|(name, it)| to_json(&file, name, it)).collect());
    }
    let row = |(name, profile): (&String, &Profile)| {
        let value =
            |key: &str, default: &str| profile.get(key).map_or(default, |value| shown(key, value)).to_owned();
        let current = if file.current.as_ref() == Some(name) { "yes" } else { "no" };
        let protocol = value("security.protocol", "PLAINTEXT").to_ascii_uppercase();
        vec![name.clone(), current.to_owned(), value(BOOTSTRAP_SERVERS, "-"), protocol]
    };
    output::table(
        &["NAME", "CURRENT", "BOOTSTRAP-SERVERS", "PROTOCOL"],
        file.profiles.iter().map(row).collect(),
    )
}

fn show(arguments: &ShowArguments) -> CommandResult {
    let file = ProfileFile::load()?;
    let name = arguments.name.clone().or_else(|| std::env::var(PROFILE_VARIABLE).ok());
    let name = name.or_else(|| file.current.clone()).filter(|name| !name.is_empty()).ok_or_else(|| {
        Failure::usage("cannot show the profile: none is selected; name one from `kastle profile list`")
    })?;
    let profile = file.get(&name)?;
    if arguments.json {
        return output::json(&to_json(&file, &name, profile));
    }
    print_line(format_args!("profile {name}"))?;
    profile.iter().try_for_each(|(key, value)| print_line(format_args!("  {key}={}", shown(key, value))))
}

fn delete(&DeleteArguments { ref name, change }: &DeleteArguments) -> CommandResult {
    ProfileFile::load()?.get(name)?;
    change.confirm(&format!("Delete profile {name} and its credentials?"))?;
    let mut was_current = false;
    ProfileFile::update(change.dry_run, &mut |file| {
        file.profiles.remove(name);
        was_current = file.current.take_if(|current| current == name).is_some();
        Ok(())
    })?;
    print_line(format_args!("{} profile {name}", change.verb("deleted", "would delete")))?;
    if was_current {
        print_note("it was the current profile; without one, commands connect to localhost:9092");
    }
    change.note_dry_run();
    Ok(())
}

fn shown<'a>(key: &str, value: &'a str) -> &'a str {
    if is_public(key, value) { value } else { "[hidden]" }
}

fn to_json(file: &ProfileFile, name: &str, profile: &Profile) -> Value {
    let properties = profile.iter().map(|(key, value)| (key.clone(), json!(shown(key, value))));
    let is_current = file.current.as_deref() == Some(name);
    json!({"name": name, "current": is_current, "properties": Value::Object(properties.collect())})
}
