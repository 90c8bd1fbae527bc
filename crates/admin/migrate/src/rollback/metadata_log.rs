//! Reads the metadata log of a stopped Kastle node, which a controller has as a voter and a broker as a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use disk::Disk;
use metadata::{Image, MetadataDelta};
use quorum::migration::read_stopped;
use record_schemas::metadata::{AbortTransactionRecord, MetadataRecord};
use zookeeper::MetadataPosition;

/// The state at the end of a metadata log.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct StoppedMetadata {
    pub position: MetadataPosition,
    pub voters: BTreeSet<i32>,
    pub image: Image,
}

/// The highest level of each feature in the records that Kafka replays at startup.
pub(super) type PeakLevels = BTreeMap<String, i16>;

/// Reads the log in the metadata log directory `dir`. `static_voters` are those of the node's configuration.
pub(super) fn read(
    disk: &dyn Disk,
    dir: &Path,
    static_voters: &BTreeSet<i32>,
) -> Result<Option<(StoppedMetadata, PeakLevels)>, String> {
    let Some(log) = read_stopped(disk, dir).map_err(|error| error.to_string())? else { return Ok(None) };
    let (mut image, mut changes, mut peaks) = (Image::default(), MetadataDelta::default(), PeakLevels::new());
    for (offset, record) in &log.records {
        if let MetadataRecord::FeatureLevel(feature) = record {
            let peak = peaks.entry(feature.name.clone()).or_default();
            *peak = feature.feature_level.max(*peak);
        }
        image.replay(*offset, record, &mut changes).map_err(|error| error.to_string())?;
    }
    if image.is_in_transaction() {
        // The controller died during a metadata transaction. Abort it, as its successor would.
        let abort = AbortTransactionRecord { reason: None }.into();
        image.replay(log.end, &abort, &mut changes).map_err(|error| error.to_string())?;
    }
    let stored = log.voters.map(|voters| voters.0).unwrap_or_default();
    let is_dynamic = !stored.is_empty() && stored.values().all(|voter| !voter.directory.is_zero());
    let voters = if is_dynamic || static_voters.is_empty() {
        stored.keys().map(|id| id.get()).collect()
    } else {
        static_voters.clone()
    };
    let position =
        MetadataPosition { epoch: log.epoch.get(), end: log.end.get(), timestamp: log.timestamp.get() };
    Ok(Some((StoppedMetadata { position, voters, image }, peaks)))
}
