//! Kerberos authentication through the system's GSS-API library.
//!
//! An [`Acceptor`] verifies clients' tickets with a listener's keytab, and an [`Initiator`] authenticates
//! this process to servers. The SASL exchange is in [`auth::sasl`]; this crate supplies the operations that
//! need keys. Every method of a [`SecurityContext`](auth::sasl::SecurityContext) may block on files and on
//! the KDC.

mod acceptor;
mod gss;
mod initiator;
mod names;
mod os;

use crate::os::{INSTALL, LIBRARY};
pub use acceptor::Acceptor;
pub use initiator::Initiator;

/// Checks that the Kerberos library can be loaded.
pub fn check() -> Result<(), KerberosError> {
    gss::Gss::get().map(drop)
}

/// An error in setting up Kerberos.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KerberosError {
    /// The library is not installed.
    #[error("GSSAPI needs {LIBRARY}, which cannot be loaded: {0}; install it ({INSTALL})")]
    NoLibrary(String),
    /// A statically linked binary cannot load libraries.
    #[error(
        "GSSAPI needs {LIBRARY}, which this binary cannot load because it is linked statically; one that you build \
         yourself can: cargo build --release"
    )]
    Static,
    /// The keytab has no usable key for the principal.
    #[error("cannot use the keytab {keytab} for {principal}: {cause}; 'klist -k FILE' lists its principals")]
    Keytab {
        /// `keyTab` of the JAAS entry.
        keytab: String,
        /// `principal` of the JAAS entry.
        principal: String,
        /// The library's message.
        cause: String,
    },
    /// `sasl.kerberos.principal.to.local.rules` is invalid.
    #[error("sasl.kerberos.principal.to.local.rules: {0}")]
    Rules(String),
}
