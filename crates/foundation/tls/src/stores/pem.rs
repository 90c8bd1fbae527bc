//! PEM text with certificates and private keys.
//!
//! Line breaks are optional: a value in a properties file loses them when its lines are joined with backslashes, and
//! environment variables often contain a literal `\n`. Text outside the blocks is ignored.

use std::rc::Rc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT;
use rustls::pki_types::CertificateDer;

use super::{Contents, KeyEntry, StoredKey};
use crate::der::{Reader, SEQUENCE};

/// Parses all blocks. Every certificate counts as trusted, and as a candidate for the chain of every key.
pub(super) fn read(text: &str) -> Result<Contents, String> {
    let text = text.replace(r"\r", "\n").replace(r"\n", "\n").replace('\\', " ");
    let (mut certificates, mut keys) = (Vec::new(), Vec::new());
    let mut pieces = text.split("-BEGIN ");
    let mut before = pieces.next().unwrap_or_default();
    for (piece, number) in pieces.zip(1..) {
        let is_commented_out = before.trim_end_matches(['-', ' ', '\t']).ends_with('#');
        before = piece;
        if is_commented_out {
            continue;
        }
        let malformed = || format!("its PEM block number {number} is truncated or malformed");
        let (label, body) = split_block(piece).ok_or_else(malformed)?;
        if label.ends_with("CERTIFICATE") {
            certificates.push(certificate(body).ok_or_else(malformed)?);
        } else if label.ends_with("PRIVATE KEY") {
            keys.push(key(body).ok_or_else(malformed)?);
        }
    }
    if certificates.is_empty() {
        return Err("there is no certificate in it; expected PEM, PKCS#12, JKS or JCEKS".to_owned());
    }
    let shared: Rc<[_]> = certificates.as_slice().into();
    let keys =
        keys.into_iter().map(|key| KeyEntry { key, certificates: shared.clone(), linked: None }).collect();
    Ok(Contents { trusted: certificates, keys })
}

/// Splits the text after `BEGIN` into the label, with single spaces, and the body.
fn split_block(piece: &str) -> Option<(String, &str)> {
    let (label, rest) = piece.split_once('-')?;
    let (body, _) = rest.split_once("-END ")?;
    Some((label.split_whitespace().collect::<Vec<_>>().join(" "), body.trim_matches('-')))
}

/// A `TRUSTED CERTIFICATE` has OpenSSL's trust settings after the certificate.
fn certificate(body: &str) -> Option<CertificateDer<'static>> {
    Some(Reader(&decode(body)?).read_whole(SEQUENCE)?.to_vec().into())
}

fn key(body: &str) -> Option<StoredKey> {
    let Some((_, header)) = body.split_once("DEK-Info:") else {
        let key = decode(body)?;
        // An encrypted key starts with an algorithm, a plain one with a version number.
        let is_encrypted = Reader(&key).sequence()?.sequence().is_some();
        return Some(if is_encrypted { StoredKey::Encrypted(key) } else { StoredKey::Plain(key) });
    };
    let (cipher, rest) = header.trim_start().split_once(',')?;
    // No whitespace may be left between the IV and the data.
    let (iv, data) = rest.split_at_checked(if cipher.starts_with("DES") { 16 } else { 32 })?;
    let byte = |index| u8::from_str_radix(iv.get(index..index + 2)?, 16).ok();
    let iv = (0..iv.len()).step_by(2).map(byte).collect::<Option<_>>()?;
    Some(StoredKey::Traditional { cipher: cipher.to_owned(), iv, data: decode(data)? })
}

/// Decodes base64, skipping header lines.
fn decode(body: &str) -> Option<Vec<u8>> {
    let lines = body.lines().filter(|line| !line.contains(':'));
    STANDARD_PAD_INDIFFERENT.decode(lines.flat_map(str::split_whitespace).collect::<String>()).ok()
}
