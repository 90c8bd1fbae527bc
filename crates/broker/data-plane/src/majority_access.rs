//! Authorizes a removal that bypasses the trash by the settings of all brokers, so that one config file cannot allow it.

use std::cell::LazyCell;

use auth::acl::{ANY, Acl, AclDecision, Acls};
use auth::{Operation, Peer, Resource};
use config::AuthorizerConfig;
use metadata::{BrokerRegistration, Image};
use model::NodeId;

/// A broker that has allowed a client to delete records.
#[derive(Clone, Copy)]
pub struct AllowingBroker<'a> {
    /// Its ID.
    pub id: NodeId,
    /// Its authorizer, if it has one.
    pub authorizer: Option<&'a AuthorizerConfig>,
}

/// Succeeds if most brokers allow `peer` to delete one of the `resources`. Otherwise returns those that do not.
///
/// Stopped brokers count. One that has registered no settings allows only what the ACLs allow, or everything if there are none.
pub fn check_majority_access(
    image: &Image,
    allowing: AllowingBroker<'_>,
    peer: &Peer,
    resources: &[Resource<'_>],
) -> Result<(), Vec<NodeId>> {
    let acls = LazyCell::new(|| acls_for(image, resources));
    let allows = |config: &AuthorizerConfig| {
        let mut super_users = config.super_users.iter().filter_map(|user| user.parse().ok());
        let has_acl = |resource: &Resource<'_>| match acls.authorize(
            &peer.principal,
            peer.address.ip(),
            Operation::Delete,
            *resource,
        ) {
            AclDecision::Allowed(_) => true,
            AclDecision::NoAcl => config.is_open_by_default,
            AclDecision::Denied(_) | AclDecision::NotAllowed => false,
        };
        super_users.any(|user| peer.principal.is_named(&user)) || resources.iter().any(has_acl)
    };
    let denies = |broker: &BrokerRegistration| {
        if broker.settings.is_empty() {
            let acls_alone = AuthorizerConfig { super_users: Vec::new(), is_open_by_default: false };
            return image.acls().next().is_some() && !allows(&acls_alone);
        }
        AuthorizerConfig::from_registered(&broker.settings)
            .is_some_and(|config| Some(&config) != allowing.authorizer && !allows(&config))
    };
    let denying =
        Vec::from_iter(image.brokers().filter(|it| it.id != allowing.id && denies(it)).map(|it| it.id));
    if denying.is_empty() || 2 * denying.len() < image.brokers().count() { Ok(()) } else { Err(denying) }
}

/// Indexes the ACLs that may match one of the `resources`.
fn acls_for(image: &Image, resources: &[Resource<'_>]) -> Acls {
    let may_match = |name: &str| name == ANY || resources.iter().any(|it| it.name.starts_with(name));
    let mut acls = Acls::default();
    for record in image.acls().filter(|it| may_match(&it.resource_name)) {
        if let Some(acl) = Acl::from_record(record) {
            acls.insert(record.id, acl);
        }
    }
    acls
}

#[cfg(test)]
mod tests {
    use record_schemas::metadata::{AccessControlEntryRecord, MetadataRecord, RegisterBrokerRecord};

    use super::*;
    use crate::tests::{Harness, disk, request_context, run};

    /// Allows `principal` to delete the topic `t`.
    fn acl(id: u128, principal: String) -> MetadataRecord {
        MetadataRecord::from(AccessControlEntryRecord {
            id: model::Uuid::from_u128(id),
            resource_type: 2,
            resource_name: "t".to_owned(),
            pattern_type: 3,
            principal,
            host: ANY.to_owned(),
            operation: 6,
            permission_type: 3,
        })
    }

    #[test]
    fn brokers_with_unknown_settings_allow_only_what_the_acls_allow_once_there_are_any() {
        run(async {
            let (mut harness, ctx) = (Harness::open(&disk(), true).await, request_context(0));
            let broker =
                |broker_id| RegisterBrokerRecord { broker_id, ..RegisterBrokerRecord::default() }.into();
            let allowing = AllowingBroker { id: NodeId::new(1), authorizer: None };
            for (records, expected) in [
                (Vec::from([1, 2, 3].map(broker)), Ok(())),
                (vec![acl(7, "User:other".to_owned())], Err(Vec::from([2, 3].map(NodeId::new)))),
                (vec![acl(8, ctx.peer.principal.to_string())], Ok(())),
            ] {
                harness.publish(records);
                let image = &harness.data.plane.options.published.get().image;
                assert_eq!(
                    check_majority_access(image, allowing, &ctx.peer, &[Resource::topic("t")]),
                    expected
                );
            }
        });
    }
}
