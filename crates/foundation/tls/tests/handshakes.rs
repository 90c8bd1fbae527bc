//! Handshakes between a client and a server, with generated certificates.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use config::{ClientSecurity, Properties};
use kastle_tls::{AcceptedTls, Client, PeerCertificates, Server};
use net::Network;
use net::pipe::PipeNetwork;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationList, CertificateRevocationListParams,
    CertifiedIssuer, DnType, IsCa, KeyIdMethod, KeyPair, RevokedCertParams,
};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// In seconds since 1970.
const END_OF_2020: i64 = 1_609_459_200;

type Authority = CertifiedIssuer<'static, KeyPair>;

/// A CA, and a temporary directory with its certificate in `ca.pem`.
struct TestCa {
    dir: TempDir,
    authority: Authority,
}

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

impl TestCa {
    fn new() -> Self {
        let mut params = named("authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority =
            Authority::self_signed(params, KeyPair::generate().expect("a key")).expect("a certificate");
        let dir = TempDir::new().expect("a directory");
        std::fs::write(dir.path().join("ca.pem"), authority.pem()).expect("the directory is writable");
        Self { dir, authority }
    }

    fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    /// Issues a certificate and writes it with its key to `file`.
    fn sign(&self, file: &str, params: CertificateParams) {
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.authority).expect("a certificate");
        std::fs::write(self.path(file), certificate.pem() + &key.serialize_pem())
            .expect("the directory is writable");
    }

    fn config(&self, keystore: Option<&str>, truststore: &str, more: &str) -> config::TlsConfig {
        let location = |file: &str| self.path(file).display().to_string();
        let keystore = keystore.map(|file| format!("ssl.keystore.location={}\n", location(file)));
        let text = format!(
            "security.protocol=SSL\n{}ssl.truststore.location={}\n{more}",
            keystore.unwrap_or_default(),
            location(truststore)
        );
        let properties = Properties::parse("f", text.as_bytes()).expect("well-formed");
        let ClientSecurity { tls, .. } =
            config::client_security(&properties).unwrap_or_else(|error| panic!("{error}"));
        tls.expect("TLS is configured")
    }
}

fn for_host(host: &str, subject: &str) -> CertificateParams {
    let mut params = named(subject);
    params.subject_alt_names = vec![rcgen::SanType::DnsName(host.try_into().expect("a name"))];
    params
}

/// Connects and exchanges a message. Returns the client's user name, or the errors of both ends.
async fn handshake(server: &Server, client: &config::TlsConfig) -> Result<Option<String>, String> {
    connect(server, client).await.map(|(user, _)| user)
}

/// Like `handshake`, but also returns the client's chain for revocation checks.
async fn connect(
    server: &Server,
    client: &config::TlsConfig,
) -> Result<(Option<String>, Option<PeerCertificates>), String> {
    let network = PipeNetwork::new();
    let mut listener = network.host("broker").bind(":9092").await.expect("free");
    let client = Client::open(Arc::new(network.host("client")), client).map_err(|error| error.to_string())?;
    let client_side = async {
        let (mut read, mut write) = client.connect("broker", 9092).await?.split()?;
        write.write_all(b"ping").await?;
        write.flush().await?;
        let mut response = [0; 4];
        read.read_exact(&mut response).await?;
        assert_eq!(&response, b"pong");
        std::io::Result::Ok(())
    };
    let server_side = async {
        let stream = listener.accept().await?;
        let AcceptedTls { stream, user, peer_certificates } = server.accept(stream).await?;
        let (mut read, mut write) = stream.split()?;
        let mut request = [0; 4];
        read.read_exact(&mut request).await?;
        write.write_all(b"pong").await?;
        write.flush().await?;
        std::io::Result::Ok((user.map(|user| user.name), peer_certificates))
    };
    let (client_result, server_result) = tokio::join!(client_side, server_side);
    match (client_result, server_result) {
        (Ok(()), Ok(client)) => Ok(client),
        (client_result, server_result) => Err(format!("{:?} {:?}", client_result.err(), server_result.err())),
    }
}

#[tokio::test]
async fn client_and_server_authenticate_each_other() {
    let ca = TestCa::new();
    ca.sign("broker.pem", for_host("broker", "broker"));
    ca.sign("alice.pem", named("alice"));
    let mutual = "ssl.client.auth=required\nssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/U,DEFAULT\n";
    let server =
        Server::open(&ca.config(Some("broker.pem"), "ca.pem", mutual)).expect("a valid configuration");
    let alice = ca.config(Some("alice.pem"), "ca.pem", "");
    assert_eq!(handshake(&server, &alice).await, Ok(Some("ALICE".to_owned())));
    let anonymous = handshake(&server, &ca.config(None, "ca.pem", "")).await;
    assert!(anonymous.is_err_and(|reason| reason.contains("NoCertificatesPresented")));
    let other_ca = TestCa::new();
    other_ca.sign("alice.pem", named("alice"));
    std::fs::copy(ca.path("ca.pem"), other_ca.path("ours.pem")).expect("the directory is writable");
    let forged = handshake(&server, &other_ca.config(Some("alice.pem"), "ours.pem", "")).await;
    assert!(forged.is_err_and(|reason| reason.contains("BadSignature") || reason.contains("UnknownIssuer")));
    let open = Server::open(&ca.config(Some("broker.pem"), "ca.pem", "")).expect("a valid configuration");
    assert_eq!(handshake(&open, &ca.config(None, "ca.pem", "")).await, Ok(None));
    let unknown = handshake(&open, &other_ca.config(None, "ca.pem", "")).await;
    assert!(unknown.as_ref().is_err_and(|reason| reason.contains("InvalidCertificate")), "{unknown:?}");
}

#[tokio::test]
async fn host_names_and_expiry_are_verified() {
    let ca = TestCa::new();
    let mut expired = for_host("broker", "broker");
    (expired.not_before, expired.not_after) =
        (rcgen::date_time_ymd(2020, 1, 1), rcgen::date_time_ymd(2021, 1, 1));
    let mut expired_ca = expired.clone();
    expired_ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let cases = [
        (expired_ca, "", "Expired"),
        (for_host("other", "broker"), "", "NotValidForName"),
        (for_host("other", "broker"), "ssl.endpoint.identification.algorithm=\n", ""),
        (named("broker"), "", ""),
        (named("other"), "", "NotValidForName"),
        (expired, "", "Expired"),
    ];
    for (params, more, reason) in cases {
        ca.sign("broker.pem", params);
        let server =
            Server::open(&ca.config(Some("broker.pem"), "ca.pem", "")).expect("a valid configuration");
        match handshake(&server, &ca.config(None, "ca.pem", more)).await {
            Ok(_) => assert_eq!(reason, ""),
            Err(error) => assert!(!reason.is_empty() && error.contains(reason), "{error}"),
        }
        let is_expired = server.expiry() == Some(END_OF_2020);
        assert_eq!(is_expired, reason == "Expired", "{:?}", server.expiry());
    }
    // A self-signed certificate is accepted if it is in the truststore.
    let key = KeyPair::generate().expect("a key");
    let own = for_host("broker", "broker").self_signed(&key).expect("a certificate");
    std::fs::write(ca.path("own.pem"), own.pem() + &key.serialize_pem()).expect("the directory is writable");
    std::fs::write(ca.path("own-ca.pem"), own.pem()).expect("the directory is writable");
    let server = Server::open(&ca.config(Some("own.pem"), "ca.pem", "")).expect("a valid configuration");
    assert_eq!(handshake(&server, &ca.config(None, "own-ca.pem", "")).await, Ok(None));
}

#[tokio::test]
async fn a_renewed_certificate_is_reloaded_and_an_invalid_one_is_ignored() {
    let ca = TestCa::new();
    ca.sign("broker.pem", for_host("other", "broker"));
    let server = Server::open(&ca.config(Some("broker.pem"), "ca.pem", "")).expect("a valid configuration");
    let client = ca.config(None, "ca.pem", "");
    assert!(handshake(&server, &client).await.is_err());
    let wait = || std::thread::sleep(Duration::from_millis(1_100));
    wait();
    ca.sign("broker.pem", for_host("broker", "broker"));
    assert_eq!(handshake(&server, &client).await, Ok(None));
    wait();
    std::fs::write(ca.path("broker.pem"), "half a certif").expect("the directory is writable");
    assert_eq!(handshake(&server, &client).await, Ok(None), "the previous certificate stays in use");
}

/// Returns a CRL of the CA that revokes these serial numbers.
fn crl(authority: &Authority, serials: &[u64]) -> CertificateRevocationList {
    let revoked = serials.iter().map(|serial| RevokedCertParams {
        serial_number: (*serial).into(),
        revocation_time: rcgen::date_time_ymd(2024, 1, 1),
        reason_code: None,
        invalidity_date: None,
    });
    let params = CertificateRevocationListParams {
        this_update: rcgen::date_time_ymd(2024, 1, 1),
        next_update: rcgen::date_time_ymd(2024, 2, 1),
        crl_number: 1_u64.into(),
        issuing_distribution_point: None,
        revoked_certs: revoked.collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    params.signed_by(authority).expect("a CRL")
}

#[tokio::test]
async fn revocation_applies_to_new_and_open_connections() {
    let ca = TestCa::new();
    ca.sign("broker.pem", for_host("broker", "broker"));
    for (file, serial) in [("alice.pem", 11_u64), ("bob.pem", 12)] {
        let mut params = named(file);
        params.serial_number = Some(serial.into());
        ca.sign(file, params);
    }
    // A CA certificate used by a client, which webpki rejects and the `chain` module validates.
    let mut ca_client = named("odd");
    (ca_client.serial_number, ca_client.is_ca) =
        (Some(13_u64.into()), IsCa::Ca(BasicConstraints::Unconstrained));
    ca.sign("odd.pem", ca_client);
    std::fs::create_dir(ca.path("lists")).expect("the directory is writable");
    let write =
        |file: &str, bytes: &[u8]| std::fs::write(ca.path(file), bytes).expect("the directory is writable");
    write("lists/.old", b"nothing to read here");
    let more = format!("ssl.client.auth=required\nssl.crl.location={}\n", ca.path("lists").display());
    let server =
        Server::open(&ca.config(Some("broker.pem"), "ca.pem", &more)).expect("a valid configuration");
    let clients = ["alice.pem", "bob.pem", "odd.pem"].map(|file| ca.config(Some(file), "ca.pem", ""));
    let mut open = Vec::new();
    let wait = || std::thread::sleep(Duration::from_millis(1_100));
    for client in &clients {
        let (_, peer_certificates) = connect(&server, client).await.expect("no certificate is revoked yet");
        open.push(peer_certificates.expect("revocation checks are enabled"));
    }
    let mut revoked =
        || open.iter_mut().map(|peer_certificates| server.has_revoked(peer_certificates)).collect::<Vec<_>>();
    let other =
        Authority::self_signed(named("other"), KeyPair::generate().expect("a key")).expect("a certificate");
    write("lists/other.crl", crl(&other, &[11, 12, 13]).der());
    wait();
    assert_eq!(revoked(), [false, false, false]);
    write("lists/ours.crl", crl(&ca.authority, &[11, 13]).pem().expect("text").as_bytes());
    wait();
    assert_eq!(revoked(), [true, false, true]);
    for (client, is_revoked) in clients.iter().zip([true, false, true]) {
        let result = handshake(&server, client).await;
        assert_eq!(result.is_err_and(|reason| reason.contains("Revoked")), is_revoked);
    }
    write("lists/ours.crl", b"half a list");
    wait();
    assert!(handshake(&server, &clients[0]).await.is_err(), "the previous CRL stays in use");
    let error =
        Server::open(&ca.config(Some("broker.pem"), "ca.pem", &more)).err().expect("the CRL is invalid");
    assert!(error.to_string().contains("ours.crl: there is no revocation list in it"), "{error}");
}

/// A CA keeps its name when its key is rotated, and for a while both certificates are trusted.
#[tokio::test]
async fn a_crl_applies_only_to_the_ca_whose_key_signed_it() {
    let (old, new) = (TestCa::new(), TestCa::new());
    old.sign("broker.pem", for_host("broker", "broker"));
    for ca in [&old, &new] {
        let mut params = named("client");
        params.serial_number = Some(11_u64.into());
        ca.sign("client.pem", params);
        let both = old.authority.pem() + &new.authority.pem();
        std::fs::write(ca.path("both.pem"), both).expect("the directory is writable");
    }
    let clients = [&old, &new].map(|ca| ca.config(Some("client.pem"), "both.pem", ""));
    let lists = old.path("lists.pem");
    let more = format!("ssl.client.auth=required\nssl.crl.location={}\n", lists.display());
    let cases: [([&[u64]; 2], [bool; 2]); 3] =
        [([&[11], &[12]], [true, false]), ([&[12], &[11]], [false, true]), ([&[11], &[11]], [true, true])];
    for ([by_old, by_new], rejected) in cases {
        let [by_old, by_new] = [crl(&old.authority, by_old), crl(&new.authority, by_new)];
        let text = by_old.pem().expect("text") + &by_new.pem().expect("text");
        std::fs::write(&lists, text).expect("the directory is writable");
        let server =
            Server::open(&old.config(Some("broker.pem"), "both.pem", &more)).expect("a valid configuration");
        for (client, is_rejected) in clients.iter().zip(rejected) {
            let result = handshake(&server, client).await;
            assert_eq!(
                result.as_ref().is_err_and(|reason| reason.contains("Revoked")),
                is_rejected,
                "{result:?}"
            );
            assert_eq!(result.is_err(), is_rejected);
        }
    }
}

#[tokio::test]
async fn protocols_and_cipher_suites_use_java_names() {
    let ca = TestCa::new();
    ca.sign("broker.pem", for_host("broker", "broker"));
    let open = |more: &str| {
        Server::open(&ca.config(Some("broker.pem"), "ca.pem", more)).map_err(|it| it.to_string())
    };
    let old = open(
        "ssl.enabled.protocols=TLSv1.2,TLSv1.1\nssl.cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256\n",
    );
    let old = old.expect("TLSv1.2 is supported");
    assert_eq!(handshake(&old, &ca.config(None, "ca.pem", "")).await, Ok(None));
    let new = ca.config(None, "ca.pem", "ssl.enabled.protocols=TLSv1.3\n");
    assert!(handshake(&old, &new).await.is_err(), "no common protocol version");
    let check = |more: &str, reason: &str| {
        let error = open(more).err().expect("no supported value remains");
        assert!(error.contains(reason), "{error}");
    };
    check("ssl.enabled.protocols=TLSv1.1\n", "only TLSv1.2 and TLSv1.3 are supported");
    check("ssl.cipher.suites=TLS_RSA_WITH_RC4_128_SHA\n", "use one of TLS_AES_256_GCM_SHA384");
}

/// Kafka's documentation had operators create version 1 certificates with the host name only in the subject.
/// The samples come from `openssl`, because `rcgen` cannot create them.
#[tokio::test]
async fn certificates_from_kafkas_old_instructions_are_accepted() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/old");
    let config = |keystore: &str, more: &str| {
        let text = format!(
            "security.protocol=SSL\nssl.keystore.location={}\nssl.truststore.location={}\n{more}",
            samples.join(keystore).display(),
            samples.join("ca.pem").display()
        );
        let properties = Properties::parse("f", text.as_bytes()).expect("well-formed");
        config::client_security(&properties).expect("valid settings").tls.expect("TLS is configured")
    };
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let protocol = format!("ssl.enabled.protocols={protocol}\n");
        let required = format!("{protocol}ssl.client.auth=required\n");
        let server = Server::open(&config("first-version.pem", &required)).expect("a valid configuration");
        let user = handshake(&server, &config("first-version.pem", &protocol)).await;
        assert_eq!(user, Ok(Some("CN=broker,O=Example".to_owned())));
        // A server that presents the CA certificate itself.
        let server = Server::open(&config("authority.pem", "")).expect("a valid configuration");
        assert_eq!(handshake(&server, &config("first-version.pem", &protocol)).await, Ok(None));
        let server = Server::open(&config("forged.pem", "")).expect("a valid configuration");
        assert!(
            handshake(&server, &config("first-version.pem", &protocol)).await.is_err(),
            "signed by another CA with the same name"
        );
    }
}
