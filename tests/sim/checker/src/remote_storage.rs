//! Checks a partition's objects in remote storage at the end of a run. There must be the newest manifest, all
//! that it lists, and nothing older.
//!
//! - **missing**: the manifest lists a segment that is absent or incomplete, although the local copies may
//!   have been deleted.
//! - **leaked**: an object existed when the manifest was written, but is not listed. The leader removes such
//!   objects, at the latest with its next write. Only a few segments may stay, whose records the manifest
//!   does not cover yet.
//! - **undeleted**: a segment remains outside the trash although its records were deleted or tiering was disabled for the
//!   topic.
//!
//! Objects that arrive after the newest manifest are exempt until the next one. No fault exempts a missing
//! segment: the store never loses objects, and after a permitted loss the leader writes a manifest of what
//! remains.

use model::{Millis, Offset};
use tiering::Manifest;
use tiering::names::{ManifestGeneration, ObjectName};

/// An unlisted segment is a leak if later leaders have made more than this many uploads at its offset.
const SPARED_MAX: usize = 8;

/// An object in the partition's folder.
#[derive(Clone, Copy, Debug)]
pub struct StoredObject<'a> {
    /// The object's name.
    pub name: &'a str,
    /// The time at which it was created.
    pub at: Millis,
    /// Its content.
    pub content: &'a [u8],
}

/// The state of a partition that administrators have requested.
#[derive(Clone, Copy, Debug)]
pub struct DesiredTiering {
    /// Whether tiering is enabled for its topic.
    pub is_tiered: bool,
    /// All records below this offset were deleted.
    pub deleted_below: Offset,
}

/// Returns all violations. `removal_failed` is the last time that deleting one of the objects failed.
pub fn check_objects(
    partition: &str,
    objects: &[StoredObject<'_>],
    removal_failed: Option<Millis>,
    desired: DesiredTiering,
) -> Vec<String> {
    let is_segment = |object: &&StoredObject<'_>| matches!(object.name.parse(), Ok(ObjectName::Segment(_)));
    let undeleted = |manifest: &Manifest| -> Vec<String> {
        let trashed = manifest.trash().iter().flat_map(|entry| &entry.segments);
        let trashed: Vec<_> = trashed.map(|segment| segment.id.to_string()).collect();
        let segments = objects.iter().filter(|object| !desired.is_tiered && is_segment(object));
        segments
            .filter(|object| !trashed.iter().any(|name| name == object.name))
            .map(|it| {
                format!("remote storage: {partition}: undeleted {}, although tiering is disabled", it.name)
            })
            .collect()
    };
    let manifests = objects.iter().filter_map(|object| match object.name.parse() {
        Ok(ObjectName::Manifest(generation)) if !generation.is_announcement() => Some((generation, object)),
        _ => None,
    });
    let Some((newest, written)) = manifests.max_by_key(|(generation, _)| *generation) else {
        return undeleted(&Manifest::default());
    };
    let notes = objects.iter().find(|object| object.name == newest.trash_name());
    let decoded = Manifest::decode(written.content).and_then(|mut manifest| {
        notes.map_or(Ok(()), |notes| manifest.attach_trash(notes.content)).map(|()| manifest)
    });
    let manifest = match decoded {
        Ok(manifest) => manifest,
        Err(error) => return vec![format!("remote storage: {partition}: {}: {error}", written.name)],
    };
    let undeleted = undeleted(&manifest);
    if !undeleted.is_empty() {
        return undeleted;
    }
    let mut violations = missing(&manifest, objects);
    let deleted = manifest.segments().iter().filter(|segment| segment.end <= desired.deleted_below);
    violations.extend(deleted.map(|segment| format!("undeleted {}, whose records were deleted", segment.id)));
    if desired.is_tiered && removal_failed.is_none_or(|failed| failed < written.at) {
        let is_older = |object: &&StoredObject<'_>| object.at <= written.at;
        let leaked =
            objects.iter().filter(is_older).filter(|object| !is_listed(object.name, newest, &manifest));
        let leaked = leaked.filter(|object| !is_spared(object.name, objects, &manifest));
        violations.extend(leaked.map(|object| format!("leaked {}", object.name)));
    }
    let format_violation =
        |description: String| format!("remote storage: {partition}: at {newest}: {description}");
    violations.into_iter().map(format_violation).collect()
}

fn missing(manifest: &Manifest, objects: &[StoredObject<'_>]) -> Vec<String> {
    let listed = manifest.segments().iter().chain(manifest.apart());
    let is_present = |segment: &&tiering::RemoteSegment| {
        let (name, bytes) = (segment.id.to_string(), segment.bytes as usize + segment.index_bytes as usize);
        objects.iter().any(|object| object.name == name && object.content.len() == bytes)
    };
    listed.filter(|segment| !is_present(segment)).map(|segment| format!("missing {}", segment.id)).collect()
}

fn is_listed(name: &str, newest: ManifestGeneration, manifest: &Manifest) -> bool {
    match name.parse() {
        Ok(ObjectName::Manifest(other)) => {
            other == newest || other == ManifestGeneration::announcement(newest.epoch)
        }
        Ok(ObjectName::Segment(id)) => manifest.contains(id),
        Err(_) => {
            name == tiering::SENTINEL
                || name.starts_with(tiering::BINDING_PREFIX)
                || name == newest.trash_name()
        }
    }
}

/// Whether an unlisted segment may stay: it may hold records that are nowhere else in the store, and is one
/// of the newest uploads at its offset.
fn is_spared(name: &str, objects: &[StoredObject<'_>], manifest: &Manifest) -> bool {
    let Ok(ObjectName::Segment(id)) = name.parse() else { return false };
    let end = manifest.end().unwrap_or(manifest.start());
    let is_passed = manifest.epochs().starts().iter().any(|&(epoch, start)| epoch > id.epoch && start < end);
    let is_newer = |object: &&StoredObject<'_>| matches!(object.name.parse(), Ok(ObjectName::Segment(other)) if other.base == id.base && other.epoch > id.epoch);
    let is_covered = id.base < manifest.start() || (id.base < end && is_passed);
    !is_covered && objects.iter().filter(is_newer).count() <= SPARED_MAX
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Millis, Offset, Timestamp};
    use tiering::names::SegmentId;
    use tiering::{Manifest, RemoteEpochs, RemoteSegment};

    use super::{DesiredTiering, StoredObject, check_objects};

    const SEGMENT: &str = "00000000000000000000-0000000002-0000000000007.segment";
    const NEWEST: &str = "0000000002-0000000003.manifest";

    /// Checks a folder with a manifest from 10 ms that lists [`SEGMENT`], plus `others` as name, time and
    /// length.
    fn check(others: &[(&str, u64, usize)], removal_failed: Option<u64>, expected: &[&str]) {
        check_with(
            DesiredTiering { is_tiered: true, deleted_below: Offset::ZERO },
            others,
            removal_failed,
            expected,
        );
    }

    fn check_with(
        desired: DesiredTiering,
        others: &[(&str, u64, usize)],
        removal_failed: Option<u64>,
        expected: &[&str],
    ) {
        let mut manifest = Manifest::new(Offset::ZERO);
        let id = SegmentId { base: Offset::ZERO, epoch: LeaderEpoch::new(2), attempt: 7 };
        let (end, newest) = (Offset::new(5), Timestamp::new(0));
        let epochs = RemoteEpochs::new([(id.epoch, Offset::ZERO)]);
        manifest.add(RemoteSegment { id, end, bytes: 20, index_bytes: 4, max_timestamp: newest }, &epochs);
        let (text, bytes) = (manifest.encode(), [0; 99]);
        let mut objects = vec![StoredObject { name: NEWEST, at: Millis::new(10), content: text.as_bytes() }];
        let object = |&(name, at, len)| StoredObject { name, at: Millis::new(at), content: &bytes[..len] };
        objects.extend(others.iter().map(object));
        let violations = check_objects("t-0", &objects, removal_failed.map(Millis::new), desired);
        let prefix = if desired.is_tiered { format!("at {NEWEST}: ") } else { String::new() };
        let expected: Vec<String> = expected
            .iter()
            .map(|description| format!("remote storage: t-0: {prefix}{description}"))
            .collect();
        assert_eq!(violations, expected);
    }

    #[test]
    fn all_segments_in_the_newest_manifest_exist_and_are_complete() {
        let missing = format!("missing {SEGMENT}");
        check(&[(SEGMENT, 5, 24)], None, &[]);
        check(&[], None, &[&missing]);
        check(&[(SEGMENT, 5, 23)], None, &[&missing]);
    }

    #[test]
    fn deleted_records_are_removed_from_the_store() {
        let (objects, deleted) =
            ([(SEGMENT, 5, 24)], format!("undeleted {SEGMENT}, whose records were deleted"));
        check_with(DesiredTiering { is_tiered: true, deleted_below: Offset::new(4) }, &objects, None, &[]);
        check_with(
            DesiredTiering { is_tiered: true, deleted_below: Offset::new(5) },
            &objects,
            None,
            &[&deleted],
        );
        let off = DesiredTiering { is_tiered: false, deleted_below: Offset::ZERO };
        check_with(off, &objects, None, &[&format!("undeleted {SEGMENT}, although tiering is disabled")]);
        check_with(off, &[], None, &[&format!("at {NEWEST}: missing {SEGMENT}")]);
    }

    #[test]
    fn older_objects_are_leaks_unless_their_removal_failed() {
        let epoch_start = "0000000002-0000000000.manifest";
        check(&[(SEGMENT, 5, 24), (epoch_start, 1, 0)], None, &[]);
        let attempt = "00000000000000000000-0000000001-0000000000003.segment";
        let uncovered = "00000000000000000005-0000000001-0000000000003.segment";
        check(&[(SEGMENT, 5, 24), (uncovered, 1, 0), (tiering::SENTINEL, 1, 0)], None, &[]);
        for old in ["0000000001-0000000009.manifest", "0000000001-0000000000.manifest", attempt] {
            let objects = [(SEGMENT, 5, 24), (old, 1, 0)];
            let leaked = format!("leaked {old}");
            check(&objects, None, &[&leaked]);
            check(&objects, Some(9), &[&leaked]);
            check(&objects, Some(10), &[]);
            check(&[(SEGMENT, 5, 24), (old, 11, 0)], None, &[]);
        }
    }
}
