//! Certificate revocation lists (CRLs) from `ssl.crl.location`: a PEM or DER file, or a directory of such
//! files.
//!
//! A CRL applies only to certificates signed with the same key as the CRL. It may have been distributed over
//! an insecure channel, and it does not cover another CA with the same name.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateRevocationListDer, SignatureVerificationAlgorithm};
use webpki::{CertRevocationList, OwnedCertRevocationList};

use crate::StoreError;
use crate::signatures::{Signer, has_signed};

/// The first byte of a CRL in DER.
const SEQUENCE: u8 = 0x30;

/// One certificate revocation list.
#[derive(Clone, Debug)]
pub(crate) struct RevocationList {
    der: CertificateRevocationListDer<'static>,
    parsed: Arc<CertRevocationList<'static>>,
}

impl RevocationList {
    fn new(der: CertificateRevocationListDer<'static>) -> Result<Self, String> {
        let parsed = OwnedCertRevocationList::from_der(&der);
        let parsed = parsed
            .map_err(|error| format!("invalid revocation list: {error}; only version 2 is supported"))?;
        Ok(Self { der, parsed: Arc::new(parsed.into()) })
    }

    /// Whether `signer` revoked the certificate with this serial number. The signature is checked last,
    /// because that costs more than the lookup.
    pub(crate) fn has_revoked(
        &self,
        serial: &[u8],
        signer: &Signer<'_>,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> bool {
        self.parsed.issuer() == signer.name
            && matches!(self.parsed.find_serial(serial), Ok(Some(_)))
            && has_signed(signer.key, &self.der, algorithms)
    }
}

/// Lists the files at a location. Skips hidden files, in which Kubernetes keeps old versions of a mounted
/// volume.
pub(crate) fn files(location: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(location) else { return vec![location.to_owned()] };
    let is_hidden = |path: &PathBuf| path.file_name().is_some_and(|name| name.as_encoded_bytes()[0] == b'.');
    let paths = entries.filter_map(|entry| entry.ok().map(|entry| entry.path()));
    let mut files: Vec<_> = paths.filter(|path| !is_hidden(path) && path.is_file()).collect();
    files.sort();
    files
}

/// Reads all CRLs at a location.
pub(crate) fn read(location: &Path) -> Result<Vec<RevocationList>, StoreError> {
    let mut lists = Vec::new();
    for file in files(location) {
        let result =
            std::fs::read(&file).map_err(|error| error.to_string()).and_then(|bytes| parse_lists(&bytes));
        let store_error = |cause| StoreError::new(format!("ssl.crl.location {}", file.display()), cause);
        lists.extend(result.map_err(store_error)?);
    }
    Ok(lists)
}

fn parse_lists(bytes: &[u8]) -> Result<Vec<RevocationList>, String> {
    if bytes.first() == Some(&SEQUENCE) {
        return Ok(vec![RevocationList::new(bytes.to_vec().into())?]);
    }
    let parsed: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(bytes).collect();
    match parsed {
        Ok(parsed) if parsed.is_empty() => Err("there is no revocation list in it".to_owned()),
        Ok(parsed) => parsed.into_iter().map(RevocationList::new).collect(),
        Err(error) => Err(format!("it is truncated or malformed: {error}")),
    }
}
