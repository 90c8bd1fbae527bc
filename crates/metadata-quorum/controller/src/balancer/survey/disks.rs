//! Groups the reported log directories into disks.

use std::collections::BTreeMap;

use model::{DirectoryId, NodeId};
use private_rpc::diagnosis::{DirectoryLoad, LoadReport};
use reassignment::automatic::DiskLoad;

/// The online log directories of all brokers.
#[derive(Default)]
pub struct Directories<'a> {
    /// The directories of each broker in the order of its report, with the indexes of their disks.
    by_broker: BTreeMap<NodeId, Vec<(&'a DirectoryLoad, usize)>>,
    /// For each disk, its first directory that is not cordoned, or else its first.
    targets: Vec<&'a DirectoryLoad>,
}

impl<'a> Directories<'a> {
    /// Adds the disks of a broker to `disks`. All their logs count as leaving, until a partition claims them.
    pub fn add(&mut self, node: NodeId, report: &'a LoadReport, disks: &mut Vec<DiskLoad>) {
        let size = |bytes: i64| bytes.max(0).unsigned_abs();
        let mut own: Vec<(&DirectoryLoad, usize)> = Vec::new();
        for dir in &report.directories {
            let index = own.iter().find(|(other, _)| other.disk == dir.disk).map_or(disks.len(), |it| it.1);
            if index == disks.len() {
                let (total, free, reserve) =
                    (size(dir.total_bytes), size(dir.free_bytes), size(dir.reserve_bytes));
                disks.push(DiskLoad { node, total, free, reserve, ..DiskLoad::default() });
                self.targets.push(dir);
            }
            let disk = &mut disks[index];
            if !dir.is_cordoned && !std::mem::replace(&mut disk.accepts_replicas, true) {
                self.targets[index] = dir;
            }
            disk.trash += size(dir.trash_bytes);
            disk.deleted += size(dir.deleted_bytes);
            own.push((dir, index));
        }
        self.by_broker.insert(node, own);
        for replica in &report.replicas {
            if let Some(disk) = self.disk_at(node, replica.directory) {
                disks[disk].logs += size(replica.bytes);
                disks[disk].leaving += size(replica.bytes);
            }
        }
    }

    /// Returns the disk of the directory at `position` in a broker's report.
    pub fn disk_at(&self, node: NodeId, position: i16) -> Option<usize> {
        Some(self.by_broker.get(&node)?.get(usize::try_from(position).ok()?)?.1)
    }

    /// Returns a directory with the index of its disk.
    pub fn find(&self, node: NodeId, id: DirectoryId) -> Option<(&'a DirectoryLoad, usize)> {
        self.by_broker.get(&node)?.iter().find(|(dir, _)| dir.id == id).copied()
    }

    /// Returns the directory that gets the new replicas of a disk.
    pub fn target(&self, disk: usize) -> &'a DirectoryLoad {
        self.targets[disk]
    }
}
