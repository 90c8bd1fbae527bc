//! Reads the cluster from ZooKeeper, and records which brokers have joined.

use std::sync::Arc;

use model::NodeId;
use net::TcpNetwork;
use zk_mode::paths::{CLUSTER_ID, KASTLE, PLAN, SWITCH};
use zk_mode::{Plan, Switch, SwitchState};
use zookeeper::{CreateMode, EnsembleError, MultiError, ZkClient, ZkError, ZkOp, ZnodeTree};

use super::block_on;
use super::location::ZooKeeperLocation;
use crate::live::zookeeper::KastleZnodes;
use crate::step_error::{StepError, StepResult, migration_error};

/// The parent of one znode per joined broker. It exists exactly as long as the plan.
const NODES: &str = "/kastle/nodes";

/// Runs `work` in a new session.
pub fn with_session<T, E: From<StepError>>(
    location: &ZooKeeperLocation,
    work: impl AsyncFnOnce(&ZkClient) -> Result<T, E>,
) -> Result<T, E> {
    block_on(async {
        let connected = ZkClient::connect(Arc::new(TcpNetwork), &location.connect, &location.options).await;
        let (client, _) = connected.map_err(ensemble_failure)?;
        let result = work(&client).await;
        client.close().await;
        result
    })
}

/// Describes a failed request for `path`.
pub fn failure(path: &str, error: ZkError) -> StepError {
    ensemble_failure(EnsembleError::for_path(path, error))
}

fn ensemble_failure(error: EnsembleError) -> StepError {
    match error {
        EnsembleError::Connect { .. } | EnsembleError::Request { .. } => {
            StepError::ZooKeeperUnreachable(error.to_string())
        }
        _ => migration_error(error),
    }
}

/// Reads Kafka's and Kastle's znodes.
pub async fn read(client: &ZkClient) -> StepResult<(ZnodeTree, KastleZnodes)> {
    let tree = client.read_tree().await.map_err(ensemble_failure)?;
    Ok((tree, read_kastle(client).await?))
}

/// Reads Kastle's znodes.
pub async fn read_kastle(client: &ZkClient) -> StepResult<KastleZnodes> {
    let joined = children(client, NODES).await?;
    let joined = joined.iter().filter_map(|name| NodeId::from_wire(name.parse().ok()?)).collect();
    let plan = data(client, PLAN).await?;
    let plan_version = plan.as_ref().map_or(0, |(_, version)| *version);
    let plan = plan.map(|(data, _)| Plan::parse(&data)).transpose();
    let plan = plan.map_err(|error| migration_error(format!("{PLAN}: {error}")))?;
    Ok(KastleZnodes {
        plan,
        plan_version,
        switch: read_switch(client).await?.map(|(switch, _)| switch),
        joined,
    })
}

/// Reads the latest attempt to switch, and the version of its znode.
pub async fn read_switch(client: &ZkClient) -> StepResult<Option<(Switch, i32)>> {
    let Some((data, version)) = data(client, SWITCH).await? else { return Ok(None) };
    let switch = Switch::parse(&data).map_err(|error| migration_error(format!("{SWITCH}: {error}")))?;
    Ok(Some((switch, version)))
}

/// Reads a znode and its version, if it exists.
pub async fn data(client: &ZkClient, path: &str) -> StepResult<Option<(Vec<u8>, i32)>> {
    match client.get_data(path).await {
        Ok((data, stat)) => Ok(Some((data, stat.version))),
        Err(ZkError::NoNode) => Ok(None),
        Err(error) => Err(failure(path, error)),
    }
}

async fn children(client: &ZkClient, path: &str) -> StepResult<Vec<String>> {
    match client.get_children(path).await {
        Err(ZkError::NoNode) => Ok(Vec::new()),
        listed => listed.map_err(|error| failure(path, error)),
    }
}

/// Returns the operation that replaces this version of `/kastle/switch`, or creates the znode.
pub fn put_switch(switch: &Switch, version: Option<i32>) -> ZkOp {
    let (path, data) = (SWITCH.to_owned(), switch.to_bytes());
    match version {
        Some(_) => ZkOp::SetData { path, data, version },
        None => ZkOp::Create { path, data, mode: CreateMode::Persistent },
    }
}

/// Checks that ZooKeeper's ACLs let this session write Kastle's znodes. Changes nothing.
pub async fn check_writable(client: &ZkClient) -> StepResult {
    let path =
        if data(client, KASTLE).await?.is_some() { format!("{KASTLE}/probe") } else { KASTLE.to_owned() };
    let create = ZkOp::Create { path, data: Vec::new(), mode: CreateMode::Ephemeral };
    // A multi reports its first failure, and this check always fails.
    let check = ZkOp::Check { path: CLUSTER_ID.to_owned(), version: i32::MAX };
    match client.multi(&[create, check]).await.map_err(|failed| failed.error) {
        Ok(_) | Err(ZkError::BadVersion | ZkError::NodeExists | ZkError::NoNode) => Ok(()),
        Err(error) => Err(failure(KASTLE, error)),
    }
}

/// Replaces this version of the plan, unless a switch has begun.
pub async fn replace_plan(client: &ZkClient, plan: &Plan, version: i32, dry_run: bool) -> StepResult {
    let switch = read_switch(client).await?;
    if switch.as_ref().is_some_and(|(switch, _)| switch.state != SwitchState::Aborted) {
        return Err(migration_error(
            "the voters cannot change, because a switch has begun; run `kastle migrate switch` to see its outcome",
        ));
    }
    if dry_run {
        return check_writable(client).await;
    }
    let operations = [
        ZkOp::SetData { path: PLAN.to_owned(), data: plan.to_bytes(), version: Some(version) },
        put_switch(
            &Switch::requested().aborted("the voters were changed"),
            switch.map(|(_, version)| version),
        ),
    ];
    match client.multi(&operations).await.map_err(|failed| failed.error) {
        Ok(_) => Ok(()),
        Err(ZkError::BadVersion | ZkError::NodeExists | ZkError::NoNode) => {
            Err(migration_error("another step ran at the same time; run this command again"))
        }
        Err(error) => Err(failure(PLAN, error)),
    }
}

/// Records that the brokers `ids` join under `plan`, which is stored if it is the first.
pub async fn add_nodes(client: &ZkClient, plan: &Plan, ids: &[NodeId]) -> StepResult {
    let create =
        |path: &str, data| ZkOp::Create { path: path.to_owned(), data, mode: CreateMode::Persistent };
    let conflict =
        || migration_error("another `join` or `leave` ran at the same time; run this command again");
    client.ensure_path(KASTLE).await.map_err(|error| failure(KASTLE, error))?;
    let stored = read_kastle(client).await?;
    let mut operations = match &stored.plan {
        None => vec![create(PLAN, plan.to_bytes()), create(NODES, Vec::new())],
        Some(stored) if stored.voters == plan.voters => Vec::new(),
        Some(_) => return Err(conflict()),
    };
    let new = ids.iter().filter(|id| !stored.joined.contains(id));
    operations.extend(new.map(|id| create(&format!("{NODES}/{id}"), Vec::new())));
    match client.multi(&operations).await.map_err(|failed| failed.error) {
        Ok(_) => Ok(()),
        Err(ZkError::NodeExists | ZkError::NoNode) => Err(conflict()),
        Err(error) => Err(failure(KASTLE, error)),
    }
}

/// Records that the brokers `ids` have left. After the last one, deletes all of Kastle's znodes.
pub async fn remove_nodes(client: &ZkClient, ids: &[NodeId]) -> StepResult {
    for id in ids {
        delete(client, &[&format!("{NODES}/{id}")]).await?;
    }
    // This fails while a broker has joined, also if it has done so just now.
    delete(client, &[NODES, PLAN]).await?;
    let names = children(client, KASTLE).await?;
    let paths: Vec<String> = names.iter().map(|name| format!("{KASTLE}/{name}")).collect();
    if paths.iter().any(|path| path == PLAN) {
        return Ok(());
    }
    for path in &paths {
        for name in children(client, path).await? {
            delete(client, &[&format!("{path}/{name}")]).await?;
        }
        delete(client, &[path]).await?;
    }
    delete(client, &[KASTLE]).await
}

/// Deletes the znodes atomically, unless one is missing or has children.
async fn delete(client: &ZkClient, paths: &[&str]) -> StepResult {
    let operations: Vec<ZkOp> =
        paths.iter().map(|path| ZkOp::Delete { path: (*path).to_owned(), version: None }).collect();
    match client.multi(&operations).await {
        Ok(_) | Err(MultiError { error: ZkError::NoNode | ZkError::NotEmpty, .. }) => Ok(()),
        Err(failed) => Err(failure(paths[0], failed.error)),
    }
}
