//! Tests of the translation from variables and mounted files to a configuration and formatted directories.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use config::{ClientAuth, NodeConfig, SaslLogin};
use disk::RealDisk;
use log::dirs::identity::MetaProperties;
use tempfile::TempDir;

use super::variables::Variables;
use super::{configure, storage};

const SSL: &str = "KAFKA_CFG_LISTENERS=SECURE://:9092,CONTROLLER://:9093 KAFKA_CFG_INTER_BROKER_LISTENER_NAME=SECURE \
    KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=SECURE:SSL,CONTROLLER:PLAINTEXT";
const SASL: &str = "KAFKA_CFG_LISTENERS=CLIENT://:9092,INTERNAL://:9094,CONTROLLER://:9093 \
    KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT \
    KAFKA_CFG_INTER_BROKER_LISTENER_NAME=INTERNAL KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN \
    KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN";
const NODE_PASSWORDS: &str = "KAFKA_INTER_BROKER_PASSWORD=MARKER1 KAFKA_CONTROLLER_PASSWORD=MARKER2";
const DYNAMIC: &str = "CLUSTER_ID=AAAAAAAAQACAAAAAAAAAAA KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS";
const JKS: [(&str, &str); 2] = [
    ("opt/bitnami/kafka/config/certs/kafka.keystore.jks", ""),
    ("bitnami/kafka/config/certs/kafka.truststore.jks", ""),
];

/// A container's file system.
struct Root(TempDir);

impl Root {
    fn with(files: &[(&str, &str)]) -> Self {
        let root = Self(tempfile::tempdir().expect("a directory"));
        for (name, text) in files {
            let path = root.path(name);
            std::fs::create_dir_all(path.parent().expect("a parent")).expect("writable");
            std::fs::write(path, text).expect("writable");
        }
        root
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Configures a node from `NAME=VALUE` words, and formats its directories.
    fn start(&self, text: &str) -> Result<NodeConfig, String> {
        let pairs = text.split_whitespace().map(|pair| pair.split_once('=').expect("NAME=VALUE"));
        let started =
            Variables::new(pairs.map(|(name, value)| (name.into(), value.into()))).and_then(|variables| {
                let (mut config, bootstrap) = configure(self.0.path(), variables)?;
                let warnings = storage::prepare(&config, &bootstrap)?;
                config.warnings.extend(warnings);
                Ok(config)
            });
        started.map_err(|failure| failure.to_string())
    }

    fn config(&self, text: &str) -> NodeConfig {
        self.start(text).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Checks that the start is refused with a message that contains `cause` and no secret.
    fn check_refused(&self, text: &str, cause: &str) {
        let Err(error) = self.start(text) else { panic!("started with {text}") };
        assert!(error.contains(cause) && !error.contains("MARKER"), "{text}\n{error}");
    }
}

fn client_auth(config: &NodeConfig) -> ClientAuth {
    config.security.listeners["SECURE"].tls.as_ref().expect("TLS").client_auth
}

fn has_warning(config: &NodeConfig, part: &str) -> bool {
    config.warnings.iter().any(|warning| warning.contains(part))
}

#[test]
fn the_default_is_a_single_node_at_localhost() {
    let root = Root::with(&[]);
    let config = root.config(
        "PATH=/bin KAFKA_HEAP_OPTS=-Xmx1g KAFKA_PORT=tcp://10.0.0.1:9092 KAFKA_TLS_SERVICE_HOST=10.0.0.1 \
         KAFKA_TLS_PORT_9093_TCP_PROTO=tcp",
    );
    assert!(config.warnings.is_empty(), "{:?}", config.warnings);
    assert_eq!(config.advertised[0].address(), "localhost:9092");
    assert_eq!((config.listeners[0].host.as_str(), config.groups.topic.replication_factor), ("", 1));
}

#[test]
fn only_the_nodes_own_variables_must_be_utf8() {
    let read =
        |name: &str| Variables::new([(name.into(), OsString::from_vec(vec![0xff]))].into_iter()).is_ok();
    assert!(read("OTHER") && !read("KAFKA_SSL_KEY_PASSWORD"));
}

#[test]
fn variables_override_a_mounted_file() {
    for dir in ["etc/kastle", "mnt/shared/config", "bitnami/kafka/config", "opt/bitnami/kafka/config"] {
        let root = Root::with(&[(&format!("{dir}/server.properties"), "node.id=5\nnum.partitions=7")]);
        let config = root.config("KAFKA_NODE_ID=8");
        assert_eq!((config.node_id.get(), config.topics.partitions), (8, 7), "{dir}");
    }
}

#[test]
fn listeners_default_to_the_advertised_ports() {
    let check = |text: &str, expected: &str| {
        let listeners: Vec<String> =
            Root::with(&[]).config(text).listeners.iter().map(ToString::to_string).collect();
        assert_eq!(listeners.join(","), expected);
    };
    check("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:19092", "PLAINTEXT://:9092,CONTROLLER://:9093");
    check(
        "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:29092,HOST://[::1]:9092 \
         KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "PLAINTEXT://:29092,HOST://:9092,CONTROLLER://:9093",
    );
    check(
        "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:19092 KAFKA_PROCESS_ROLES=broker \
         KAFKA_CONTROLLER_QUORUM_VOTERS=2@b:9093",
        "PLAINTEXT://:19092",
    );
}

#[test]
fn a_dedicated_node_gets_no_defaults_of_the_other_role() {
    for role in ["controller", "broker KAFKA_NODE_ID=2"] {
        let text = format!("KAFKA_PROCESS_ROLES={role} KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093");
        assert_eq!(Root::with(&[]).config(&text).other_role_notice(), None, "{role}");
    }
}

#[test]
fn a_controller_advertises_its_host_in_the_list_of_voters() {
    let host = |text: &str| Root::with(&[]).config(text).advertised_controllers[0].host.clone();
    let voters = "KAFKA_PROCESS_ROLES=controller KAFKA_CONTROLLER_QUORUM_VOTERS=2@b:9093,1@a:9093";
    assert_eq!(host(voters), "a");
    assert_eq!(host(&format!("{voters} KAFKA_LISTENERS=CONTROLLER://own:9093")), "own");
    assert_eq!(
        host(&format!("{DYNAMIC}=a:9093 KAFKA_INITIAL_CONTROLLERS=1@a:9093:AAAAAAAAQACAAAAAAAAAAQ")),
        "a"
    );
}

#[test]
fn data_goes_to_a_volume_that_was_mounted_for_another_image() {
    let mounted = |point: &str| {
        format!("1 0 0:1 / / rw - overlay overlay rw\n2 1 8:1 /v {point} rw - ext4 /dev/a rw\n")
    };
    for (point, dir) in [
        ("/bitnami", "bitnami/kafka/data"),
        ("/bitnami/kafka", "bitnami/kafka/data"),
        ("/var/lib/kafka/data", "var/lib/kafka/data"),
        ("/bitnami/kafka/config", "var/lib/kastle"),
    ] {
        let root = Root::with(&[("proc/self/mountinfo", &mounted(point))]);
        assert_eq!(root.config("").log_dirs, [root.path(dir)], "{point}");
    }
    let root = Root::with(&[("proc/self/mountinfo", "")]);
    root.config("");
    std::fs::write(root.path("proc/self/mountinfo"), mounted("/bitnami")).expect("writable");
    assert_eq!(root.config("").log_dirs, [root.path("var/lib/kastle")], "existing data stays in use");
}

#[test]
fn nodes_with_static_voters_derive_the_same_cluster_id() {
    let id_of = |node: &str, voters: &str| {
        let root = Root::with(&[]);
        let config = root.config(&format!("{node} KAFKA_CONTROLLER_QUORUM_VOTERS={voters}"));
        MetaProperties::read(&RealDisk, &config.metadata_log_dir)
            .expect("readable")
            .expect("formatted")
            .cluster
    };
    let voters = "1@a:9093,2@b:9093,3@c:9093";
    assert_eq!(id_of("KAFKA_NODE_ID=1", voters), id_of("KAFKA_NODE_ID=2", voters));
    assert_ne!(id_of("KAFKA_NODE_ID=1", voters), id_of("KAFKA_NODE_ID=1", "1@x:9093,2@b:9093,3@c:9093"));
    assert_eq!(
        id_of("KAFKA_PROCESS_ROLES=controller", "1@a:9093"),
        id_of("KAFKA_PROCESS_ROLES=broker KAFKA_NODE_ID=2", "1@a:9093")
    );
}

#[test]
fn bitnamis_client_authentication_takes_effect_and_defaults_to_required() {
    let root = Root::with(&JKS);
    for (more, expected) in [
        ("", ClientAuth::Required),
        ("KAFKA_TLS_CLIENT_AUTH=requested", ClientAuth::Requested),
        ("KAFKA_TLS_CLIENT_AUTH=none", ClientAuth::None),
        ("KAFKA_CFG_SSL_CLIENT_AUTH=none", ClientAuth::None),
        ("KAFKA_TLS_CLIENT_AUTH=none KAFKA_TLS_SECURE_CLIENT_AUTH=required", ClientAuth::Required),
    ] {
        assert_eq!(client_auth(&root.config(&format!("{SSL} {more}"))), expected, "{more}");
    }
    let own_stores = format!("{SSL} KAFKA_CFG_SSL_KEYSTORE_LOCATION=/k KAFKA_CFG_SSL_TRUSTSTORE_LOCATION=/t");
    let root = Root::with(&[]);
    assert_eq!(client_auth(&root.config(&own_stores)), ClientAuth::None);
    let required = root.config(&format!("{own_stores} KAFKA_TLS_CLIENT_AUTH=required"));
    assert_eq!(client_auth(&required), ClientAuth::Required);
}

#[test]
fn each_listener_gets_its_own_users_from_bitnamis_variables() {
    let root = Root::with(&[("passwords", "a\"\\b;p2\n")]);
    let file = root.path("passwords");
    let config = root.config(&format!(
        "{SASL} {NODE_PASSWORDS} KAFKA_CLIENT_USERS=alice,bob@example.com KAFKA_CLIENT_PASSWORDS_FILE={}",
        file.display()
    ));
    let users = |listener: &str| {
        let users = &config.security.listeners[listener].sasl.as_ref().expect("SASL").users;
        users.iter().map(|(name, password)| format!("{name}={} ", password.reveal())).collect::<String>()
    };
    assert_eq!(users("CLIENT"), "alice=a\"\\b bob@example.com=p2 ");
    assert_eq!(users("INTERNAL"), "alice=a\"\\b bob@example.com=p2 user=MARKER1 ");
    assert_eq!(users("CONTROLLER"), "controller_user=MARKER2 ");
    assert!(
        matches!(&config.security.to_brokers.login, Some(SaslLogin::Password { user, .. }) if user == "user")
    );
}

#[test]
fn a_security_variable_that_cannot_take_effect_stops_the_start() {
    let root = Root::with(&JKS);
    for variable in [
        "KAFKA_TLS_CLIENT_AUTH=required",
        "KAFKA_TLS_PLAINTEXT_CLIENT_AUTH=required",
        "KAFKA_TLS_CLIENTAUTH=required",
        "KAFKA_TLS_TRUSTSTORE_FILE=/t",
        "KAFKA_CERTIFICATE_PASSWORD=MARKER",
        "KAFKA_CLIENT_PASSWORDS=MARKER",
        "KAFKA_CLIENT_PASSWORDS_FILE=MARKER",
        "KAFKA_CLIENT_USERS=alice",
        "KAFKA_INTER_BROKER_PASSWORD=MARKER",
        "KAFKA_CONTROLLER_PASSWORD=MARKER",
        "KAFKA_SSL_KEYSTORE_FILENAME=k.jks",
        "KAFKA_SSL_KEY_CREDENTIALS=MARKER",
        "KAFKA_SSL_KEY_PASSWORD=MARKER\\uMARKER",
        "KAFKA_NODE_ID_COMMAND=hostname",
        "KASTLE_SCRAM_USERS=alice:a,MARKER",
        "ALLOW_PLAINTEXT_LISTENER=no",
    ] {
        root.check_refused(variable, variable.split_once('=').expect("NAME=VALUE").0);
    }
    for (listeners, more, cause) in [
        (SSL, "KAFKA_TLS_CLIENT_AUTH=yes", "must be required, requested or none"),
        (SSL, "KAFKA_TLS_CLIENT_AUTH=required KAFKA_CFG_SSL_CLIENT_AUTH=none", "disagree"),
        (SSL, "KAFKA_TLS_SECUR_CLIENT_AUTH=required", "KAFKA_TLS_SECUR_CLIENT_AUTH"),
        (SSL, "KAFKA_TLS_TYPE=P12", "must be JKS or PEM"),
        (SSL, "KAFKA_SSL_KEYSTORE_CREDENTIALS=MARKER", "KAFKA_SSL_KEYSTORE_CREDENTIALS"),
        (SASL, "", "default users do not exist"),
        (SASL, "KAFKA_CONTROLLER_PASSWORD=MARKER", "set KAFKA_INTER_BROKER_PASSWORD"),
        (SASL, "KAFKA_CLIENT_USERS=a,b KAFKA_CLIENT_PASSWORDS=MARKER", "has 2 names"),
        (SASL, &format!("{NODE_PASSWORDS} KAFKA_CLIENT_PASSWORDS=MARKER"), "different passwords"),
    ] {
        root.check_refused(&format!("{listeners} {more}"), cause);
    }
    Root::with(&JKS[..1]).check_refused(SSL, "has no truststore");
}

#[test]
fn a_controller_with_an_empty_volume_bootstraps_a_quorum_only_on_request() {
    let bootstraps = |text: &str| {
        let root = Root::with(&[]);
        let config = root.config(text);
        config.metadata_log_dir.join("__cluster_metadata-0").exists()
    };
    let one = "KAFKA_INITIAL_CONTROLLERS=1@a:9093:AAAAAAAAQACAAAAAAAAAAQ";
    let two = format!("{one},2@b:9093:AAAAAAAAQACAAAAAAAAAAg");
    assert!(bootstraps(&format!("{DYNAMIC}=a:9093 KASTLE_STANDALONE=true")));
    assert!(bootstraps(&format!("{DYNAMIC}=a:9093,b:9093 {two}")));
    assert!(bootstraps(&format!("CLUSTER_ID=AAAAAAAAQACAAAAAAAAAAA {two}")));
    assert!(!bootstraps(&format!("{DYNAMIC}=a:9093,b:9093")));
    assert!(!bootstraps(&format!("{DYNAMIC}=a:9093,b:9093 {two} KAFKA_NODE_ID=3")));
    let root = Root::with(&[]);
    for alone in [one, "KASTLE_STANDALONE=true"] {
        root.check_refused(&format!("{DYNAMIC}=a:9093,b:9093 {alone}"), "would found a quorum alone");
    }
    root.check_refused(&format!("{DYNAMIC}=localhost:9093"), "no other controller to join");
    root.check_refused(&two, "needs CLUSTER_ID");
    root.check_refused("KAFKA_SKIP_KRAFT_STORAGE_INIT=true", "is not formatted");
    assert!(!root.path("var/lib/kastle").exists(), "a refused start writes nothing");
}

#[test]
fn a_restart_ignores_the_variables_for_a_new_cluster() {
    let root = Root::with(&[]);
    let variables = "KASTLE_STANDALONE=true KASTLE_SCRAM_USERS=alice:secret";
    let first = root.config(&format!("{DYNAMIC}=a:9093 {variables}"));
    assert!(has_warning(&first, "founding a new quorum") && !has_warning(&first, "SCRAM"));
    let again = root.config(&format!("{DYNAMIC}=a:9093,b:9093 {variables} CLUSTER_ID=other"));
    assert!(!has_warning(&again, "founding") && has_warning(&again, "SCRAM"));
    assert!(has_warning(&again, "CLUSTER_ID=other is ignored"));
}

#[test]
fn records_and_changes_are_off_unless_a_variable_turns_them_on() {
    let console = |text| Root::with(&[]).config(text).console;
    assert_eq!((console("").records, console("").changes), (Some(false), Some(false)));
    let opened = console("KAFKA_CFG_CONSOLE_RECORDS_ENABLE=true");
    assert_eq!((opened.records, opened.changes), (Some(true), Some(false)));
}

#[test]
fn the_http_port_can_be_published_if_the_node_is_open_to_other_hosts_anyway() {
    let address = |text: &str| Root::with(&[]).config(text).http.map(|http| http.address);
    let (published, local) =
        (address("KAFKA_HTTP_LISTENER=:9644"), address("KAFKA_HTTP_LISTENER=127.0.0.1:9644"));
    assert_ne!(published, local);
    assert_eq!(address(""), published);
    assert_eq!(address("KAFKA_HTTP_LISTENER="), None);
    for text in [
        "KAFKA_LISTENERS=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
        "KAFKA_AUTHORIZER_CLASS_NAME=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        &format!("{SASL} {NODE_PASSWORDS}"),
    ] {
        assert_eq!(address(text), local, "{text}");
    }
}
