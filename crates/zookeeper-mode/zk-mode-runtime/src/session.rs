//! A node's ZooKeeper session, and the decision at startup whether the node needs one.
//!
//! Every new session first checks that ZooKeeper holds this node's cluster. In an empty or foreign ensemble, all topics
//! would appear to be deleted.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_link::DeletionCheck;
use config::{NodeConfig, Properties};
use futures_util::future::try_join_all;
use model::ClusterId;
use net::{Blocking, Network};
use tokio_util::sync::CancellationToken;
use zk_mode::{ControllerKind, ControllerZnode, Plan, Switch, SwitchState, TopicZnode, paths};
use zookeeper::entity::{self, EntityCodec};
use zookeeper::{ClientOptions, CreateMode, MultiError, Stat, ZkClient, ZkError, ZkEvents, ZkOp};

use crate::error::{Interruption, ZooKeeperModeError, at};
use crate::files::SwitchFiles;

/// The number of pipelined requests.
pub(crate) const IN_FLIGHT_MAX: usize = 512;

/// The data and the status of a znode.
pub(crate) type Znode = (Vec<u8>, Stat);

/// A session with the ensemble, and what is needed to open the next one.
pub struct ZooKeeperSession {
    pub(crate) client: ZkClient,
    pub(crate) events: ZkEvents,
    pub(crate) plan: Plan,
    /// The version of the plan's znode at startup, or -1 if this node's file has other voters.
    pub(crate) plan_version: i32,
    pub(crate) codec: EntityCodec,
    network: Arc<dyn Network>,
    connect: String,
    options: ClientOptions,
}

impl ZooKeeperSession {
    /// Opens a session if the node runs on ZooKeeper. Returns `None` if its metadata is in the quorum, after completing
    /// a switch that was committed while the node was down.
    pub async fn open(
        config: &NodeConfig,
        cluster: &ClusterId,
        network: Arc<dyn Network>,
        files: &SwitchFiles,
        blocking: &Blocking,
        cancel: &CancellationToken,
    ) -> Result<Option<Self>, ZooKeeperModeError> {
        let Some(properties) = &config.zookeeper else { return Ok(None) };
        if files.is_switched()? {
            return Ok(None);
        }
        let mut session = cancel
            .run_until_cancelled(Self::connect(properties, cluster, network))
            .await
            .ok_or_else(|| ZooKeeperModeError("it was stopped while it waited for ZooKeeper".to_owned()))??;
        if !config.roles.is_broker() {
            return Err(ZooKeeperModeError(format!(
                "a node on ZooKeeper must be a broker; start a dedicated controller after the switch, without {}",
                config::LIVE_MIGRATION
            )));
        }
        let has_planned_voters = session.has_planned_voters(config);
        if let Some(switch) = session.committed_switch(config).await? {
            if !has_planned_voters && !config.quorum.voters.is_empty() {
                return Err(ZooKeeperModeError(
                    "the cluster was switched with other voters than those in controller.quorum.voters; run `kastle \
                     migrate voters` on this machine"
                        .to_owned(),
                ));
            }
            let files = files.clone();
            blocking.run(move || files.commit(&switch)).await?;
            session.client.close().await;
            tracing::info!(
                "completed the switch to the metadata quorum, which was committed while this node was down"
            );
            return Ok(None);
        }
        files.check_no_metadata_log()?;
        files.discard_staged();
        if !has_planned_voters {
            session.plan_version = -1;
            tracing::warn!(
                "controller.quorum.voters differs from the planned voters, which blocks the switch; run `kastle migrate \
                 voters` on this machine, and restart the node"
            );
        }
        Ok(Some(session))
    }

    /// Whether the node's file has the voters of the plan. Their addresses are compared only if the plan has changed.
    fn has_planned_voters(&self, config: &NodeConfig) -> bool {
        let key = |id: i32, host: &str, port: u16| {
            (id, (self.plan_version > 0).then(|| (host.trim_matches(['[', ']']).to_owned(), port)))
        };
        let planned: BTreeSet<_> = self.plan.voters.iter().map(|it| key(it.id, &it.host, it.port)).collect();
        planned == config.quorum.voters.iter().map(|it| key(it.id.get(), &it.host, it.port)).collect()
    }

    async fn connect(
        properties: &Properties,
        cluster: &ClusterId,
        network: Arc<dyn Network>,
    ) -> Result<Self, ZooKeeperModeError> {
        let failed = |error: &dyn std::fmt::Display| ZooKeeperModeError(error.to_string());
        let value =
            |key| properties.get(key).map(|entry| entry.value.trim().to_owned()).filter(|it| !it.is_empty());
        let connect = value("zookeeper.connect").unwrap_or_default();
        let options = ClientOptions::for_node(properties).map_err(|error| failed(&error))?;
        let connected = ZkClient::connect(network.clone(), &connect, &options).await;
        let (client, events) = connected.map_err(|error| failed(&error))?;
        let (plan, plan_version) = read_plan(&client, cluster).await?;
        let release = plan.inter_broker_protocol.parse();
        let release =
            release.map_err(|error| ZooKeeperModeError(format!("{} is invalid: {error}", paths::PLAN)))?;
        let secrets =
            ["password.encoder.secret", "password.encoder.old.secret"].into_iter().filter_map(value);
        let codec = EntityCodec { cluster: cluster.clone(), secrets: secrets.collect(), release };
        Ok(Self { client, events, plan, plan_version, codec, network, connect, options })
    }

    /// Returns the switch if it is committed. An attempt that is still open has lost this node, and is aborted.
    async fn committed_switch(&self, config: &NodeConfig) -> Result<Option<Switch>, Interruption> {
        loop {
            let Some((data, stat)) = self.get(paths::SWITCH).await? else { return Ok(None) };
            let switch = Switch::parse(&data).map_err(|error| invalid(paths::SWITCH, error))?;
            let controller =
                self.get(paths::CONTROLLER).await?.and_then(|(it, _)| ControllerZnode::parse(&it).ok());
            match switch.state {
                SwitchState::Switched if controller.is_some_and(|it| it.kind() == ControllerKind::Fence) => {
                    return Ok(Some(switch));
                }
                SwitchState::Switched => {
                    return Err(Interruption::Fatal(format!(
                        "{} records a switch, but {} is not its fence, so the cluster was rolled back; finish the \
                         rollback, delete {} with zkCli.sh, and run `kastle migrate join` again",
                        paths::SWITCH,
                        paths::CONTROLLER,
                        paths::KASTLE
                    )));
                }
                SwitchState::Preparing => {
                    let reason =
                        format!("broker {} restarted during the switch; switch again", config.node_id);
                    match self.abort_switch(&switch, stat.version, reason).await {
                        Ok(()) | Err(Interruption::Conflict(_)) => self.sync().await?,
                        Err(error) => return Err(error),
                    }
                }
                SwitchState::Requested | SwitchState::Aborted => return Ok(None),
            }
        }
    }

    /// Aborts the attempt in this version of `/kastle/switch`, and removes its fence.
    pub(crate) async fn abort_switch(
        &self,
        switch: &Switch,
        version: i32,
        reason: String,
    ) -> Result<(), Interruption> {
        let data = switch.aborted(&reason).to_bytes();
        let mut operations =
            vec![ZkOp::SetData { path: paths::SWITCH.to_owned(), data, version: Some(version) }];
        if switch.state == SwitchState::Preparing {
            // An operator may have removed the fence, and the znode may belong to a new controller.
            let fence = self.get(paths::CONTROLLER).await?.filter(|(_, stat)| stat.ephemeral_owner == 0);
            let path = paths::CONTROLLER.to_owned();
            operations.extend(fence.map(|_| ZkOp::Delete { path, version: None }));
        }
        self.multi(&operations).await?;
        tracing::warn!(reason, "aborted the switch; the cluster stays on ZooKeeper");
        Ok(())
    }

    /// Replaces an expired session.
    pub(crate) async fn reopen(&mut self) -> Result<(), Interruption> {
        let connected = ZkClient::connect(self.network.clone(), &self.connect, &self.options).await;
        let (client, events) =
            connected.map_err(|error| at("/")(ZkError::ConnectionLoss(error.to_string())))?;
        read_plan(&client, &self.codec.cluster).await?;
        (self.client, self.events) = (client, events);
        Ok(())
    }

    /// Returns a check of whether a partition is deleted, which works for as long as this session does.
    pub(crate) fn deletion_check(&self) -> DeletionCheck {
        let client = self.client.clone();
        Arc::new(move |topic, index| {
            let client = client.clone();
            Box::pin(async move {
                let lacks =
                    |(data, _): Znode| TopicZnode::parse(&data).is_ok_and(|it| !it.has_partition(index));
                let path = paths::topic(&topic);
                client.sync().await.is_ok()
                    && get(&client, &path).await.is_ok_and(|znode| znode.is_none_or(lacks))
            })
        })
    }

    /// Makes later reads at least as recent as this call.
    pub(crate) async fn sync(&self) -> Result<(), Interruption> {
        self.client.sync().await.map_err(at("/"))
    }

    /// Reads a znode, if it exists.
    pub(crate) async fn get(&self, path: &str) -> Result<Option<Znode>, Interruption> {
        get(&self.client, path).await
    }

    /// Reads many znodes below `parent`.
    pub(crate) async fn get_many(
        &self,
        parent: &str,
        paths: &[String],
    ) -> Result<Vec<Option<Znode>>, Interruption> {
        self.client.get_many(paths).await.map_err(at(parent))
    }

    /// Reads the status of many znodes.
    pub(crate) async fn stat_many(&self, paths: &[String]) -> Result<Vec<Option<Stat>>, Interruption> {
        let mut stats = Vec::with_capacity(paths.len());
        for paths in paths.chunks(IN_FLIGHT_MAX) {
            let requests =
                paths.iter().map(|path| async move { self.client.stat(path).await.map_err(at(path)) });
            stats.extend(try_join_all(requests).await?);
        }
        Ok(stats)
    }

    /// Returns the names of a znode's children. A missing znode has none.
    pub(crate) async fn children(&self, path: &str) -> Result<Vec<String>, Interruption> {
        match self.client.get_children(path).await {
            Err(ZkError::NoNode) => Ok(Vec::new()),
            listed => listed.map_err(at(path)),
        }
    }

    /// Returns the paths of the children of many znodes.
    pub(crate) async fn child_paths(&self, parents: &[String]) -> Result<Vec<String>, Interruption> {
        let mut paths = Vec::new();
        for parents in parents.chunks(IN_FLIGHT_MAX) {
            let listed = try_join_all(parents.iter().map(|parent| self.children(parent))).await?;
            for (parent, names) in parents.iter().zip(listed) {
                paths.extend(names.iter().map(|name| format!("{parent}/{name}")));
            }
        }
        Ok(paths)
    }

    /// Reads a znode, and watches it whether or not it exists.
    pub(crate) async fn watch(&self, path: &str) -> Result<Option<Znode>, Interruption> {
        loop {
            match self.client.watch_data(path).await {
                Err(ZkError::NoNode) if self.watch_missing(path).await? => return Ok(None),
                Err(ZkError::NoNode) => {}
                read => return read.map(Some).map_err(at(path)),
            }
        }
    }

    /// Lists a znode's children, and watches them whether or not it exists.
    pub(crate) async fn watch_children(&self, path: &str) -> Result<Option<Vec<String>>, Interruption> {
        loop {
            match self.client.watch_children(path).await {
                Err(ZkError::NoNode) if self.watch_missing(path).await? => return Ok(None),
                Err(ZkError::NoNode) => {}
                listed => return listed.map(Some).map_err(at(path)),
            }
        }
    }

    async fn watch_missing(&self, path: &str) -> Result<bool, Interruption> {
        Ok(self.client.watch_exists(path).await.map_err(at(path))?.is_none())
    }

    /// Creates an empty znode and its parents, unless it exists.
    pub(crate) async fn ensure(&self, path: &str) -> Result<(), Interruption> {
        if self.client.stat(path).await.map_err(at(path))?.is_none() {
            self.client.ensure_path(path).await.map_err(at(path))?;
        }
        Ok(())
    }

    /// Applies all operations or none.
    pub(crate) async fn multi(&self, operations: &[ZkOp]) -> Result<(), Interruption> {
        multi(&self.client, operations).await
    }
}

/// Returns the error for a znode without which the node cannot run.
pub(crate) fn invalid(path: &str, reason: impl std::fmt::Display) -> Interruption {
    Interruption::Fatal(format!("the znode {path} cannot be read: {reason}; repair it with zkCli.sh"))
}

/// Checks the cluster ID, and reads the plan and the version of its znode.
async fn read_plan(client: &ZkClient, cluster: &ClusterId) -> Result<(Plan, i32), Interruption> {
    let found = get(client, paths::CLUSTER_ID).await?.and_then(|(data, _)| entity::read_cluster_id(&data));
    if found.as_deref() != Some(cluster.as_str()) {
        return Err(Interruption::Fatal(format!(
            "ZooKeeper has the cluster ID {}, but this node's directories belong to {cluster}; check \
             zookeeper.connect and its chroot",
            found.as_deref().unwrap_or("of no cluster")
        )));
    }
    let Some((data, stat)) = get(client, paths::PLAN).await? else {
        return Err(Interruption::Fatal(format!(
            "ZooKeeper has no {}, so no live migration is in progress; run `kastle migrate join` again",
            paths::PLAN
        )));
    };
    Plan::parse(&data).map(|plan| (plan, stat.version)).map_err(|error| invalid(paths::PLAN, error))
}

/// Reads a znode, if it exists.
pub(crate) async fn get(client: &ZkClient, path: &str) -> Result<Option<Znode>, Interruption> {
    match client.get_data(path).await {
        Err(ZkError::NoNode) => Ok(None),
        read => read.map(Some).map_err(at(path)),
    }
}

/// Applies all operations or none.
pub(crate) async fn multi(client: &ZkClient, operations: &[ZkOp]) -> Result<(), Interruption> {
    let Err(MultiError { index, error }) = client.multi(operations).await else { return Ok(()) };
    let path = match index.and_then(|index| operations.get(index)).or(operations.last()) {
        Some(ZkOp::Create { path, .. } | ZkOp::SetData { path, .. }) => path.clone(),
        Some(ZkOp::Delete { path, .. } | ZkOp::Check { path, .. }) => path.clone(),
        None => "/".to_owned(),
    };
    Err(match error {
        ZkError::BadVersion | ZkError::NodeExists | ZkError::NoNode | ZkError::NotEmpty => {
            Interruption::Conflict(path)
        }
        source => Interruption::ZooKeeper { path, source },
    })
}

/// Returns the operation that replaces this version of a znode, or creates the znode.
pub(crate) fn put(path: String, data: Vec<u8>, version: Option<i32>) -> ZkOp {
    match version {
        Some(_) => ZkOp::SetData { path, data, version },
        None => ZkOp::Create { path, data, mode: CreateMode::Persistent },
    }
}
