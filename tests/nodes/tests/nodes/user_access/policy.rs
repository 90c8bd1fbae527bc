//! Whether users must log in, on brokers and on dedicated controllers.

use std::path::Path;
use std::sync::Arc;

use model::{ErrorCode, Mechanism};
use net::{ClientCredentials, ConnectOptions, Connection, SaslNetwork};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use server::{LoginMethods, LoginPolicy};

use super::{OPEN_INTER_BROKER, connect, log_in, settle, start_separate, stop_separate};
use crate::security::{SECURED, create, set_bob};
use crate::support::{Client, Cluster, run};

const PASSWORD: LoginMethods =
    LoginMethods { password: true, delegation_token: false, oauth_bearer: false, certificate: false };

/// Writes the nodes' key store, and returns settings for an SSL inter-broker listener.
fn tls_config(dir: &Path) -> String {
    let key = || KeyPair::generate().expect("a key");
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(params, key()).expect("a certificate");
    let (params, key) = (CertificateParams::new(["n1".to_owned(), "n2".to_owned()]).expect("names"), key());
    let node = params.signed_by(&key, &ca).expect("a certificate").pem() + &key.serialize_pem();
    std::fs::write(dir.join("ca.pem"), ca.pem()).expect("writable");
    std::fs::write(dir.join("node.pem"), node).expect("writable");
    let dir = dir.display();
    format!(
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:SSL\n\
         ssl.keystore.location={dir}/node.pem\nssl.truststore.location={dir}/ca.pem\n"
    )
}

async fn assert_unavailable(cluster: &Cluster, id: i32, reason: &str) {
    let access = cluster.node(id).user_access();
    let policy = access.login_policy().await;
    assert!(matches!(&policy, LoginPolicy::Unavailable(it) if it.contains(reason)), "node {id}: {policy:?}");
    assert!(connect(&access, None, ("n2", 9092)).await.is_err());
}

#[test]
fn an_anonymous_inter_broker_listener_gives_no_anonymous_access() {
    run(async {
        let broker = format!("{OPEN_INTER_BROKER}listeners=PLAINTEXT://n2:9092,INTERNAL://n2:9094\n");
        // The controller's config names neither the brokers' listeners nor their users.
        let authorizer = &OPEN_INTER_BROKER[OPEN_INTER_BROKER.find("authorizer.class").expect("it is set")..];
        let cluster = start_separate(authorizer, &broker).await;
        for id in [1, 2] {
            let access = cluster.node(id).user_access();
            assert_eq!(access.login_policy().await, LoginPolicy::Required(PASSWORD), "node {id}");
            let refused = connect(&access, None, ("n2", 9094)).await.err().expect("no login");
            assert!(refused.contains("log in"), "{refused}");
            assert!(log_in(&access, "ANONYMOUS", "").await.is_err());
            let alice = log_in(&access, "alice", "al1ce").await.expect("a valid password");
            let alice = connect(&access, Some(&alice), ("n2", 9094)).await.expect("a connection");
            assert_eq!(create(&alice, "t").await, ErrorCode::TopicAuthorizationFailed);
        }
        stop_separate(cluster).await;
    });
}

#[test]
fn a_sasl_listener_on_one_broker_requires_a_login_on_all() {
    run(async {
        let mut cluster = Cluster::start_with(1, 2).await;
        let access = cluster.node(1).user_access();
        assert_eq!(access.login_policy().await, LoginPolicy::NotRequired);
        assert!(connect(&access, None, ("n2", 9092)).await.is_ok());
        cluster.stop(2).await;
        cluster.extra = "listeners=PLAINTEXT://n2:9092,SECURE://n2:9094\nsasl.enabled.mechanisms=SCRAM-SHA-512\n\
                         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_PLAINTEXT\n";
        cluster.boot(2).await;
        cluster.ready(2).await;
        settle().await;
        assert_eq!(access.login_policy().await, LoginPolicy::Required(PASSWORD));
        cluster.stop(2).await;
        settle().await;
        assert_unavailable(&cluster, 1, "cannot query broker 2: it is fenced").await;
        cluster.stop_all().await;
    });
}

#[test]
fn tls_requires_a_login_only_with_client_certificates() {
    let dir = tempfile::tempdir().expect("a directory");
    let tls = tls_config(dir.path());
    run(async {
        let cluster = start_separate(&tls, &tls).await;
        for id in [1, 2] {
            let access = cluster.node(id).user_access();
            assert_eq!(access.login_policy().await, LoginPolicy::NotRequired, "node {id}");
            connect(&access, None, ("n2", 9092)).await.expect("a TLS connection");
        }
        stop_separate(cluster).await;

        let mtls = format!("{tls}ssl.client.auth=required\n");
        let cluster = start_separate(&tls, &mtls).await;
        for id in [1, 2] {
            assert_unavailable(&cluster, id, "listener PLAINTEXT requires a client certificate").await;
        }
        stop_separate(cluster).await;

        let cluster =
            start_separate(&tls, &format!("{mtls}console.login.ignored.listeners=plaintext\n")).await;
        for id in [1, 2] {
            let access = cluster.node(id).user_access();
            assert_eq!(access.login_policy().await, LoginPolicy::NotRequired, "node {id}");
            connect(&access, None, ("n2", 9092)).await.expect("an anonymous connection");
        }
        stop_separate(cluster).await;

        // A controller starts without the files of a config that it shares with the brokers.
        let cluster = start_separate(&tls.replace("node.pem", "missing.pem"), &tls).await;
        assert_unavailable(&cluster, 1, "no settings for the inter-broker listener").await;
        stop_separate(cluster).await;
    });
}

#[test]
fn a_password_is_not_enough_if_the_listener_also_requires_a_certificate() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = format!(
        "{}listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:SASL_SSL\n\
         listener.name.plaintext.ssl.client.auth=required\nsasl.enabled.mechanisms=PLAIN\n\
         sasl.mechanism.inter.broker.protocol=PLAIN\nlistener.name.plaintext.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required username=n password=p user_n=p;\n",
        tls_config(dir.path())
    );
    run(async {
        let cluster = start_separate(&config, &config).await;
        for id in [1, 2] {
            assert_unavailable(&cluster, id, "requires both a client certificate and PLAIN").await;
            assert!(log_in(&cluster.node(id).user_access(), "n", "p").await.is_err());
        }
        stop_separate(cluster).await;
    });
}

#[test]
fn a_dedicated_controller_reaches_brokers_with_tls_and_scram() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = format!(
        "{SECURED}{}listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:SASL_SSL\n\
         sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\nsuper.users=User:node;User:admin;User:bob\n",
        tls_config(dir.path())
    );
    run(async {
        let cluster = start_separate(&config, &config).await;
        // The nodes' SCRAM user does not exist yet, so a node must not assume that the cluster is open.
        assert_unavailable(&cluster, 1, "cannot query broker 2").await;
        let login = ClientCredentials {
            mechanism: Mechanism::Plain,
            user: "admin".to_owned(),
            password: "adm1n".to_owned(),
            by_token: false,
        };
        let network = SaslNetwork::new(Arc::new(cluster.network.host("client")), login);
        let admin = Connection::connect(&network, "n1", 9093, &ConnectOptions::default()).await;
        set_bob(&Client::new(admin.expect("a connection")), Some("b0b")).await;
        settle().await;
        for id in [1, 2] {
            let access = cluster.node(id).user_access();
            let alice = log_in(&access, "alice", "al1ce").await.expect("a valid password");
            let alice = connect(&access, Some(&alice), ("n2", 9092)).await.expect("a connection");
            assert_eq!(create(&alice, "t").await, ErrorCode::TopicAuthorizationFailed);
        }
        stop_separate(cluster).await;
    });
}
