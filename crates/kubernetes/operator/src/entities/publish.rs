//! Writes the results of a pass to Kubernetes: finalizers, statuses and events.

use std::sync::Arc;

use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use operator_resources::entity::{Entity, FINALIZER, Problem, Severity};
use serde_json::{Value, json};

use super::context::{Context, api_call};
use super::item::Item;
use super::store::Stored;

const REPORTER: &str = "kastle-operator";
/// The API server's limit for the note of an event.
const NOTE_BYTES_MAX: usize = 1_024;

/// Adds or removes the finalizer. Fails if the resource has changed since it was read.
pub(super) async fn set_finalizer<E: Entity + Stored>(
    context: &Context,
    item: &mut Item<E>,
    is_present: bool,
) -> Result<(), Problem> {
    let entity = &item.entity;
    let others = entity.finalizers().iter().map(String::as_str).filter(|it| *it != FINALIZER);
    let finalizers: Vec<&str> = others.chain(is_present.then_some(FINALIZER)).collect();
    let patch = Patch::Merge(
        json!({ "metadata": { "resourceVersion": entity.resource_version(), "finalizers": finalizers } }),
    );
    let (api, parameters) = (api_of(context, entity.as_ref()), PatchParams::default());
    let updated = api_call("update the finalizer", api.patch(entity.own_name(), &parameters, &patch)).await?;
    context.store().write_back(updated.clone());
    item.entity = Arc::new(updated);
    Ok(())
}

/// Writes whatever has changed. Returns whether all writes succeeded.
pub(super) async fn publish<E: Entity + Stored>(context: &Context, item: &mut Item<E>) -> bool {
    let entity = item.entity.clone();
    if !item.changes.is_empty() {
        emit(context, entity.as_ref(), "Normal", "Changed", &item.changes.join("; ")).await;
    }
    let mut result = Ok(());
    if item.has_finalizer() && !item.keeps_finalizer {
        result = set_finalizer(context, item, false).await;
    }
    if result.is_ok() && (item.keeps_finalizer || !item.is_deleted()) {
        result = write_status(context, entity.as_ref(), item).await;
    }
    if let Err(problem) = &result {
        let (namespace, name) = (entity.own_namespace(), entity.own_name());
        tracing::info!(kind = %E::kind(&()), namespace, name, "{}; retrying", problem.message);
    }
    result.is_ok()
}

async fn write_status<E: Entity + Stored>(
    context: &Context,
    entity: &E,
    item: &mut Item<E>,
) -> Result<(), Problem> {
    let has_changed = item.status.report(entity.meta().generation, &item.outcome, Timestamp::now());
    if entity.status() == Some(&item.status) {
        return Ok(());
    }
    // A merge patch removes a field only if it sets it to null.
    let mut status = json!(item.status);
    if let (Value::Object(old), Value::Object(new)) = (json!(entity.status()), &mut status) {
        for (field, _) in old {
            new.entry(field).or_insert(Value::Null);
        }
    }
    let patch = Patch::Merge(json!({ "metadata": { "uid": entity.uid() }, "status": status }));
    let (api, parameters) = (api_of(context, entity), PatchParams::default());
    let updated =
        api_call("update the status", api.patch_status(entity.own_name(), &parameters, &patch)).await?;
    context.store().write_back(updated);
    match &item.outcome {
        Err(problem) if has_changed && problem.severity == Severity::Error => {
            emit(context, entity, "Warning", problem.reason, &problem.message).await;
        }
        _ => {}
    }
    Ok(())
}

/// Logs an event and records it in Kubernetes. The library's recorder would keep each event in memory for minutes.
async fn emit<E: Entity>(context: &Context, entity: &E, kind: &str, reason: &str, note: &str) {
    let (namespace, name) = (entity.own_namespace(), entity.own_name());
    tracing::info!(kind = %E::kind(&()), namespace, name, reason, "{note}");
    let event = Event {
        metadata: ObjectMeta { generate_name: Some("kastle-".to_owned()), ..ObjectMeta::default() },
        event_time: Some(MicroTime(Timestamp::now())),
        type_: Some(kind.to_owned()),
        action: Some("Reconcile".to_owned()),
        reason: Some(reason.to_owned()),
        note: Some(note[..note.floor_char_boundary(NOTE_BYTES_MAX)].to_owned()),
        regarding: Some(entity.object_ref(&())),
        reporting_controller: Some(REPORTER.to_owned()),
        reporting_instance: Some(REPORTER.to_owned()),
        ..Event::default()
    };
    let (api, parameters) =
        (Api::<Event>::namespaced(context.client.clone(), namespace), PostParams::default());
    // A namespace that is being deleted accepts no events.
    if let Err(problem) = api_call("record an event", api.create(&parameters, &event)).await {
        tracing::debug!(namespace, name, "{}", problem.message);
    }
}

fn api_of<E: Entity>(context: &Context, entity: &E) -> Api<E> {
    Api::namespaced(context.client.clone(), entity.own_namespace())
}
