//! Makes replicas leaders or followers. Each changes under one lock, and its waiters are woken afterwards.

use std::collections::BTreeSet;

use apply_plan::role::{self, AssignMode, RolePlan};
use model::Millis;
use replica::RoleTransition;

use crate::apply::MetadataApplier;
use crate::partitions::partition::{PartitionActions, PartitionKey, PartitionState};
use crate::replication::fetchers::FetcherChanges;

impl MetadataApplier {
    /// Gives the hosted replicas among `keys` their roles. Those in `failed_restores` stay offline until a retry.
    pub(super) fn assign_roles(
        &mut self,
        keys: &[PartitionKey],
        failed_restores: &BTreeSet<PartitionKey>,
        fetcher_changes: &mut FetcherChanges,
    ) {
        let now = self.plane.options.clock.now();
        for &key in keys {
            self.plane.health.applier.set();
            let Some(partition) = self.plane.partition(key) else { continue };
            if failed_restores.contains(&key) {
                self.unrestored.insert(key);
                fetcher_changes.stop(key);
                partition.waiters.wake();
                continue;
            }
            self.unrestored.remove(&key);
            let Some(plan) = role::plan(self.view(), key) else { continue };
            let mut state = partition.write();
            let (transition, outcome) = assign(&mut state, now, &plan);
            self.plane.assign_move(key, &mut state, &plan);
            drop(state);
            if plan.forgets_sequences_before.is_some() {
                self.plane.txn_hooks.restored.add(key);
            }
            match transition {
                RoleTransition::BecomeFollower { leader, epoch } => {
                    fetcher_changes.follow(leader, epoch, partition.clone());
                }
                RoleTransition::BecomeLeader { .. } | RoleTransition::Stop => fetcher_changes.stop(key),
                RoleTransition::None | RoleTransition::RemainLeader => {}
            }
            let wake = outcome.wake || transition != RoleTransition::None;
            self.plane.run_actions(&partition, PartitionActions { wake, ..outcome });
        }
    }
}

fn assign(
    state: &mut PartitionState,
    now: Millis,
    plan: &RolePlan<'_>,
) -> (RoleTransition, PartitionActions) {
    state.is_handing_over = plan.is_handing_over;
    state.remote.observe_restore(plan.restore, state.settings.topic.remote.is_enabled);
    if let Some(log) = &mut state.log {
        log.observe_election(plan.unclean_epoch, plan.is_in_isr);
        log.observe_restart(plan.restart_epoch, plan.untracked_epoch);
        if let Some(epoch) = plan.forgets_sequences_before {
            log.forget_inherited_sequences(epoch);
        }
    }
    let (transition, outcome) = match plan.mode {
        AssignMode::Quorum | AssignMode::ZooKeeper => state.assign(now, &plan.assignment),
        AssignMode::Paused => (state.replica.go_offline(), PartitionActions::default()),
    };
    if plan.mode == AssignMode::ZooKeeper
        && let Some(leader) = state.replica.leader_mut()
    {
        leader.set_replicas(&plan.assignment.replicas);
    }
    // An unclean election may choose an incomplete copy, whose next records have all their tombstones.
    if matches!(transition, RoleTransition::BecomeLeader { .. })
        && let Some(log) = &mut state.log
        && let Err(error) = log.set_tombstone_end(log.tombstone_end().min(log.end_offset()))
    {
        tracing::warn!(%error, "cannot lower the offset of removed tombstones; followers may copy the log again");
    }
    if state.log.as_ref().zip(plan.unconfirmed_end).is_some_and(|(log, end)| log.end_offset() < end) {
        state.faults.lacks_restored_records = true;
    }
    if matches!(transition, RoleTransition::BecomeFollower { .. }) {
        // The other replicas of a copy have only what this one had when it led.
        state.faults.lacks_restored_records &= state.faults.is_trash_copy && plan.is_in_isr;
        let mut log = state.log.as_mut().filter(|_| !plan.is_complete);
        log.iter_mut().for_each(|log| log.claim_first_epoch_if_emptied());
        state.is_unverified = log.is_some_and(|log| log.start_offset() < log.end_offset());
    }
    (transition, outcome)
}
