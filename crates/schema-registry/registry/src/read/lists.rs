//! Lists the contexts, subjects and schemas that the principal may read.

use super::Reader;
use crate::access::Permission;
use crate::image::StoredVersion;
use crate::request::{Deleted, Page};
use crate::response::{Response, version_body};
use crate::subject::{Context, Subject, SubjectPrefix};

/// The most versions in one response, as in Confluent.
const SCHEMAS_MAX: usize = 1000;

impl Reader<'_> {
    pub(super) fn contexts(&self, prefix: &str) -> impl Iterator<Item = Context> {
        let sees_all = (self.authorizer)(&Permission::DescribeConfigs.on_cluster());
        let is_visible = move |context: &Context| {
            sees_all
                || context.is_default()
                || self.image.versions_in(&context.scope()).any(|it| self.may_read(&it.key.subject))
        };
        self.image
            .contexts()
            .into_iter()
            .filter(move |it| it.to_string().starts_with(prefix) && is_visible(it))
    }

    /// A subject is soft-deleted if all its versions are.
    pub(super) fn subjects(&self, prefix: &SubjectPrefix, deleted: Deleted) -> impl Iterator<Item = Subject> {
        let selected = self
            .versions_by_subject(prefix)
            .filter(move |it| deleted.selects(it.iter().all(|it| it.deleted)));
        selected.map(|versions| versions[0].key.subject.clone())
    }

    pub(super) fn schemas(
        &self,
        prefix: &SubjectPrefix,
        deleted: bool,
        latest_only: bool,
        page: Page,
    ) -> Response {
        let selected = self.versions_by_subject(prefix).flat_map(|mut versions| {
            versions.retain(|version| deleted || !version.deleted);
            let skipped = if latest_only { versions.len().saturating_sub(1) } else { 0 };
            versions.into_iter().skip(skipped)
        });
        let page = Page { limit: Some(page.limit.unwrap_or(SCHEMAS_MAX).min(SCHEMAS_MAX)), ..page };
        Response::Schemas(
            page.of(selected).into_iter().map(|it| *version_body(self.image, it, None)).collect(),
        )
    }

    fn versions_by_subject(&self, prefix: &SubjectPrefix) -> impl Iterator<Item = Vec<&StoredVersion>> {
        let mut versions = self.image.all_versions().filter(|it| prefix.matches(&it.key.subject)).peekable();
        let groups = std::iter::from_fn(move || {
            let subject = &versions.peek()?.key.subject;
            Some(std::iter::from_fn(|| versions.next_if(|it| it.key.subject == *subject)).collect::<Vec<_>>())
        });
        groups.filter(|versions| self.may_read(&versions[0].key.subject))
    }
}
