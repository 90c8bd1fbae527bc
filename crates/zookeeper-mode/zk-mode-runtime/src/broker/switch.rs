//! One node's part in the switch. [`zk_mode::switch`] describes the protocol.
//!
//! The interim controller checks the cluster and sets the fence. Each node then confirms that it reaches the voters,
//! and each voter stages the initial metadata. The node that set the fence compares the reports and commits.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use model::BrokerEpoch;
use net::Connection;
use tokio::time::Instant;
use wire::messages::ApiVersionsRequest;
use zk_mode::switch::{self, Verdict};
use zk_mode::{ControllerZnode, Report, Switch, SwitchState, Write, paths};
use zookeeper::ZkOp;

use super::ZooKeeperBroker;
use crate::error::{Interruption, ZooKeeperModeError};
use crate::session::put;

/// The timeout for a voter's controller listener to respond.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// This node's progress in an attempt that is preparing.
pub(super) struct Attempt {
    id: i32,
    seen_at: Instant,
    /// Whether this node may have reported, so that the attempt can commit at any time.
    has_reported: bool,
    /// The report, until ZooKeeper has confirmed it.
    unsent: Option<Report>,
}

impl ZooKeeperBroker {
    /// Takes the next step of the switch. Returns the switch if it is committed.
    pub(super) async fn follow_switch(&mut self) -> Result<Option<Switch>, Interruption> {
        let current = self.control.switch.clone();
        if let Some((switch, _)) = current.as_ref().filter(|(it, _)| it.state == SwitchState::Switched) {
            return Ok(Some(switch.clone()));
        }
        let preparing =
            current.as_ref().filter(|(it, _)| it.state == SwitchState::Preparing).map(|(it, _)| it.attempt);
        if self.attempt.take_if(|attempt| Some(attempt.id) != preparing).is_some() {
            let files = self.options.files.clone();
            self.options.blocking.run(move || files.discard_staged()).await;
            self.publish()?;
        }
        let Some((switch, version)) = current else { return Ok(None) };
        let outcome = match switch.state {
            SwitchState::Requested => self.freeze(version).await,
            SwitchState::Preparing => self.continue_attempt(&switch, version).await,
            SwitchState::Aborted if switch.is_dry_run => Box::pin(self.run_dry(&switch)).await,
            SwitchState::Switched | SwitchState::Aborted => Ok(()),
        };
        if outcome.is_err() {
            (self.stale.sync, self.stale.controller) = (true, true);
        }
        match outcome {
            Err(Interruption::Unsupported(reason)) => {
                self.session.abort_switch(&switch, version, reason).await?
            }
            outcome => outcome?,
        }
        Ok(None)
    }

    /// Whether the current attempt can commit without any further step of this node.
    pub(super) fn has_reported(&self) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| attempt.has_reported)
    }

    /// Records a committed switch on disk. Returns the epoch with which this process continues, if it took part.
    pub(super) async fn record_switch(
        &self,
        switch: &Switch,
    ) -> Result<Option<BrokerEpoch>, ZooKeeperModeError> {
        let (files, committed) = (self.options.files.clone(), switch.clone());
        if !self.options.blocking.run(move || files.commit(&committed)).await? {
            return Err(ZooKeeperModeError(
                "the switch is committed, but this voter has lost the initial metadata; start the node again to get it \
                 from the other voters"
                    .to_owned(),
            ));
        }
        tracing::info!(node = %self.node, first_offset = switch.first_offset, "switched from ZooKeeper to the metadata quorum");
        let took_part = self.attempt.as_ref().is_some_and(|it| it.id == switch.attempt && it.has_reported);
        let own = switch.brokers.iter().find(|broker| broker.id == self.node.get()).filter(|_| took_part);
        Ok(own.map(|broker| BrokerEpoch::new(broker.epoch)))
    }

    /// Handles a requested switch. An `Unsupported` error is the reason to abort it, here and below.
    async fn freeze(&mut self, version: i32) -> Result<(), Interruption> {
        let is_ready =
            |this: &Self| this.term.as_ref().is_some_and(|term| term.is_idle()) && this.mirror.is_activated();
        if is_ready(self) || self.mirror.kafka_brokers().next().is_some() {
            self.sync_and_refresh().await?;
        }
        switch::check_no_kafka(&self.mirror).map_err(Interruption::Unsupported)?;
        if !is_ready(self) {
            return Ok(());
        }
        self.check_plan_version().await?;
        let brokers =
            switch::check(&mut self.mirror, &self.session.plan).map_err(Interruption::Unsupported)?;
        if !self.mirror.markers().is_empty() {
            // The quorum does not wait for absent replicas either. The next step checks the cluster again.
            for name in self.mirror.markers().clone() {
                tracing::info!(node = %self.node, topic = name, "completing a topic deletion for the switch");
                self.delete_topic(&name, true).await?;
            }
            return Ok(());
        }
        let ((epoch, epoch_version), now) = (self.controller_epoch()?, self.options.clock.wall());
        let switch = Switch {
            state: SwitchState::Preparing,
            attempt: epoch + 1,
            coordinator: self.node.get(),
            first_offset: switch::first_offset(brokers.iter().map(|broker| broker.epoch).max().unwrap_or(0)),
            timestamp: now.get(),
            brokers,
            ..Switch::requested()
        };
        self.session.ensure(paths::REPORTS).await?;
        let operations = [
            put(
                paths::CONTROLLER_EPOCH.to_owned(),
                switch.attempt.to_string().into_bytes(),
                Some(epoch_version),
            ),
            ZkOp::Delete { path: paths::CONTROLLER.to_owned(), version: None },
            put(paths::CONTROLLER.to_owned(), ControllerZnode::fence(now).to_bytes(), None),
            put(paths::SWITCH.to_owned(), switch.to_bytes(), Some(version)),
        ];
        self.session.multi(&operations).await?;
        tracing::info!(node = %self.node, attempt = switch.attempt, "froze the metadata in ZooKeeper for the switch");
        self.stale.controller = true;
        self.refresh().await
    }

    async fn continue_attempt(&mut self, switch: &Switch, version: i32) -> Result<(), Interruption> {
        let attempt =
            Attempt { id: switch.attempt, seen_at: Instant::now(), has_reported: false, unsent: None };
        let is_overdue = self.attempt.get_or_insert(attempt).seen_at.elapsed() > self.attempt_timeout();
        let node = self.node;
        if self.membership.is_leaving() || !self.mirror.is_activated() {
            let reason = format!(
                "broker {node} is starting or shutting down; switch again when all brokers are ready"
            );
            return Err(Interruption::Unsupported(reason));
        }
        if !self.has_reported() {
            let digest = self.prepare(switch).await?;
            if let Some(attempt) = &mut self.attempt {
                (attempt.has_reported, attempt.unsent) =
                    (true, Some(Report { attempt: switch.attempt, digest, problem: None }));
            }
        }
        switch::check_brokers(&self.mirror, switch).map_err(Interruption::Unsupported)?;
        if let Some(report) = self.attempt.as_ref().and_then(|attempt| attempt.unsent.as_ref()) {
            self.send_report(report).await?;
            self.attempt.iter_mut().for_each(|attempt| attempt.unsent = None);
        }
        if switch.coordinator == node.get() || is_overdue {
            self.conclude(switch, version, is_overdue).await?;
        }
        Ok(())
    }

    /// Runs the checks of an attempt, and reports their result.
    async fn run_dry(&mut self, switch: &Switch) -> Result<(), Interruption> {
        if self.dry_run == Some(switch.attempt) || self.membership.is_leaving() || !self.mirror.is_activated()
        {
            return Ok(());
        }
        let prepared = self.prepare(switch).await;
        let files = self.options.files.clone();
        self.options.blocking.run(move || files.discard_staged()).await;
        let problem = match prepared {
            // The interim controller checks the cluster even if it is not a voter.
            Ok(_) if self.term.is_some() => switch::check(&mut self.mirror, &self.session.plan).err(),
            Ok(_) => None,
            Err(Interruption::Unsupported(reason)) => Some(reason),
            Err(error) => return Err(error),
        };
        // A report that cannot be written must not make the node repeat the checks forever.
        self.dry_run = Some(switch.attempt);
        self.session.ensure(paths::REPORTS).await?;
        self.send_report(&Report { attempt: switch.attempt, digest: None, problem }).await
    }

    async fn send_report(&self, report: &Report) -> Result<(), Interruption> {
        let operations = self.resolve(vec![Write::Put(paths::report(self.node), report.to_bytes())]).await?;
        self.session.multi(&operations).await
    }

    /// Checks that all brokers have the current plan. A change of the plan also writes `/kastle/switch`, so none can
    /// come between this check and the outcome of the attempt.
    async fn check_plan_version(&self) -> Result<(), Interruption> {
        let version = self.session.get(paths::PLAN).await?.map_or(0, |(_, stat)| stat.version);
        switch::check_plan_version(&self.mirror, version).map_err(Interruption::Unsupported)
    }

    fn attempt_timeout(&self) -> Duration {
        switch::attempt_timeout(self.options.published.get().image.partition_count())
    }

    /// Prepares this node, and returns the digest of the initial metadata if it is a voter.
    async fn prepare(&mut self, switch: &Switch) -> Result<Option<String>, Interruption> {
        let node = self.node;
        self.check_plan_version().await?;
        self.probe_voters().await.map_err(Interruption::Unsupported)?;
        let is_voter = self.options.files.voters.is_some();
        self.stale.everything |= is_voter;
        self.sync_and_refresh().await?;
        if !is_voter {
            return Ok(None);
        }
        let cannot =
            |reason: String| Interruption::Unsupported(format!("voter {node} cannot switch: {reason}"));
        switch::check(&mut self.mirror, &self.session.plan).map_err(cannot)?;
        if !switch.is_dry_run {
            switch::check_no_deletions(&self.mirror).map_err(cannot)?;
        }
        self.invalid_topic.clone().map_or(Ok(()), |reason| Err(cannot(reason)))?;
        let (next_producer_id, _) = self.next_producer_id().await?;
        let (files, versioned) = (self.options.files.clone(), self.options.published.get());
        let first_offset = switch.first_offset;
        let staged = self.options.blocking.run(move || {
            let image = switch::initial_image(&versioned.image, next_producer_id)?;
            files.stage(&image, first_offset).map_err(|error| error.0)
        });
        staged.await.map(Some).map_err(cannot)
    }

    /// Checks that this node can connect and authenticate to the controller listener of every other voter.
    async fn probe_voters(&self) -> Result<(), String> {
        let (node, options) = (self.node, &self.options);
        let probes =
            options.config.quorum.voters.iter().filter(|voter| voter.id != node).map(|voter| async move {
                let probe = async {
                    let connected = Connection::connect(
                        options.to_controllers.as_ref(),
                        &voter.host,
                        voter.port,
                        &options.connect,
                    );
                    let connection = connected.await.map_err(|error| error.to_string())?;
                    let sent = connection.send(0, ApiVersionsRequest::default(), PROBE_TIMEOUT);
                    Box::pin(sent).await.map(drop).map_err(|error| error.to_string())
                };
                probe.await.map_err(|error| {
                    format!(
                        "broker {node} cannot reach the controller listener of voter {}: {error}; check \
                     controller.quorum.voters and the firewall",
                        voter.id
                    )
                })
            });
        try_join_all(probes).await.map(drop)
    }

    /// Commits the attempt if all nodes are prepared.
    async fn conclude(
        &mut self,
        switch: &Switch,
        version: i32,
        is_overdue: bool,
    ) -> Result<(), Interruption> {
        let wanted: Vec<String> = switch.brokers.iter().map(|broker| paths::report(broker.id)).collect();
        let znodes = switch.brokers.iter().zip(self.session.get_many(paths::REPORTS, &wanted).await?);
        let reports: BTreeMap<i32, Report> =
            znodes.filter_map(|(broker, znode)| Some((broker.id, Report::parse(&znode?.0).ok()?))).collect();
        let late = match switch::verdict(switch, &self.session.plan, &reports) {
            Verdict::Abort(reason) => return Err(Interruption::Unsupported(reason)),
            Verdict::Waiting(_) if !is_overdue => return Ok(()),
            Verdict::Waiting(nodes) => nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
            Verdict::Commit if switch.coordinator != self.node.get() => switch.coordinator.to_string(),
            Verdict::Commit => {
                let data = Switch { state: SwitchState::Switched, ..switch.clone() }.to_bytes();
                self.stale.controller = true;
                let (_, epoch_version) =
                    self.control.epoch.filter(|it| it.0 == switch.attempt).ok_or_else(|| {
                        Interruption::Unsupported(
                            "the fence was removed during the switch; switch again".to_owned(),
                        )
                    })?;
                let is_fenced =
                    ZkOp::Check { path: paths::CONTROLLER_EPOCH.to_owned(), version: epoch_version };
                return self
                    .session
                    .multi(&[is_fenced, put(paths::SWITCH.to_owned(), data, Some(version))])
                    .await;
            }
        };
        Err(Interruption::Unsupported(format!(
            "these brokers did not complete their part within {} s: {late}; check their logs, and switch again",
            self.attempt_timeout().as_secs()
        )))
    }
}
