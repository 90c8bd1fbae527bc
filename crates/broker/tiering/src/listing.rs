//! The listing of a partition's folder: whether it is complete, and which objects in it are obsolete.
//!
//! A listing can be empty, truncated or stale although the request succeeded. It is trusted only if it has the object
//! that was just written, and [`SENTINEL`], which sorts after all manifests and segments.
//!
//! Invariant: a segment is never obsolete merely because the manifest does not name it. Its records must be deleted by
//! a recorded decision, or be stored elsewhere.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::{LeaderEpoch, Offset};

use crate::manifest::Manifest;
use crate::names::{ManifestGeneration, ObjectName, SegmentId};

/// An empty object that ends every complete listing.
pub const SENTINEL: &str = "end-of-listing";
/// An object that an operator creates to have the manifest rebuilt from the segments.
pub const RECOVER: &str = "recover";
/// Starts the name of an empty object that ends with the location ID of the cluster that uses the folder.
pub const BINDING_PREFIX: &str = "binding-";

/// Unnamed segments kept per base offset. Each leader that fails during an upload can leave one.
const ORPHANS_PER_OFFSET_MAX: usize = 2;

/// The objects in a partition's folder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    manifests: BTreeSet<ManifestGeneration>,
    trash_notes: BTreeSet<ManifestGeneration>,
    segments: BTreeSet<SegmentId>,
    bindings: BTreeSet<String>,
    has_sentinel: bool,
    requests_recovery: bool,
}

/// A listing lacks an object that is known to exist.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the listing lacks {0}, so it is incomplete or stale, or the remote storage loses writes")]
pub struct IncompleteListing(pub String);

impl Listing {
    /// Parses object names, and ignores unknown ones.
    pub fn parse(names: &[String]) -> Self {
        let mut listing = Self::default();
        for name in names {
            match name.parse() {
                Ok(ObjectName::Manifest(generation)) => drop(listing.manifests.insert(generation)),
                Ok(ObjectName::Segment(id)) => drop(listing.segments.insert(id)),
                Err(_) => {
                    listing.trash_notes.extend(ManifestGeneration::of_trash_name(name));
                    listing.bindings.extend(name.strip_prefix(BINDING_PREFIX).map(str::to_owned));
                    listing.has_sentinel |= name == SENTINEL;
                    listing.requests_recovery |= name == RECOVER;
                }
            }
        }
        listing
    }

    /// Checks that the listing has the sentinel, and the object that was just `written`.
    pub fn check(&self, written: Option<ObjectName>) -> Result<(), IncompleteListing> {
        let missing = match written {
            Some(ObjectName::Manifest(it)) if !self.manifests.contains(&it) => it.to_string(),
            Some(ObjectName::Segment(it)) if !self.segments.contains(&it) => it.to_string(),
            _ if !self.has_sentinel => SENTINEL.to_owned(),
            _ => return Ok(()),
        };
        Err(IncompleteListing(missing))
    }

    /// The segments, by base offset.
    pub fn segments(&self) -> &BTreeSet<SegmentId> {
        &self.segments
    }

    /// The location IDs of the clusters that have bound the folder. Releases before 0.5 bind none.
    pub fn bindings(&self) -> &BTreeSet<String> {
        &self.bindings
    }

    /// Whether an operator has created [`RECOVER`].
    pub fn requests_recovery(&self) -> bool {
        self.requests_recovery
    }

    /// The last write of any leader, which may be just its announcement.
    pub fn last_write(&self) -> Option<ManifestGeneration> {
        self.manifests.last().copied()
    }

    /// The newest manifest.
    pub fn newest(&self) -> Option<ManifestGeneration> {
        self.manifests.iter().rev().find(|generation| !generation.is_announcement()).copied()
    }

    /// The trash notes of the manifests before `current`, oldest first.
    pub fn trash_notes_before(
        &self,
        current: ManifestGeneration,
    ) -> impl DoubleEndedIterator<Item = ManifestGeneration> {
        self.trash_notes.range(..current).copied()
    }

    /// The names that a newer manifest of a leader before `epoch` would have. Reading them exposes a listing that
    /// omits the newest manifest.
    pub fn successors(&self, epoch: LeaderEpoch) -> BTreeSet<ManifestGeneration> {
        let last = self.manifests.range(..ManifestGeneration::announcement(epoch)).next_back().copied();
        let newest = self.newest();
        newest
            .into_iter()
            .chain(last.filter(|last| Some(*last) > newest))
            .map(ManifestGeneration::next)
            .collect()
    }

    /// Manifests that `current` replaces, oldest first. The announcement of its leader stays.
    pub fn obsolete_manifests(
        &self,
        current: ManifestGeneration,
    ) -> impl Iterator<Item = ManifestGeneration> {
        let announcement = ManifestGeneration::announcement(current.epoch);
        self.manifests.range(..current).copied().filter(move |other| *other != announcement)
    }

    /// Returns the segments that the log no longer needs once `manifest` is committed, including those that
    /// `is_discarded` selects. The others may still hold the only copy of their records.
    pub fn obsolete_segments(
        &self,
        manifest: &Manifest,
        is_discarded: impl Fn(SegmentId) -> bool,
    ) -> Vec<SegmentId> {
        let mut obsolete = Vec::new();
        let mut orphans: BTreeMap<Offset, Vec<SegmentId>> = BTreeMap::new();
        for id in self.unnamed(manifest) {
            if is_discarded(id) || id.base < manifest.start() || manifest.supersedes(id) {
                obsolete.push(id);
            } else {
                orphans.entry(id.base).or_default().push(id);
            }
        }
        for mut same_base in orphans.into_values() {
            same_base.sort_by_key(|id| Reverse(*id));
            obsolete.extend(same_base.into_iter().skip(ORPHANS_PER_OFFSET_MAX));
        }
        obsolete
    }

    /// Segments that `manifest` does not name.
    pub fn unnamed(&self, manifest: &Manifest) -> impl Iterator<Item = SegmentId> {
        let named = manifest.ids();
        self.segments.iter().copied().filter(move |id| !named.contains(id))
    }
}

impl Manifest {
    /// Returns the IDs of all segments in the manifest, including diverged and trashed ones.
    pub fn ids(&self) -> BTreeSet<SegmentId> {
        self.segments.iter().chain(self.apart()).map(|segment| segment.id).collect()
    }

    /// Whether the named segments cover all of `id`. Its end is unknown, but it cannot hold records of a later epoch
    /// than its uploader's.
    fn supersedes(&self, id: SegmentId) -> bool {
        let Some(end) = self.end() else { return false };
        id.base < end && self.epochs.epoch_at(Offset::new(end.get() - 1)).is_some_and(|last| last > id.epoch)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use model::{LeaderEpoch, Offset};

    use super::{IncompleteListing, Listing};
    use crate::manifest::tests::{erase, manifest};

    pub(crate) fn listing(names: &str) -> Listing {
        Listing::parse(&names.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn an_empty_stale_or_truncated_listing_is_not_trusted() {
        let check = |names| listing(names).check("2-1.manifest".parse().ok());
        let lacks = |name: &str| Err(IncompleteListing(name.to_owned()));
        assert_eq!(check(""), lacks("0000000002-0000000001.manifest"));
        assert_eq!(check("1-9.manifest end-of-listing"), lacks("0000000002-0000000001.manifest"));
        assert_eq!(check("1-9.manifest 2-1.manifest"), lacks("end-of-listing"));
        assert_eq!(check("2-1.manifest end-of-listing notes.txt"), Ok(()));
    }

    #[test]
    fn a_newer_manifest_is_expected_after_the_newest_and_after_the_last_announcement() {
        let check = |names| {
            let found = listing(names).successors(LeaderEpoch::new(5));
            found.iter().map(|it| (it.epoch.get(), it.write)).collect::<Vec<_>>()
        };
        assert_eq!(check("5-0.manifest"), []);
        assert_eq!(check("2-0.manifest 2-7.manifest 5-0.manifest"), [(2, 8)]);
        assert_eq!(check("2-7.manifest 3-0.manifest 5-0.manifest"), [(2, 8), (3, 1)]);
        assert_eq!(check("2-7.manifest 5-0.manifest 5-1.manifest"), [(5, 2)]);
    }

    /// Returns the obsolete segments among `names` as (base, epoch), given a manifest of offsets 10 to 30
    /// with `epochs`.
    fn obsolete(names: &str, epochs: &[(i32, i64)]) -> Vec<(i64, i32)> {
        let mut manifest = manifest("0..10 10..20 20..30", epochs);
        manifest.advance_start(Offset::new(10), &erase());
        let found = listing(names).obsolete_segments(&manifest, |id| id.attempt == 99);
        found.iter().map(|id| (id.base.get(), id.epoch.get())).collect()
    }

    #[test]
    fn an_unnamed_segment_stays_until_its_records_are_deleted_or_stored_elsewhere() {
        let names = "0-1-7.segment 10-1-7.segment 20-1-7.segment 20-2-8.segment 30-2-9.segment";
        assert_eq!(obsolete(names, &[(2, 0)]), [(0, 1)]);
        assert_eq!(obsolete(names, &[(2, 0), (3, 25)]), [(0, 1), (20, 2)]);
        assert_eq!(obsolete(names, &[(2, 0), (3, 30)]), [(0, 1)]);
        assert_eq!(obsolete("30-2-99.segment", &[(2, 0)]), [(30, 2)]);
    }

    #[test]
    fn failed_uploads_of_many_leaders_do_not_pile_up() {
        let names = "30-2-1.segment 30-3-1.segment 30-4-1.segment 30-5-1.segment";
        assert_eq!(obsolete(names, &[(2, 0)]), [(30, 3), (30, 2)]);
    }
}
