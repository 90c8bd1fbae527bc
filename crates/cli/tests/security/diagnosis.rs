//! Tools and nodes name the setting that keeps them from connecting.

use needs::wait::{Wait, eventually, require};

use crate::support::{FORMAT, Node, PLAIN, TestSite, sasl};

const PLAINTEXT: usize = 1;
const MTLS: usize = 2;
const SASL_SSL: usize = 3;
const SASL_PLAINTEXT: usize = 4;
const TRUST: &str = "ssl.truststore.type=PEM\nssl.truststore.location=node.crt\n";

/// A node with every kind of listener. Only the anonymous user has any permission.
fn secured_node() -> (TestSite, Node) {
    let site = TestSite::new();
    ["node", "stranger"].iter().for_each(|name| site.certificate(name));
    let users = format!("plain.sasl.jaas.config={PLAIN} user_alice=\"secret\";");
    site.configure(
        &["SSL", "SASL_SSL", "SASL_PLAINTEXT"],
        &format!(
            "ssl.keystore.type=PEM\nssl.keystore.location=node.pem\n{TRUST}listener.name.ssl.ssl.client.auth=required\n\
             sasl.enabled.mechanisms=PLAIN\nlistener.name.sasl_ssl.{users}\nlistener.name.sasl_plaintext.{users}\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS"
        ),
    );
    site.succeed(FORMAT);
    let node = site.start("info");
    (site, node)
}

#[test]
#[ignore = "needs openssl (apt-get install openssl); run with --include-ignored"]
fn a_tool_names_the_tls_or_sasl_setting_to_change() {
    let (site, _node) = secured_node();
    let tls = format!("security.protocol=SSL\n{TRUST}");
    let untrusted = format!("{tls}ssl.keystore.type=PEM\nssl.keystore.location=stranger.pem\n");
    let alice = |protocol| sasl(protocol, "PLAIN", "alice", "secret");
    for (listener, settings, status, expected) in [
        (MTLS, String::new(), 3, "the listener uses TLS"),
        (SASL_SSL, alice("SASL_PLAINTEXT"), 3, "the listener uses TLS"),
        (PLAINTEXT, tls.clone(), 3, "does not seem to use TLS"),
        (SASL_PLAINTEXT, alice("SASL_SSL") + TRUST, 3, "does not seem to use TLS"),
        (MTLS, tls.replace("node.crt", "stranger.crt"), 3, "set ssl.truststore.location"),
        (MTLS, tls.clone(), 3, "requires a client certificate"),
        (MTLS, format!("{tls}ssl.enabled.protocols=TLSv1.2\n"), 3, "ssl.keystore.location"),
        (MTLS, untrusted, 3, "rejected the client certificate"),
        (SASL_SSL, tls.clone(), 3, "sasl.mechanism to one of PLAIN"),
        (SASL_PLAINTEXT, String::new(), 3, "requires SASL authentication"),
        (PLAINTEXT, alice("SASL_PLAINTEXT"), 1, "does not use SASL"),
        (SASL_PLAINTEXT, sasl("SASL_PLAINTEXT", "SCRAM-SHA-512", "alice", "secret"), 1, "to one of PLAIN"),
        (
            SASL_PLAINTEXT,
            sasl("SASL_PLAINTEXT", "PLAIN", "alice", "wrong"),
            1,
            "check the username and password",
        ),
    ] {
        let (actual, text) = site.client(listener, &settings, "topics list");
        assert!(text.contains(expected) && !text.contains("check that it is running"), "{settings}: {text}");
        assert_eq!(actual, status, "{settings}: {text}");
    }
}

#[test]
#[ignore = "needs openssl (apt-get install openssl); run with --include-ignored"]
fn a_tool_names_a_missing_permission() {
    let (site, _node) = secured_node();
    site.succeed("topics create t");
    let alice = sasl("SASL_PLAINTEXT", "PLAIN", "alice", "secret");
    let commands = "cluster check,quorum describe,quorum remove 1,topics create u,topics describe t,topics delete t,\
                    topics alter t -p 2,topics offsets t,produce t,consume t,groups describe g,groups delete g,\
                    groups lag g,transactions describe x,users list,users set bob,acls list,quotas list,\
                    acls add User:alice --allow All --cluster,brokers balance,brokers drain 1,brokers moves,\
                    brokers list,brokers remove 1,brokers uncordon 1";
    let unexplained = commands.split(',').filter_map(|command| {
        let (status, text) = site.client(SASL_PLAINTEXT, &alice, command);
        (status != 1 || !text.contains("lacks an ACL")).then(|| format!("{command}: {status}: {text}"))
    });
    assert_eq!(unexplained.collect::<String>(), "");
}

#[test]
#[ignore = "needs openssl (apt-get install openssl); run with --include-ignored"]
fn a_node_logs_why_it_cannot_connect_to_another() {
    let controller = TestSite::new();
    controller.certificate("node");
    let tls =
        format!("ssl.keystore.type=PEM\nssl.keystore.location={}\n", controller.path("node.pem").display());
    controller.configure(
        &[],
        &format!("{tls}{TRUST}listener.security.protocol.map=CONTROLLER:SSL,PLAINTEXT:PLAINTEXT"),
    );
    controller.succeed(FORMAT);
    let _controller = controller.start("info");
    for (protocol, expected) in
        [("PLAINTEXT", "the listener uses TLS"), ("SSL", "set ssl.truststore.location")]
    {
        let broker = TestSite::new();
        broker.certificate("node");
        let settings = format!(
            "process.roles=broker\nnode.id=2\nlisteners=PLAINTEXT://localhost:{}\n{TRUST}\
             controller.quorum.bootstrap.servers=localhost:{}\n\
             listener.security.protocol.map=CONTROLLER:{protocol},PLAINTEXT:PLAINTEXT",
            broker.ports[1], controller.ports[0]
        );
        broker.configure(&[], &settings);
        broker.succeed(FORMAT.trim_end_matches(" -s"));
        let _broker = broker.spawn(&mut broker.command("start server.properties"));
        let warned = eventually(Wait::secs(60).every_ms(50), || {
            let log = broker.read("node.log");
            let has_warning = log.lines().any(|line| line.contains("WARN") && line.contains(expected));
            require(has_warning, format!("a warning in: {log}"))
        });
        warned.expect(expected);
    }
}
