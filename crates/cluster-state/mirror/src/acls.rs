//! Plans the sync of ACLs.
//!
//! The ID of a synced ACL is a digest of the ACL and the mirror's name. So a mirror recognizes its own without any state,
//! and removes no other.

use std::collections::{BTreeMap, BTreeSet};

use metadata::Image;
use model::Uuid;
use private_rpc::diagnosis::SourceAcl;
use record_schemas::metadata::{AccessControlEntryRecord, MetadataRecord, RemoveAccessControlEntryRecord};
use sha2::{Digest, Sha256};

use crate::options::MirrorOptions;

/// Kafka's codes of the topic, the group and the transactional ID. Rights on the source cluster mean nothing here.
const SYNCED_RESOURCE_TYPES: [i8; 3] = [2, 3, 5];
const DENY: i8 = 2;

/// Returns the source's ACLs that are synced, with their local principals.
pub fn select(options: &MirrorOptions, acls: Vec<AccessControlEntryRecord>) -> Vec<SourceAcl> {
    let synced = acls.into_iter().filter(|it| SYNCED_RESOURCE_TYPES.contains(&it.resource_type));
    let renamed = synced.map(|it| SourceAcl {
        resource_type: it.resource_type,
        resource_name: it.resource_name,
        pattern_type: it.pattern_type,
        principal: options.principals.get(&it.principal).cloned().unwrap_or(it.principal),
        host: it.host,
        operation: it.operation,
        permission_type: it.permission_type,
    });
    renamed.collect()
}

/// Returns an ACL as `mirror` stores it.
pub fn record(mirror: &str, acl: &SourceAcl) -> AccessControlEntryRecord {
    let SourceAcl { resource_type, resource_name, pattern_type, principal, host, operation, permission_type } =
        acl.clone();
    let id = Uuid::ZERO;
    let acl = AccessControlEntryRecord {
        id,
        resource_type,
        resource_name,
        pattern_type,
        principal,
        host,
        operation,
        permission_type,
    };
    AccessControlEntryRecord { id: id_of(mirror, &acl), ..acl }
}

/// Returns the records that make the mirror's ACLs equal to `wanted`. No prefix of them allows more than the states before
/// and after them do.
pub fn changes(image: &Image, mirror: &str, wanted: Vec<AccessControlEntryRecord>) -> Vec<MetadataRecord> {
    let mut missing: BTreeMap<Uuid, _> = wanted.into_iter().map(|it| (it.id, it)).collect();
    let mut ranked: Vec<(u8, MetadataRecord)> = Vec::new();
    for acl in image.acls() {
        // An equal ACL that an operator has added needs no second one.
        let id = id_of(mirror, acl);
        if missing.remove(&id).is_none() && acl.id == id {
            ranked.push((
                if acl.permission_type == DENY { 3 } else { 1 },
                RemoveAccessControlEntryRecord { id }.into(),
            ));
        }
    }
    ranked
        .extend(missing.into_values().map(|it| (if it.permission_type == DENY { 0 } else { 2 }, it.into())));
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, record)| record).collect()
}

/// Returns the ACLs of this cluster that the source lacks, and that no sync removes.
pub fn extra<'a>(image: &'a Image, mirror: &str, source: &[SourceAcl]) -> Vec<&'a AccessControlEntryRecord> {
    let known = BTreeSet::from_iter(source.iter().map(|it| record(mirror, it).id));
    let synced = image.acls().filter(|it| SYNCED_RESOURCE_TYPES.contains(&it.resource_type));
    synced.filter(|it| it.id != id_of(mirror, it) && !known.contains(&id_of(mirror, it))).collect()
}

fn id_of(mirror: &str, acl: &AccessControlEntryRecord) -> Uuid {
    let codes = [acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type];
    let mut digest = Sha256::new_with_prefix(codes.map(i8::cast_unsigned));
    for text in [mirror, &acl.resource_name, &acl.principal, &acl.host] {
        digest.update((text.len() as u64).to_be_bytes());
        digest.update(text);
    }
    Uuid::from_u128(u128::from_be_bytes(*digest.finalize().first_chunk().expect("the digest has 32 bytes")))
}

#[cfg(test)]
mod tests {
    use metadata::{Image, MetadataDelta};
    use model::{Offset, Uuid};
    use record_schemas::metadata::{AccessControlEntryRecord, MetadataRecord};

    use super::{DENY, changes, record, select};
    use crate::options::tests::parse;

    /// Returns an ACL on a topic. A principal that starts with `!` is denied.
    fn acl(principal: &str) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id: Uuid::from_u128(principal.bytes().map(u128::from).sum()),
            resource_type: 2,
            resource_name: "t".to_owned(),
            pattern_type: 3,
            principal: format!("User:{principal}"),
            host: "*".to_owned(),
            operation: 3,
            permission_type: if principal.starts_with('!') { DENY } else { 3 },
        }
    }

    fn sync(image: &mut Image, mirror: &str, source: &str) -> String {
        let options = parse(&[("acls.principals", "User:old->User:new")]).expect("valid");
        let on_cluster = AccessControlEntryRecord { resource_type: 4, ..acl("admin") };
        let source = select(&options, source.split_whitespace().map(acl).chain([on_cluster]).collect());
        let mut steps = Vec::new();
        for change in changes(image, mirror, source.iter().map(|it| record(mirror, it)).collect()) {
            steps.push(match &change {
                MetadataRecord::AccessControlEntry(it) => format!("+{}", it.principal),
                MetadataRecord::RemoveAccessControlEntry(it) => {
                    format!("-{}", image.acl(it.id).expect("it exists").principal)
                }
                other => panic!("{other:?}"),
            });
            image.replay(Offset::ZERO, &change, &mut MetadataDelta::default()).expect("valid");
        }
        steps.join(" ").replace("User:", "")
    }

    #[test]
    fn denials_come_first_and_go_last() {
        let mut image = Image::default();
        assert_eq!(sync(&mut image, "m", "old !b"), "+!b +new");
        assert_eq!(sync(&mut image, "m", "old !b"), "");
        assert_eq!(sync(&mut image, "m", "c !d"), "+!d -new +c -!b");
    }

    #[test]
    fn only_the_mirrors_own_acls_are_removed() {
        let mut image = Image::default();
        image.replay(Offset::ZERO, &acl("local").into(), &mut MetadataDelta::default()).expect("valid");
        assert_eq!(sync(&mut image, "other", "x"), "+x");
        assert_eq!(sync(&mut image, "m", "local a"), "+a");
        assert_eq!(sync(&mut image, "m", ""), "-a");
    }
}
