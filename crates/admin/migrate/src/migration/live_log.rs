//! Converts the metadata log of one node of a running KRaft cluster.

use disk::Disk;
use log::dirs::identity::MetaProperties;
use quorum::migration::{InitialQuorumState, switch};
use record_schemas::metadata::MetadataRecord;

use super::{KASTLE_MARKERS, OfflineMigrationError, io, remove};
use crate::directories::DirectoriesError;
use crate::import::ClusterImport;
use crate::journal::LiveStage;
use crate::node::KafkaNode;
use crate::split::split;

/// Changes the metadata log of a `node` that moves to `stage`. `records` make up the image of `import`.
pub(super) fn convert(
    disk: &dyn Disk,
    node: &KafkaNode,
    stage: LiveStage,
    import: &ClusterImport,
    records: &[MetadataRecord],
) -> Result<(), OfflineMigrationError> {
    // Kastle may have run here earlier without a migration. Its markers must tell whether it has run since.
    for path in node.all_dirs().iter().flat_map(|dir| KASTLE_MARKERS.map(|marker| dir.join(marker))) {
        remove(disk, &path)?;
    }
    match stage {
        LiveStage::Joined if node.is_controller => split(disk, node).map_err(io(&node.metadata_dir)),
        LiveStage::Joined => Ok(()),
        LiveStage::Switched => {
            let ClusterImport { epoch, end, timestamp, ref voters, .. } = *import;
            let meta = MetaProperties::read(disk, &node.metadata_dir).map_err(DirectoriesError::from)?;
            let is_voter = meta.is_some_and(|meta| voters.contains(meta.node, meta.directory));
            let state = InitialQuorumState { epoch, end, timestamp, voters, records };
            Ok(switch(disk, &node.metadata_dir, is_voter.then_some(&state))?)
        }
    }
}
