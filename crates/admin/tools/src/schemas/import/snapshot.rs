//! Reads the versions, configs and modes of a whole registry.
//!
//! Versions come from `/schemas`, which has many per response and follows no alias. A subject that it omits is read
//! version by version, because some registries lack that route. A snapshot is not atomic.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use record_formats::percent_encode;
use registry::{
    Context, Guid, RegistryMode, SchemaBody, SchemaDefinition, SchemaId, Subject, SubjectVersion, Version,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use crate::failure::{CommandResult, Failure};
use crate::progress::Progress;
use crate::registry_client::{RegistryClient, subject_path};
use crate::schemas::versions::version_target;

/// The requests that are in flight at once. Hosted registries throttle at about 75 reads per second.
const CONCURRENT_REQUESTS: usize = 4;

/// The fields of a config that are set.
pub type Config = Map<String, Value>;

#[derive(Clone, Default)]
pub struct Snapshot {
    pub versions: BTreeMap<SubjectVersion, Entry>,
    /// The subjects and contexts whose settings were read.
    pub scopes: BTreeSet<Subject>,
    /// For the [top level](top_level), these are the settings in effect, whether or not they were set.
    pub configs: BTreeMap<Subject, Config>,
    pub modes: BTreeMap<Subject, RegistryMode>,
    /// Describes the settings that a recovery does not copy.
    pub left_out: Vec<String>,
}

#[derive(Clone)]
pub struct Entry {
    pub id: SchemaId,
    pub guid: Option<Guid>,
    pub definition: SchemaDefinition,
    pub is_deleted: bool,
}

/// An item of `/schemas`.
#[derive(Deserialize, PartialEq)]
struct Listed {
    #[serde(flatten)]
    body: SchemaBody,
    /// The subjects that redirect to this one. No other list has those without versions.
    aliases: Option<Vec<String>>,
}

#[derive(Deserialize)]
pub struct ModeBody {
    pub mode: RegistryMode,
}

struct Reader<'a> {
    registry: &'a RegistryClient,
    action: String,
}

impl Snapshot {
    /// Reads all versions, and the settings of their subjects and contexts and of `scopes`. `name` is for messages.
    pub async fn read(
        registry: &RegistryClient,
        name: &str,
        scopes: BTreeSet<Subject>,
    ) -> CommandResult<Self> {
        let reader = Reader { registry, action: format!("read {name}") };
        let (mut snapshot, spinner) =
            (Self { scopes, ..Self::default() }, Progress::spinner(&format!("reading {name}")));
        snapshot.scopes.extend(top_level());
        let contexts: Vec<String> = reader.list("/contexts").await?.unwrap_or_default();
        for context in
            BTreeSet::from_iter(contexts.iter().map(|it| Context::parse(it)).chain([Context::default()]))
        {
            snapshot.scopes.insert(context.scope());
            for body in reader.versions(&context, &mut snapshot.scopes).await? {
                let (key, entry) = reader.entry(body)?;
                snapshot.scopes.extend([key.subject.context.scope(), key.subject.clone()]);
                snapshot.versions.insert(key, entry);
            }
        }
        drop(spinner);
        let progress =
            Progress::items(&format!("reading the settings of {name}"), snapshot.scopes.len() as u64);
        let mut settings = stream::iter(snapshot.scopes.clone())
            .map(|scope| reader.settings(scope))
            .buffer_unordered(CONCURRENT_REQUESTS);
        while let Some((scope, config, mode)) = settings.try_next().await? {
            snapshot.configs.extend(config.map(|config| (scope.clone(), config)));
            snapshot.modes.extend(mode.map(|mode| (scope, mode)));
            progress.advance(1);
        }
        Ok(snapshot)
    }

    /// Returns the mode that applies to a subject or a context.
    pub fn effective_mode(&self, scope: &Subject) -> RegistryMode {
        let modes =
            [scope, &scope.context.scope(), &Context::global().scope()].map(|it| self.modes.get(it).copied());
        let overriding = modes.iter().flatten().find(|mode| **mode == RegistryMode::ReadonlyOverride);
        overriding.or(modes.iter().flatten().next()).copied().unwrap_or_default()
    }
}

impl Entry {
    pub fn has_same_schema(&self, other: &Self) -> bool {
        self.definition == other.definition
            && self.guid.zip(other.guid).is_none_or(|(own, other)| own == other)
    }

    /// Returns the body of the request that imports this schema as `version`.
    pub fn to_request(&self, version: Version) -> Value {
        json!(SchemaBody {
            id: Some(self.id),
            version: Some(version),
            guid: self.guid,
            deleted: self.is_deleted.then_some(true),
            ..SchemaBody::new(&self.definition)
        })
    }
}

impl Reader<'_> {
    /// Returns the versions of a context, and adds the aliases of its subjects to `aliases`.
    async fn versions(
        &self,
        context: &Context,
        aliases: &mut BTreeSet<Subject>,
    ) -> CommandResult<Vec<SchemaBody>> {
        // A registry without contexts would take any prefix literally.
        let prefix = if context.is_default() {
            String::new()
        } else {
            format!("&subjectPrefix={}", percent_encode(&context.scope().to_string()))
        };
        let subjects: Option<Vec<String>> = self.list(&format!("/subjects?deleted=true{prefix}")).await?;
        let subjects = subjects.ok_or_else(|| self.failure("it has no route /subjects; check the URL"))?;
        let listed: Vec<Listed> =
            self.list(&format!("/schemas?deleted=true&aliases=true{prefix}")).await?.unwrap_or_default();
        aliases.extend(
            listed.iter().flat_map(|it| it.aliases.iter().flatten()).map(|alias| context.subject(alias)),
        );
        let mut versions = Vec::from_iter(listed.into_iter().map(|it| it.body));

        let found = BTreeSet::from_iter(versions.iter().filter_map(|it| it.subject.clone()));
        let omitted =
            subjects.iter().filter(|it| !found.contains(*it) && Subject::parse(it).context == *context);
        let read = stream::iter(omitted)
            .map(|subject| self.versions_of(subject))
            .buffer_unordered(CONCURRENT_REQUESTS);
        versions.extend(read.try_concat().await?);
        if versions.iter().any(|it| it.deleted.is_none()) {
            self.mark_deleted(&mut versions, &prefix).await?;
        }
        Ok(versions)
    }

    async fn versions_of(&self, subject: &str) -> CommandResult<Vec<SchemaBody>> {
        let numbers =
            async |deleted| self.list(&format!("{}/versions?deleted={deleted}", subject_path(subject))).await;
        let (all, live): (Option<Vec<Version>>, _) =
            (numbers(true).await?, numbers(false).await?.unwrap_or_default());
        let mut versions = Vec::new();
        for number in all.unwrap_or_default() {
            let body: Option<SchemaBody> = self.find(&version_target(subject, number)).await?;
            // An alias returns the versions of its target.
            let body = body.filter(|it| it.subject.as_deref() == Some(subject));
            versions.extend(body.map(|it| SchemaBody { deleted: Some(!live.contains(&number)), ..it }));
        }
        Ok(versions)
    }

    /// Finds the soft-deleted versions of a registry that does not mark them.
    async fn mark_deleted(&self, versions: &mut [SchemaBody], prefix: &str) -> CommandResult {
        let live: Vec<SchemaBody> =
            self.list(&format!("/schemas?deleted=false{prefix}")).await?.unwrap_or_default();
        let live = BTreeSet::from_iter(live.into_iter().map(|it| (it.subject, it.version)));
        for it in versions
            .iter_mut()
            .filter(|it| it.deleted.is_none() && !live.contains(&(it.subject.clone(), it.version)))
        {
            // A concurrent change shifts the pages, so a live version may be missing from the list.
            let (subject, version) =
                (it.subject.as_deref().unwrap_or_default(), it.version.unwrap_or_default());
            let found: Option<SchemaBody> =
                self.find(&format!("{}/versions/{version}", subject_path(subject))).await?;
            it.deleted = Some(found.is_none_or(|found| found.subject != it.subject));
        }
        Ok(())
    }

    fn entry(&self, body: SchemaBody) -> CommandResult<(SubjectVersion, Entry)> {
        let (Some(subject), Some(version @ Version(1..)), Some(id)) = (&body.subject, body.version, body.id)
        else {
            return Err(self.failure("it returns a schema without a subject, a version or an ID"));
        };
        let (key, guid, is_deleted) =
            (Subject::parse(subject).version(version), body.guid, body.deleted == Some(true));
        let definition = body.into_definition().map_err(|error| self.failure(&format!("{key}: {error}")))?;
        Ok((key, Entry { id, guid, definition, is_deleted }))
    }

    async fn settings(
        &self,
        scope: Subject,
    ) -> CommandResult<(Subject, Option<Config>, Option<RegistryMode>)> {
        let mut config: Option<Config> = self.setting("config", &scope).await?;
        if let Some(config) = &mut config {
            // The registry would store no other field, and the level has two names.
            let level = config.remove("compatibility").or_else(|| config.remove("compatibilityLevel"));
            config.insert("compatibilityLevel".to_owned(), level.unwrap_or_default());
            let parsed = registry::RegistryConfig::deserialize(&*config);
            *config = parsed
                .map_err(|error| self.failure(&format!("invalid config of {}: {error}", describe(&scope))))?
                .to_json();
        }
        let mode = self.setting::<ModeBody>("mode", &scope).await?.map(|it| it.mode);
        Ok((scope, config.filter(|it| !it.is_empty()), mode))
    }

    async fn setting<T: DeserializeOwned>(&self, route: &str, scope: &Subject) -> CommandResult<Option<T>> {
        let reply = self.registry.get(&scope_path(route, scope), &self.action).await?;
        // Some registries have no modes, and earlier ones reject the name of the global context.
        let is_unsupported = [405, 501].contains(&reply.status)
            || scope.context.is_global() && [400, 403, 422].contains(&reply.status);
        if is_unsupported { Ok(None) } else { reply.parse_if_found() }
    }

    async fn list<T: DeserializeOwned + PartialEq>(&self, target: &str) -> CommandResult<Option<Vec<T>>> {
        self.registry.list(target, &self.action).await
    }

    async fn find<T: DeserializeOwned>(&self, target: &str) -> CommandResult<Option<T>> {
        self.registry.get(target, &self.action).await?.parse_if_found()
    }

    fn failure(&self, cause: &str) -> Failure {
        Failure::rejected(format!("cannot {}: {cause}", self.action))
    }
}

/// Returns the scopes that always have a config and a mode: the global context, and the default one that inherits from it.
pub fn top_level() -> [Subject; 2] {
    [Context::global().scope(), Subject::default()]
}

/// Returns the path of a config or a mode.
pub fn scope_path(route: &str, scope: &Subject) -> String {
    format!("/{route}/{}", percent_encode(&scope.to_string())).trim_end_matches('/').to_owned()
}

/// Names a subject or a context in a message.
pub fn describe(scope: &Subject) -> String {
    match scope.is_context() {
        true if scope.context.is_default() => "the default context".to_owned(),
        true => format!("context '{}'", scope.context),
        false => format!("subject '{scope}'"),
    }
}
