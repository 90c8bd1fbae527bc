//! One subject: its versions and settings, and one version with its references and referrers.
//!
//! A user who may read a schema may also read the versions that it refers to, but nothing else of their subjects.

use axum::Json;
use axum::extract::Query;
use record_formats::percent_encode;
use registry::{
    Context, Guid, Metadata, RuleSet, SchemaBody, SchemaId, SchemaReference, Subject, SubjectVersion, Version,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::reader::{RegistryReader, visible};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};

/// The most referring schemas that are listed, because each takes two requests.
const REFERRERS_MAX: usize = 100;

#[derive(Deserialize)]
pub(super) struct VersionAddress {
    name: String,
    version: Option<Version>,
}

#[derive(Serialize)]
pub(super) struct SubjectDetails {
    versions: Option<Vec<VersionRow>>,
    compatibility: Option<String>,
    mode: Option<String>,
    selected: VersionView,
    referrers: Option<Referrers>,
}

#[derive(Serialize)]
struct VersionRow {
    version: Version,
    is_deleted: bool,
}

#[derive(Serialize)]
pub(super) struct VersionView {
    /// Differs from the requested name if that is an alias.
    subject: Subject,
    context: Context,
    version: Version,
    id: Option<SchemaId>,
    guid: Option<Guid>,
    #[serde(rename = "type")]
    schema_type: Option<String>,
    time: Option<i64>,
    is_deleted: bool,
    schema: Option<String>,
    /// With qualified subjects.
    references: Vec<SchemaReference>,
    metadata: Option<Metadata>,
    rule_set: Option<RuleSet>,
}

#[derive(Serialize)]
struct Referrers {
    items: Vec<Referrer>,
    is_complete: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Referrer {
    subject: String,
    version: Version,
}

pub(super) async fn get(
    caller: Caller,
    Query(VersionAddress { name, version }): Query<VersionAddress>,
) -> ApiResult<Json<SubjectDetails>> {
    let mut registry = RegistryReader::open(&caller)?;
    if name.is_empty() {
        return Err(ApiError::invalid("the subject's name is empty"));
    }
    let target = format!("/subjects/{}/versions?deletedAsNegative=true", percent_encode(&name));
    let numbers = match registry.get::<Vec<Version>>(&target).await {
        Err(error) if error.is_denied() && version.is_some() => None,
        numbers => Some(numbers?),
    };
    let row =
        |Version(number)| VersionRow { version: Version(number.saturating_abs()), is_deleted: number < 0 };
    let versions: Option<Vec<_>> = numbers.map(|numbers| numbers.into_iter().map(row).collect());
    let latest = versions.iter().flatten().max_by_key(|it| (!it.is_deleted, it.version));
    let version = version.or(latest.map(|it| it.version)).unwrap_or(Version::LATEST);
    let selected = VersionView::new(registry.version(&name, version, true).await?);
    let key = selected.subject.version(selected.version);
    // The audit log records each denial, so a request that needs the same permission as a denied one is not sent.
    let referrers = if versions.is_some() { visible(referrers(&mut registry, &key).await)? } else { None };
    let compatibility = setting(&mut registry, &key.subject, "config", "compatibilityLevel").await?;
    let mode = match compatibility {
        Some(_) => setting(&mut registry, &key.subject, "mode", "mode").await?,
        None => None,
    };
    Ok(Json(SubjectDetails { versions, compatibility, mode, selected, referrers }))
}

pub(super) async fn version(
    caller: Caller,
    Query(VersionAddress { name, version }): Query<VersionAddress>,
) -> ApiResult<Json<VersionView>> {
    let mut registry = RegistryReader::open(&caller)?;
    let body = registry.version(&name, version.unwrap_or(Version::LATEST), version.is_some()).await?;
    Ok(Json(VersionView::new(body)))
}

impl VersionView {
    fn new(body: SchemaBody) -> Self {
        let subject = Subject::parse(&body.subject.unwrap_or_default());
        let qualify = |reference: SchemaReference| SchemaReference {
            subject: subject.context.subject(&reference.subject).to_string(),
            ..reference
        };
        Self {
            references: body.references.into_iter().map(qualify).collect(),
            context: subject.context.clone(),
            subject,
            version: body.version.unwrap_or_default(),
            id: body.id,
            guid: body.guid,
            schema_type: body.schema_type,
            time: body.ts,
            is_deleted: body.deleted.unwrap_or_default(),
            schema: body.schema,
            metadata: body.metadata,
            rule_set: body.rule_set,
        }
    }

    fn refers_to(&self, key: &SubjectVersion) -> bool {
        self.references
            .iter()
            .any(|it| it.version == key.version && Subject::parse(&it.subject) == key.subject)
    }
}

/// Returns a field of the config or the mode that applies to a subject.
async fn setting(
    registry: &mut RegistryReader,
    subject: &Subject,
    route: &str,
    field: &str,
) -> ApiResult<Option<String>> {
    let target = format!("/{route}/{}?defaultToGlobal=true", percent_encode(&subject.to_string()));
    let body = visible(registry.get::<Value>(&target).await)?;
    Ok(body.and_then(|body| body[field].as_str().map(str::to_owned)))
}

/// Returns the live versions that refer to `key`. The registry gives only their IDs, without the contexts. So each ID
/// is looked up in the context of `key` and then in the others, until its schema has the reference.
async fn referrers(registry: &mut RegistryReader, key: &SubjectVersion) -> ApiResult<Referrers> {
    let subject = percent_encode(&key.subject.to_string());
    let ids: Vec<SchemaId> =
        registry.get(&format!("/subjects/{subject}/versions/{}/referencedby", key.version)).await?;
    let mut contexts: Vec<String> = registry.get("/contexts").await?;
    contexts.sort_by_key(|context| Context::parse(context) != key.subject.context);
    let (mut items, mut is_complete) = (Vec::new(), ids.len() <= REFERRERS_MAX);
    'ids: for id in ids.iter().take(REFERRERS_MAX) {
        for context in &contexts {
            if !registry.has_time() {
                is_complete = false;
                break 'ids;
            }
            let query = format!("subject={}", percent_encode(&format!(":{context}:")));
            let schema = visible(registry.get(&format!("/schemas/ids/{id}?{query}")).await)?;
            if schema.map(VersionView::new).is_some_and(|it| it.refers_to(key)) {
                items.extend(registry.get::<Vec<_>>(&format!("/schemas/ids/{id}/versions?{query}")).await?);
                break;
            }
        }
    }
    items.sort();
    Ok(Referrers { items, is_complete })
}
