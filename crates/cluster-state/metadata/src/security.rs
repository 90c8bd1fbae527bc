//! ACLs, SCRAM credentials and delegation tokens.
//!
//! The image stores these records as they are. Authentication and authorization are in the `auth` crate.

use std::sync::Arc;

use imbl::OrdMap;
use record_schemas::metadata::{
    AccessControlEntryRecord, DelegationTokenRecord, MetadataRecord, RemoveAccessControlEntryRecord,
    RemoveDelegationTokenRecord, RemoveUserScramCredentialRecord, UserScramCredentialRecord,
};

use crate::acls::AclTable;
use crate::delta::MetadataDelta;
use crate::error::ReplayError;

/// The metadata for authentication and authorization.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SecurityImage {
    pub(crate) acls: AclTable,
    /// By mechanism and user.
    pub(crate) scram: OrdMap<(i8, String), Arc<UserScramCredentialRecord>>,
    /// By token id.
    pub(crate) tokens: OrdMap<String, Arc<DelegationTokenRecord>>,
}

impl SecurityImage {
    pub(crate) fn add_acl(&mut self, record: &AccessControlEntryRecord, changes: &mut MetadataDelta) {
        self.acls.insert(record);
        changes.acls.insert(record.id);
    }

    pub(crate) fn remove_acl(
        &mut self,
        record: &RemoveAccessControlEntryRecord,
        changes: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let unknown = || ReplayError::unknown("RemoveAccessControlEntryRecord", "ACL", record.id);
        self.acls.remove(record.id).then_some(()).ok_or_else(unknown)?;
        changes.acls.insert(record.id);
        Ok(())
    }

    pub(crate) fn set_scram(&mut self, record: &UserScramCredentialRecord, changes: &mut MetadataDelta) {
        let key = (record.mechanism, record.name.clone());
        self.scram.insert(key.clone(), Arc::new(record.clone()));
        changes.scram.insert(key);
    }

    /// A missing credential is not an error, because Kafka writes this record for those too.
    pub(crate) fn remove_scram(
        &mut self,
        record: &RemoveUserScramCredentialRecord,
        changes: &mut MetadataDelta,
    ) {
        let key = (record.mechanism, record.name.clone());
        self.scram.remove(&key);
        changes.scram.insert(key);
    }

    pub(crate) fn set_token(&mut self, record: &DelegationTokenRecord, changes: &mut MetadataDelta) {
        self.tokens.insert(record.token_id.clone(), Arc::new(record.clone()));
        changes.delegation_tokens.insert(record.token_id.clone());
    }

    /// A missing token is not an error, because Kafka writes this record for those too.
    pub(crate) fn remove_token(&mut self, record: &RemoveDelegationTokenRecord, changes: &mut MetadataDelta) {
        self.tokens.remove(&record.token_id);
        changes.delegation_tokens.insert(record.token_id.clone());
    }

    pub(crate) fn records(&self, emit: &mut dyn FnMut(MetadataRecord)) {
        self.acls.by_id.values().for_each(|record| emit(AccessControlEntryRecord::clone(record).into()));
        self.scram.values().for_each(|record| emit(UserScramCredentialRecord::clone(record).into()));
        self.tokens.values().for_each(|record| emit(DelegationTokenRecord::clone(record).into()));
    }
}
