//! The node's authorizer: Kafka's `StandardAuthorizer` over the ACLs in the metadata.
//!
//! ACLs are updated before the metadata that contains them is published, so a request is never authorized
//! against older ACLs than its sender could have seen. Until metadata is available, only super users are
//! authorized.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, PoisonError};

use auth::acl::{self, Acl, AclDecision, Acls};
use auth::{Authorizer, Operation, Principal, Resource, ResourceType, Unrestricted};
use cluster_link::PublishedMetadata;
use config::AuthorizerConfig;
use locks::RwLock;
use metadata::Image;
use model::Uuid;

use crate::audit::AuditLog;

/// The placeholder name that Kafka uses to authorize by resource type.
const ANY_NAME: &str = "hardcode";

/// The limits of the cache per resource type, needed because clients choose the names. The length limit is
/// that of a topic name. Other names are looked up on every request.
const NAMES_MAX: usize = 20_000;
const NAME_BYTES_MAX: usize = 249;

/// The ACLs, with a cache of those that match each requested resource. The cache is cleared when an ACL
/// changes. Without it, searching 10,000 ACLs takes about 5% of the time of a small request.
#[derive(Default)]
struct AclCache {
    acls: Acls,
    by_resource: BTreeMap<ResourceType, HashMap<String, Vec<Arc<Acl>>>>,
}

/// Authorizes requests by ACLs.
struct AclAuthorizer {
    super_users: Vec<Principal>,
    is_open_by_default: bool,
    /// `None` until metadata is available.
    cache: RwLock<Option<AclCache>>,
    audit: Arc<AuditLog>,
}

/// Creates the authorizer for `config`. Without a config, every request is allowed.
pub(crate) fn authorizer(
    config: Option<&AuthorizerConfig>,
    published: &PublishedMetadata,
    audit: &Arc<AuditLog>,
) -> Arc<dyn Authorizer> {
    let Some(config) = config else { return Arc::new(Unrestricted) };
    let acl_authorizer = Arc::new(AclAuthorizer::new(config, audit));
    let listener = acl_authorizer.clone();
    published.add_listener(Box::new(move |image, changes| {
        listener.update_acls(image, changes.acls.iter().copied());
    }));
    acl_authorizer
}

impl AclCache {
    fn find(&mut self, resource: Resource<'_>) -> &[Arc<Acl>] {
        let matching = || self.acls.matching(resource).cloned().collect();
        let names = self.by_resource.entry(resource.kind).or_default();
        names.entry(resource.name.to_owned()).or_insert_with(matching)
    }
}

impl AclAuthorizer {
    fn new(config: &AuthorizerConfig, audit: &Arc<AuditLog>) -> Self {
        Self {
            super_users: config.super_users.iter().filter_map(|user| user.parse().ok()).collect(),
            is_open_by_default: config.is_open_by_default,
            cache: RwLock::default(),
            audit: audit.clone(),
        }
    }

    fn update_acls(&self, image: &Image, changed: impl Iterator<Item = Uuid>) {
        let mut cache = self.cache.write().unwrap_or_else(PoisonError::into_inner);
        let AclCache { acls, by_resource } = cache.get_or_insert_default();
        for id in changed {
            by_resource.clear();
            match image.acl(id).and_then(Acl::from_record) {
                Some(acl) => acls.insert(id, acl),
                None => acls.remove(id),
            }
        }
    }

    fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.iter().any(|user| principal.is_named(user))
    }

    fn authorize(
        &self,
        principal: &Principal,
        host: IpAddr,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let permits = |decision: AclDecision<'_>| match decision {
            AclDecision::Allowed(_) => true,
            AclDecision::NoAcl => self.is_open_by_default,
            AclDecision::Denied(_) | AclDecision::NotAllowed => false,
        };
        {
            let cache = self.cache.read().unwrap_or_else(PoisonError::into_inner);
            let Some(AclCache { acls, by_resource }) = cache.as_ref() else { return false };
            let names = by_resource.get(&resource.kind);
            if let Some(matching) = names.and_then(|names| names.get(resource.name)) {
                return permits(acl::authorize(matching, principal, host, operation));
            }
            let is_full = names.is_some_and(|names| names.len() >= NAMES_MAX);
            if is_full || resource.name.len() > NAME_BYTES_MAX {
                return permits(acls.authorize(principal, host, operation, resource));
            }
        }
        let mut cache = self.cache.write().unwrap_or_else(PoisonError::into_inner);
        cache
            .as_mut()
            .is_some_and(|cache| permits(acl::authorize(cache.find(resource), principal, host, operation)))
    }
}

impl Authorizer for AclAuthorizer {
    fn permits(
        &self,
        principal: &Principal,
        host: IpAddr,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        self.is_super_user(principal) || self.authorize(principal, host, operation, resource)
    }

    fn permits_any(
        &self,
        principal: &Principal,
        host: IpAddr,
        operation: Operation,
        kind: ResourceType,
    ) -> bool {
        let any = Resource { kind, name: ANY_NAME };
        if self.is_super_user(principal) || self.authorize(principal, host, operation, any) {
            return true;
        }
        let cache = self.cache.read().unwrap_or_else(PoisonError::into_inner);
        cache.as_ref().is_some_and(|cache| cache.acls.allow_any(principal, host, operation, kind))
    }

    fn on_denied(
        &self,
        principal: &Principal,
        host: IpAddr,
        api: i16,
        operation: Operation,
        resource: Resource<'_>,
    ) {
        self.audit.denied(principal, host, api, operation, resource);
    }
}
