//! The inspected nodes of one or more machines, with the latest metadata among them.
//!
//! `kastle migrate rollback --to` writes it as one JSON document, with the metadata records in Kafka's encoding and
//! base64.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, ErrorKind};
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use disk::{Disk, read_file, write_atomically};
use metadata::{Image, MetadataDelta};
use model::Offset;
use record_schemas::metadata::MetadataRecord;
use serde::{Deserialize, Serialize};
use zookeeper::MetadataPosition;

use super::metadata_log::StoppedMetadata;
use super::report::NodeReport;
use crate::migration::{OfflineMigrationError, io};

const VERSION: i32 = 1;
/// The file size limit. A million partitions take about 300 MB.
const BYTES_MAX: u64 = 2 << 30;

/// The state of stopped nodes that a rollback on any machine needs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RollbackExport {
    pub(super) nodes: BTreeMap<i32, NodeReport>,
    /// `None` if Kastle has run on none of the nodes.
    pub(super) metadata: Option<StoppedMetadata>,
}

#[derive(Deserialize, Serialize)]
struct ExportFile {
    rollback_version: i32,
    nodes: Vec<NodeReport>,
    position: Option<MetadataPosition>,
    voters: BTreeSet<i32>,
    records: Vec<String>,
}

impl RollbackExport {
    /// Returns the IDs of the nodes.
    pub fn nodes(&self) -> Vec<i32> {
        self.nodes.keys().copied().collect()
    }

    /// Writes the export to a file.
    pub fn write(&self, disk: &dyn Disk, path: &Path) -> Result<(), OfflineMigrationError> {
        let bytes = self.to_bytes().map_err(Error::other);
        bytes.and_then(|bytes| write_atomically(disk, path, &bytes)).map_err(io(path))
    }

    /// Reads a file that [`RollbackExport::write`] wrote.
    pub fn read(disk: &dyn Disk, path: &Path) -> Result<Self, OfflineMigrationError> {
        let bytes = read_file(disk, path, BYTES_MAX).map_err(io(path))?;
        Self::from_bytes(&bytes).map_err(|cause| {
            let message =
                format!("it was not written by `kastle migrate rollback --to`, or is incomplete: {cause}");
            io(path)(Error::new(ErrorKind::InvalidData, message))
        })
    }

    /// Adds or replaces a node, and keeps the later metadata.
    pub(super) fn add(&mut self, report: NodeReport, metadata: Option<StoppedMetadata>) {
        self.nodes.insert(report.id, report);
        self.keep_later(metadata);
    }

    /// Adds the nodes of `other`. Of two reports of one node, the one with the later metadata log is kept.
    pub(super) fn merge(&mut self, other: Self) {
        for (id, report) in other.nodes {
            if self.nodes.get(&id).is_none_or(|existing| existing.position < report.position) {
                self.nodes.insert(id, report);
            }
        }
        self.keep_later(other.metadata);
    }

    pub(super) fn position(&self) -> Option<MetadataPosition> {
        self.metadata.as_ref().map(|metadata| metadata.position)
    }

    fn keep_later(&mut self, metadata: Option<StoppedMetadata>) {
        if self.position() < metadata.as_ref().map(|metadata| metadata.position) {
            self.metadata = metadata;
        }
    }

    fn to_bytes(&self) -> Result<Vec<u8>, String> {
        let (mut records, mut voters) = (Vec::new(), BTreeSet::new());
        if let Some(metadata) = &self.metadata {
            let level = metadata.image.metadata_version().level();
            for record in metadata.image.to_records() {
                let mut value = Vec::new();
                record.to_value(level, &mut value).map_err(|error| error.to_string())?;
                records.push(BASE64.encode(value));
            }
            voters.clone_from(&metadata.voters);
        }
        let nodes = self.nodes.values().cloned().collect();
        let file =
            ExportFile { rollback_version: VERSION, nodes, position: self.position(), voters, records };
        serde_json::to_vec(&file).map_err(|error| error.to_string())
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        let file: ExportFile = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        if file.rollback_version != VERSION {
            return Err(format!("its version is {}, expected {VERSION}", file.rollback_version));
        }
        let (mut image, mut changes) = (Image::default(), MetadataDelta::default());
        for text in &file.records {
            let value = BASE64.decode(text).map_err(|error| error.to_string())?;
            let record = MetadataRecord::from_value(&value).map_err(|error| error.to_string())?;
            image.replay(Offset::ZERO, &record, &mut changes).map_err(|error| error.to_string())?;
        }
        Ok(Self {
            nodes: file.nodes.into_iter().map(|report| (report.id, report)).collect(),
            metadata: file.position.map(|position| StoppedMetadata { position, voters: file.voters, image }),
        })
    }
}
