//! Validation of dynamic changes to a listener's key store and truststore, by Kafka's rules.

use config_types::TlsConfig;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use crate::{TlsError, names, server, stores, suites, trust};

/// Validates a change from `before` to `after`. `before` is `None` for a new listener.
///
/// On a listener that nodes use to connect to each other, nodes with the old and the new stores must trust
/// each other.
pub fn validate_change(
    before: Option<&TlsConfig>,
    after: &TlsConfig,
    is_inter_node: bool,
) -> Result<(), TlsError> {
    server::build_context(after)?;
    let (provider, _) = suites::allowed(&after.protocols, &after.cipher_suites)?;
    let trusted = trust::read(after, &provider)?;
    let new = chain(after)?;
    let Some(before) = before else { return Ok(()) };
    // If the old files can no longer be read, there is nothing to compare with, and the change is allowed.
    let Ok(old) = chain(before) else { return Ok(()) };
    let (Some(old_leaf), Some(new_leaf)) = (old.first(), new.first()) else { return Ok(()) };
    let (old_names, new_names) =
        (names::subject(old_leaf).unwrap_or_default(), names::subject(new_leaf).unwrap_or_default());
    if !after.allow_dn_changes && !old_names.eq_ignore_ascii_case(&new_names) {
        return Err(TlsError::Change(format!(
            "Keystore DistinguishedName does not match: existing={old_names}, new={new_names}; to allow this, set \
             ssl.allow.dn.changes=true in the node's properties file"
        )));
    }
    let (old_names, new_names) = (names::subject_alt_names(old_leaf), names::subject_alt_names(new_leaf));
    if !after.allow_san_changes && !old_names.is_subset(&new_names) {
        return Err(TlsError::Change(format!(
            "Keystore SubjectAltNames do not match: existing={old_names:?}, new={new_names:?}; to allow this, set \
             ssl.allow.san.changes=true in the node's properties file"
        )));
    }
    if !is_inter_node {
        return Ok(());
    }
    check_trusted(&old, trusted, "the nodes' certificate would not be trusted by the new truststore")?;
    let Ok(trusted) = trust::read(before, &provider) else { return Ok(()) };
    check_trusted(
        &new,
        trusted,
        "nodes that still have the old truststore would not trust the new certificate",
    )
}

fn chain(config: &TlsConfig) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    Ok(stores::identity(config)?.map(|identity| identity.chain).unwrap_or_default())
}

/// Checks that `trusted` accepts a server with this chain, without host name verification.
fn check_trusted(chain: &[CertificateDer<'_>], trusted: trust::Trust, message: &str) -> Result<(), TlsError> {
    let Some((end_entity, intermediates)) = chain.split_first() else { return Ok(()) };
    let any_host = ServerName::try_from("localhost").expect("a valid host name");
    let verifier = trusted.server_verifier(false);
    let result = verifier.verify_server_cert(end_entity, intermediates, &any_host, &[], UnixTime::now());
    result.map(drop).map_err(|error| TlsError::Change(format!("{message}: {error}")))
}
