//! `kastle consume TOPIC...`: prints records from a chosen position, alone or as a member of a group.
//!
//! Without a group, the command changes nothing in the cluster. Records of one partition are printed in order;
//! partitions are interleaved as their responses arrive. Only records go to stdout.

mod consumer;
mod decoders;
mod printer;
mod share;

use std::io::{self, IsTerminal};
use std::ops::Range;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use client::ClusterClient;
use client::consumer::{Consumer, ConsumerOptions, Routes, ShareConsumer, Start, Subscription};
use client::fetch::CorruptBatch;
use client::groups::{committed, description};
use model::ErrorCode;
use node_setup::format::random_id;
use record_formats::output::RecordFormat;
use record_formats::time;
use regex::Regex;

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::consume::decoders::{DecodeArguments, Decoders};
use crate::consume::printer::Printer;
use crate::failure::{CommandResult, Failure, print_note};
use crate::registry_client::RegistryClient;
use crate::topics::filter::parse_pattern;
use crate::{output, units};

/// The numbers that are more likely an age or an offset than milliseconds since 1970.
const FIRST_DAY: Range<i64> = 1..86_400_000;

#[derive(Args)]
pub struct Arguments {
    /// Topics to consume.
    #[arg(value_name = "TOPIC", value_delimiter = ',', required_unless_present = "pattern")]
    topics: Vec<String>,
    /// Consume the topics whose whole name matches this regular expression, including those created later.
    #[arg(long, aliases = ["include", "regex"], value_name = "REGEX", value_parser = parse_pattern)]
    pattern: Option<Regex>,
    /// Join this consumer group, continue at its offsets, and commit what was printed. With --dry-run, read from its
    /// offsets without joining or committing.
    #[arg(long, short, conflicts_with = "partition", value_parser = NonEmptyStringValueParser::new())]
    group: Option<String>,
    /// Join this share group, and acknowledge what was printed. The group's configs determine its start and its
    /// isolation level.
    #[arg(
        long,
        value_name = "GROUP",
        conflicts_with_all = ["group", "from", "until", "partition", "read_committed", "isolation_level"],
        value_parser = NonEmptyStringValueParser::new()
    )]
    share_group: Option<String>,
    /// Reject the printed records of a share group instead of accepting them.
    #[arg(long, requires = "share_group", conflicts_with = "release")]
    reject: bool,
    /// Release the printed records of a share group for another delivery.
    #[arg(long, requires = "share_group")]
    release: bool,
    /// Start at the earliest offset. By default, only new records are consumed.
    #[arg(long, group = "from")]
    from_beginning: bool,
    /// Start at this offset in each partition. A negative value counts back from the end.
    #[arg(long, group = "from", allow_hyphen_values = true, value_parser = parse_offset)]
    offset: Option<Start>,
    /// Start at the first record at or after this time, and print all that follow it.
    #[arg(long, group = "from", value_name = "TIME", value_parser = parse_time)]
    timestamp: Option<i64>,
    /// Print only records at or after this time: 2026-01-31T08:30:00Z, milliseconds since the Unix epoch, or an age
    /// such as 15m.
    #[arg(long, group = "from", value_name = "TIME", allow_hyphen_values = true, value_parser = parse_time)]
    since: Option<i64>,
    /// Print only records before this time, and then exit. Starts at the earliest offset by default.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_time)]
    until: Option<i64>,
    /// Consume only this partition. Can be repeated.
    #[arg(long, short, value_delimiter = ',')]
    partition: Vec<i32>,
    /// Exit after this many records.
    #[arg(long, short = 'n', alias = "max-messages", value_name = "MAX")]
    max: Option<u64>,
    /// Exit at the current end of the partitions.
    #[arg(long, short = 'e')]
    exit_at_end: bool,
    /// Exit once no record has arrived for this long.
    #[arg(long, alias = "timeout-ms", value_name = "DURATION", value_parser = units::parse_duration)]
    timeout: Option<Duration>,
    /// Skip aborted transactions and stop at the last stable offset (isolation.level=read_committed).
    #[arg(long)]
    read_committed: bool,
    /// Kafka's spelling of --read-committed.
    #[arg(long, hide = true, value_enum, conflicts_with = "read_committed")]
    isolation_level: Option<IsolationLevel>,
    /// Output format: text, json, hex, base64, or a pattern with %k key, %v value, %h headers, %o offset, %p partition,
    /// %T timestamp, %t topic, %% percent sign, and the escapes \n, \t and \0. %k, %v and %h can be followed by {hex}
    /// or {base64}.
    #[arg(long, short, default_value = "%v\\n")]
    format: String,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
    #[command(flatten)]
    decode: DecodeArguments,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
enum IsolationLevel {
    ReadCommitted,
    ReadUncommitted,
}

impl Arguments {
    fn is_read_committed(&self) -> bool {
        self.read_committed || self.isolation_level == Some(IsolationLevel::ReadCommitted)
    }

    /// Returns the start that an argument names.
    fn explicit_start(&self) -> Option<Start> {
        let by_time = self.since.or(self.timestamp).map(Start::Time);
        self.from_beginning.then_some(Start::Beginning).or(self.offset).or(by_time)
    }

    fn start(&self) -> Start {
        self.explicit_start().unwrap_or(if self.until.is_some() { Start::Beginning } else { Start::End })
    }
}

impl From<CorruptBatch> for Failure {
    fn from(error: CorruptBatch) -> Self {
        Self::rejected(format!("{error}; inspect the segment with `kastle log dump`"))
    }
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let format = RecordFormat::parse(&arguments.format, arguments.target.json)
        .map_err(|error| Failure::usage(format!("invalid --format {}: {error}", arguments.format)))?;
    let is_in_group = arguments.group.is_some() || arguments.share_group.is_some();
    let format = format.for_terminal(io::stdout().is_terminal());
    let start = arguments.since.or(arguments.timestamp);
    if let Some((start, until)) = start.zip(arguments.until).filter(|(start, until)| start >= until) {
        let (start, until) = (time::text(start), time::text(until));
        return Err(Failure::usage(format!("invalid --until {until}: it is not after the start, {start}")));
    }
    for number in start.into_iter().chain(arguments.until).filter(|number| FIRST_DAY.contains(number)) {
        print_note(format_args!("{number} is {}: a number is milliseconds since 1970", time::text(number)));
    }
    run_with_client(&arguments.target, |cluster| {
        let decoders = Decoders::new(RegistryClient::new(cluster.fork()), &arguments.decode);
        consume(cluster, arguments, Printer::new(format, decoders, arguments.max, is_in_group))
    })
}

/// Parses the value of `--offset`.
fn parse_offset(text: &str) -> Result<Start, String> {
    match (text.parse::<i64>(), text) {
        (Ok(offset @ 0..), _) => Ok(Start::Offset(offset)),
        (Ok(offset), _) => Ok(Start::BeforeEnd(offset.unsigned_abs())),
        (_, "earliest" | "beginning") => Ok(Start::Beginning),
        (_, "latest" | "end") => Ok(Start::End),
        _ => Err("expected a number, earliest or latest".to_owned()),
    }
}

/// Parses a point in time into milliseconds since 1970.
fn parse_time(text: &str) -> Result<i64, String> {
    units::time_or_age(text, time::timestamp)
}

async fn consume(mut cluster: ClusterClient, arguments: &Arguments, printer: Printer) -> CommandResult {
    let subscription = Subscription {
        topics: arguments.topics.clone(),
        pattern: arguments.pattern.clone(),
        partitions: arguments.partition.clone(),
    };
    let routes = subscription.resolve(&mut cluster).await?;
    if routes.is_empty() {
        let cause = "no topic matches --pattern, which must match the whole name";
        if arguments.exit_at_end || arguments.until.is_some() {
            return Err(Failure::rejected(format!("cannot consume: {cause}; see `kastle topics list`")));
        }
        print_note(format_args!("{cause}; waiting for one"));
    }
    if let Some(group) = &arguments.share_group {
        check_group(&mut cluster, arguments, group).await?;
        if arguments.change.dry_run {
            print_note("a share group cannot be read without acquiring its records; see `kastle groups lag`");
        } else {
            let member_id = random_id().to_string();
            let consumer = ShareConsumer::new(cluster, (subscription, routes), group, &member_id, print_note);
            share::run(consumer, arguments, printer).await?;
        }
    } else {
        if let Some(group) = &arguments.group {
            check_group(&mut cluster, arguments, group).await?;
        }
        explain_start(&mut cluster, arguments, &routes).await?;
        let options = ConsumerOptions {
            group: arguments.group.clone(),
            joins_group: !arguments.change.dry_run,
            start: arguments.start(),
            is_read_committed: arguments.is_read_committed(),
            needs_valid_offset: !arguments.exit_at_end && arguments.group.is_none(),
            notify: print_note,
        };
        let started = Consumer::start(cluster, (subscription, routes), options).await;
        let consumer = started.map_err(|error| match error.code() {
            Some(ErrorCode::OffsetOutOfRange) => {
                Failure::rejected(format!("{error}; see `kastle topics offsets`"))
            }
            _ => error.into(),
        })?;
        consumer::run(consumer, arguments, printer).await?;
    }
    arguments.change.note_dry_run();
    Ok(())
}

/// Says that the group is new, checks its type, and asks before records are taken away from its members.
async fn check_group(cluster: &mut ClusterClient, arguments: &Arguments, group: &str) -> CommandResult {
    let is_share = arguments.share_group.is_some();
    let Some(found) = description::find(cluster, group).await? else {
        let verb = arguments.change.verb("creating it", "it would be created");
        print_note(format_args!(
            "{}group {group} does not exist; {verb}",
            if is_share { "share " } else { "" }
        ));
        return Ok(());
    };
    let advice = match found.kind {
        "share" if !is_share => "use --share-group",
        "streams" if is_share || !arguments.change.dry_run => {
            "use --group with --dry-run to read from its offsets"
        }
        "classic" | "consumer" if is_share => "use --group",
        _ if found.members.is_empty() || arguments.change.dry_run => return Ok(()),
        _ => {
            let others = output::count(found.members.len(), "other member");
            print_note(format_args!(
                "group {group} has {others}; they will not get the records printed here"
            ));
            return arguments.change.confirm(&format!("Join {group}?"));
        }
    };
    Err(Failure::rejected(format!("cannot join {group}: it is a {} group; {advice}", found.kind)))
}

/// Says so if the command will not start where the user probably expects.
async fn explain_start(cluster: &mut ClusterClient, arguments: &Arguments, routes: &Routes) -> CommandResult {
    let mut resumed = 0;
    if let Some(group) = &arguments.group {
        resumed = committed::fetch(cluster, group).await?.keys().filter(|id| routes.contains_key(id)).count();
        if resumed > 0 && arguments.explicit_start().is_some() {
            print_note(format_args!(
                "{resumed} of {} partitions continue at the offsets of group {group}; to start elsewhere, use `kastle \
                 groups reset-offsets`",
                routes.len()
            ));
        }
    }
    let is_default = arguments.explicit_start().is_none() && arguments.until.is_none();
    if is_default
        && resumed == 0
        && !routes.is_empty()
        && (arguments.exit_at_end || arguments.group.is_some())
    {
        print_note(
            "starting at the end, so only new records are printed; --from-beginning also prints the existing ones",
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::parse_time;

    #[test]
    fn a_time_is_a_date_a_number_of_milliseconds_or_an_age() {
        for text in ["1970-01-01T00:00:05Z", "1970-01-01 01:00:05+01:00", "5000"] {
            assert_eq!(parse_time(text), Ok(5_000), "{text}");
        }
        for text in ["2h", "-2h", "2h ago"] {
            let times = ["now", text, "now"].map(|text| parse_time(text).expect(text));
            assert!((times[0]..=times[2]).contains(&(times[1] + 7_200_000)), "{text}");
        }
        assert!(["", "-5", "1.0", "yesterday", "2026-13-01"].iter().all(|text| parse_time(text).is_err()));
    }
}
