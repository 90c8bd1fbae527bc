//! Errors for wrong ports and addresses, and the files of kcat.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::Command;

use super::{check, kastle};
use crate::support::{FORMAT, TestSite, run, sasl};

/// Starts a server that behaves like ZooKeeper: it responds to `srvr`, and closes all other connections.
fn zookeeper_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("bound").port();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut command = [0; 4];
            if stream.read_exact(&mut command).is_ok() && &command == b"srvr" {
                let _ = stream.write_all(b"Zookeeper version: 3.8.4\n");
            }
        }
    });
    port
}

fn check_diagnosis(site: &TestSite, port: u16, settings: &str, part: &str) {
    site.write("client.properties", settings);
    check(
        kastle(site, &format!("topics list -b 127.0.0.1:{port} --command-config client.properties")),
        3,
        part,
    );
}

#[test]
fn a_command_waits_for_a_node_that_starts_after_its_first_attempt() {
    for (listener, option) in ["--bootstrap-controller", "--bootstrap-server"].into_iter().enumerate() {
        let site = TestSite::new();
        site.configure(&[], "");
        site.succeed(FORMAT);
        // The second address is tried once the node's port has refused the connection.
        let second = TcpListener::bind(("127.0.0.1", site.ports[2])).expect("a free port");
        let command = format!(
            "quorum describe {option} localhost:{},127.0.0.1:{}",
            site.ports[listener], site.ports[2]
        );
        std::thread::scope(|scope| {
            let described = scope.spawn(|| kastle(&site, &command));
            drop((second.accept(), second));
            let _node = site.start("error");
            check(described.join().expect("no panic"), 0, "leader 1");
        });
    }
}

#[test]
fn errors_name_the_kind_of_port_and_the_advertised_address() {
    let site = TestSite::new();
    let [controller, plain, nat, http, unused] = site.ports;
    site.configure(
        &[],
        &format!(
            "http.listener=127.0.0.1:{http}\n\
             listeners=CONTROLLER://localhost:{controller},PLAINTEXT://localhost:{plain},NAT://localhost:{nat}\n\
             advertised.listeners=PLAINTEXT://localhost:{plain},NAT://localhost:{unused}\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,NAT:PLAINTEXT"
        ),
    );
    site.succeed(FORMAT);
    let _node = site.start("error");
    let zookeeper = zookeeper_port();
    for settings in ["", &sasl("SASL_PLAINTEXT", "PLAIN", "alice", "secret")] {
        check_diagnosis(&site, http, settings, "is an HTTP port");
        check_diagnosis(&site, zookeeper, settings, "is a ZooKeeper port");
    }
    let advertised = format!("node 1 advertises the address localhost:{unused}");
    check(kastle(&site, &format!("topics create t -b localhost:{nat}")), 3, &advertised);
    check(kastle(&site, &format!("topics list -b localhost:{controller}")), 1, "is a controller listener");
    check(kastle(&site, &format!("topics list -b http://localhost:{http}")), 2, "HTTP URL");
    check(kastle(&site, &format!("quorum describe --bootstrap-controller localhost:{plain}")), 2, "broker's");
    check(
        kastle(&site, &format!("topics create t --bootstrap-controller localhost:{controller}")),
        0,
        "created",
    );
}

#[test]
#[ignore = "needs kcat and openssl (apt-get install kcat openssl); run with --include-ignored"]
fn files_that_kcat_accepts_work() {
    const PASSWORD: &str = r#"1+/"a b'\u\n;#=${x}\"#;
    needs::program("kcat".as_ref(), &["-V"], "apt-get install kcat").expect("kcat");
    let site = TestSite::new();
    ["node", "client"].iter().for_each(|name| site.certificate(name));
    site.openssl("pkey -in client.key -aes256 -passout pass:key\\secret -out encrypted.key");
    site.openssl("pkcs12 -export -in client.pem -passout pass:store -out client.p12");
    std::fs::create_dir(site.path("cas")).expect("writable");
    site.write("cas/node.pem", &site.read("node.crt"));
    site.openssl("rehash cas");
    site.configure(
        &["SSL", "SASL_SSL"],
        "ssl.keystore.type=PEM\nssl.keystore.location=node.pem\nssl.truststore.type=PEM\n\
         ssl.truststore.location=client.crt\nlistener.name.ssl.ssl.client.auth=required\n\
         sasl.enabled.mechanisms=SCRAM-SHA-256",
    );
    site.succeed(FORMAT);
    let _node = site.start("error");
    check(run(&mut site.command("users set alice --mechanism SCRAM-SHA-256"), PASSWORD), 0, "");
    site.succeed("topics create orders");
    let mtls = format!("metadata.broker.list=localhost:{}\nsecurity.protocol=ssl\n", site.ports[2]);
    let pair = "ssl.certificate.location=client.crt\nssl.key.location";
    let files = [
        format!("{mtls}ssl.ca.location=node.crt\n{pair}=client.key\n"),
        format!("{mtls}ssl.ca.location=cas\n{pair}=encrypted.key\nssl.key.password=key\\secret\n"),
        format!(
            "{mtls}ssl.ca.location=node.crt\nssl.keystore.location=client.p12\nssl.keystore.password=store"
        ),
        format!(
            "# A comment\r\nbootstrap.servers=127.0.0.1:{}\r\nsecurity.protocol=sasl_ssl\r\n\
             ssl.ca.location=node.crt\r\nssl.endpoint.identification.algorithm=none\r\n\
             sasl.password={PASSWORD} \r\n  sasl.username=alice\r\nsasl.mechanisms=SCRAM-SHA-256\r\nlinger.ms=5\r\n",
            site.ports[3]
        ),
    ];
    for (number, file) in files.iter().enumerate() {
        site.write("kcat.conf", file);
        let mut kcat = Command::new("kcat");
        // Cargo points this variable at the librdkafka built for the Rust tests, which has no TLS.
        kcat.env_remove("LD_LIBRARY_PATH");
        // kcat drops this property from its files, but librdkafka accepts it.
        kcat.args(["-F", "kcat.conf", "-X", "ssl.endpoint.identification.algorithm=none", "-L", "-m", "120"]);
        check(run(kcat.current_dir(site.path("")), ""), 0, "orders");
        let tool = |arguments: &str| {
            let mut command = site.command(arguments);
            command.env_clear().env("HOME", site.path("home"));
            command
        };
        check(run(&mut tool("topics list --command-config kcat.conf"), ""), 0, "orders");
        check(run(&mut tool(&format!("profile create p{number} --command-config kcat.conf")), ""), 0, "");
        check(run(tool(&format!("topics list --profile p{number}")).current_dir("/"), ""), 0, "orders");
    }
}
