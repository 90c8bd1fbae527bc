//! Credentials for the source, permissions for the mirror, and the sync of ACLs.

use client::ClusterClient;
use config::Properties;
use private_rpc::diagnosis::MirrorRequest;
use private_rpc::operations::MirrorAction;

use super::{SINGLE, admin_with, entries, eventually, named};
use crate::security::SECURED;
use crate::support::{Cluster, run};

const WRITE: i8 = 4;
const READ: i8 = 3;
const DESCRIBE: i8 = 8;
const DESCRIBE_CONFIGS: i8 = 10;

fn settings(user: &str, password: &str) -> [(&'static str, String); 4] {
    let login = format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required username={user} password={password};"
    );
    let fixed = [
        ("bootstrap.servers", "s1:9092"),
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "PLAIN"),
    ];
    let [servers, protocol, mechanism] = fixed.map(|(key, value)| (key, value.to_owned()));
    [servers, protocol, mechanism, ("sasl.jaas.config", login)]
}

fn login(cluster: &Cluster, user: &str, password: &str) -> ClusterClient {
    let values = settings(user, password).into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    admin_with(
        cluster,
        &config::client_security(&Properties::from_overrides("test", &values)).expect("valid settings"),
    )
}

async fn create(client: &mut ClusterClient, password: &str) -> Result<(), String> {
    let settings = settings("alice", password);
    let source = entries(&settings.each_ref().map(|(key, value)| (*key, value.as_str())));
    let request = MirrorRequest {
        source,
        options: entries(&[("acls", "true"), ("acls.principals", "User:alice->User:ann")]),
        ..named()
    };
    client::mirrors::change(client, MirrorAction::Create, &request, "act")
        .await
        .map(drop)
        .map_err(|error| error.to_string())
}

/// Allows alice an operation on the topic `t`, or on the cluster.
async fn allow(admin: &mut ClusterClient, is_cluster: bool, operation: i8) {
    let (resource_type, name) = if is_cluster { (4, "kafka-cluster") } else { (2, "t") };
    let acl = record_schemas::metadata::AccessControlEntryRecord {
        resource_type,
        resource_name: name.to_owned(),
        pattern_type: 3,
        principal: "User:alice".to_owned(),
        host: "*".to_owned(),
        operation,
        permission_type: 3,
        ..Default::default()
    };
    client::acls::create(admin, &[acl]).await.and_then(client::Outcomes::all).expect("the ACL is added");
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
}

#[test]
fn each_missing_permission_is_named_and_no_secret_is_returned() {
    run(async {
        let extra: &str = format!("{SINGLE}{SECURED}").leak();
        let local = Cluster::start_configured(1, 1, extra).await;
        let source = local.start_beside(1, extra).await;
        let (mut admin, mut theirs, mut alice) = (
            login(&local, "admin", "adm1n"),
            login(&source, "admin", "adm1n"),
            login(&local, "alice", "al1ce"),
        );
        let topic = wire::messages::create_topics_request::CreatableTopic::default()
            .with_name(wire::messages::topic("t"));
        let request = wire::messages::CreateTopicsRequest::default()
            .with_topics(vec![topic.with_num_partitions(1).with_replication_factor(1)]);
        theirs.call(client::Destination::Any, request.with_timeout_ms(5_000)).await.expect("a response");
        assert!(create(&mut alice, "al1ce").await.is_err_and(|it| it.contains("needs Alter on the cluster")));
        assert!(client::mirrors::describe(&mut alice, "").await.is_err());
        let error = create(&mut admin, "wr0ng").await.expect_err("a wrong password");
        assert!(error.contains("cannot use the source") && !error.contains("wr0ng"), "{error}");
        for (is_cluster, operation, next) in [
            (false, DESCRIBE, "lacks Read"),
            (false, READ, "topic 't' is not synced"),
            (false, DESCRIBE_CONFIGS, "ACLs"),
        ] {
            allow(&mut theirs, is_cluster, operation).await;
            let error = create(&mut admin, "al1ce").await.expect_err(next);
            assert!(error.contains(next), "{error}");
        }
        allow(&mut theirs, true, DESCRIBE).await;
        assert_eq!(create(&mut admin, "al1ce").await, Ok(()));
        let acls = async || {
            client::acls::describe(&mut login(&local, "admin", "adm1n"), client::acls::ALL)
                .await
                .expect("a response")
        };
        let synced = eventually(acls, |it| !it.is_empty()).await;
        assert_eq!(
            Vec::from_iter(synced.iter().map(|it| (it.principal.as_str(), it.resource_name.as_str()))),
            [("User:ann", "t"); 3]
        );
        let described = format!("{:?}", client::mirrors::describe(&mut admin, "").await.expect("a response"));
        assert!(described.contains("s1:9092") && !described.contains("al1ce"), "{described}");
        allow(&mut admin, true, DESCRIBE_CONFIGS).await;
        let hidden = client::mirrors::describe(&mut alice, "").await.expect("a response").remove(0);
        assert!(
            hidden.partitions.is_empty()
                && hidden.has_hidden_topics
                && hidden.notes.concat().contains("topics are hidden"),
            "{hidden:?}"
        );
        // The promotion is the last chance to sync this.
        allow(&mut theirs, false, WRITE).await;
        let promoted = client::mirrors::change(&mut admin, MirrorAction::Promote, &named(), "act").await;
        assert_eq!((promoted.map(|it| it.blockers), acls().await.len()), (Ok(Vec::new()), 5));
        local.stop_all().await;
        source.stop_all().await;
    });
}
