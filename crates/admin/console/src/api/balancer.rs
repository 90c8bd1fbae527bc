//! The route that returns the balancer's plan.

use axum::routing::get;
use axum::{Json, Router};
use private_rpc::diagnosis::{BalancerMoveStatus, BalancerProblem, BrokerBalance, BrokerUsage};
use serde_json::{Value, json};

use crate::caller::Caller;
use crate::error::ApiResult;
use crate::policy::Capability;
use crate::state::Console;

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/api/v1/balancer", get(plan))
}

async fn plan(caller: Caller) -> ApiResult<Json<Value>> {
    caller.require(Capability::Details)?;
    let status = client::balancer::status(&mut caller.client()).await?;
    let problem =
        |it: &BalancerProblem| json!({ "is_urgent": it.is_urgent, "message": it.message, "fix": it.fix });
    Ok(Json(json!({
        "mode": status.mode, "state": status.state, "pause": text(&status.pause), "running_moves": status.running_moves,
        "replica_moves": status.copies, "leader_moves": status.leader_moves, "bytes": status.bytes, "duration_ms": status.duration_ms,
        "moves": Value::from_iter(status.moves.iter().map(planned_move)),
        "brokers": Value::from_iter(status.brokers.iter().map(broker)),
        "problems": Value::from_iter(status.problems.iter().map(problem)),
    })))
}

fn planned_move(it: &BalancerMoveStatus) -> Value {
    json!({
        "topic": it.topic, "partition": it.partition, "kind": it.kind, "goal": it.goal, "from": it.from, "to": it.to,
        "directory": text(&it.directory), "bytes": it.bytes, "copied_bytes": known(it.copied_bytes), "reason": it.reason,
    })
}

fn broker(it: &BrokerBalance) -> Value {
    let usage = |it: &BrokerUsage| {
        json!({
            "replicas": it.replicas, "leaders": it.leaders, "bytes": it.bytes, "produce_rate": it.produce_rate,
            "fetch_rate": it.fetch_rate, "disk_percent": known(it.disk_percent.into()),
        })
    };
    json!({ "id": it.node_id, "rack": text(&it.rack), "state": it.state, "before": usage(&it.before), "after": usage(&it.after) })
}

fn text(value: &str) -> Option<&str> {
    Some(value).filter(|it| !it.is_empty())
}

fn known(value: i64) -> Option<i64> {
    (value >= 0).then_some(value)
}
