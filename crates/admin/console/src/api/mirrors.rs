//! The routes that list the mirrors, and that pause, resume, promote and fail over their topics.

use axum::routing::{get, post};
use axum::{Json, Router};
use mirror::status::{Summary, by_topic};
use private_rpc::diagnosis::{MirrorPartitionStatus, MirrorRequest, MirrorStatus};
use private_rpc::operations::MirrorAction;
use serde::{Deserialize, Serialize};

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::policy::Capability;
use crate::state::Console;

#[derive(Serialize)]
struct MirrorList {
    items: Vec<Mirror>,
}

#[derive(Serialize)]
struct Mirror {
    name: String,
    source: String,
    #[serde(flatten)]
    progress: Progress,
    groups: i32,
    offsets_synced_ms: Option<i64>,
    problems: Vec<Problem>,
    topics: Vec<Topic>,
}

#[derive(Serialize)]
struct Topic {
    name: String,
    partitions: usize,
    #[serde(flatten)]
    progress: Progress,
}

#[derive(Serialize)]
struct Progress {
    state: &'static str,
    lag_records: Option<i64>,
    lag_ms: Option<i64>,
    last_lag_records: Option<i64>,
    contact_ms: Option<i64>,
    open_transactions: i32,
}

#[derive(Serialize)]
struct Problem {
    is_error: bool,
    message: String,
    fix: String,
}

/// Unknown fields are errors, because a misspelled `topics` would select all.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    name: String,
    action: Action,
    #[serde(default)]
    topics: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Pause,
    Resume,
    Promote,
    Failover,
}

#[derive(Serialize)]
struct Changed {
    warnings: Vec<String>,
}

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/api/v1/mirrors", get(list)).route("/api/v1/mirrors/change", post(change))
}

async fn list(caller: Caller) -> ApiResult<Json<MirrorList>> {
    caller.require(Capability::Details)?;
    let mirrors = client::mirrors::describe(&mut caller.client(), "").await?;
    Ok(Json(MirrorList { items: mirrors.into_iter().map(view).collect() }))
}

async fn change(
    caller: Caller,
    Json(Change { name, action, topics }): Json<Change>,
) -> ApiResult<Json<Changed>> {
    let mut cluster = caller.change_client();
    let (operation, verb) = match action {
        Action::Pause => (MirrorAction::Pause, "pause"),
        Action::Resume => (MirrorAction::Resume, "resume"),
        Action::Promote => (MirrorAction::Promote, "promote"),
        Action::Failover => (MirrorAction::FailOver, "fail over"),
    };
    let (action, request) =
        (format!("{verb} mirror {name}"), MirrorRequest { name, topics, ..MirrorRequest::default() });
    let response = match operation {
        MirrorAction::Promote => client::mirrors::promote(&mut cluster, &request).await?,
        _ => client::mirrors::change(&mut cluster, operation, &request, &action).await?,
    };
    match response.blockers.is_empty() {
        true => Ok(Json(Changed { warnings: response.notes })),
        false => Err(ApiError::conflict(format!("cannot {action} yet: {}", response.blockers.join("; ")))),
    }
}

fn view(status: MirrorStatus) -> Mirror {
    let problems = mirror::problems::problems(&status).into_iter();
    let topic = |all: &[MirrorPartitionStatus]| Topic {
        name: all[0].topic.clone(),
        partitions: all.len(),
        progress: progress(all),
    };
    Mirror {
        progress: progress(&status.partitions),
        topics: by_topic(&status).map(topic).collect(),
        problems: problems
            .map(|it| Problem { is_error: it.is_error, message: it.message, fix: it.fix })
            .collect(),
        offsets_synced_ms: Some(status.offsets_synced_at).filter(|it| *it >= 0),
        groups: status.groups,
        source: status.bootstrap_servers,
        name: status.name,
    }
}

fn progress(partitions: &[MirrorPartitionStatus]) -> Progress {
    let Summary { state, lag, lag_ms, last_contact, open_transactions } = Summary::of(partitions);
    let (last_lag_records, contact_ms) = last_contact.unzip();
    Progress { state, lag_records: lag, lag_ms, last_lag_records, contact_ms, open_transactions }
}
