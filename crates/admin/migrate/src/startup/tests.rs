//! Tests the startup checks on real files and ports, for nodes on this machine and on another one.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, chown};

use metadata::{Image, MetadataDelta};
use model::{NodeId, Offset};
use record_schemas::metadata::{BrokerEndpoint, ConfigRecord, RegisterBrokerRecord};

use super::KafkaState::{self, MayRun, Stopped};
use super::check_node;
use crate::{KafkaNode, Severity};

const LOCAL: i32 = 1;
const REMOTE: i32 = 2;
const PLAIN: &str =
    "listener.security.protocol.map=A:SASL_PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT sasl.enabled.mechanisms=PLAIN";
const TLS: &str =
    "listener.security.protocol.map=A:SSL,B:PLAINTEXT,C:PLAINTEXT ssl.keystore.location=DIR/missing.p12";

/// The machine of node [`LOCAL`].
struct Machine {
    dir: tempfile::TempDir,
    image: Image,
}

impl Machine {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("meta.properties"), "node.id=1").expect("writable");
        let jaas = r#"KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_a="b"; };"#;
        fs::write(dir.path().join("jaas"), jaas).expect("writable");
        Self { dir, image: Image::default() }
    }

    /// Checks a file with `extra` entries. Each of `expected` is part of one refusal. Returns the other findings.
    fn check(&self, id: i32, state: KafkaState, extra: &str, expected: &[&str]) -> String {
        let text = format!(
            "node.id={id} process.roles=broker controller.quorum.voters=9@a:1 controller.listener.names=C log.dirs=DIR \
             listeners=A://127.0.0.1:0,B://127.0.0.1:0 inter.broker.listener.name=B \
             listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT {extra}"
        );
        let text = text.replace(' ', "\n").replace("DIR", &self.dir.path().display().to_string());
        let node =
            KafkaNode::from_bytes(&self.dir.path().join("s"), text.into_bytes()).expect("a valid file");
        let findings = check_node(NodeId::new(id), &node, &[], Some(&self.image), state);
        let (refusals, others): (Vec<_>, Vec<_>) =
            findings.iter().partition(|it| it.severity == Severity::Blocker);
        assert_eq!(refusals.len(), expected.len(), "{extra}: {refusals:#?}");
        for (refusal, part) in refusals.iter().zip(expected) {
            assert!(refusal.to_string().contains(part), "{extra}: {refusal}");
        }
        others.iter().map(ToString::to_string).collect()
    }
}

#[test]
fn what_kastle_does_not_support_is_refused_for_any_machine() {
    let machine = Machine::new();
    for id in [LOCAL, REMOTE] {
        machine.check(id, Stopped, "", &[]);
        machine.check(id, Stopped, "authorizer.class.name=a.B", &["authorizer.class.name"]);
        machine.check(id, Stopped, "create.topic.policy.class.name=a.B", &["policy"]);
        let vault = "config.providers=v config.providers.v.class=a.Vault ssl.key.password=${v:a}";
        machine.check(id, Stopped, vault, &["a.Vault"]);
    }
}

#[test]
fn a_missing_file_is_refused_only_on_the_machine_of_its_node() {
    let machine = Machine::new();
    let provider = "config.providers=f config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider \
                    ssl.key.password=${f:DIR/missing:a}";
    for (extra, part) in [(TLS, "missing.p12"), (PLAIN, "sasl.jaas.config"), (provider, "ssl.key.password")] {
        machine.check(LOCAL, MayRun, extra, &[part]);
        let others = machine.check(REMOTE, MayRun, extra, &[]);
        assert!(others.contains("not checked") && others.contains(part), "{others}");
    }
    machine.check(LOCAL, MayRun, &format!("{PLAIN} java.security.auth.login.config=DIR/jaas"), &[]);
}

#[test]
fn a_port_in_use_is_refused_unless_kafka_may_hold_it() {
    let (machine, holder) = (Machine::new(), TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let address = holder.local_addr().expect("it is bound");
    let listeners = format!("listeners=A://{address},B://127.0.0.1:0");
    machine.check(LOCAL, MayRun, &listeners, &[]);
    machine.check(REMOTE, Stopped, &listeners, &[]);
    machine.check(LOCAL, Stopped, &listeners, &["another process listens there"]);
    machine.check(LOCAL, MayRun, &format!("http.listener={address}"), &["http.listener"]);
}

#[test]
fn a_dynamic_security_config_that_cannot_be_applied_is_refused() {
    let mut machine = Machine::new();
    let (name, value) = ("listener.name.a.ssl.client.auth".to_owned(), Some("required".to_owned()));
    let record = ConfigRecord { resource_type: 4, resource_name: LOCAL.to_string(), name, value };
    machine
        .image
        .replay(Offset::ZERO, &record.into(), &mut MetadataDelta::default())
        .expect("a valid record");
    machine.check(LOCAL, MayRun, "", &["dynamic config listener.name.a.ssl.client.auth"]);
}

#[test]
fn a_controller_without_the_security_settings_of_the_brokers_gets_a_warning() {
    let mut machine = Machine::new();
    let endpoint = BrokerEndpoint { name: "B".into(), host: "b".into(), port: 1, security_protocol: 1 };
    let record = RegisterBrokerRecord { broker_epoch: 0, end_points: vec![endpoint], ..Default::default() };
    machine
        .image
        .replay(Offset::ZERO, &record.into(), &mut MetadataDelta::default())
        .expect("a valid record");
    for (protocol, is_warned) in [("PLAINTEXT", true), ("SSL", false)] {
        let controller = format!(
            "process.roles=controller controller.quorum.voters=1@a:1 listeners=C://127.0.0.1:0 \
             listener.security.protocol.map=B:{protocol},C:PLAINTEXT"
        );
        let findings = machine.check(LOCAL, MayRun, &controller, &[]);
        assert_eq!(findings.contains("cannot connect to the brokers"), is_warned, "{findings}");
    }
}

#[test]
fn a_partition_that_its_owner_cannot_write_is_refused() {
    let machine = Machine::new();
    for name in ["lost+found", "t-0"] {
        let dir = machine.dir.path().join(name);
        fs::create_dir(&dir).expect("writable");
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o500)).expect("this user owns it");
        if rustix::process::geteuid().is_root() {
            chown(&dir, Some(1000), None).expect("root may");
        }
    }
    machine.check(LOCAL, MayRun, "", &["t-0: Permission denied"]);
}
