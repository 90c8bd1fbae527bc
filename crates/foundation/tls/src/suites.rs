//! TLS versions and cipher suites, by their Java names.

use std::io;
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::{Error, PeerIncompatible, SupportedCipherSuite, SupportedProtocolVersion, version};

use crate::TlsError;

const WEAK_SUITES: &str = "suites with CBC, RC4, 3DES, or RSA or DHE key exchange are not supported";

/// Selects the supported ones among `protocols` and `suites`. An empty list of suites selects all.
pub(crate) fn allowed(
    protocols: &[String],
    suites: &[String],
) -> Result<(Arc<CryptoProvider>, Vec<&'static SupportedProtocolVersion>), TlsError> {
    let supported = [("TLSv1.3", &version::TLS13), ("TLSv1.2", &version::TLS12)];
    let is_named = |name: &str| protocols.iter().any(|protocol| protocol.eq_ignore_ascii_case(name));
    let versions: Vec<_> =
        supported.iter().filter(|(name, _)| is_named(name)).map(|(_, version)| *version).collect();
    if versions.is_empty() {
        let named = protocols.join(", ");
        return Err(TlsError::InvalidSetting(format!(
            "ssl.enabled.protocols={named}: only TLSv1.2 and TLSv1.3 are supported"
        )));
    }
    let mut provider = provider();
    if !suites.is_empty() {
        let supported = provider.cipher_suites.iter().map(java_name).collect::<Vec<_>>().join(", ");
        provider.cipher_suites.retain(|suite| suites.contains(&java_name(suite)));
        if provider.cipher_suites.is_empty() {
            let named = suites.join(", ");
            return Err(TlsError::InvalidSetting(format!(
                "ssl.cipher.suites={named}: {WEAK_SUITES}; use one of {supported}"
            )));
        }
    }
    Ok((Arc::new(provider), versions))
}

/// Rewords a handshake failure that was caused by a client with only weak algorithms.
pub(crate) fn explain(error: io::Error) -> io::Error {
    let Some(Error::PeerIncompatible(cause)) = error.get_ref().and_then(|it| it.downcast_ref()) else {
        return error;
    };
    let message = match cause {
        PeerIncompatible::NoCipherSuitesInCommon => {
            format!(
                "the client offers no cipher suite that is enabled for this listener's key; {WEAK_SUITES}"
            )
        }
        PeerIncompatible::Tls12NotOffered | PeerIncompatible::SignatureAlgorithmsExtensionRequired => {
            "the client does not offer TLSv1.2 or TLSv1.3; TLSv1 and TLSv1.1 are not supported".to_owned()
        }
        PeerIncompatible::NoSignatureSchemesInCommon => {
            "the client offers no signature scheme for this listener's key; SHA-1 is not supported, and RSASSA-PSS keys \
             need TLSv1.3"
                .to_owned()
        }
        _ => return error,
    };
    io::Error::new(error.kind(), message)
}

/// Returns the cryptography provider for all connections.
pub fn provider() -> CryptoProvider {
    // Deprecated because it has no post-quantum key exchange, which Java clients do not offer either.
    #[allow(deprecated)]
    aws_lc_rs::default_provider()
}

fn java_name(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}
