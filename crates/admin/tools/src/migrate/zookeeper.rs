//! The ZooKeeper-specific parts of a migration.

use ::zookeeper::{FenceOutcome, ZnodeTree, check_fence, fence, unfence};
use migrate::running::location::{ZooKeeperLocation, on_ensemble};
use migrate::{ZooKeeperSource, is_port_free};
use net::{Clock, SystemClock};
use serde_json::json;

use super::FenceArguments;
use super::source::MetadataSource;
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::output;

/// Returns the input of an import: the znodes, with the time and the machine on which they were read.
pub fn source<'a>(
    tree: &'a ZnodeTree,
    location: &'a ZooKeeperLocation,
    hostname: &'a str,
) -> ZooKeeperSource<'a> {
    ZooKeeperSource {
        tree,
        connect: &location.connect,
        hostname,
        now: SystemClock::new().wall(),
        is_port_free,
    }
}

/// Fails if the fence would be refused after the nodes are converted.
pub fn check_before_migration(location: &ZooKeeperLocation) -> CommandResult {
    if location.files.is_some() {
        return Ok(());
    }
    on_ensemble(check_fence(&location.connect, &location.options))
        .map_err(|error| Failure::from(error).with_hint("Nothing was changed."))
}

/// Prevents Kafka's brokers from electing a controller, so that one started by mistake cannot serve clients.
pub fn fence_after_migration(location: &ZooKeeperLocation) -> CommandResult {
    if location.files.is_some() {
        print_note(
            "ZooKeeper was read from files and is not fenced: when it runs again, run `kastle migrate \
             fence`, or do not start any Kafka broker",
        );
        return Ok(());
    }
    if on_ensemble(fence(&location.connect, &location.options))? == FenceOutcome::Changed {
        print_note(
            "ZooKeeper: fenced, so Kafka's brokers cannot elect a controller; `kastle migrate rollback` \
             removes the fence",
        );
    }
    Ok(())
}

/// Runs `kastle migrate fence`.
pub fn set_fence(arguments: &FenceArguments) -> CommandResult {
    let MetadataSource::ZooKeeper(location) = MetadataSource::detect(&arguments.cluster)? else {
        return Err(Failure::usage(
            "cannot fence: the cluster runs in KRaft mode, where Kafka and Kastle lock the same directories",
        ));
    };
    if location.files.is_some() {
        return Err(Failure::usage("cannot fence: --zookeeper is a path; specify a running server"));
    }
    let (connect, options) = (&location.connect, &location.options);
    let is_changed = if arguments.dry_run {
        if arguments.undo {
            location.read()?;
        } else {
            on_ensemble(check_fence(connect, options))?;
        }
        false
    } else if arguments.undo {
        on_ensemble(unfence(connect, options))? == FenceOutcome::Changed
    } else {
        on_ensemble(fence(connect, options))? == FenceOutcome::Changed
    };
    if arguments.cluster.nodes.json {
        return output::json(&json!({
            "zookeeper": connect, "undo": arguments.undo, "dry_run": arguments.dry_run, "is_changed": is_changed,
        }));
    }
    print_line(match (arguments.dry_run, arguments.undo) {
        (true, false) => "Would fence Kafka's brokers. Nothing was changed.",
        (true, true) => "Would remove the fence. Nothing was changed.",
        (false, false) => {
            "Fenced: Kafka's brokers cannot elect a controller. Use --undo to remove the fence."
        }
        (false, true) => "The fence is removed: Kafka's brokers can elect a controller again.",
    })
}
