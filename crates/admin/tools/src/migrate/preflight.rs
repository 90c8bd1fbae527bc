//! The steps of a migration that change nothing in the cluster: `preflight` and `plan`.

use disk::RealDisk;
use migrate::{ClusterImport, KafkaNode, running_brokers};
use node_setup::config_file::host_name;

use super::report::MigrationReport;
use super::source::MetadataSource;
use super::{ClusterArguments, PreflightArguments, effective, execute, migration_error, review, zookeeper};
use crate::failure::{CommandResult, print_note};

/// Runs `kastle migrate preflight` if its arguments are given, and otherwise `kastle migrate plan`.
///
/// Only `preflight` fails if a finding blocks the migration. The logs are read only if all nodes are stopped and
/// on this machine.
pub fn inspect(cluster: &ClusterArguments, preflight: Option<&PreflightArguments>) -> CommandResult {
    let (files, json) = (&cluster.nodes.configs, cluster.nodes.json);
    let show =
        |view: MigrationReport<'_>| if preflight.is_some() { view.preflight(json) } else { view.plan(json) };
    let nodes = files.iter().map(|file| KafkaNode::read(&RealDisk, file).map_err(migration_error));
    let nodes = nodes.collect::<CommandResult<Vec<_>>>()?;
    let is_local = |node: &KafkaNode| {
        migrate::stored_id(&RealDisk, node).is_some_and(|stored| node.id.is_none_or(|id| id == stored))
    };
    // If no directory is found at all, the full check reports what is wrong with them.
    let is_spread = nodes.iter().any(is_local) && !nodes.iter().all(is_local);
    let mut is_running = nodes.iter().any(|node| migrate::is_running(&RealDisk, node));
    let dead = review::dead_brokers(cluster);
    let record = |nodes: &[_], import: Option<&ClusterImport>, may_run| {
        preflight.map_or(Ok(Vec::new()), |arguments| effective::record(nodes, import, may_run, arguments))
    };
    let prepare_stopped = || {
        let local =
            nodes.iter().filter_map(|node| Some((migrate::stored_id(&RealDisk, node)?, node.clone())));
        let findings = record(&local.collect::<Vec<_>>(), None, false)?;
        let mut migration = execute::prepare_stopped(cluster)?;
        migration.findings.splice(0..0, findings);
        CommandResult::Ok(migration)
    };
    match MetadataSource::detect(cluster)? {
        MetadataSource::ZooKeeper(location) => {
            let tree = location.read()?;
            is_running |= running_brokers(&tree).any(|id| dead.ids.iter().all(|dead| dead.to_string() != id));
            if !is_running && !is_spread {
                return show(MigrationReport::from(&prepare_stopped()?));
            }
            let hostname = host_name();
            let source = zookeeper::source(&tree, &location, &hostname);
            let mut survey = migrate::survey_zookeeper(&RealDisk, &source, files).map_err(migration_error)?;
            review::dead_sessions(&mut survey.findings, &tree, &location, &dead);
            survey.findings.extend(record(&survey.nodes, Some(&survey.import), is_running)?);
            review::zookeeper_survey(&mut survey, &dead)?;
            show(MigrationReport::from(&survey))?;
        }
        MetadataSource::Kraft if is_running || is_spread => {
            let mut survey = migrate::survey_kraft(&RealDisk, files).map_err(migration_error)?;
            survey.findings.extend(record(&survey.nodes, survey.import.as_ref(), is_running)?);
            review::kraft_survey(&mut survey, &dead);
            show(MigrationReport::from(&survey))?;
        }
        MetadataSource::Kraft => return show(MigrationReport::from(&prepare_stopped()?)),
    }
    print_note(match is_running {
        true => "Brokers are running, so their logs were not checked. Run this again after stopping them.",
        false => {
            "Some nodes are on other machines, so no log was checked. `kastle migrate adopt` checks them."
        }
    });
    Ok(())
}
