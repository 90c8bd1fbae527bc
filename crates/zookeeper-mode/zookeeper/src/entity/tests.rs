//! Edits of single znodes, and their notifications.

use record_schemas::Float64;
use record_schemas::metadata::{ConfigRecord, DelegationTokenRecord, EntityData};

use super::*;

fn codec(release: KafkaRelease) -> EntityCodec {
    let cluster = "MkU3OEVBNTcwNTJENDM2Qg".parse().expect("valid");
    EntityCodec { cluster, secrets: vec!["secret".to_owned()], release }
}

fn acl(resource_type: i8, name: &str, pattern_type: i8) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        resource_type,
        resource_name: name.to_owned(),
        pattern_type,
        principal: "User:a".to_owned(),
        host: "*".to_owned(),
        operation: 3,
        permission_type: 3,
        ..AccessControlEntryRecord::default()
    }
}

/// Applies the edit of `record` to a znode, and returns the path and the new text.
fn store(data: &str, record: impl Into<MetadataRecord>) -> (String, String) {
    let edit = codec(KafkaRelease::OLDEST).edit(&record.into(), &[1; 32]).expect("supported");
    let data =
        apply_edits(data.as_bytes(), std::slice::from_ref(&edit)).expect("valid").expect("not deleted");
    (edit.path, String::from_utf8(data).expect("UTF-8"))
}

#[test]
fn a_quota_leaves_the_other_keys_of_its_znode_alone() {
    let entity = vec![EntityData { entity_type: "user".to_owned(), entity_name: Some("CN=a/b".to_owned()) }];
    let quota = ClientQuotaRecord {
        entity,
        key: "producer_byte_rate".to_owned(),
        value: Float64::new(1e7),
        remove: false,
    };
    let (path, text) = store(r#"{"version":1,"config":{"SCRAM-SHA-256":"unreadable"}}"#, quota.clone());
    assert_eq!(path, "/config/users/CN%3Da%2Fb");
    assert!(text.contains(r#""producer_byte_rate":"10000000""#) && text.contains("unreadable"), "{text}");
    let (records, problem) = codec(KafkaRelease::OLDEST).read(&path, text.into_bytes());
    assert_eq!(records, [quota.into()]);
    assert!(problem.is_some_and(|problem| problem.contains("SCRAM-SHA-256")));
}

#[test]
fn a_password_is_stored_encrypted() {
    let (name, value) = ("listener.name.a.ssl.key.password".to_owned(), Some("changeit".to_owned()));
    let config = ConfigRecord { resource_type: BROKER, resource_name: "1".to_owned(), name, value };
    let (path, text) = store("", config.clone());
    assert!(!text.contains("changeit"));
    assert_eq!(
        codec(KafkaRelease::OLDEST).read(&path, text.into_bytes()),
        (vec![config.clone().into()], None)
    );
    let without_secret = EntityCodec { secrets: Vec::new(), ..codec(KafkaRelease::OLDEST) };
    assert!(without_secret.edit(&config.into(), &[1; 32]).is_err());
}

#[test]
fn removing_the_last_acl_deletes_the_znode_in_any_spelling() {
    let stored = br#"{"version":1,"acls":[{"principal":"User:a","permissionType":"ALLOW","operation":"read","host":"*"}]}"#;
    let edit = codec(KafkaRelease::OLDEST).edit_acl(&acl(2, "t", 3), false).expect("supported");
    assert_eq!(apply_edits(stored, &[edit]), Ok(None));
}

#[test]
fn what_the_release_cannot_load_is_not_written() {
    let (old, new) = (codec(KafkaRelease::OLDEST), codec(KafkaRelease::new(3, 3)));
    assert!(
        old.edit_acl(&acl(7, "User:b", 3), true).is_err() && new.edit_acl(&acl(7, "User:b", 3), true).is_ok()
    );
    assert!(["a/b", "..", "\u{1}"].iter().all(|name| new.edit_acl(&acl(3, name, 3), true).is_err()));
    let owner = "User:a".to_owned();
    let token = DelegationTokenRecord {
        requester: owner.clone(),
        owner,
        token_id: "id".to_owned(),
        ..Default::default()
    };
    assert!(store("", token.clone()).1.contains(r#""version":1"#));
    let for_other = DelegationTokenRecord { requester: "User:b".to_owned(), ..token }.into();
    assert!(old.edit(&for_other, &[1; 32]).is_err() && new.edit(&for_other, &[1; 32]).is_ok());
}

#[test]
fn a_notification_names_its_entity_as_kafka_does() {
    for (path, prefix, part) in [
        ("/kafka-acl/TransactionalId/a:b", "/kafka-acl-changes/acl_changes_", "TRANSACTIONAL_ID:a:b"),
        (
            "/kafka-acl-extended/prefixed/Topic/a",
            "/kafka-acl-extended-changes/acl_changes_",
            r#""resourceType":"TOPIC""#,
        ),
        (
            "/config/users/a/clients/<default>",
            "/config/changes/config_change_",
            r#""users/a/clients/<default>""#,
        ),
        ("/delegation_token/tokens/id", "/delegation_token/token_changes/token_change_", "id"),
    ] {
        let (actual, data) = notification(path);
        assert!(actual == prefix && String::from_utf8_lossy(&data).contains(part), "{path}");
        let (parent, _) = prefix.rsplit_once('/').expect("a parent");
        assert_eq!(notified_path(parent, &data).as_deref(), Some(path));
    }
    let old = br#"{"version":1,"entity_type":"topics","entity_name":"t"}"#;
    assert_eq!(notified_path(CONFIG_CHANGES, old).as_deref(), Some("/config/topics/t"));
    assert_eq!(notified_path(CONFIG_CHANGES, br#"{"version":2,"entity_path":"topics/"}"#), None);
}
