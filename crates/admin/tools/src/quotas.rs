//! `kastle quotas`: manages quotas for users, client ids and IP addresses.

mod list;
mod remove;
mod set;

use clap::{Args, Subcommand};
use client::quotas::Entity;

use crate::connection::run_with_client;
use crate::failure::{CommandResult, Failure};

#[derive(Subcommand)]
pub enum Command {
    /// List quotas.
    List(list::Arguments),
    /// Set quotas for a user, client id or IP address.
    Set(set::Arguments),
    /// Remove quotas.
    Remove(remove::Arguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::List(it) => run_with_client(&it.target, |cluster| list::run(cluster, &it)),
        Command::Set(it) => set::run(&it),
        Command::Remove(it) => remove::run(&it),
    }
}

/// A quota entity. A user can be combined with a client id.
#[derive(Args)]
pub struct EntityArguments {
    /// User name. Unless a client id is given too, all clients of the user share the quota.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Select the default for users without a quota of their own.
    #[arg(long, conflicts_with = "user")]
    user_defaults: bool,
    /// Client id.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Select the default for client ids without a quota of their own.
    #[arg(long, conflicts_with = "client_id")]
    client_defaults: bool,
    /// Client IP address.
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["user", "user_defaults", "client_id", "client_defaults"])]
    ip: Option<String>,
    /// Select the default for IP addresses without a quota of their own.
    #[arg(long, conflicts_with_all = ["ip", "user", "user_defaults", "client_id", "client_defaults"])]
    ip_defaults: bool,
}

impl EntityArguments {
    /// Returns the entity's types and names. The name `None` is the default entity.
    fn components(&self) -> Entity {
        let parts = [
            ("user", &self.user, self.user_defaults),
            ("client-id", &self.client_id, self.client_defaults),
            ("ip", &self.ip, self.ip_defaults),
        ];
        let given = parts.into_iter().filter(|(_, name, is_default)| name.is_some() || *is_default);
        given.map(|(kind, name, _)| (kind.to_owned(), name.clone())).collect()
    }

    /// Like `components`, but fails if no entity is given.
    fn required(&self, action: &str) -> CommandResult<Entity> {
        let parts = self.components();
        if parts.is_empty() {
            return Err(Failure::usage(format!(
                "cannot {action}: no entity is given; use --user, --client-id, --ip, --user-defaults, \
                 --client-defaults or --ip-defaults"
            )));
        }
        Ok(parts)
    }
}
