//! Crashes at every IO step, which must neither look like damage nor widen it.

use super::*;

const CRASHES: [Crash; 3] = [Crash::Process, Crash::Power, Crash::TornPower { keep: 20 }];

/// Changes a log in every way, and updates the checkpoints as a broker does.
fn change(log: &mut Log, params: &mut RecoveryParams) -> Result<(), AppendError> {
    for epoch in 3..6 {
        (0..7).try_for_each(|_| append(log, 2, epoch))?;
        log.flush()?;
        *params = checkpoint(log);
        (0..6).try_for_each(|_| append(log, 2, epoch))?;
        let overtaken = log.prepare_sync()?.expect("unsynced records");
        log.truncate_to(log.end_offset().plus(if epoch == 3 { -10 } else { -16 }))?;
        log.complete_sync(overtaken.sync())?;
        log.advance_start_offset(log.start_offset().plus(12), &erase())?;
        if epoch == 4 {
            log.truncate_fully_and_start_at(Offset::new(6))?;
            *params = checkpoint(log);
            append(log, 2, epoch)?;
        }
        *params = checkpoint(log);
    }
    Ok(log.close()?)
}

#[test]
fn a_crash_at_any_step_is_no_damage() {
    for crash in CRASHES {
        let completed = (0..1_000).any(|step| {
            let disk = MemDisk::new();
            let mut log = filled(&disk, SEGMENT_BYTES);
            let mut params = checkpoint(&log);
            disk.stop_after(step);
            let result = change(&mut log, &mut params);
            disk.crash(crash);
            let mut log = restart(&log, params);
            assert_eq!((damage(&log), verify(&mut log)), (vec![], vec![]), "{crash:?} at step {step}");
            result.is_ok()
        });
        assert!(completed);
    }
}

#[test]
fn a_crash_at_any_step_of_a_repair_leaves_the_same_damage_or_none() {
    let whole = RepairScope::Compacted { peer_end: Offset::new(35), tombstone_end: Offset::ZERO };
    for (crash, scope) in CRASHES.into_iter().flat_map(|it| [(it, RepairScope::Ranges), (it, whole)]) {
        let completed = (0..1_000).any(|step| {
            let disk = MemDisk::new();
            let mut log = filled(&disk, SEGMENT_BYTES);
            inject(&disk, &mut log, 32, Fault::Zeroed);
            let (before, params) = (verify(&mut log), checkpoint(&log));
            log.set_config(options(600));
            disk.stop_after(step);
            let result = repair(&mut log, &mut [peer()], scope);
            disk.crash(crash);
            let mut log = restart(&log, params);
            let after = damage(&log);
            assert!(
                after.is_empty() || (after == before && result.is_err()),
                "{crash:?} at step {step}: {after:?}"
            );
            assert_eq!(verify(&mut log), after);
            assert!(disk.files().iter().all(|(path, _)| path.extension().is_none_or(|it| it != "repaired")));
            repair(&mut log, &mut [peer()], scope).expect("repaired");
            assert_contains(&mut log, 0, 40);
            result.is_ok()
        });
        assert!(completed);
    }
}
