//! Observes this broker's progress for [`apply_plan::health`], and reports the result to the node and the controller.
//!
//! The monitor takes no partition lock and never waits for a disk. A hung directory occupies one thread, that of its probe.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use apply_plan::fencing::SelfFencing;
use apply_plan::health::{
    BLOCKED_MIN, ClientDisconnects, Degradation, DegradedCause, ProgressHistory, Waits,
};
use apply_plan::slow_disk::{DiskSpeed, LatencyHistory, PeerDisks};
use model::{MetadataStatus, Offset, is_planted};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use wire::broker_health::HealthReport;

use crate::DataPlane;
use crate::partitions::plane::PlaneState;

/// The interval of the checks. A directory is probed at every second one.
const INTERVAL: Duration = Duration::from_secs(1);
/// The checks that the only broker skips after a prompt probe. No failover waits for it, and it may run on a laptop.
const SINGLE_BROKER_PAUSE_CHECKS: u32 = 8;

struct HealthMonitor {
    plane: Arc<PlaneState>,
    /// The log directories, and then a separate metadata directory.
    probes: Vec<DirProbe>,
    history: ProgressHistory,
    /// One for each log directory.
    latencies: Vec<LatencyHistory>,
    fencing: SelfFencing,
    disconnects: ClientDisconnects,
    /// The end of the published metadata at the last check.
    published: Offset,
}

struct DirProbe {
    dir: PathBuf,
    running: Option<JoinHandle<()>>,
    /// The remaining checks for which the next probe may be postponed.
    pause_checks: u32,
}

impl DataPlane {
    /// Returns the reason why this broker is degraded, if it is.
    pub fn degraded_reason(&self) -> Option<String> {
        self.plane.options.broker.degraded_reason()
    }

    /// Whether the degradation should keep clients away. Load that slows most brokers should not.
    pub fn fails_readiness(&self) -> bool {
        let options = &self.plane.options;
        let may_be_common = options.broker.controller_ignores_health()
            || options.published.get().image.are_most_brokers_degraded();
        let is_single = !has_other_brokers(&self.plane);
        self.plane.health.is_degraded(|it| it.is_hung || !may_be_common || (is_single && it.cause.is_stall()))
    }

    /// Whether the health monitor itself is blocked, so that it cannot report a stall.
    pub fn is_monitor_stalled(&self) -> bool {
        self.plane.health.since_last_check() > 3 * INTERVAL
    }

    /// Whether a disk hangs, so that a report must not wait for files or partitions.
    pub fn has_hung_dir(&self) -> bool {
        self.plane.health.has_hung_dir()
    }

    /// Whether other brokers seem to have taken over, and this one cannot learn of it.
    pub fn is_replaced(&self) -> bool {
        self.plane.health.is_replaced()
    }

    /// Whether the published metadata has stopped advancing.
    pub fn is_image_stalled(&self) -> bool {
        self.plane.health.is_degraded(|it| it.is_image_stalled)
    }

    /// Returns the status of this broker's metadata.
    pub fn metadata_status(&self) -> MetadataStatus {
        self.plane.metadata_status(None)
    }
}

/// Runs until the node stops.
pub async fn run(plane: Arc<PlaneState>) {
    let mut monitor = HealthMonitor::new(plane.clone());
    while plane.stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_some() {
        let waits = monitor.observe();
        let degradation = monitor.history.check(&waits);
        if !is_planted!(HungBrokerLeads) {
            monitor.publish(degradation, &waits.speeds);
        }
    }
}

impl HealthMonitor {
    fn new(plane: Arc<PlaneState>) -> Self {
        let mut dirs: Vec<PathBuf> = plane.dirs.all.iter().map(|(dir, _)| dir.clone()).collect();
        let metadata_dir = &plane.options.config.metadata_log_dir;
        let shared = dirs.iter().position(|dir| dir == metadata_dir);
        let history = ProgressHistory::new(dirs.len(), shared.unwrap_or(dirs.len()));
        if shared.is_none() {
            dirs.push(metadata_dir.clone());
        }
        let probes = dirs.into_iter().map(|dir| DirProbe { dir, running: None, pause_checks: 0 }).collect();
        Self {
            latencies: vec![LatencyHistory::default(); plane.dirs.all.len()],
            plane,
            probes,
            history,
            fencing: SelfFencing::default(),
            disconnects: ClientDisconnects::default(),
            published: Offset::ZERO,
        }
    }

    fn observe(&mut self) -> Waits {
        let speeds = self.check_speeds();
        let plane = &self.plane;
        let published = plane.options.published.get().end_offset;
        let has_fetched = std::mem::replace(&mut self.published, published) != published;
        let is_behind = plane.options.broker.committed_metadata().is_some_and(|end| end > published);
        let has_applied = plane.health.applier.take();
        // Before its first catch-up the broker is fenced, and may be loading a large snapshot.
        let (has_caught_up, has_work) = {
            let progress = plane.progress.borrow();
            (progress.has_caught_up, progress.applied.end_offset < published || !progress.creating.is_empty())
        };
        let (stall, has_peers) = (plane.options.threads.stall(), has_other_brokers(plane));
        let may_pause = !has_peers && stall.is_zero();
        let probes = self.probes.iter_mut().enumerate();
        Waits {
            dirs: probes
                .map(|(dir, probe)| !plane.dirs.failed.contains(dir) && probe.advance(plane, dir, may_pause))
                .collect(),
            speeds,
            fetch: has_caught_up && is_behind && !has_fetched,
            applier: has_caught_up && has_work && !has_applied,
            threads: has_peers && stall >= BLOCKED_MIN,
            followers: !plane.health.followers.take() && has_peers,
        }
    }

    /// Compares each log directory with the other brokers, and reports the highest latency for their comparisons.
    fn check_speeds(&mut self) -> Vec<DiskSpeed> {
        let (plane, broker) = (&self.plane, &self.plane.options.broker);
        let peers = PeerDisks {
            latency: broker.peer_write_latency(),
            are_most_degraded: plane.options.published.get().image.are_most_brokers_degraded(),
        };
        let mut speeds = Vec::with_capacity(self.latencies.len());
        for (dir, history) in self.latencies.iter_mut().enumerate() {
            let speed = history.check(plane.health.take_slowest_write(dir), peers);
            let is_ignored = plane.dirs.failed.contains(dir) || is_planted!(SlowDiskLeads);
            speeds.push(if is_ignored { DiskSpeed::Normal } else { speed });
        }
        broker.report_write_latency(
            self.latencies.iter().map(LatencyHistory::latency).max().unwrap_or_default(),
        );
        speeds
    }

    fn publish(&mut self, degradation: Option<Degradation>, speeds: &[DiskSpeed]) {
        let (plane, node) = (&self.plane, self.plane.options.node);
        let report = degradation.as_ref().map(|it| self.report(it, speeds)).unwrap_or_default();
        if plane.options.broker.degraded_reason().unwrap_or_default() != report.reason {
            if degradation.is_some() {
                tracing::warn!(%node, "this broker is degraded: {}; run `kastle doctor`", report.reason);
            } else {
                tracing::info!(%node, "this broker is no longer degraded");
            }
        }
        // Fencing affects every replica, so it is only for a broker that is stalled as a whole.
        let accepts_fencing = match &degradation {
            Some(it) if (it.is_blocked || it.is_hung) && it.dirs.len() == plane.dirs.all.len() => {
                self.fencing.check(&plane.options.published.get().image, node, it.is_blocked)
            }
            _ => {
                self.fencing = SelfFencing::default();
                false
            }
        };
        let must_disconnect = self.disconnects.check(degradation.as_ref());
        plane.health.publish(degradation);
        plane.options.broker.report_health(report, accepts_fencing);
        // This comes last, so that a client that reconnects is rejected before its request can block.
        if must_disconnect {
            let connections = plane.options.threads.clients().shut_down();
            tracing::info!(%node, connections, "disconnected the clients of this degraded broker");
        }
    }

    fn report(&self, degradation: &Degradation, speeds: &[DiskSpeed]) -> HealthReport {
        let path = |dir: usize| self.probes[dir].dir.display();
        // Slow writes also block threads, and the operator needs to know the disk.
        let cause = match (degradation.cause, speeds.iter().position(|it| *it != DiskSpeed::Normal)) {
            (DegradedCause::ThreadBlocked, Some(dir)) => DegradedCause::SlowDir(dir),
            (cause, _) => cause,
        };
        let reason = match cause {
            DegradedCause::HungDir(dir) => format!("the disk of {} does not complete writes", path(dir)),
            DegradedCause::SlowDir(dir) => format!("the disk of {} is slow, or was recently", path(dir)),
            DegradedCause::ThreadBlocked => "a connection thread is blocked, probably by a disk".to_owned(),
            DegradedCause::FetchStalled => {
                "its metadata log does not advance, although the controller's does".to_owned()
            }
            DegradedCause::ApplierStalled => "it makes no progress in applying metadata changes".to_owned(),
        };
        let mut degraded_dirs: Vec<_> =
            degradation.dirs.iter().map(|dir| self.plane.dirs.all[*dir].1).collect();
        degraded_dirs.sort_unstable();
        HealthReport {
            degraded_dirs,
            reason,
            wants_demotion: degradation.wants_demotion,
            is_hung: degradation.is_hung,
        }
    }
}

impl DirProbe {
    /// Starts or collects a probe. Returns whether one from an earlier check is still running.
    fn advance(&mut self, plane: &Arc<PlaneState>, index: usize, may_pause: bool) -> bool {
        match &self.running {
            Some(running) if !running.is_finished() => {
                self.pause_checks = 0;
                return true;
            }
            Some(_) => self.running = None,
            None if may_pause && self.pause_checks > 0 => self.pause_checks -= 1,
            None => {
                self.pause_checks = SINGLE_BROKER_PAUSE_CHECKS;
                let (disk, dir) = (plane.dirs.disk.clone(), self.dir.clone());
                let probe = plane.options.blocking.run(move || log::dirs::probe::run(disk.as_ref(), &dir));
                let (shared, started) = (plane.clone(), Instant::now());
                let timed = async move {
                    probe.await;
                    shared.health.record_write(index, started);
                };
                self.running = Some(plane.tasks.spawn("the probe of a log directory", timed));
            }
        }
        false
    }
}

fn has_other_brokers(plane: &PlaneState) -> bool {
    plane.options.published.get().image.brokers().any(|broker| broker.id != plane.options.node)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use apply_plan::health::{Degradation, DegradedCause};
    use model::ErrorCode;
    use record_schemas::metadata::RegisterBrokerRecord;

    use super::{HealthMonitor, INTERVAL};
    use crate::tests::{Harness, TOPIC, disk, partition, run, topic};

    #[test]
    fn a_replaced_broker_serves_only_the_partitions_without_a_successor() {
        run(async {
            let mut harness = Harness::open(&disk(), true).await;
            let records =
                vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 1), partition(TOPIC, 1, &[1], 1)];
            harness.apply_records(records).await;
            let plane = &harness.data.plane;
            let metadata = plane.options.published.get();
            for is_replaced in [true, false] {
                plane.health.publish(Some(Degradation {
                    cause: DegradedCause::FetchStalled,
                    dirs: vec![0, 1],
                    wants_demotion: true,
                    is_blocked: false,
                    is_hung: true,
                    may_be_deposed: true,
                    is_replaced,
                    is_image_stalled: true,
                }));
                let errors = [0, 1].map(|index| plane.find(&metadata.image, TOPIC, index).err());
                assert_eq!(errors, [is_replaced.then_some(ErrorCode::NotLeaderOrFollower), None]);
            }
        });
    }

    #[test]
    fn slow_appends_mark_their_directory_although_its_probes_are_fast() {
        run(async {
            let harness = Harness::open(&disk(), true).await;
            for _ in 0..15 {
                let started = tokio::time::Instant::now();
                tokio::time::sleep(2 * INTERVAL).await;
                harness.data.plane.health.record_write(0, started);
            }
            assert!(
                harness
                    .data
                    .plane
                    .health
                    .is_degraded(|it| it.cause == DegradedCause::SlowDir(0) && it.dirs == [0])
            );
        });
    }

    #[test]
    fn a_single_broker_probes_less_often_unless_a_thread_is_blocked() {
        for (has_peer, stall_ms, expected) in [(false, 0, 2), (false, 200, 10), (true, 0, 10)] {
            run(async {
                let mut harness = Harness::open(&disk(), true).await;
                if has_peer {
                    let peer = RegisterBrokerRecord { broker_id: 2, ..RegisterBrokerRecord::default() };
                    harness.apply_records(vec![peer.into()]).await;
                }
                harness.data.plane.options.threads.set_stall(Duration::from_millis(stall_ms));
                let (mut monitor, mut probes) = (HealthMonitor::new(harness.data.plane.clone()), 0);
                for _ in 0..20 {
                    assert!(!monitor.observe().dirs.contains(&true));
                    probes += u32::from(monitor.probes[0].running.is_some());
                    tokio::time::sleep(INTERVAL).await;
                }
                assert_eq!(probes, expected, "{has_peer} {stall_ms}");
            });
        }
    }
}
