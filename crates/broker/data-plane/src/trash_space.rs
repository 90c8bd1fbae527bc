//! Checks that this broker can store restored records without evicting trash entries.
//!
//! The check precedes the restore. Afterwards the records are live, and their replication never waits for the trash.

use std::sync::PoisonError;
use std::time::Duration;

use model::Millis;

use crate::DataPlane;
use crate::partitions::plane::PlaneState;

/// The space that a copy leaves above the eviction threshold, for other writes.
const MARGIN_BYTES: u64 = 1 << 20;
/// The indexes of a copy are estimated as its size divided by this.
const INDEX_DIVISOR: u64 = 100;
/// The time from the check of a restore until this broker's metadata has it.
const COMMIT_TIME: Duration = Duration::from_secs(10);

/// The space that restored records lack.
#[derive(Debug, thiserror::Error)]
#[error(
    "it needs {needed} bytes of disk space{}, but would erase trash entries after {available} (log.trash.min.free.bytes)",
    describe_reserved(*.reserved)
)]
pub struct SpaceShortage {
    needed: u64,
    reserved: u64,
    available: u64,
}

fn describe_reserved(bytes: u64) -> String {
    match bytes {
        0 => String::new(),
        _ => format!(", including {bytes} until earlier restores are replicated"),
    }
}

impl DataPlane {
    /// Checks that `bytes` of records for `topic` evict no trash entry, in whichever log directory they are placed. If it
    /// `reserves` the space, the checks for other topics count it until the records are replicated.
    pub async fn check_copy_space(
        &self,
        topic: &str,
        bytes: u64,
        reserves: bool,
    ) -> Result<(), SpaceShortage> {
        let (plane, topic) = (self.plane.clone(), topic.to_owned());
        let check = move || {
            let available = available_bytes(&plane);
            let mut reservations = plane.trash.reservations.lock().unwrap_or_else(PoisonError::into_inner);
            reservations.retain(|topic, (time, _)| is_replicating(&plane, topic, *time));
            let others = reservations.iter().filter(|(other, _)| **other != topic);
            check_space(bytes, others.map(|(_, (_, bytes))| *bytes).fold(0, u64::saturating_add), available)?;
            if reserves {
                reservations.insert(topic, (plane.options.clock.now(), bytes));
            }
            Ok(())
        };
        self.plane.options.blocking.run(check).await
    }
}

/// Returns the space of the fullest log directory that may get a new replica. Blocks on the file system.
fn available_bytes(plane: &PlaneState) -> u64 {
    let (dirs, space) = (&plane.dirs, &plane.dirs.space);
    let online = (0..dirs.all.len()).filter(|dir| !dirs.failed.contains(*dir));
    // Placement avoids cordoned directories, and then nearly full ones.
    let measured = online
        .map(|dir| (space.is_cordoned(dir), space.level(dir), dirs.appendable_bytes(dir, &plane.trash)));
    measured.min().map_or(0, |(_, _, available)| available)
}

/// Whether this broker may still fetch the records of a restore into `topic` that it checked at `time`.
fn is_replicating(plane: &PlaneState, topic: &str, time: Millis) -> bool {
    let (versioned, node) = (plane.options.published.get(), plane.options.node);
    let mut partitions = versioned.image.topic(topic).into_iter().flat_map(|it| it.partitions());
    let lags = partitions.any(|(_, it)| it.replicas.contains(&node) && !it.isr.contains(&node));
    plane.options.clock.now().since(time) < if lags { plane.trash.retention() } else { COMMIT_TIME }
}

/// Checks that `bytes` of batches fit into the `available` space together with the `reserved` ones.
pub(crate) fn check_space(bytes: u64, reserved: u64, available: u64) -> Result<(), SpaceShortage> {
    let total = bytes.saturating_add(reserved);
    let needed = total.saturating_add(total / INDEX_DIVISOR + MARGIN_BYTES);
    if needed <= available { Ok(()) } else { Err(SpaceShortage { needed, reserved, available }) }
}
