//! Quorum startup: opens the snapshots and the log, starts openraft, and determines the initial voters.

use std::path::Path;
use std::sync::Arc;

use locks::watch;
use model::recovery::METADATA_OFFSET_GAP;
use model::{Offset, is_planted};
use openraft::async_runtime::AsyncRuntime;
use openraft::base::BoxFuture;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::announce::Announcer;
use super::catch_up::{VoterCatchUp, clear_new_cluster_marker, initialize, logged_voters};
use super::change::VoterChanger;
use super::driver::{Command, DiskCheck, QuorumDriver};
use super::known_voters;
use super::observe::ControllerFetcher;
use super::repair::{self, LogVerifier};
use super::second_recovery::SecondRecoveryCheck;
use super::standalone::{initialize_unless_cluster_exists, other_controllers};
use super::{COMMANDS_MAX, Quorum, Shared};
use crate::applier::{AppliedState, StateMachineAdapter};
use crate::damage::{check_marker, open_error};
use crate::eligibility::{MetadataLogMarker, VoterEligibility, has_history};
use crate::errors::OpenError;
use crate::format::{formatted_voters, log_dir};
use crate::history::CommitCheckpoint;
use crate::machine::StateMachine;
use crate::metadata_version::MetadataVersionTracker;
use crate::observer::{ControllerSource, LeaderConnection, ObserverOptions};
use crate::options::{QuorumOptions, VoterSource};
use crate::peers::{Peers, PeersOptions};
use crate::raft::config::config;
use crate::raft::runtime::{self, Runtime};
use crate::raft::types::VoterId;
use crate::snapshot::{SnapshotDirectory, SnapshotSchedule};
use crate::status::QuorumStatus;
use crate::store::{RaftLogStore, RaftStoreOptions};
use crate::transport::{PeerFactory, QuorumServer, Raft, SnapshotReceiver, keep_connected, watch_leader};
use crate::voters::{Voter, Voters};

/// Opens the quorum on the current thread. Boxed so that openraft is compiled here rather than in each crate
/// that awaits it.
pub(super) fn open(
    options: QuorumOptions,
    machine: Box<dyn StateMachine>,
) -> BoxFuture<'static, Result<Quorum, OpenError>> {
    // openraft's random numbers, and those of every task it spawns, come from the seed.
    let (seed, faults) = (options.seed, options.faults.clone());
    Box::pin(runtime::scope(seed, faults, start(options, machine)))
}

async fn start(options: QuorumOptions, machine: Box<dyn StateMachine>) -> Result<Quorum, OpenError> {
    let dir = log_dir(&options.log_dir);
    let io = |source| OpenError::Io { path: dir.clone(), source };
    options.disk.create_dir_all(&dir).map_err(io)?;
    options.disk.sync_dir(&options.log_dir).map_err(io)?;
    // Like an empty voter, a damaged one reports no log end.
    let without_log = || peers(&options, || Offset::ZERO);
    let (repaired_voters, (directory, store)) = match open_files(&options, &dir) {
        Ok(files) => (repair::resume(&options, without_log(), &files.1).await?, files),
        Err(OpenError::Damaged { cause, .. }) => {
            let voters = repair::begin(&options, without_log(), &cause).await?;
            (Some(voters), open_files(&options, &dir)?)
        }
        Err(error) => return Err(error),
    };
    let log = store.clone();
    let peers = Arc::new(peers(&options, move || log.bounds().1));
    let level = Arc::new(MetadataVersionTracker::default());
    let (machine, applied) =
        StateMachineAdapter::new(machine, store.clone(), directory.clone(), peers.clone(), level.clone());
    let raft = start_raft(&options, &peers, &store, machine).await?;
    let resolved = match repaired_voters {
        Some(voters) => {
            peers.set_voters(voters.clone());
            Ok(voters)
        }
        None => resolve_voters(&options, &dir, &raft, &store, &peers).await,
    };
    let started = match resolved {
        Ok(voters) => {
            let eligibility =
                determine_eligibility(&options, &dir, &raft, &store, &peers, voters.clone()).await;
            eligibility.map(|eligibility| (eligibility, voters))
        }
        Err(error) => Err(error),
    };
    let (eligibility, initial_voters) = match started {
        Ok(started) => started,
        Err(error) => {
            drop(raft.shutdown().await);
            return Err(error);
        }
    };
    Ok(OpenedQuorum { options, directory, store, peers, level, applied, raft, eligibility, initial_voters }
        .run())
}

/// A quorum whose Raft node is running but whose background tasks have not started.
struct OpenedQuorum {
    options: QuorumOptions,
    directory: Arc<SnapshotDirectory>,
    store: RaftLogStore,
    peers: Arc<Peers>,
    level: Arc<MetadataVersionTracker>,
    applied: watch::Receiver<AppliedState>,
    raft: Raft,
    eligibility: Arc<VoterEligibility>,
    /// The initial voters, used until the log has a voter set.
    initial_voters: Voters,
}

impl OpenedQuorum {
    fn run(self) -> Quorum {
        let (commands, received) = mpsc::channel(COMMANDS_MAX);
        let (status, status_receiver) = watch::channel(QuorumStatus::default());
        let (current_leader, leader) = watch::channel(None);
        let (fetcher, changer) = (self.fetcher(), self.changer(status_receiver.clone()));
        let contacts = [self.peers.contact.clone(), fetcher.leader_connection.contact.clone()];
        let stopped = CancellationToken::new();
        self.announce_until(stopped.clone());
        let Self { options, directory, store, peers, level, applied, raft, eligibility, .. } = self;
        let shared = Arc::new(Shared {
            node: options.node,
            directory_id: options.directory,
            store,
            directory: directory.clone(),
            level,
            eligibility: eligibility.clone(),
            clock: options.clock.clone(),
            observers: changer.observers.clone(),
            peers: peers.clone(),
            append_timeout: options.tuning.append_timeout,
            election_timeout: options.tuning.election_timeout,
            contacts,
            metrics: raft.metrics(),
            stopped,
        });
        let keepalive = keep_connected(raft.clone(), peers.clone());
        let snapshot_receiver = SnapshotReceiver::new(directory);
        let election_timeout = options.tuning.election_timeout;
        let stopping = shared.stopped.child_token();
        let voters_file = known_voters::maintain(options.clone(), raft.clone(), eligibility.clone());
        let verifier = LogVerifier { options: options.clone(), shared: shared.clone(), raft: raft.clone() };
        let driver = QuorumDriver {
            server: QuorumServer {
                raft: raft.clone(),
                peers: peers.clone(),
                snapshot_receiver,
                eligibility,
                election_timeout,
            },
            raft,
            peers: peers.clone(),
            changer,
            shared: shared.clone(),
            applied,
            status,
            current_leader,
            election_timeout,
            snapshots: SnapshotSchedule::new(&options.tuning),
            progress: None,
            resigned: None,
            disk_check: DiskCheck::default(),
            snapshot_requested_at: None,
            stopping: stopping.clone(),
        };
        // Ends with the driver, which owns the sender that it watches.
        let hints = commands.downgrade();
        drop(Runtime::spawn(watch_leader(peers, leader, move |dead, _epoch| {
            if let Some(hints) = hints.upgrade() {
                drop(hints.try_send(Command::PeerDead(dead)));
            }
        })));
        runtime::spawn_local(stopping.clone().run_until_cancelled_owned(fetcher.run()));
        runtime::spawn_local(stopping.clone().run_until_cancelled_owned(voters_file));
        runtime::spawn_local(stopping.clone().run_until_cancelled_owned(verifier.run()));
        runtime::spawn_local(stopping.run_until_cancelled_owned(keepalive));
        drop(Runtime::spawn(driver.run(received)));
        Quorum { commands, status: status_receiver, shared }
    }

    fn announce_until(&self, stopped: CancellationToken) {
        let Some(address) = self.options.address.clone() else { return };
        let announcer = Announcer {
            raft: self.raft.clone(),
            peers: self.peers.clone(),
            election_timeout: self.options.tuning.election_timeout,
            address,
            bootstrap: self.options.bootstrap.clone(),
        };
        runtime::spawn_local(async move { stopped.run_until_cancelled(announcer.run()).await });
    }

    fn fetcher(&self) -> ControllerFetcher {
        let (disk, dir) = (self.options.disk.clone(), log_dir(&self.options.log_dir));
        let read = |from| self.store.batches_from(from);
        ControllerFetcher {
            checkpoint: CommitCheckpoint::open(disk, &dir, self.directory.newest().as_ref(), read),
            applied: self.applied.clone(),
            raft: self.raft.clone(),
            store: self.store.clone(),
            directory: self.directory.clone(),
            eligibility: self.eligibility.clone(),
            peers: self.peers.clone(),
            leader_connection: LeaderConnection::new(&as_observer(&self.options)),
            options: self.options.clone(),
            initial_voters: self.initial_voters.clone(),
            diverging_at: None,
        }
    }

    fn changer(&self, status: watch::Receiver<QuorumStatus>) -> VoterChanger {
        VoterChanger {
            raft: self.raft.clone(),
            peers: self.peers.clone(),
            status,
            applied: self.applied.clone(),
            election_timeout: self.options.tuning.election_timeout,
            observers: Arc::default(),
            change_lock: Arc::default(),
        }
    }
}

/// Returns the options with which this controller fetches while it is not a voter.
fn as_observer(options: &QuorumOptions) -> ObserverOptions {
    ObserverOptions {
        node: options.node,
        is_anonymous: false,
        directory: options.directory,
        cluster: options.cluster.clone(),
        log_dir: options.log_dir.clone(),
        controllers: ControllerSource::Bootstrap(options.bootstrap.clone()),
        listener: options.listener.clone(),
        disk: options.disk.clone(),
        network: options.network.clone(),
        clock: options.clock.clone(),
        blocking: options.blocking.clone(),
        faults: options.faults.clone(),
        tuning: options.tuning.clone(),
    }
}

fn open_files(
    options: &QuorumOptions,
    dir: &Path,
) -> Result<(Arc<SnapshotDirectory>, RaftLogStore), OpenError> {
    check_marker(options.disk.as_ref(), dir)?;
    let directory = SnapshotDirectory::open(options.disk.clone(), dir, options.blocking.clone(), true)
        .map_err(|source| OpenError::Io { path: dir.to_owned(), source })?;
    let store = RaftStoreOptions {
        disk: options.disk.clone(),
        dir: dir.to_owned(),
        blocking: options.blocking.clone(),
        clock: options.clock.clone(),
        node: options.node,
        directory: options.directory,
        segment_bytes: options.tuning.segment_bytes,
        has_leader_changes: true,
    };
    let newest = directory.newest().map(|file| file.anchor);
    let store = RaftLogStore::open(store, newest, directory.log_needed_from())
        .map_err(|error| open_error(dir, error))?;
    Ok((Arc::new(directory.with_retention(options.tuning.retention)), store))
}

fn peers(options: &QuorumOptions, log_end: impl Fn() -> Offset + Send + Sync + 'static) -> Peers {
    let configured = match &options.voters {
        VoterSource::Static(voters) => Some(voters.clone()),
        VoterSource::Formatted => None,
    };
    Peers::new(PeersOptions {
        node: options.node,
        directory: options.directory,
        cluster: options.cluster.clone(),
        listener: options.listener.clone(),
        network: options.network.clone(),
        clock: options.clock.clone(),
        timeout: options.tuning.election_timeout,
        retry_backoff: options.tuning.retry_backoff,
        configured,
        log_end: Box::new(log_end),
    })
}

/// Checks the configuration, the formatted files and the log against each other. Returns the voters, which
/// are empty if this controller is waiting to be added.
async fn resolve_voters(
    options: &QuorumOptions,
    dir: &Path,
    raft: &Raft,
    store: &RaftLogStore,
    peers: &Peers,
) -> Result<Voters, OpenError> {
    let logged = logged_voters(raft).await?;
    if logged.0.is_empty() {
        if store.inspect().end > Offset::ZERO {
            let cause = "it has no voter set, so it was written by Kafka with static voters; run `kastle migrate \
                 --kraft` to migrate the stopped cluster, or see docs/migration/from-kafka.md for a live migration";
            return Err(OpenError::Log { dir: dir.to_owned(), cause: cause.to_owned() });
        }
        return Ok(initial_voters(options, dir)?.unwrap_or_default());
    }
    check_logged(options, &logged)?;
    store.set_voters(logged.0.keys().copied().collect());
    peers.set_voters(logged.clone());
    Ok(logged)
}

/// Lets this voter participate, or first starts recovering its lost log (`eligibility`).
async fn determine_eligibility(
    options: &QuorumOptions,
    dir: &Path,
    raft: &Raft,
    store: &RaftLogStore,
    peers: &Arc<Peers>,
    voters: Voters,
) -> Result<Arc<VoterEligibility>, OpenError> {
    let io = |source| OpenError::Io { path: dir.to_owned(), source };
    let disk = options.disk.as_ref();
    if MetadataLogMarker::Repairing.is_set(disk, dir).map_err(io)? && !is_planted!(DamagedVoterVotes) {
        return start_catch_up(options, raft, store, peers, voters, VoterEligibility::for_repair());
    }
    let is_voter = voters.contains(options.node, options.directory);
    let is_alone = is_voter && voters.0.len() == 1;
    if is_alone && store.never_voted() && store.inspect().last_epoch.is_some_and(|epoch| epoch.get() > 0) {
        let (cause, obstacle) = ("quorum-state is missing".to_owned(), "This controller is the only voter");
        return Err(OpenError::Unrepairable { dir: dir.to_owned(), cause, obstacle });
    }
    // A vote is persisted before its leader's first entry. If the vote file is missing, this voter could vote
    // twice.
    let is_incomplete = !has_history(store.last()) || store.never_voted();
    let is_complete = !is_incomplete && !MetadataLogMarker::CatchingUp.is_set(disk, dir).map_err(io)?;
    let is_new_standalone = is_alone && !voters.are_static() && store.last().is_none();
    let others = other_controllers(options, &voters);
    if is_new_standalone && !others.is_empty() {
        let eligibility = Arc::new(VoterEligibility::new(false));
        drop(Runtime::spawn(initialize_unless_cluster_exists(
            as_observer(options),
            others,
            voters,
            raft.clone(),
            eligibility.clone(),
        )));
        return Ok(eligibility);
    }
    let log = store.inspect();
    if is_alone && log.end.get() >= METADATA_OFFSET_GAP {
        let eligibility = Arc::new(VoterEligibility::new(false));
        let (raft, peers, epoch) = (raft.clone(), peers.clone(), log.last_epoch.unwrap_or_default().get());
        let check = SecondRecoveryCheck { raft, peers, eligibility: eligibility.clone(), others, epoch };
        drop(Runtime::spawn(check.run()));
        return Ok(eligibility);
    }
    if !is_voter || is_alone || is_complete || is_planted!(DamagedVoterVotes) && !store.never_voted() {
        if is_alone {
            initialize(raft, options.node, &voters).await?;
        }
        raft.runtime_config().elect(options.may_become_candidate(&voters));
        return Ok(Arc::new(VoterEligibility::new(true)));
    }
    if !has_history(store.last()) && MetadataLogMarker::NewCluster.is_set(disk, dir).map_err(io)? {
        initialize(raft, options.node, &voters).await?;
        raft.runtime_config().elect(true);
        drop(Runtime::spawn(clear_new_cluster_marker(options.clone(), dir.to_owned(), store.clone())));
        return Ok(Arc::new(VoterEligibility::new(true)));
    }
    start_catch_up(options, raft, store, peers, voters, VoterEligibility::new(false))
}

fn start_catch_up(
    options: &QuorumOptions,
    raft: &Raft,
    store: &RaftLogStore,
    peers: &Arc<Peers>,
    voters: Voters,
    eligibility: VoterEligibility,
) -> Result<Arc<VoterEligibility>, OpenError> {
    let (disk, dir) = (options.disk.as_ref(), &log_dir(&options.log_dir));
    let io = |source| OpenError::Io { path: dir.clone(), source };
    MetadataLogMarker::CatchingUp.set(disk, dir).map_err(io)?;
    let eligibility = Arc::new(eligibility);
    let catch_up = VoterCatchUp {
        is_switched: MetadataLogMarker::Switched.is_set(disk, dir).map_err(io)?,
        voters,
        eligibility: eligibility.clone(),
        raft: raft.clone(),
        store: store.clone(),
        peers: peers.clone(),
        options: options.clone(),
        dir: dir.to_owned(),
    };
    drop(Runtime::spawn(catch_up.run()));
    Ok(eligibility)
}

/// Returns the initial voters, or `None` for a controller that is waiting to be added.
fn initial_voters(options: &QuorumOptions, dir: &Path) -> Result<Option<Voters>, OpenError> {
    let voters = match &options.voters {
        // Use only the IDs: every voter must write the same first entry, and configurations may spell an
        // address differently. Connections use the configured addresses.
        VoterSource::Static(voters) => {
            Some(Voters(voters.0.keys().map(|id| (*id, Voter::default())).collect()))
        }
        VoterSource::Formatted => formatted_voters(options.disk.as_ref(), dir)
            .map_err(|error| OpenError::Log { dir: dir.to_owned(), cause: error.to_string() })?,
    };
    let Some(voters) = voters else { return Ok(None) };
    check_is_voter(options, &voters)?;
    Ok(Some(voters))
}

/// Checks that this node and its directory are among `voters`.
fn check_is_voter(options: &QuorumOptions, voters: &Voters) -> Result<(), OpenError> {
    let (node, got) = (options.node, options.directory);
    match voters.0.get(&node).map(|voter| voter.directory) {
        None => Err(OpenError::NotAVoter { node, voters: voters.clone() }),
        Some(expected) if !expected.is_zero() && expected != got => {
            Err(OpenError::Directory { node, expected, got })
        }
        Some(_) => Ok(()),
    }
}

/// Checks the configured static voters against those in the log. With a dynamic quorum the configuration is
/// ignored: a controller that was removed or has a new disk continues as an observer.
fn check_logged(options: &QuorumOptions, logged: &Voters) -> Result<(), OpenError> {
    match &options.voters {
        VoterSource::Static(configured)
            if logged.are_static() && !logged.0.keys().eq(configured.0.keys()) =>
        {
            Err(OpenError::Voters { configured: configured.clone(), logged: logged.clone() })
        }
        VoterSource::Static(_) | VoterSource::Formatted => Ok(()),
    }
}

async fn start_raft(
    options: &QuorumOptions,
    peers: &Arc<Peers>,
    store: &RaftLogStore,
    machine: StateMachineAdapter,
) -> Result<Raft, OpenError> {
    let failed = |error: String| OpenError::Raft(error);
    let config = config(&options.tuning).map_err(|error| failed(error.to_string()))?;
    let factory = PeerFactory(peers.clone());
    let id = VoterId::from(options.node);
    let raft = Raft::new(id, config, factory, store.clone(), machine).await;
    raft.map_err(|error| failed(error.to_string()))
}
