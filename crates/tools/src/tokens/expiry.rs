//! `kastle tokens renew ID` and `kastle tokens expire ID`: change a token's expiry time.

use clap::Args;
use record_formats::time;
use wire::messages::{ExpireDelegationTokenRequest, RenewDelegationTokenRequest};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, print_line};
use crate::legacy::check;
use crate::tokens::create::parse_duration;
use client::Destination;

#[derive(Args)]
pub struct Arguments {
    /// Token id.
    #[arg(allow_hyphen_values = true)]
    token: String,
    /// Time from now until the token expires, such as 12h or 7d. By default, `renew` uses the cluster's
    /// delegation.token.expiry.time.ms and `expire` takes effect immediately.
    #[arg(long, value_name = "DURATION")]
    after: Option<String>,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn renew(arguments: &Arguments) -> CommandResult {
    let period = parse_duration("renew the token", arguments.after.as_deref())?.unwrap_or(-1);
    run_with_client(&arguments.target, async |mut cluster| {
        let hmac = super::find_hmac(&mut cluster, &arguments.token).await?;
        if arguments.change.dry_run {
            return arguments.change.print_result(&format!("would renew {}", arguments.token), None);
        }
        let request = RenewDelegationTokenRequest::default().with_hmac(hmac).with_renew_period_ms(period);
        let renewed = cluster.call(Destination::Any, request).await?;
        check("renew the token", renewed.error_code, None)?;
        print_line(format_args!("{} expires at {}", arguments.token, time::text(renewed.expiry_timestamp_ms)))
    })
}

pub fn expire(arguments: &Arguments) -> CommandResult {
    let period = parse_duration("expire the token", arguments.after.as_deref())?.unwrap_or(-1);
    run_with_client(&arguments.target, async |mut cluster| {
        let hmac = super::find_hmac(&mut cluster, &arguments.token).await?;
        if arguments.change.dry_run {
            return arguments.change.print_result(&format!("would expire {}", arguments.token), None);
        }
        arguments
            .change
            .confirm(&format!("Expire token {}, and disconnect its clients?", arguments.token))?;
        let request =
            ExpireDelegationTokenRequest::default().with_hmac(hmac).with_expiry_time_period_ms(period);
        let expired = cluster.call(Destination::Any, request).await?;
        check("expire the token", expired.error_code, None)?;
        match period {
            ..0 => print_line(format_args!("{} has expired", arguments.token)),
            _ => print_line(format_args!(
                "{} expires at {}",
                arguments.token,
                time::text(expired.expiry_timestamp_ms)
            )),
        }
    })
}
