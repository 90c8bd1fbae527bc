//! Runs the commands of `docs/guides/schema-registry.md`, and uses the registry's listener with each kind of credentials.

use std::path::Path;
use std::process::Command;

use super::{await_output, page};
use crate::support::{FORMAT, PLAIN, TestSite, run};

const PAGE: &str = include_str!("../../../../docs/guides/schema-registry.md");

/// Writes an issuer's keys to `jwks.json`, and a token for `carol` to `token`.
const ISSUE_TOKEN: &str = r#"
    encode() { openssl base64 -A | tr '+/' '-_' | tr -d =; }
    openssl genrsa -out issuer.key 2048
    modulus=$(openssl rsa -in issuer.key -RSAPublicKey_out -outform DER | tail -c 261 | head -c 256 | encode)
    echo "{\"keys\":[{\"kty\":\"RSA\",\"kid\":\"1\",\"e\":\"AQAB\",\"n\":\"$modulus\"}]}" > jwks.json
    claims='{"iss":"issuer","aud":"kafka","sub":"carol","iat":1700000000,"exp":4000000000}'
    signed=$(printf '{"alg":"RS256","kid":"1"}' | encode).$(printf %s "$claims" | encode)
    echo "$signed.$(printf %s "$signed" | openssl dgst -sha256 -sign issuer.key | encode)" > token"#;

fn shell(site: &TestSite, script: &str) -> String {
    needs::program("curl".as_ref(), &["--version"], "apt-get install curl").expect("curl");
    let binaries = Path::new(env!("CARGO_BIN_EXE_kastle")).parent().expect("a directory");
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", &format!("exec 2>&1; {script}")]).current_dir(site.path(""));
    shell.env_clear().env("PATH", format!("{}:/usr/bin:/bin", binaries.display()));
    run(shell.env("KASTLE_BOOTSTRAP_SERVER", format!("localhost:{}", site.ports[1])), "").1
}

/// Returns the page's settings, with the registry on the last port of the site.
fn settings(site: &TestSite, blocks: usize) -> String {
    let blocks = PAGE.split("```").filter_map(|block| block.strip_prefix("properties\n")).take(blocks);
    let settings = blocks.collect::<String>().replace(":8081", &format!("127.0.0.1:{}", site.ports[4]));
    format!("{settings}offsets.topic.replication.factor=1\n")
}

#[test]
#[ignore = "needs curl"]
fn the_page_shows_the_actual_output() {
    let site = TestSite::new();
    site.configure(&[], &settings(&site, 1));
    site.succeed(FORMAT);
    let _node = site.start("error");
    for step in page::steps(&PAGE.replace("localhost:8081", &format!("127.0.0.1:{}", site.ports[4]))) {
        assert_eq!(step.difference(&shell(&site, &step.command)), None);
    }
}

#[test]
#[ignore = "needs curl"]
fn doctor_reports_an_unprotected_topic_and_an_unfinished_import() {
    let site = TestSite::new();
    site.configure(&[], &settings(&site, 1));
    site.succeed(FORMAT);
    let _node = site.start("error");
    let mode = format!(r#"curl -s -X PUT 127.0.0.1:{}/mode/:.team: -d '{{"mode":"IMPORT"}}'"#, site.ports[4]);
    assert_eq!(shell(&site, &mode), r#"{"mode":"IMPORT"}"#);
    site.succeed("configs set --topic _schemas deletion.protection.enable=false");
    let report = shell(&site, "kastle doctor");
    for problem in ["context '.team' of the schema registry is in IMPORT mode", "_schemas can be deleted"] {
        assert!(report.contains(problem), "{report}");
    }
    let advice = shell(&site, "kastle records delete _schemas --all --yes");
    assert!(advice.contains("kastle schemas delete"), "{advice}");
}

#[test]
#[ignore = "needs curl and openssl"]
fn clients_authenticate_with_a_password_a_token_or_a_certificate() {
    let site = TestSite::new();
    ["registry", "bob", "stranger"].into_iter().for_each(|name| site.certificate(name));
    shell(&site, ISSUE_TOKEN);
    let security = format!(
        "ssl.keystore.type=PEM\nssl.keystore.location=registry.pem\nssl.truststore.type=PEM\nssl.truststore.location=bob.crt\n\
         listener.name.ssl.ssl.client.auth=required\nsasl.enabled.mechanisms=PLAIN,OAUTHBEARER\n\
         listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} user_alice=\"al1ce\";\n\
         sasl.oauthbearer.jwks.endpoint.url=file://{}\nsasl.oauthbearer.expected.issuer=issuer\n\
         sasl.oauthbearer.expected.audience=kafka\nconsole.enable=false\nsuper.users=User:ANONYMOUS\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        site.path("jwks.json").display()
    );
    site.configure(&["SSL", "SASL_PLAINTEXT"], &(settings(&site, 2) + &security));
    site.succeed(FORMAT);
    let _node = site.start("error");
    for (principal, topic) in [("alice", "a"), ("CN=bob", "b"), ("carol", "c")] {
        site.succeed(&format!("acls add User:{principal} --allow Write --topic {topic}"));
    }
    await_output(&site, "acls list", "carol");
    let url = format!("https://localhost:{}/subjects", site.ports[4]);
    let curl = |arguments: &str| {
        shell(&site, &format!("curl -s --cacert registry.crt -w ' %{{http_code}}' {arguments}"))
    };
    let register = |subject: &str, options: &str| {
        curl(&format!(r#"{options} {url}/{subject}/versions -d '{{"schema":"\"int\""}}'"#))
    };
    let users = [("a", "-u alice:al1ce"), ("b", "--cert bob.pem"), ("c", "--oauth2-bearer $(cat token)")];
    for (topic, credentials) in users {
        let (own, other) =
            (register(&format!("{topic}-value"), credentials), register("d-value", credentials));
        assert!(own.ends_with(" 200") && other.ends_with(" 403"), "{credentials}: {own}, {other}");
        assert_eq!(curl(&format!("{credentials} {url}")), format!(r#"["{topic}-value"] 200"#));
    }
    for credentials in ["", "-u alice:wrong", "--cert stranger.pem", "--oauth2-bearer $(cat token)x"] {
        let response = curl(&format!("{credentials} {url}"));
        assert!(
            response.starts_with(r#"{"error_code":401,"#) && response.ends_with(" 401"),
            "{credentials}: {response}"
        );
    }
    let form = register("a-value", "-u alice:al1ce -H 'Origin: https://example.com'");
    assert!(form.contains("from a browser") && form.ends_with(" 403"), "{form}");
    site.write("large", &" ".repeat(11 << 20));
    let large = curl(&format!("-u alice:al1ce {url}/a-value/versions --data-binary @large"));
    assert!(large.starts_with(r#"{"error_code":42209,"#), "{large}");
}
