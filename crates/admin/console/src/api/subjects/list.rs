//! The list of subjects. It is searched and sorted by name, so only the subjects of one page are described.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::Query;
use registry::{Context, SchemaId, Subject, Version};
use serde::{Deserialize, Serialize};

use super::reader::{DISABLED, RegistryReader, visible};
use crate::caller::Caller;
use crate::error::ApiResult;
use crate::paging::{Page, PageQuery};

#[derive(Deserialize)]
pub(super) struct SubjectFilter {
    context: Option<String>,
    topic: Option<String>,
    #[serde(default)]
    deleted: bool,
}

#[derive(Serialize)]
pub(super) struct SubjectList {
    is_enabled: bool,
    #[serde(flatten)]
    page: Page<SubjectRow>,
    /// The contexts of all subjects, regardless of the filters.
    contexts: BTreeSet<Context>,
}

#[derive(Serialize)]
struct SubjectRow {
    name: Subject,
    context: Context,
    is_deleted: bool,
    #[serde(rename = "type")]
    schema_type: Option<String>,
    version: Option<Version>,
    id: Option<SchemaId>,
    time: Option<i64>,
}

pub(super) async fn get(
    caller: Caller,
    Query(paging): Query<PageQuery>,
    Query(filter): Query<SubjectFilter>,
) -> ApiResult<Json<SubjectList>> {
    let mut registry = RegistryReader::open(&caller)?;
    paging.sort_key(&["name"])?;
    let (is_enabled, mut subjects) = match subjects(&mut registry, filter.deleted).await {
        Err(error) if error.code == DISABLED => (false, Vec::new()),
        subjects => (true, subjects?),
    };
    let contexts = subjects.iter().map(|(subject, _)| subject.context.clone()).collect();
    let context = filter.context.as_deref().map(Context::parse);
    subjects.retain(|(subject, _)| {
        context.as_ref().is_none_or(|it| *it == subject.context)
            && filter.topic.as_ref().is_none_or(|topic| is_of_topic(&subject.name, topic))
            && paging.matches(&subject.to_string())
    });
    paging.sort_by(&mut subjects, Ord::cmp);
    let Page { items: subjects, total, offset, limit } = paging.page(subjects);
    let mut items = Vec::new();
    for (name, is_deleted) in subjects {
        let latest = match registry.has_time() {
            true => visible(registry.version(&name.to_string(), Version::LATEST, is_deleted).await)?,
            false => None,
        };
        let latest = latest.unwrap_or_default();
        items.push(SubjectRow {
            context: name.context.clone(),
            name,
            is_deleted,
            schema_type: latest.schema_type,
            version: latest.version,
            id: latest.id,
            time: latest.ts,
        });
    }
    Ok(Json(SubjectList { is_enabled, page: Page { items, total, offset, limit }, contexts }))
}

/// Returns the readable subjects of all contexts, and whether each is soft-deleted.
async fn subjects(registry: &mut RegistryReader, with_deleted: bool) -> ApiResult<Vec<(Subject, bool)>> {
    let mut subjects = Vec::new();
    for is_deleted in [false, true].into_iter().filter(|is_deleted| with_deleted || !is_deleted) {
        let names: Vec<String> = registry.get(&format!("/subjects?deletedOnly={is_deleted}")).await?;
        subjects.extend(names.iter().map(|name| (Subject::parse(name), is_deleted)));
    }
    Ok(subjects)
}

/// Whether the name is the topic, a hyphen, and `key`, `value` or a record's name, which has no hyphen.
fn is_of_topic(name: &str, topic: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(start, _)| start == topic)
}
