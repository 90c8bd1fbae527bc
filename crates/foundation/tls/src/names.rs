//! Distinguished names in the RFC 2253 form of Java's `X500Principal.getName()`: `CN=kafka1,OU=Broker,O=Example`.
//!
//! Java 17 reads the bytes of every string type as UTF-8, while Java 25 decodes TeletexString and BMPString properly.
//! [`subject`] follows Java 17 wherever that cannot give two subjects the same name; [`decoded_subject`] follows Java 25.

use std::collections::BTreeSet;

use x509_parser::der_parser::asn1_rs::{Any, Tag, ToDer};
use x509_parser::prelude::{FromDer, X509Certificate, X509Name};
use x509_parser::x509::AttributeTypeAndValue;

/// The attribute types that have a keyword. Others are written as an OID with a hexadecimal value.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

/// Returns the subject of a certificate.
pub(crate) fn subject(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(format_name(certificate.subject(), |it| attribute(it, text_as_utf8(it.attr_value()))))
}

/// Returns the subject with every string type decoded by its own character set.
pub(crate) fn decoded_subject(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(format_name(certificate.subject(), |it| attribute(it, text(it.attr_value()))))
}

/// Returns the subject as earlier releases wrote it: with fewer escapes, and without decoding older string types.
pub(crate) fn legacy_subject(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(format_name(certificate.subject(), legacy_attribute))
}

/// Whether a value of a formatted subject contains text that looks like an attribute, as in `OU=CN\=admin`.
pub(crate) fn has_keyword_in_value(subject: &str) -> bool {
    subject.match_indices(r"\=").any(|(index, _)| {
        let before = subject[..index].trim_end().to_uppercase();
        KEYWORDS.iter().any(|(_, keyword)| before.ends_with(keyword))
    })
}

/// Returns the subject alternative names of a certificate.
pub(crate) fn subject_alt_names(certificate: &[u8]) -> BTreeSet<String> {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else { return BTreeSet::new() };
    let names = certificate.subject_alternative_name().ok().flatten();
    names.into_iter().flat_map(|names| &names.value.general_names).map(ToString::to_string).collect()
}

/// Compares names as Java does, ignoring case, repeated spaces and the ASN.1 string type.
pub(crate) fn are_equal(one: &X509Name<'_>, other: &X509Name<'_>) -> bool {
    let canonical = |it: &AttributeTypeAndValue<'_>| match text(it.attr_value()) {
        Some(text) => {
            let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
            format!("{}={}", it.attr_type().to_id_string(), escape(&words.to_lowercase()))
        }
        None => attribute(it, None),
    };
    one.as_raw() == other.as_raw() || format_name(one, canonical) == format_name(other, canonical)
}

/// Decodes the string types that Java decodes.
pub(crate) fn text(value: &Any<'_>) -> Option<String> {
    match value.tag() {
        Tag::Utf8String => Some(String::from_utf8_lossy(value.data).into_owned()),
        Tag::PrintableString | Tag::TeletexString | Tag::Ia5String | Tag::GeneralString => {
            Some(value.data.iter().copied().map(char::from).collect())
        }
        Tag::BmpString => {
            let unit = |pair: &[u8]| pair.try_into().map_or(0xfffd, u16::from_be_bytes);
            Some(String::from_utf16_lossy(&value.data.chunks(2).map(unit).collect::<Vec<_>>()))
        }
        _ => None,
    }
}

/// RFC 2253 writes the last component first.
fn format_name(name: &X509Name<'_>, attribute: fn(&AttributeTypeAndValue<'_>) -> String) -> String {
    let parts: Vec<String> =
        name.iter_rdn().map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+")).collect();
    parts.into_iter().rev().collect::<Vec<_>>().join(",")
}

/// Reads a value as UTF-8 if it is valid as such. A BMPString must be ASCII, or it could spell an unrelated name.
fn text_as_utf8(value: &Any<'_>) -> Option<String> {
    let decoded = text(value)?;
    let is_safe = value.tag() != Tag::BmpString || decoded.is_ascii();
    Some(str::from_utf8(value.data).ok().filter(|_| is_safe).map_or(decoded, str::to_owned))
}

fn attribute(attribute: &AttributeTypeAndValue<'_>, text: Option<String>) -> String {
    let (oid, value) = (attribute.attr_type().to_id_string(), attribute.attr_value());
    match (keyword(&oid), text) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escape(&text)),
        (keyword, _) => format!("{}=#{}", keyword.unwrap_or(&oid), hex(value)),
    }
}

fn legacy_attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let oid = attribute.attr_type().to_id_string();
    let (Some(keyword), Ok(value)) = (keyword(&oid), attribute.as_str()) else {
        return format!("{oid}=#{}", hex(attribute.attr_value()));
    };
    let mut text = format!("{keyword}=");
    for (index, character) in value.char_indices() {
        let is_at_edge = index == 0 && matches!(character, '#' | ' ') || &value[index..] == " ";
        if is_at_edge || ",+\"\\<>;".contains(character) {
            text.push('\\');
        }
        text.push(character);
    }
    text
}

fn keyword(oid: &str) -> Option<&'static str> {
    KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword)
}

fn hex(value: &Any<'_>) -> String {
    let der = value.to_der_vec().unwrap_or_default();
    der.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn escape(value: &str) -> String {
    let padding = [' ', '\r'];
    let inner = value.len() - value.trim_start_matches(padding).len()..value.trim_end_matches(padding).len();
    let mut text = String::with_capacity(value.len());
    for (index, character) in value.char_indices() {
        if character == '\0' {
            text.push_str(r"\00");
            continue;
        }
        if !inner.contains(&index) || ",=+<>#;\"\\".contains(character) {
            text.push('\\');
        }
        text.push(character);
    }
    text
}
