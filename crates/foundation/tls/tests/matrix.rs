//! Key stores and certificates from `keytool` and `openssl`, over a matrix of key types, formats and encryption.
//!
//! Each one completes a handshake with mutual authentication, or is rejected for a reason that `docs/reference/tls-keys.md`
//! lists.

mod certificates;
mod keytool;
mod openssl;
mod principals;
mod test_dir;
