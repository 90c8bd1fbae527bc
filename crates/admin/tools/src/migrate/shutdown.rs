//! Waits for nodes that are still shutting down, because `kafka-server-stop.sh` only sends a signal.
//!
//! A node in a controlled shutdown cannot be told from one that keeps running. After the timeout, the step goes ahead,
//! and its own checks report the node.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ::zookeeper::{FenceError, check_fence};
use disk::RealDisk;
use log::dirs::identity::{self, IdentityError, LOCK};
use migrate::running::location::on_ensemble;
use migrate::{KafkaNode, LiveStage};
use rustix::process::{FlockType, Pid, fcntl_getlk};

use super::source::MetadataSource;
use super::{Arguments, ClusterArguments, Step};
use crate::failure::print_note;

const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Each check opens a session of its own.
const SESSION_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until the nodes that the step needs to be stopped have exited, and have left ZooKeeper if it needs that too.
pub fn wait(arguments: &Arguments) {
    let started = Instant::now();
    let poll = |event: &str, interval, is_pending: &dyn Fn() -> bool| {
        let remaining = || arguments.shutdown_timeout.saturating_sub(started.elapsed());
        if !remaining().is_zero() && is_pending() {
            print_note(format_args!("waiting up to {:.0} s for {event}", remaining().as_secs_f64()));
            while !remaining().is_zero() && is_pending() {
                std::thread::sleep(interval);
            }
        }
    };
    let holders: Vec<_> = locked_dirs(arguments).into_iter().map(|dir| (lock_holder(&dir), dir)).collect();
    for (pid, dir) in holders {
        // A combined Kafka node releases the lock before its controller has closed the metadata log.
        let is_running = || pid.is_some_and(is_alive) || is_locked(&dir);
        poll(&format!("the process that uses {} to exit", dir.display()), LOCK_POLL_INTERVAL, &is_running);
    }
    let cluster = match &arguments.step {
        None if !arguments.trial => &arguments.cluster,
        Some(Step::Import(it)) => &it.cluster,
        Some(Step::Fence(it)) if !it.undo => &it.cluster,
        _ => return,
    };
    poll("the brokers' ZooKeeper sessions to expire", SESSION_POLL_INTERVAL, &|| has_local_session(cluster));
}

/// Returns the directories that the step locks. The step itself reports a file that cannot be read.
fn locked_dirs(arguments: &Arguments) -> Vec<PathBuf> {
    let processes = |files: &[PathBuf]| migrate::live::processes(&RealDisk, files).unwrap_or_default();
    let matching = |files: &[PathBuf], matches: &dyn Fn(&KafkaNode) -> bool| -> Vec<KafkaNode> {
        processes(files).into_iter().filter(matches).collect()
    };
    let journal = |node: &KafkaNode| migrate::read_journal(&RealDisk, &node.file).ok().flatten();
    let is_switched = |node: &KafkaNode| journal(node).is_some_and(|it| it.live == Some(LiveStage::Switched));
    // The controller of a split node must stop with its broker, but has no journal before the switch.
    let migrating = |files: &[PathBuf]| -> Vec<KafkaNode> {
        files
            .chunks(1)
            .map(processes)
            .filter(|node| node.iter().any(|it| journal(it).is_some()))
            .flatten()
            .collect()
    };
    let nodes = match &arguments.step {
        None => processes(&arguments.cluster.nodes.configs),
        Some(Step::Import(it)) => processes(&it.cluster.nodes.configs),
        Some(Step::Adopt(it)) => processes(&it.nodes.configs),
        Some(Step::Join(it)) => matching(&it.live.nodes.configs, &|node| node.is_broker),
        Some(Step::Switch(it)) if !it.dry_run => {
            matching(&it.live.nodes.configs, &|node| !node.is_broker && !is_switched(node))
        }
        Some(Step::Leave(it)) => {
            let controllers = matching(&it.step.live.nodes.configs, &is_switched);
            if controllers.is_empty() { migrating(&it.step.live.nodes.configs) } else { controllers }
        }
        Some(Step::Rollback(it)) => migrating(&it.step.nodes.configs),
        Some(Step::EndTrial(it)) if !it.step.dry_run => {
            return migrate::trial_dirs(&it.step.nodes.configs).unwrap_or_default();
        }
        Some(_) => Vec::new(),
    };
    nodes.iter().flat_map(KafkaNode::all_dirs).collect()
}

fn is_locked(dir: &Path) -> bool {
    dir.join(LOCK).exists()
        && matches!(identity::lock(&RealDisk, &[dir.to_owned()]), Err(IdentityError::Locked(_)))
}

/// Returns the process that has locked `dir`, on Linux and unless it is in another container.
fn lock_holder(dir: &Path) -> Option<Pid> {
    let file = File::open(dir.join(LOCK)).ok().filter(|_| cfg!(target_os = "linux"))?;
    fcntl_getlk(file, &FlockType::WriteLock.into()).ok()??.pid
}

fn is_alive(pid: Pid) -> bool {
    fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero()))
        .is_ok_and(|it| !it.contains("(zombie)"))
}

/// Whether the session of a broker of this machine prevents the fence.
fn has_local_session(cluster: &ClusterArguments) -> bool {
    let Ok(MetadataSource::ZooKeeper(location)) = MetadataSource::detect(cluster) else { return false };
    let nodes = cluster.nodes.configs.iter().filter_map(|file| KafkaNode::read(&RealDisk, file).ok());
    let mut ids = nodes.filter_map(|node| migrate::stored_id(&RealDisk, &node));
    let is_registered = async {
        match check_fence(&location.connect, &location.options).await {
            Err(FenceError::Controller(controller)) => Ok(ids.any(|id| id.get() == controller)),
            Err(FenceError::BrokersRunning { brokers }) => {
                Ok(ids.any(|id| brokers.contains(&id.to_string())))
            }
            checked => checked.map(|()| false),
        }
    };
    location.files.is_none() && on_ensemble(is_registered).unwrap_or(false)
}
