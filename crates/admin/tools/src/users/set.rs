//! `kastle users set NAME`: sets a SCRAM password. It is read from stdin, so that it does not appear in the
//! process list.

use auth::sasl::{ITERATIONS_MAX, ITERATIONS_MIN, Scram};
use clap::Args;
use client::{ClusterClient, users};
use model::Mechanism;

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line};
use crate::secret_input;

#[derive(Args)]
pub struct Arguments {
    /// User name.
    name: String,
    /// Set the credential only for this mechanism: SCRAM-SHA-256 or SCRAM-SHA-512. Defaults to both.
    #[arg(long, value_name = "MECHANISM")]
    mechanism: Option<String>,
    /// Number of hash iterations, from 4096 to 16384.
    #[arg(long, value_name = "N", default_value_t = ITERATIONS_MIN)]
    iterations: i32,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let scrams = match arguments.mechanism.as_deref() {
        None => Scram::ALL.to_vec(),
        Some(name) => {
            let scram = Mechanism::from_name(&name.to_uppercase()).and_then(Scram::from_mechanism);
            vec![scram.ok_or_else(|| {
                Failure::usage(format!(
                    "cannot set the password: {name} is not a SCRAM mechanism; use SCRAM-SHA-256 or \
                     SCRAM-SHA-512"
                ))
            })?]
        }
    };
    if arguments.change.dry_run {
        return run_with_client(&arguments.target, |cluster| predict(cluster, arguments));
    }
    let password = secret_input::read(&format!("Password for {}:", arguments.name))?;
    run_with_client(&arguments.target, async |mut cluster| {
        users::set_password(&mut cluster, &arguments.name, &password, &scrams, arguments.iterations).await?;
        print_line(format_args!("set the password of {}", arguments.name))
    })
}

/// Prints what would be done. Does not read the password.
async fn predict(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let name = &arguments.name;
    if !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&arguments.iterations) {
        return Err(Failure::rejected(format!(
            "cannot set the password of {name}: --iterations must be from {ITERATIONS_MIN} to {ITERATIONS_MAX}"
        )));
    }
    let exists = users::find(&mut cluster, name).await?.is_some();
    let action = if exists { "change the password of" } else { "create user" };
    arguments.change.print_result(&format!("would {action} {name}"), None)
}
