//! Performs a migration: of the whole cluster at once, of a trial copy, or machine by machine.

use std::path::PathBuf;

use disk::RealDisk;
use migrate::ownership;
use migrate::running::location::ZooKeeperLocation;
use migrate::{ClusterImport, DeadBrokers, OfflineMigration, OfflineMigrationError};
use node_setup::config_file::host_name;
use node_setup::format::random_id;
use serde_json::json;

use super::source::MetadataSource;
use super::{
    AdoptArguments, Arguments, ClusterArguments, ImportArguments, effective, migration_error, report, review,
    zookeeper,
};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::output;

/// Prepares the migration of a stopped cluster whose nodes are all on this machine.
fn prepare(
    source: &MetadataSource,
    files: &[PathBuf],
    dead: &DeadBrokers,
) -> CommandResult<OfflineMigration> {
    let mut migration = match source {
        MetadataSource::ZooKeeper(location) => prepare_zookeeper(location, files, dead)?,
        MetadataSource::Kraft if dead.ids.is_empty() => {
            OfflineMigration::prepare_kraft(&RealDisk, files, &mut random_id).map_err(migration_error)?
        }
        MetadataSource::Kraft => {
            let imports = vec![import_kraft(files, dead)?];
            OfflineMigration::prepare_from_imports(&RealDisk, imports, files, &mut random_id)
                .map_err(migration_error)?
        }
    };
    review::stopped(&mut migration, Some(dead))?;
    Ok(migration)
}

fn prepare_zookeeper(
    location: &ZooKeeperLocation,
    files: &[PathBuf],
    dead: &DeadBrokers,
) -> CommandResult<OfflineMigration> {
    let locked = migrate::read_nodes(&RealDisk, files, &mut random_id).map_err(migration_error)?;
    let tree = location.read()?;
    let mut migration =
        OfflineMigration::prepare_zookeeper(locked, &zookeeper::source(&tree, location, &host_name()))
            .map_err(migration_error)?;
    if location.files.is_some() {
        // Only files need this check. On a live server, remaining sessions belong to killed brokers, because
        // this process holds their directory locks.
        migration.findings.splice(0..0, migrate::still_running(&tree));
    }
    review::dead_sessions(&mut migration.findings, &tree, location, dead);
    Ok(migration)
}

/// Imports the metadata for nodes on other machines, of which only the properties files are available.
fn import_zookeeper(
    location: &ZooKeeperLocation,
    files: &[PathBuf],
    dead: &DeadBrokers,
) -> CommandResult<ClusterImport> {
    let tree = location.read()?;
    let survey =
        migrate::import_zookeeper(&RealDisk, &zookeeper::source(&tree, location, &host_name()), files);
    let mut survey = survey.map_err(migration_error)?;
    review::dead_sessions(&mut survey.findings, &tree, location, dead);
    review::zookeeper_survey(&mut survey, dead)?;
    report::print_and_check(&survey.findings)?;
    effective::add_to_import(&mut survey.import, &survey.nodes);
    Ok(survey.import)
}

fn import_kraft(files: &[PathBuf], dead: &DeadBrokers) -> CommandResult<ClusterImport> {
    let mut import = migrate::import_kraft(&RealDisk, files, &mut random_id).map_err(migration_error)?;
    dead.excuse_controllers(&mut import);
    Ok(import)
}

/// Like `prepare`, but detects the source first.
pub fn prepare_stopped(cluster: &ClusterArguments) -> CommandResult<OfflineMigration> {
    prepare(&MetadataSource::detect(cluster)?, &cluster.nodes.configs, &review::dead_brokers(cluster))
}

/// Runs `kastle migrate` without a subcommand.
pub fn run(arguments: &Arguments) -> CommandResult {
    let nodes = &arguments.cluster.nodes;
    let source = MetadataSource::detect(&arguments.cluster)?;
    // Fence ZooKeeper last, while the directories are still locked, so that a fenced cluster always has the
    // journals that a rollback needs.
    let fence = || match &source {
        MetadataSource::ZooKeeper(location) => zookeeper::fence_after_migration(location),
        MetadataSource::Kraft => Ok(()),
    };
    let migration = prepare(&source, &nodes.configs, &review::dead_brokers(&arguments.cluster))?;
    if let MetadataSource::ZooKeeper(location) = &source
        && report::check_findings(&migration.findings).is_ok()
    {
        zookeeper::check_before_migration(location)?;
    }
    execute(&migration, arguments.yes && !arguments.dry_run, nodes.json, fence)
}

/// Migrates a copy of the cluster. ZooKeeper is only read.
pub fn run_trial(cluster: &ClusterArguments) -> CommandResult {
    let source = MetadataSource::detect(cluster)?;
    let (files, json) = (&cluster.nodes.configs, &cluster.nodes.json);
    let configs = migrate::prepare_trial(files, &mut |step| print_note(step)).map_err(migration_error)?;
    ownership::restore_for_trial(files, &configs)?;
    let migration = prepare(&source, &configs, &review::dead_brokers(cluster))?;
    report::print_and_check(&migration.findings)?;
    migration.execute(&RealDisk, &mut |step| print_note(step)).map_err(migration_error)?;
    ownership::restore_after_migration(&migration)?;
    if *json {
        return output::json(&report::MigrationReport::from(&migration).to_json());
    }
    print_line(
        "The trial is ready. It uses Kafka's ports, so Kafka must not run at the same time. Start the nodes:",
    )?;
    report::print_start_commands(&migration)?;
    print_line("To end the trial, stop them and run `kastle migrate end-trial` with the same --config.")
}

pub fn import(arguments: &ImportArguments) -> CommandResult {
    let ImportArguments { cluster, to, .. } = arguments;
    let (files, dead) = (&cluster.nodes.configs, review::dead_brokers(cluster));
    let import = match MetadataSource::detect(cluster)? {
        MetadataSource::ZooKeeper(location) => import_zookeeper(&location, files, &dead)?,
        MetadataSource::Kraft => import_kraft(files, &dead)?,
    };
    if !arguments.dry_run {
        import.write(&RealDisk, to).map_err(migration_error)?;
        print_note(format_args!("{} contains user credentials: protect it", to.display()));
    }
    if cluster.nodes.json {
        return output::json(&json!({
            "file": to.display().to_string(),
            "is_written": !arguments.dry_run,
            "cluster": import.cluster.as_str(),
            "topics": import.image.topic_count(),
            "partitions": import.image.partition_count(),
        }));
    }
    if arguments.dry_run {
        return print_line(format_args!("Would write {}.", to.display()));
    }
    print_line(format_args!(
        "Wrote {}. Copy it to each machine and run: kastle migrate adopt --from FILE --config FILE --yes",
        to.display()
    ))
}

pub fn adopt(arguments: &AdoptArguments) -> CommandResult {
    let imports =
        arguments.from.iter().map(|file| ClusterImport::read(&RealDisk, file)).collect::<Result<_, _>>();
    let nodes = &arguments.nodes;
    let migration = OfflineMigration::prepare_from_imports(
        &RealDisk,
        imports.map_err(migration_error)?,
        &nodes.configs,
        &mut random_id,
    );
    let mut migration = migration.map_err(migration_error)?;
    review::stopped(&mut migration, None)?;
    execute(&migration, arguments.yes && !arguments.dry_run, nodes.json, || Ok(()))
}

/// Migrates the nodes, and calls `fence` before their directories are unlocked.
fn execute(
    migration: &OfflineMigration,
    yes: bool,
    json: bool,
    fence: impl FnOnce() -> CommandResult,
) -> CommandResult {
    let view = report::MigrationReport::from(migration);
    if !yes {
        view.preflight(json)?;
        print_note("Nothing was changed. To migrate the nodes, run the command again with --yes.");
        return Ok(());
    }
    report::print_findings(&migration.findings);
    migration.execute(&RealDisk, &mut |step| print_note(step)).map_err(|failure| interrupted(&failure))?;
    ownership::restore_after_migration(migration)?;
    fence()?;
    if json {
        return output::json(&view.to_json());
    }
    print_line("Migration complete. Start the nodes:")?;
    report::print_start_commands(migration)?;
    print_line("To return to Kafka, stop them and run `kastle migrate rollback` with the same --config.")
}

/// Returns the failure for an interrupted migration, which can be resumed or rolled back without data loss.
fn interrupted(failure: &OfflineMigrationError) -> Failure {
    match failure {
        OfflineMigrationError::Blocked(_) => migration_error(failure),
        _ => Failure::rejected(format!(
            "cannot migrate the cluster: {failure}; do not start any node yet. Fix the cause and run the \
             command again, or run `kastle migrate rollback`; `kastle migrate status` shows each node's \
             state"
        )),
    }
}
