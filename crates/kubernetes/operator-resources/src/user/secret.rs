//! A user's Secret: its credential, the cluster's address and CA, and configuration files for Java and librdkafka.
//!
//! The Secret is the only copy of the credential. Its other keys are derived, and are restored if they are edited.
//! Keys, labels and annotations that others add are left alone.
//!
//! Invariant: a Secret is changed only if its annotation names the user's resource.

use std::collections::BTreeMap;

use config::escape_value;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Resource;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::listener::ClientListener;
use super::{KastleUser, PasswordSecret, ROTATE_ANNOTATION, UserAuthentication};
use crate::entity::{Entity, Problem};

/// Marks the Secrets of users, so that the operator watches no others.
pub const SECRET_LABEL: &str = "kastle.io/user-secret";

/// Has the namespace and name of the user's resource. Unlike an owner reference, it survives a backup and restore.
const USER_ANNOTATION: &str = "kastle.io/user";
const MECHANISM: &str = "SCRAM-SHA-512";
/// kcat reads at most 512 bytes of a line.
const PASSWORD_BYTES_MAX: usize = 256;

const USERNAME: &str = "username";
const PASSWORD: &str = "password";
const CERTIFICATE: &str = "user.crt";
const KEY: &str = "user.key";
const CA: &str = "ca.crt";
const BOOTSTRAP: &str = "bootstrap.servers";
const PROTOCOL: &str = "security.protocol";
const SASL_MECHANISM: &str = "sasl.mechanism";
const JAAS: &str = "sasl.jaas.config";
const JAVA: &str = "client.properties";
const LIBRDKAFKA: &str = "librdkafka.properties";
const KEYS: [&str; 11] =
    [USERNAME, PASSWORD, CERTIFICATE, KEY, CA, BOOTSTRAP, PROTOCOL, SASL_MECHANISM, JAAS, JAVA, LIBRDKAFKA];

/// A user's credential.
#[derive(Clone, PartialEq, Eq)]
pub enum Credential {
    /// A SCRAM password.
    Password(String),
    /// A client certificate and its PKCS#8 key.
    Certificate { certificate_pem: String, key_pem: String },
}

/// The parts of an existing Secret that decide whether it must change. It is a fifth of the Secret's size.
#[derive(Clone, PartialEq, Eq)]
pub struct StoredSecret {
    /// `metadata.resourceVersion`.
    pub version: String,
    uid: String,
    /// The namespace and name of the resource that it belongs to.
    pub user: Option<(String, String)>,
    /// The UID of the owner, if that is a KastleUser.
    owner: Option<String>,
    has_foreign_owner: bool,
    has_label: bool,
    rotation: Option<String>,
    user_name: Option<String>,
    credential: Option<Credential>,
    digest: [u8; 32],
}

/// The desired keys of a Secret.
pub struct SecretContent(BTreeMap<&'static str, String>);

impl PasswordSecret {
    /// Reads the password from the Secret, if that exists.
    pub fn read(&self, secret: Option<&Secret>) -> Result<Credential, Problem> {
        let Self { name, key } = self;
        let Some(password) = secret.and_then(|secret| password(secret, key)) else {
            let message = format!(
                "spec.passwordSecret: there is no Secret {name} with a value for {key}; create it, or correct the field"
            );
            return Err(Problem::error("PasswordNotFound", message));
        };
        check_password(&password, name, "correct it").map(|()| Credential::Password(password))
    }
}

impl StoredSecret {
    /// Summarizes a Secret.
    pub fn read(secret: &Secret) -> Self {
        let bytes = |key: &str| Some(secret.data.as_ref()?.get(key)?.0.as_slice());
        let text = |key: &str| bytes(key).map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        let annotation = |key: &str| secret.metadata.annotations.as_ref()?.get(key);
        let controller =
            secret.metadata.owner_references.iter().flatten().find(|it| it.controller == Some(true));
        let owner = controller.filter(|it| it.kind == KastleUser::kind(&())).map(|it| it.uid.clone());
        let certificate = text(CERTIFICATE).zip(text(KEY));
        let certificate = certificate
            .map(|(certificate_pem, key_pem)| Credential::Certificate { certificate_pem, key_pem });
        let user = annotation(USER_ANNOTATION).and_then(|it| it.split_once('/'));
        Self {
            version: secret.metadata.resource_version.clone().unwrap_or_default(),
            uid: secret.metadata.uid.clone().unwrap_or_default(),
            user: user.map(|(namespace, name)| (namespace.to_owned(), name.to_owned())),
            has_foreign_owner: controller.is_some() && owner.is_none(),
            owner,
            has_label: secret.metadata.labels.as_ref().is_some_and(|it| it.contains_key(SECRET_LABEL)),
            rotation: annotation(ROTATE_ANNOTATION).cloned(),
            user_name: text(USERNAME),
            credential: password(secret, PASSWORD).map(Credential::Password).or(certificate),
            digest: digest(bytes),
        }
    }

    /// Whether the operator may change or delete the Secret for this user.
    pub fn belongs_to(&self, user: &KastleUser) -> bool {
        let named = self.user.as_ref().map(|(namespace, name)| (namespace.as_str(), name.as_str()));
        !self.has_foreign_owner && named == Some((user.own_namespace(), user.own_name()))
    }

    /// Returns the credential to keep, or `None` if the user needs a new one or has it in another Secret.
    pub fn credential_for(&self, user: &KastleUser) -> Result<Option<&Credential>, Problem> {
        let name = user.secret_name();
        if !self.belongs_to(user) {
            let message = format!(
                "spec.secretName: the Secret {name} exists and does not belong to this resource; create this \
                 resource again with another secretName"
            );
            return Err(Problem::error("SecretConflict", message));
        }
        // The garbage collector has not yet deleted the Secret of an earlier resource, whose credential is revoked.
        let is_revoked = self.owner.is_some() && self.owner != user.metadata.uid;
        let is_rotated = user.rotation().is_some_and(|it| Some(it) != self.rotation.as_deref());
        if is_revoked || is_rotated || user.spec.password_secret.is_some() {
            return Ok(None);
        }
        match (&self.credential, user.spec.authentication) {
            (Some(Credential::Password(password)), UserAuthentication::Scram) => {
                check_password(password, name, "correct it, or remove the key to get a new one")?;
                Ok(self.credential.as_ref())
            }
            (Some(Credential::Certificate { .. }), UserAuthentication::Mtls) => {
                Ok(self.credential.as_ref().filter(|_| self.user_name.as_deref() == Some(user.kafka_name())))
            }
            _ => Ok(None),
        }
    }

    /// Identifies the credential, whatever else changes in the Secret. The Secret's UID is the salt, so that readers of
    /// the user's status cannot test guesses.
    pub fn credential_version(&self) -> String {
        let text = match &self.credential {
            Some(Credential::Password(text) | Credential::Certificate { certificate_pem: text, .. }) => text,
            None => "",
        };
        model::hex(&Sha256::digest(format!("{}/{text}", self.uid))[..8])
    }

    /// Whether the Secret needs no change.
    pub fn is_current(&self, user: &KastleUser, content: &SecretContent) -> bool {
        self.has_label
            && self.owner == user.metadata.uid
            && user.rotation().is_none_or(|it| Some(it) == self.rotation.as_deref())
            && self.digest == digest(|key| content.0.get(key).map(String::as_bytes))
    }
}

impl SecretContent {
    /// Derives all keys from the credential. Without `ca_pem`, clients trust the public CAs.
    pub fn new(
        user: &KastleUser,
        credential: &Credential,
        listener: &ClientListener,
        ca_pem: Option<&str>,
    ) -> Self {
        let name = user.kafka_name();
        let directory = user.spec.mount_path.as_ref().map(|path| format!("{}/", path.trim_end_matches('/')));
        let path = |key: &str| format!("{}{key}", directory.as_deref().unwrap_or_default());
        let common =
            vec![(BOOTSTRAP, listener.bootstrap_servers.clone()), (PROTOCOL, listener.protocol.to_owned())];
        // Java's file is self-contained. librdkafka's needs paths, because its values cannot span lines.
        let (mut keys, mut java, mut librdkafka) = (common.clone(), common.clone(), common);
        keys.push((USERNAME, name.to_owned()));
        if let Some(ca_pem) = ca_pem {
            keys.push((CA, ca_pem.to_owned()));
            java.extend([
                ("ssl.truststore.type", "PEM".to_owned()),
                ("ssl.truststore.certificates", ca_pem.to_owned()),
            ]);
            librdkafka.push(("ssl.ca.location", path(CA)));
        }
        match credential {
            Credential::Password(password) => {
                let quoted = password.replace('\\', "\\\\").replace('"', "\\\"");
                let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
                let jaas = format!("{module} required username=\"{name}\" password=\"{quoted}\";");
                let sasl = [(SASL_MECHANISM, MECHANISM.to_owned()), (JAAS, jaas)];
                keys.extend(sasl.iter().cloned().chain([(PASSWORD, password.clone())]));
                java.extend(sasl);
                librdkafka.push((SASL_MECHANISM, MECHANISM.to_owned()));
                librdkafka.extend([("sasl.username", name.to_owned()), ("sasl.password", password.clone())]);
            }
            Credential::Certificate { certificate_pem, key_pem } => {
                keys.extend([(CERTIFICATE, certificate_pem.clone()), (KEY, key_pem.clone())]);
                java.push(("ssl.keystore.type", "PEM".to_owned()));
                java.push(("ssl.keystore.certificate.chain", certificate_pem.clone()));
                java.push(("ssl.keystore.key", key_pem.clone()));
                librdkafka.extend([
                    ("ssl.certificate.location", path(CERTIFICATE)),
                    ("ssl.key.location", path(KEY)),
                ]);
            }
        }
        // Separators need no escape in a value, and people read these files.
        let escape = |value: &str| escape_value(value).replace("\\:", ":").replace("\\=", "=");
        keys.push((JAVA, java.iter().map(|(key, value)| format!("{key}={}\n", escape(value))).collect()));
        keys.push((LIBRDKAFKA, librdkafka.iter().map(|(key, value)| format!("{key}={value}\n")).collect()));
        Self(keys.into_iter().collect())
    }

    /// Returns the new Secret, or a merge patch that applies only to the `stored` version.
    pub fn to_json(&self, user: &KastleUser, stored: Option<&StoredSecret>) -> Value {
        let keys = KEYS.iter().filter(|key| stored.is_some() || self.0.contains_key(*key));
        let data: BTreeMap<_, _> = keys
            .map(|key| (key, self.0.get(key).map(|text| ByteString(text.clone().into_bytes()))))
            .collect();
        let mut secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {
                "name": user.secret_name(),
                "labels": { SECRET_LABEL: "true", "app.kubernetes.io/managed-by": "kastle-operator" },
                "annotations": { USER_ANNOTATION: format!("{}/{}", user.own_namespace(), user.own_name()) },
                "ownerReferences": [user.controller_owner_ref(&())],
            },
            "data": data,
        });
        if let Some(rotation) = user.rotation() {
            secret["metadata"]["annotations"][ROTATE_ANNOTATION] = rotation.into();
        }
        if let Some(stored) = stored {
            assert!(stored.belongs_to(user), "a foreign Secret would be overwritten");
            secret["metadata"]["resourceVersion"] = stored.version.clone().into();
        }
        secret
    }
}

fn password(secret: &Secret, key: &str) -> Option<String> {
    let text = String::from_utf8_lossy(&secret.data.as_ref()?.get(key)?.0);
    // `echo` adds a line break to a password that is set by hand.
    Some(text.trim_end_matches(['\r', '\n']).to_owned()).filter(|it| !it.is_empty())
}

fn check_password(password: &str, secret: &str, fix: &str) -> Result<(), Problem> {
    if password.len() <= PASSWORD_BYTES_MAX && password.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(());
    }
    let message = format!(
        "the password in the Secret {secret} must be at most {PASSWORD_BYTES_MAX} printable ASCII characters without \
         spaces; {fix}"
    );
    Err(Problem::error("InvalidPassword", message))
}

fn digest<'a>(value_of: impl Fn(&str) -> Option<&'a [u8]>) -> [u8; 32] {
    let mut hash = Sha256::new();
    for value in KEYS.map(value_of) {
        hash.update(value.map_or(u64::MAX, |value| value.len() as u64).to_be_bytes());
        hash.update(value.unwrap_or_default());
    }
    hash.finalize().into()
}

#[cfg(test)]
mod tests {
    use config::{Properties, SaslLogin};
    use k8s_openapi::ByteString;
    use k8s_openapi::api::core::v1::Secret;
    use serde_json::json;

    use super::{ClientListener, Credential, KastleUser, PasswordSecret, SecretContent, StoredSecret};
    use crate::entity::testing::resource;

    const PASSWORD: &str = r#"a"b\:c=d#;"#;

    fn user() -> KastleUser {
        resource("kafka", "app", 0, json!({ "cluster": "main", "mountPath": "/etc/app/" }))
    }

    fn content() -> SecretContent {
        let listener =
            ClientListener { bootstrap_servers: "b:1".into(), protocol: "SASL_SSL", ca_secret: None };
        SecretContent::new(&user(), &Credential::Password(PASSWORD.into()), &listener, Some("A=\nB\n"))
    }

    /// Changes the user or the Secret that the operator wrote for it, and checks the decision.
    #[track_caller]
    fn check(change: fn(&mut KastleUser, &mut Secret), expected: &str) {
        let mut user = user();
        let mut secret = serde_json::from_value(content().to_json(&user, None)).expect("a valid Secret");
        change(&mut user, &mut secret);
        let stored = StoredSecret::read(&secret);
        let actual = match stored.credential_for(&user) {
            Err(problem) => problem.reason,
            Ok(None) => "new credential",
            Ok(Some(_)) if stored.is_current(&user, &content()) => "current",
            Ok(Some(_)) => "rewrite",
        };
        assert_eq!(actual, expected);
    }

    fn set(secret: &mut Secret, key: &str, value: &str) {
        secret.data.get_or_insert_default().insert(key.to_owned(), ByteString(value.into()));
    }

    #[test]
    fn a_foreign_secret_or_a_copy_from_another_namespace_is_not_overwritten() {
        check(|_, secret| secret.metadata.annotations = None, "SecretConflict");
        check(|user, _| user.metadata.namespace = Some("other".into()), "SecretConflict");
        check(
            |_, secret| secret.metadata.owner_references.as_mut().expect("an owner")[0].kind = "Job".into(),
            "SecretConflict",
        );
    }

    #[test]
    fn the_password_changes_only_on_request() {
        check(|_, _| {}, "current");
        check(|_, secret| set(secret, "extra", "kept"), "current");
        check(|_, secret| set(secret, "client.properties", ""), "rewrite");
        check(|_, secret| set(secret, "password", "chosen\n"), "rewrite");
        check(|_, secret| secret.metadata.owner_references = None, "rewrite");
        check(|_, secret| set(secret, "password", "a\nb"), "InvalidPassword");
        check(|_, secret| set(secret, "password", ""), "new credential");
        check(
            |user, _| user.metadata.annotations = Some([("kastle.io/rotate".into(), "1".into())].into()),
            "new credential",
        );
        check(|user, _| user.metadata.uid = Some("recreated".into()), "new credential");
    }

    #[test]
    fn only_another_password_or_secret_has_another_credential_version() {
        let version = |change: fn(&mut Secret)| {
            let mut secret =
                serde_json::from_value(content().to_json(&user(), None)).expect("a valid Secret");
            change(&mut secret);
            StoredSecret::read(&secret).credential_version()
        };
        let original = version(|_| {});
        assert_eq!(version(|secret| secret.metadata.resource_version = Some("9".into())), original);
        assert_eq!(version(|secret| set(secret, "ca.crt", "renewed")), original);
        assert_ne!(version(|secret| set(secret, "password", "other")), original);
        assert_ne!(version(|secret| secret.metadata.uid = Some("other".into())), original);
    }

    #[test]
    fn a_password_from_another_secret_is_validated() {
        let read = |key: &str, value: &str| {
            let mut secret = Secret::default();
            set(&mut secret, key, value);
            PasswordSecret { name: "vault".into(), key: "pw".into() }
                .read(Some(&secret))
                .map_err(|it| it.reason)
        };
        assert!(read("pw", "chosen\n") == Ok(Credential::Password("chosen".into())));
        assert!(read("pw", "a b") == Err("InvalidPassword"));
        assert!(
            read("pw", "") == Err("PasswordNotFound") && read("password", "a") == Err("PasswordNotFound")
        );
    }

    #[test]
    fn the_configuration_files_preserve_special_characters() {
        let content = content();
        let properties =
            Properties::parse("test", content.0["client.properties"].as_bytes()).expect("valid syntax");
        assert_eq!(properties.get("ssl.truststore.certificates").expect("a CA").value, "A=\nB\n");
        let login = config::client_security(&properties).expect("valid settings").login;
        assert!(matches!(login, Some(SaslLogin::Password { password, .. }) if password.reveal() == PASSWORD));
        let librdkafka = &content.0["librdkafka.properties"];
        assert!(librdkafka.contains("ssl.ca.location=/etc/app/ca.crt\n") && librdkafka.contains(PASSWORD));
    }
}
