//! Sets the throttle of the balancer's moves to this broker, and requests those between its log directories.

use apply_plan::balancer::MoveAction;
use model::DirectoryId;

use crate::apply::MetadataApplier;
use crate::partitions::plane::PlaneState;

impl MetadataApplier {
    pub(super) fn follow_move(&mut self, action: MoveAction) {
        let plane = &self.plane;
        if let MoveAction::Start { key, .. } | MoveAction::End { key, .. } = &action
            && let Some(partition) = plane.partition(*key)
        {
            partition.peek().faults.copy_error = None;
        }
        match action {
            MoveAction::End { key, relocation } => {
                self.incoming.remove(&key);
                if let Some(dir) = relocation.and_then(|it| online_dir(plane, it))
                    && plane.moves.is_pending(key, dir)
                {
                    plane.moves.cancel(key);
                }
            }
            MoveAction::Start { key, planned, relocation } => {
                self.incoming.insert(key, *planned);
                if let Some(dir) = relocation.and_then(|it| online_dir(plane, it))
                    && let Some(partition) = plane.partition(key)
                    && partition.peek().dir != dir
                {
                    plane.moves.request(key, partition.name.clone(), dir);
                }
            }
            MoveAction::Throttle { produce_rate } => {
                let rate = produce_rate
                    .map(|it| it.saturating_add(self.settings.balancer_rate(&self.versioned.image)));
                plane.throttles.balancer.adjust_rate(plane.options.clock.now(), rate);
            }
        }
    }
}

fn online_dir(plane: &PlaneState, directory: DirectoryId) -> Option<usize> {
    plane.dirs.all.iter().position(|(_, id)| *id == directory).filter(|dir| !plane.dirs.failed.contains(*dir))
}
