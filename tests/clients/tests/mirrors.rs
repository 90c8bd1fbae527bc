//! Real clients that move to a promoted mirror, and mirrors that authenticate with each mechanism.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;

use anyhow::{Result, ensure};
use cluster::{Cluster, ClusterSpec, SecureCluster, run};
use kastle_clients::{Client, confluent_kafka, first_records, franz_go, java, kafka_python, kafkajs};
use needs::wait::{Wait, eventually, require};

fn kastle(cluster: &Cluster, line: &str, input: &str) -> Result<String> {
    let (kastle, servers) =
        (Client::find(cluster::binary()?, &["--version"], "build it")?, cluster.bootstrap());
    Ok(String::from_utf8(
        kastle.run(&Vec::from_iter(line.split(' ').chain(["-b", &servers])), input.as_bytes())?,
    )?)
}

#[test]
#[ignore = "needs a JDK, Kafka's jars, confluent-kafka, kafka-python, kafkajs and franz-go (see tests/README.md); run with --include-ignored"]
fn every_client_continues_at_its_offset_and_skips_the_promotions_control_record() -> Result<()> {
    let classes = tempfile::tempdir()?;
    let clients = [java(classes.path())?, confluent_kafka()?, franz_go()?, kafka_python()?, kafkajs()?];
    let spec =
        ClusterSpec::new(1).with("offsets.topic.replication.factor=1\ngroup.initial.rebalance.delay.ms=0");
    let (mut source, local) = (Cluster::start(spec.clone())?, Cluster::start(spec)?);
    kastle(&source, "topics create t", "")?;
    kastle(&source, "produce t", "0\n")?;
    // The source's leader epoch rises above the copy's.
    source.node(1).stop()?;
    source.node(1).start()?;
    kastle(&source, "produce t", "1\n2\n")?;
    for group in 0..clients.len() {
        let consume = format!("consume t --group g{group} --from-beginning --max 2 --timeout 60s");
        let consumed = kastle(&source, &consume, "")?;
        ensure!(consumed == "0\n1\n", "group g{group} consumed {consumed:?} at the source");
    }
    kastle(&local, &format!("mirrors create m --source {}", source.bootstrap()), "")?;
    kastle(&local, "mirrors promote m --yes", "")?;
    kastle(&local, "produce t", "4\n")?;
    for (group, client) in clients.iter().enumerate() {
        let seen = first_records(client, &local.bootstrap(), &format!("g{group}"), "t", 2)?;
        ensure!(seen == ["seen 0 2 2", "seen 0 4 4"], "{client:?}: {seen:?}");
    }
    Ok(())
}

/// Serves a token to each request on a loopback port, and returns the URL.
fn serve_token(token: &str) -> Result<String> {
    let (listener, body) =
        (TcpListener::bind("127.0.0.1:0")?, format!(r#"{{"access_token":"{token}","expires_in":3600}}"#));
    let url = format!("http://{}/token", listener.local_addr()?);
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let response = format!(
                "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
                body.len()
            );
            // The client closes the connection. A failure shows as that of the mirror.
            let _ = stream
                .read(&mut [0])
                .and(stream.write_all(response.as_bytes()))
                .and(stream.read_to_end(&mut Vec::new()));
        }
    });
    Ok(url)
}

#[test]
#[ignore = "needs openssl; run with --include-ignored"]
fn a_mirror_authenticates_with_plain_oauth_and_a_certificate() -> Result<()> {
    let (source, local) = (SecureCluster::start()?, Cluster::start(ClusterSpec::new(1))?);
    let path = |name: &str| source.path(name).display().to_string();
    let oauth = format!(
        "sasl.mechanisms=OAUTHBEARER\nsasl.oauthbearer.method=oidc\nsasl.oauthbearer.client.id=tom\n\
         sasl.oauthbearer.client.secret=s\nsasl.oauthbearer.token.endpoint.url={}",
        serve_token(&source.token("tom")?)?
    );
    let certificate =
        format!("ssl.certificate.location={}\nssl.key.location={}", path("node.crt"), path("node.key"));
    for (name, user, listener, settings) in [
        (
            "plain",
            "paul",
            SecureCluster::SASL_SSL,
            "sasl.mechanisms=PLAIN\nsasl.username=paul\nsasl.password=paul-secret",
        ),
        ("oauth", "tom", SecureCluster::SASL_SSL, &oauth),
        ("mtls", "CN=node", SecureCluster::SSL, &certificate),
    ] {
        source.admin(&["perf", "produce", name, "--records", "3", "--partitions", "3"])?;
        source.admin(&[
            "acls",
            "add",
            &format!("User:{user}"),
            "--allow",
            "Read,DescribeConfigs",
            "--topic",
            name,
        ])?;
        let protocol = if listener == SecureCluster::SSL { "SSL" } else { "SASL_SSL" };
        let common = format!(
            "bootstrap.servers={}\nsecurity.protocol={protocol}\nssl.ca.location={}",
            source.server(listener),
            path("ca.pem")
        );
        fs::write(path(name), format!("{common}\n{settings}\n"))?;
        let create = [
            "mirrors",
            "create",
            name,
            "--source-config",
            &path(name),
            "--topics",
            name,
            "-b",
            &local.bootstrap(),
        ];
        // Each broker learns of the ACL in its own time.
        eventually(Wait::secs(120), || {
            run(&create)?;
            let records =
                kastle(&local, &format!("consume {name} --from-beginning --exit-at-end --json"), "")?;
            require(records.lines().count() == 3, name)
        })?;
    }
    Ok(())
}
