//! Checks a manifest that names no partition, as releases before 0.5 wrote it, against the segments that it does not list.
//!
//! Such a manifest may have been copied from another folder. Its successor names this partition and is trusted, so the
//! check precedes the leader's first write.

use tiering::{Listing, Manifest, RemoteRetention, RemoteSegment};

use super::{ManifestWriter, TieringError};
use crate::maintenance::remote::trash::TrashRules;

impl ManifestWriter<'_> {
    /// Fails if an unlisted segment contradicts `manifest`. Those before its start may only await their deletion, so they
    /// are listed as diverged unless they have expired.
    pub(super) async fn check_ownerless(
        &self,
        manifest: &mut Manifest,
        listing: &Listing,
    ) -> Result<(), TieringError> {
        let TrashRules { retention, evidence, .. } = self.trash_rules();
        let retention = RemoteRetention { age: retention.settled().age, bytes: None };
        let end = manifest.end().unwrap_or(manifest.start());
        let unlisted: Vec<_> = listing.unnamed(manifest).filter(|it| it.base < end).collect();
        for id in unlisted {
            let Some(segment) = self.unless_lost(self.inspect_unlisted(id).await).await? else { continue };
            if self.contradicts(&segment, manifest).await? {
                return Err(TieringError::MixedLogs {
                    segment: id,
                    folder: self.objects.folder().to_owned(),
                });
            }
            if id.base < manifest.start() && retention.retains(&segment, evidence.time.confirmed) {
                manifest.add_diverged([segment]);
            }
        }
        Ok(())
    }

    /// Whether `manifest` has no equal copy of the first batch of `unlisted` within its offsets.
    async fn contradicts(&self, unlisted: &RemoteSegment, manifest: &Manifest) -> Result<bool, TieringError> {
        let first = unlisted.base().max(manifest.start());
        let Some(listed) = manifest.find(first).filter(|it| first.max(it.base()) < unlisted.end) else {
            return Ok(false);
        };
        let offset = first.max(listed.base());
        let Some(batch) = self.unless_lost(self.objects.batch_at(unlisted, offset).await).await? else {
            return Ok(false);
        };
        let copy = self.unless_lost(self.objects.batch_at(listed, offset).await).await?;
        Ok(copy.is_none_or(|copy| tiering::first_difference(&copy, &batch, offset..offset.next()).is_some()))
    }
}
