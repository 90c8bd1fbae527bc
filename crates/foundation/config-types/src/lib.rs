//! The parts of a configuration that do not depend on the list of keys: Java's formats (properties, JAAS and regular
//! expressions), and the settings that logs, connections and remote storage receive.
//!
//! `config` fills these types from its keys, and re-exports them. A crate that looks up no key depends only on this
//! one, so that a new key does not rebuild it.

mod deletion;
mod encoding;
mod host;
pub mod jaas;
mod java_regex;
mod properties;
mod remote;
mod sasl;
mod secret;
mod security;
mod tls;

pub use deletion::{DeletionKind, DeletionRule};
pub use encoding::without_byte_order_mark;
pub use host::{Host, KAFKA_OPTS, SystemProperties};
pub use jaas::{JAAS_FILE, JaasFile, LoginModule};
pub use java_regex::{JavaRegex, JavaRegexError};
pub use properties::{Entry, EntryLocation, Overrides, Properties, SyntaxError, escape_value};
pub use remote::{AzureConfig, BucketConfig, BucketService, S3Config, StoreLocation};
pub use sasl::{
    KerberosConfig, KerberosKeys, KerberosLogin, SaslLogin, TokenConfig, TokenLocation, TokenSource,
};
pub use secret::Secret;
pub use security::{ClientSecurity, Protocol};
pub use tls::{ClientAuth, StoreConfig, TlsConfig};
