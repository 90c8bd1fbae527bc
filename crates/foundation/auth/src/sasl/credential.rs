//! SCRAM credentials (RFC 5802). A stored credential is enough to verify a client's proof, but not to create
//! one.

use hmac::{Hmac, KeyInit, Mac};
use model::Mechanism;
use pbkdf2::pbkdf2_hmac;
use record_schemas::metadata::UserScramCredentialRecord;
use sha2::{Digest, Sha256, Sha512};

/// The hash function of a SCRAM mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scram {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

/// Kafka's minimum iteration count. Fewer iterations make passwords too cheap to guess.
pub const ITERATIONS_MIN: i32 = 4_096;
/// Kafka's maximum iteration count. More iterations make authentication too slow for clients.
pub const ITERATIONS_MAX: i32 = 16_384;
/// The length of a generated salt.
pub const SALT_BYTES: usize = 24;

/// The credential that a server stores for a user.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    /// The random salt, chosen when the password is set.
    pub salt: Vec<u8>,
    /// The key that verifies a client's proof.
    pub stored_key: Vec<u8>,
    /// The key that authenticates the server to the client.
    pub server_key: Vec<u8>,
    /// The PBKDF2 iteration count.
    pub iterations: i32,
}

impl Credential {
    /// Converts the credential to the metadata record of a user.
    pub fn into_record(self, scram: Scram, name: String) -> UserScramCredentialRecord {
        let Self { salt, stored_key, server_key, iterations } = self;
        let mechanism = scram.code();
        UserScramCredentialRecord { name, mechanism, salt, stored_key, server_key, iterations }
    }
}

impl From<&UserScramCredentialRecord> for Credential {
    fn from(record: &UserScramCredentialRecord) -> Self {
        let UserScramCredentialRecord { salt, stored_key, server_key, iterations, .. } = record.clone();
        Self { salt, stored_key, server_key, iterations }
    }
}

impl Scram {
    /// Both hash functions.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns the SASL mechanism with this hash function.
    pub const fn mechanism(self) -> Mechanism {
        match self {
            Self::Sha256 => Mechanism::ScramSha256,
            Self::Sha512 => Mechanism::ScramSha512,
        }
    }

    /// Returns the hash function of a SCRAM mechanism, or `None` for other mechanisms.
    pub fn from_mechanism(mechanism: Mechanism) -> Option<Self> {
        Self::ALL.into_iter().find(|scram| scram.mechanism() == mechanism)
    }

    /// Returns Kafka's code for the mechanism in requests and records.
    pub const fn code(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// Returns the mechanism with this code.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|scram| scram.code() == code)
    }

    /// Computes RFC 5802's SaltedPassword. The password is not normalized, because Kafka does not normalize
    /// it.
    pub fn salted_password(self, password: &[u8], salt: &[u8], iterations: i32) -> Vec<u8> {
        let rounds = iterations.unsigned_abs();
        let mut salted = vec![0; self.hash_bytes()];
        match self {
            Self::Sha256 => pbkdf2_hmac::<Sha256>(password, salt, rounds, &mut salted),
            Self::Sha512 => pbkdf2_hmac::<Sha512>(password, salt, rounds, &mut salted),
        }
        salted
    }

    /// Derives the stored credential from a salted password.
    pub fn credential(self, salted: &[u8], salt: Vec<u8>, iterations: i32) -> Credential {
        let stored_key = self.hash(&self.mac(salted, b"Client Key"));
        Credential { salt, stored_key, server_key: self.mac(salted, b"Server Key"), iterations }
    }

    fn hash_bytes(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha512 => 64,
        }
    }

    pub(crate) fn hash(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Sha256::digest(bytes).to_vec(),
            Self::Sha512 => Sha512::digest(bytes).to_vec(),
        }
    }

    pub(crate) fn mac(self, key: &[u8], text: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => mac::<Hmac<Sha256>>(key, text),
            Self::Sha512 => mac::<Hmac<Sha512>>(key, text),
        }
    }
}

fn mac<M: Mac + KeyInit>(key: &[u8], text: &[u8]) -> Vec<u8> {
    let mut mac = <M as KeyInit>::new_from_slice(key).expect("HMAC accepts keys of any length");
    mac.update(text);
    mac.finalize().into_bytes().to_vec()
}
