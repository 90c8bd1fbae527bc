//! Logins with the cluster's credentials, and requests that brokers authorize and audit as the user.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use kastle_console_tests::{ADMIN, Api, Mode, RESTRICTED, TIMEOUT, TestCluster, secured};
use needs::wait::eventually;
use serde_json::{Value, json};

/// Returns the audit events of all nodes about a resource.
fn audit_events(cluster: &TestCluster, resource: &str) -> Vec<Value> {
    let read =
        |node: &cluster::Node| std::fs::read_to_string(cluster.dir().join(format!("audit{}.log", node.id)));
    let text: String = cluster.nodes.iter().filter_map(|node| read(node).ok()).collect();
    let events = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    events.filter(|event| event["resource"] == resource).collect()
}

/// Both users have the same address, so only their principals keep their pooled connections apart.
#[test]
fn users_of_one_console_keep_their_own_permissions_and_audit_events() -> Result<()> {
    let cluster = secured();
    let (admin, reader) = (cluster.api_as(2, ADMIN)?, cluster.api_as(2, RESTRICTED)?);
    let topic = json!({ "name": "identity-audited", "partitions": 1 });
    eventually(TIMEOUT, || {
        admin.send("POST", "topics", Some(&topic))?;
        admin.get("topic?name=identity-audited")
    })?;
    for (method, path, body) in
        [("GET", "topic?name=identity-audited", None), ("POST", "topics", Some(&topic))]
    {
        let response = eventually(TIMEOUT, || {
            let response = reader.send(method, path, body)?;
            ensure!(response.status < 500, "{response:?}");
            Ok(response)
        })?;
        assert_eq!(response.error(), (403, "TOPIC_AUTHORIZATION_FAILED".to_owned()), "{method}");
    }
    eventually(TIMEOUT, || {
        let events = audit_events(cluster, "Topic:identity-audited");
        let is_relayed = |event: &&Value| event["via"] == "User:admin at 127.0.0.1";
        let denied = |it: &Value| it["who"] == "User:reader" && it["outcome"] == "TOPIC_AUTHORIZATION_FAILED";
        ensure!(events.iter().filter(is_relayed).any(denied), "{events:?}");
        Ok(())
    })
}

#[test]
fn a_session_of_any_scram_user_lasts_until_the_user_is_deleted() -> Result<()> {
    let cluster = secured();
    let (user, password) = ("identity, ü=1", "<p> \"ä\\ :,=%20&");
    let set = ["users", "set", user, "--mechanism", "SCRAM-SHA-512"];
    eventually(TIMEOUT, || cluster.kastle_with_input(&set, password.as_bytes()))?;
    // Failed logins are limited, so wait until this node has the user.
    let broker = format!("127.0.0.1:{}", cluster.nodes[0].client_port);
    eventually(TIMEOUT, || {
        ensure!(cluster.kastle(&["users", "list", "--bootstrap-server", &broker])?.contains(user));
        Ok(())
    })?;
    let mut api = Api::new(cluster.http_address(1));
    api.log_in(user, password)?;
    assert_eq!(api.get("session")?["principal"], format!("User:{user}"));
    eventually(TIMEOUT, || {
        // Every deletion after the first successful one fails.
        let deleted = cluster.kastle(&["users", "delete", user]);
        let error = api.send("GET", "topics", None)?.error();
        ensure!(error == (401, "LOGIN_REQUIRED".to_owned()), "{error:?} after {deleted:?}");
        Ok(())
    })
}

/// Writes `NAME.pem` with a key and a certificate, which `issuer` signs, or else the key itself.
fn write_certificate(dir: &Path, name: &str, issuer: Option<&str>) -> Result<()> {
    let mut arguments = format!(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} -keyout {name}.key \
         -out {name}.crt -addext subjectAltName=IP:127.0.0.1"
    );
    if let Some(issuer) = issuer {
        arguments += &format!(" -CA {issuer}.crt -CAkey {issuer}.key -addext basicConstraints=CA:FALSE");
    }
    let output = Command::new("openssl").args(arguments.split(' ')).current_dir(dir).output()?;
    ensure!(output.status.success(), "openssl: {}", String::from_utf8_lossy(&output.stderr));
    let read = |extension: &str| std::fs::read_to_string(dir.join(format!("{name}.{extension}")));
    Ok(std::fs::write(dir.join(format!("{name}.pem")), read("key")? + &read("crt")?)?)
}

#[test]
#[ignore = "needs openssl and curl"]
fn a_client_certificate_logs_in_by_the_rules_of_the_mtls_listener() -> Result<()> {
    needs::program(Path::new("openssl"), &["version"], "apt-get install openssl")?;
    needs::program(Path::new("curl"), &["--version"], "apt-get install curl")?;
    let dir = tempfile::tempdir()?;
    for (name, issuer) in [("ca", None), ("node", Some("ca")), ("alice", Some("ca")), ("untrusted", None)] {
        write_certificate(dir.path(), name, issuer)?;
    }
    let settings = format!(
        "listener.security.protocol.map=CLIENTS:SSL,CONTROLLER:PLAINTEXT\nssl.client.auth=required\n\
         ssl.keystore.location={0}/node.pem\nssl.truststore.location={0}/ca.crt\n\
         ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/U\nhttp.listener.ssl.keystore.location={0}/node.pem",
        dir.path().display()
    );
    let expect_in = |cluster: &TestCluster, path: &str, options: &str, expected: &str| {
        eventually(TIMEOUT, || {
            let mut curl = Command::new("curl");
            curl.args("-sS --noproxy * --max-time 60 --cacert ca.crt -w status=%{http_code}".split(' '));
            curl.args(options.split_whitespace()).arg(format!("https://{}{path}", cluster.http_address(1)));
            let output = curl.current_dir(dir.path()).env_remove("LD_LIBRARY_PATH").output()?;
            ensure!(String::from_utf8_lossy(&output.stdout).contains(expected), "{options}: {output:?}");
            Ok(())
        })
    };
    let cluster = TestCluster::start(Mode::Open, 1, &[&settings])?;
    let expect = |path: &str, options: &str, expected: &str| expect_in(&cluster, path, options, expected);
    let log_in = r#"-H Content-Type:application/json -d {"method":"certificate"}"#;
    expect("/api/v1/session", "", r#""methods":["certificate"]"#)?;
    expect("/api/v1/topics", "", "status=401")?;
    expect("/api/v1/session", log_in, "sent no client certificate")?;
    expect("/api/v1/session", &format!("{log_in} --cert untrusted.pem"), "no listener accepts")?;
    expect("/metrics", "--cert untrusted.pem", "status=200")?;
    expect(
        "/api/v1/session",
        &format!("{log_in} --cert alice.pem -c cookies"),
        r#""principal":"User:ALICE""#,
    )?;
    expect("/api/v1/topics", "--cert alice.pem -b cookies", "status=200")?;

    // CLIENTS is the inter-broker listener, and must not admit a certificate that the listener for users does not.
    for (protocol, extra) in [
        ("SSL", "listener.name.users.ssl.principal.mapping.rules=RULE:^CN=node$/node/"),
        ("SASL_PLAINTEXT", "sasl.enabled.mechanisms=SCRAM-SHA-256\nconsole.login.ignored.listeners=CLIENTS"),
    ] {
        let users = format!(
            "listeners={{listeners}},USERS://127.0.0.1:0\n\
             listener.security.protocol.map=CLIENTS:SSL,CONTROLLER:PLAINTEXT,USERS:{protocol}"
        );
        let cluster = TestCluster::start(Mode::Open, 1, &[&settings, &users, extra])?;
        expect_in(&cluster, "/api/v1/session", "", r#""login_required":true"#)?;
        expect_in(&cluster, "/api/v1/session", &format!("{log_in} --cert alice.pem"), "no listener accepts")?;
    }
    Ok(())
}
