//! Adds, reorders, omits and removes log directories. The metadata log belongs in [`DATA_DIR`] throughout.

use std::path::Path;

use checker::coverage::Event;
use model::NodeId;

use super::Operator;
use crate::cluster::DATA_DIR;
use crate::layout::DiskLayout;

impl Operator<'_> {
    pub(super) async fn add_disk(&mut self) -> bool {
        let (nodes, position) = (self.one_or_all_nodes(), self.rng.u8(..4));
        self.created += 1;
        let dir = format!("/added{}", self.created);
        self.stop(&nodes).await;
        let lists_metadata = self.cluster.spec.layout.log_dirs.iter().any(|dir| dir == DATA_DIR);
        // A single node that cannot see its metadata log any more simply has a new disk, which is no mistake.
        let moves_metadata = position == 1 && (lists_metadata || nodes.len() > 1);
        if moves_metadata && !lists_metadata {
            nodes.iter().for_each(|node| self.monitor.borrow_mut().lost_metadata_log(*node));
        }
        nodes.iter().for_each(|node| self.cluster.format_dir(*node, &dir));
        self.edit(&nodes, |layout| match position {
            1 if moves_metadata => {
                layout.log_dirs.push(dir.clone());
                layout.metadata_dir = Some(dir.clone());
            }
            0 | 1 => layout.log_dirs.push(dir.clone()),
            _ => layout.log_dirs.insert(0, dir.clone()),
        });
        self.start_and_correct(&nodes).await;
        true
    }

    pub(super) async fn reorder_disks(&mut self) -> bool {
        let mut nodes = self.one_or_all_nodes();
        nodes.retain(|node| self.cluster.machine(*node).layout.borrow().log_dirs.len() > 1);
        self.stop(&nodes).await;
        self.edit(&nodes, |layout| layout.log_dirs.rotate_left(1));
        self.start_and_correct(&nodes).await;
        !nodes.is_empty()
    }

    /// Runs nodes without one of their disks for a while, and then lists it again.
    pub(super) async fn omit_disk(&mut self) -> bool {
        let nodes = self.one_or_all_nodes();
        let omitted: Vec<(NodeId, String)> =
            nodes.into_iter().filter_map(|node| Some((node, self.removable_dir(node)?))).collect();
        let nodes: Vec<NodeId> = omitted.iter().map(|(node, _)| *node).collect();
        self.stop(&nodes).await;
        for (node, dir) in &omitted {
            self.edit(&[*node], |layout| layout.log_dirs.retain(|listed| listed != dir));
        }
        self.start(&nodes).await;
        self.pause(2_000, 8_000).await;
        self.stop(&nodes).await;
        for (node, dir) in &omitted {
            self.edit(&[*node], |layout| layout.log_dirs.push(dir.clone()));
        }
        self.start(&nodes).await;
        !nodes.is_empty()
    }

    /// Destroys a disk of one node, and removes it from `log.dirs` or formats a new one in its place.
    pub(super) async fn remove_disk(&mut self) -> bool {
        let node = self.any_node();
        let Some(dir) = self.removable_dir(node) else { return false };
        let Some(sole_copies) = self.stop_for_damage(node).await else { return false };
        self.note(format!("destroys {dir} of node {node}"));
        self.cluster.machine(node).disk.remove_dirs(Path::new("/"), |path| path == Path::new(&dir));
        self.sacrifice_missing_records(&sole_copies);
        let destroyed: Vec<_> =
            sole_copies.into_iter().filter(|it| self.logs(it, &[node]).is_empty()).collect();
        self.abandoned.extend(destroyed);
        if self.rng.bool() {
            self.cluster.format_dir(node, &dir);
        } else {
            self.edit(&[node], |layout| layout.log_dirs.retain(|listed| *listed != dir));
        }
        self.start(&[node]).await;
        true
    }

    /// Chooses a log directory that is neither the only one nor that of the metadata log.
    fn removable_dir(&mut self, node: NodeId) -> Option<String> {
        let mut dirs = self.cluster.machine(node).layout.borrow().log_dirs.clone();
        let has_several = dirs.len() > 1;
        dirs.retain(|dir| has_several && dir != DATA_DIR);
        self.rng.choice(dirs)
    }

    fn edit(&self, nodes: &[NodeId], change: impl Fn(&mut DiskLayout)) {
        for &node in nodes {
            let mut layout = self.cluster.machine(node).layout.borrow_mut();
            change(&mut layout);
            self.note(format!("configures node {node} with {layout:?}"));
        }
    }

    /// Starts `nodes`. If some now look for the metadata log in the wrong directory, sets `metadata.log.dir` later.
    async fn start_and_correct(&mut self, nodes: &[NodeId]) {
        self.start(nodes).await;
        let cluster = self.cluster.clone();
        let is_wrong = |node: &NodeId| cluster.machine(*node).layout.borrow().metadata_dir() != DATA_DIR;
        let wrong: Vec<NodeId> = nodes.iter().copied().filter(is_wrong).collect();
        if wrong.is_empty() {
            return;
        }
        self.pause(3_000, 8_000).await;
        let refusals = wrong.iter().filter_map(|node| cluster.machine(*node).exit_error());
        self.coverage.count_many(Event::StartRefused, refusals.count() as u64);
        self.stop(&wrong).await;
        self.edit(&wrong, |layout| layout.metadata_dir = Some(DATA_DIR.to_owned()));
        self.start(&wrong).await;
    }
}
