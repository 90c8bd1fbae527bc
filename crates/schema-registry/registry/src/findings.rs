//! Finds the problems that `kastle schemas check` reports in a topic that another registry wrote.

use std::collections::BTreeSet;

use model::Offset;

use crate::ids::{ContextId, SchemaId, SubjectVersion};
use crate::image::Image;
use crate::metadata::ENCRYPTED_PROPERTY;
use crate::record::SkipReason;
use crate::subject::Context;

/// A problem with the stored schemas.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Finding {
    #[error(
        "{id} means the schema of {winner}, but {loser} has a different schema with this ID, so its records decode wrongly; register it again to give new records an ID of their own"
    )]
    IdConflict { id: ContextId, winner: SubjectVersion, loser: SubjectVersion },
    #[error(
        "{hidden} has ID {id}, which a client without a context resolves in context '{context}'; give that subject's clients the URL of its context"
    )]
    HiddenId { id: SchemaId, hidden: SubjectVersion, context: Context },
    #[error("cannot parse {version}; it is served, but new versions cannot be compared with it: {reason}")]
    Unparsable { version: SubjectVersion, reason: String },
    #[error(
        "the sensitive properties of {version} are encrypted with the old registry's secret; clients get them encrypted"
    )]
    EncryptedMetadata { version: SubjectVersion },
    #[error(
        "{count} associations are not supported; serializers that use them fall back to the topic's subject"
    )]
    Associations { count: usize },
    #[error("the record at offset {offset} is skipped, because {reason}")]
    SkippedRecord { offset: Offset, reason: SkipReason },
}

/// Returns all findings. This parses each schema, and so takes much longer than replay.
pub fn findings(image: &Image) -> Vec<Finding> {
    let mut found = Vec::new();
    for id in image.conflicts() {
        let (winners, losers): (Vec<_>, Vec<_>) = image.versions_with(id).partition(|it| image.owns_id(it));
        let winner = &winners.first().expect("an ID resolves to the schema of one of its versions").key;
        found.extend(losers.iter().map(|it| Finding::IdConflict {
            id: id.clone(),
            winner: winner.clone(),
            loser: it.key.clone(),
        }));
    }
    found.extend(hidden_ids(image));
    let mut seen = BTreeSet::new();
    for version in image.all_versions().filter(|it| seen.insert((it.context_id(), it.schema.guid))) {
        let definition = &version.schema.definition;
        if let Err(error) = image.parse(version.context(), definition) {
            found.push(Finding::Unparsable { version: version.key.clone(), reason: error.message });
        }
        if definition.property(ENCRYPTED_PROPERTY).is_some() {
            found.push(Finding::EncryptedMetadata { version: version.key.clone() });
        }
    }
    let is_association =
        |reason: &SkipReason| matches!(reason, SkipReason::UnknownKeyType(name) if name == "ASSOC");
    let (associations, mut skipped): (Vec<_>, Vec<_>) =
        image.skipped.values().cloned().partition(|(_, it)| is_association(it));
    found.extend((!associations.is_empty()).then_some(Finding::Associations { count: associations.len() }));
    skipped.sort_by_key(|(offset, _)| *offset);
    found.extend(skipped.into_iter().map(|(offset, reason)| Finding::SkippedRecord { offset, reason }));
    found
}

/// Finds the versions whose ID leads to another schema in an earlier context, by the name of their subject or of its alias.
fn hidden_ids(image: &Image) -> Vec<Finding> {
    let by_subject = image.all_versions().map(|version| (&version.key.subject, version));
    let by_alias = image.configs.keys().flat_map(|alias| {
        let versions = image.versions_of(&image.resolve_alias(alias));
        versions.filter(|it| *it.context() == alias.context).map(move |version| (alias, version))
    });
    let (mut found, mut reported) = (Vec::new(), BTreeSet::new());
    for (subject, version) in by_subject.chain(by_alias).filter(|(_, it)| !it.context().is_default()) {
        let id = version.id;
        let mut earlier = image.used_contexts().take_while(|it| *it < version.context());
        if let Some(context) = earlier.find(|it| image.leads_to(&subject.within(it), id))
            && image.schema(&context.id(id)) != Some(&version.schema)
            && reported.insert(&version.key)
        {
            found.push(Finding::HiddenId { id, hidden: version.key.clone(), context: context.clone() });
        }
    }
    found
}
