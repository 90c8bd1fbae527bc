//! The SCRAM credentials that a controller uses before it has received any newly committed metadata.
//!
//! Controllers must authenticate to each other before they can elect a leader, and a leader must authenticate
//! to a follower before it can send what changed while the follower was down. Until the committed metadata has
//! something that its initial log lacks, a controller therefore uses the credentials in that log, committed or
//! not. Those it was formatted with stand in for a log without the cluster's bootstrap records, and only for
//! that. It also accepts the password with which it authenticates itself; otherwise it could never receive
//! the update.

use std::collections::BTreeMap;

use auth::sasl::{Credential, ITERATIONS_MIN, Scram};
use cluster_link::{PublishedMetadata, VersionedImage};
use config::{SaslLogin, SecurityConfig};
use model::{LeaderEpoch, Offset};
use quorum::Quorum;
use record_schemas::metadata::{MetadataRecord, UserScramCredentialRecord};

/// The credentials that a controller has at startup, by mechanism and user name.
#[derive(Default)]
pub struct BootstrapCredentials {
    credentials: BTreeMap<(i8, String), Credential>,
    /// The user as which this controller authenticates.
    own_user: Option<String>,
    /// The log end offset at startup.
    end: Offset,
    /// The epoch of the last entry at startup.
    epoch: LeaderEpoch,
}

impl BootstrapCredentials {
    /// Reads the credentials from the log, or from `bootstrap` if the log has no metadata, and adds this node's own.
    /// The result is empty if no listener uses SCRAM.
    pub(crate) fn read(
        quorum: &Quorum,
        published: &PublishedMetadata,
        bootstrap: &[MetadataRecord],
        security: &SecurityConfig,
    ) -> Self {
        let mechanisms =
            security.listeners.values().filter_map(|it| it.sasl.as_ref()).flat_map(|it| &it.mechanisms);
        if mechanisms.copied().all(|it| Scram::from_mechanism(it).is_none()) {
            return Self::default();
        }
        let (versioned, log) = (published.get(), quorum.inspect().log.unwrap_or_default());
        let mut initial = Self { end: log.end, epoch: log.last_epoch.unwrap_or_default(), ..Self::default() };
        versioned.image.scram_credentials().for_each(|record| initial.set(record));
        let mut has_metadata = is_bootstrapped(&versioned);
        let replayed = quorum.replay_log(versioned.end_offset, |record| {
            has_metadata = true;
            initial.replay(&record);
        });
        if let Err(error) = replayed {
            tracing::warn!(%error, "cannot read the metadata log; other users can authenticate only after a \
                 controller is elected");
            // The unread part may delete any of them.
            initial.credentials.clear();
        } else if !has_metadata {
            bootstrap.iter().for_each(|record| initial.replay(record));
        }
        if let Some(SaslLogin::Password { mechanism, user, password, .. }) = &security.to_controllers.login
            && let Some(scram) = Scram::from_mechanism(*mechanism)
        {
            initial.accept_password(scram, user, password.reveal());
        }
        initial
    }

    /// Whether these credentials apply to `user` instead of those in the `committed` metadata. A voter that
    /// `is_catching_up` after it lost its log may not have reached the record of its own user.
    pub(crate) fn apply_to(&self, user: &str, committed: &VersionedImage, is_catching_up: bool) -> bool {
        // A new leader may replace an uncommitted tail with a shorter one, which only the epoch shows.
        let is_initial = committed.end_offset <= self.end && committed.epoch <= self.epoch;
        // A new quorum commits its voters and its first leader before the bootstrap records.
        is_initial || !is_bootstrapped(committed) || is_catching_up && self.own_user.as_deref() == Some(user)
    }

    /// Returns a user's credential.
    pub(crate) fn credential(&self, scram: Scram, user: &str) -> Option<Credential> {
        self.credentials.get(&(scram.code(), user.to_owned())).cloned()
    }

    fn replay(&mut self, record: &MetadataRecord) {
        match record {
            MetadataRecord::UserScramCredential(record) => self.set(record),
            MetadataRecord::RemoveUserScramCredential(removed) => {
                self.credentials.remove(&(removed.mechanism, removed.name.clone()));
            }
            _ => {}
        }
    }

    fn set(&mut self, record: &UserScramCredentialRecord) {
        self.credentials.insert((record.mechanism, record.name.clone()), record.into());
    }

    fn accept_password(&mut self, scram: Scram, user: &str, password: &str) {
        let make = |salt: Vec<u8>, iterations| {
            let salted = scram.salted_password(password.as_bytes(), &salt, iterations);
            scram.credential(&salted, salt, iterations)
        };
        let key = (scram.code(), user.to_owned());
        self.own_user = Some(user.to_owned());
        // Keep a matching credential unchanged, because a change closes the user's connections.
        let existing = self
            .credentials
            .get(&key)
            .map(|existing| make(existing.salt.clone(), existing.iterations) == *existing);
        if existing != Some(true) {
            self.credentials.insert(key, make(user.as_bytes().to_vec(), ITERATIONS_MIN));
        }
    }
}

pub(crate) fn is_bootstrapped(versioned: &VersionedImage) -> bool {
    versioned.image.features().next().is_some()
}

#[cfg(test)]
mod tests {
    use auth::sasl::Scram;
    use cluster_link::VersionedImage;
    use metadata::MetadataDelta;
    use model::{LeaderEpoch, Offset};

    use super::BootstrapCredentials;

    /// Returns the metadata after a commit in `epoch`.
    fn committed(epoch: i32, end: i64, is_bootstrapped: bool) -> VersionedImage {
        let (epoch, end_offset) = (LeaderEpoch::new(epoch), Offset::new(end));
        let mut versioned = VersionedImage { epoch, end_offset, ..VersionedImage::default() };
        for record in controller::bootstrap::default_records().iter().filter(|_| is_bootstrapped) {
            versioned.image.replay(Offset::ZERO, record, &mut MetadataDelta::default()).expect("is valid");
        }
        versioned
    }

    #[test]
    fn formatted_users_apply_until_the_bootstrap_records_are_committed() {
        // A first start, and a restart just after the first election.
        for (epoch, end) in [(0, 0), (1, 3)] {
            let (epoch, end) = (LeaderEpoch::new(epoch), Offset::new(end));
            let initial = BootstrapCredentials { epoch, end, ..BootstrapCredentials::default() };
            assert!(initial.apply_to("admin", &committed(2, 4, false), false));
            assert!(!initial.apply_to("admin", &committed(2, 10, true), false));
        }
    }

    #[test]
    fn logged_users_apply_until_anything_else_is_committed() {
        let (epoch, end) = (LeaderEpoch::new(3), Offset::new(100));
        let mut initial = BootstrapCredentials { epoch, end, ..BootstrapCredentials::default() };
        initial.accept_password(Scram::Sha256, "node", "secret");
        let applies = |user, epoch, end| initial.apply_to(user, &committed(epoch, end, true), false);
        assert!(applies("alice", 2, 50) && applies("alice", 3, 100));
        assert!(!applies("alice", 3, 101) && !applies("alice", 4, 95) && !applies("node", 4, 95));
        let while_catching_up = |user| initial.apply_to(user, &committed(4, 200, true), true);
        assert!(while_catching_up("node") && !while_catching_up("alice"));
    }

    #[test]
    fn own_password_is_accepted() {
        let mut initial = BootstrapCredentials::default();
        let lookup = |initial: &BootstrapCredentials| initial.credential(Scram::Sha256, "node");
        assert!(lookup(&initial).is_none());
        initial.accept_password(Scram::Sha256, "node", "old");
        let old = lookup(&initial);
        initial.accept_password(Scram::Sha256, "node", "old");
        assert!(old.is_some() && lookup(&initial) == old, "the same password must keep the credential");
        initial.accept_password(Scram::Sha256, "node", "new");
        assert!(lookup(&initial) != old);
    }
}
