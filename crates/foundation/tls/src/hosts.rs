//! Host name verification by the rules of Java's `HostnameChecker`.
//!
//! An IP address must be an IP alternative name. A host name must match a DNS alternative name, or the common name if
//! the certificate has no DNS alternative names. Wildcards work only in the first label and may be partial.

use std::net::IpAddr;

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, ServerName};
use x509_parser::prelude::{GeneralName, GeneralSubtree, X509Certificate};

use crate::{chain, names};

/// Checks that a server's certificate is valid for the host that was connected to.
pub(crate) fn verify(
    certificate: &[u8],
    intermediates: &[CertificateDer<'_>],
    host: &ServerName<'_>,
) -> Result<(), CertificateError> {
    let certificate = chain::parse(certificate)?;
    let alternatives = certificate.subject_alternative_name().map_err(|_| CertificateError::BadEncoding)?;
    let (mut patterns, mut addresses) = (Vec::new(), Vec::new());
    for name in alternatives.iter().flat_map(|it| &it.value.general_names) {
        match name {
            GeneralName::DNSName(pattern) => patterns.push((*pattern).to_owned()),
            GeneralName::IPAddress(bytes) => addresses.extend(address(bytes)),
            // A name that cannot be decoded must not enable the fallback to the common name.
            GeneralName::Invalid(..) => patterns.push(String::new()),
            _ => {}
        }
    }
    if patterns.is_empty() {
        let common_name = certificate.subject().iter_common_name().last();
        patterns.extend(common_name.and_then(|name| names::text(name.attr_value())));
    }
    let is_valid = match host {
        ServerName::DnsName(host) => {
            let host = host.as_ref().trim_end_matches('.').to_ascii_lowercase();
            let mut issuers = intermediates.iter().filter_map(|it| chain::parse(it).ok());
            patterns.iter().any(|pattern| matches(&pattern.to_ascii_lowercase(), &host))
                && issuers.all(|issuer| permits(&issuer, &host))
        }
        ServerName::IpAddress(host) => addresses.contains(&IpAddr::from(*host).to_canonical()),
        _ => false,
    };
    if is_valid {
        return Ok(());
    }
    let patterns = patterns.iter().map(|pattern| format!("DNS:{}", pattern.escape_debug()));
    let presented = patterns.chain(addresses.iter().map(|address| format!("IP:{address}"))).collect();
    Err(CertificateError::NotValidForNameContext { expected: host.to_owned(), presented })
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok().map(|it| it.to_canonical())
}

/// Matches a lower-case host name against a lower-case pattern.
fn matches(pattern: &str, host: &str) -> bool {
    let Some((pattern_label, pattern_domain)) = pattern.split_once('.') else { return pattern == host };
    let Some((label, domain)) = host.split_once('.') else { return false };
    if pattern_domain != domain {
        return false;
    }
    let Some((start, suffix)) = pattern_label.rsplit_once('*') else { return pattern_label == label };
    let mut parts = start.split('*');
    let after_prefix = parts.next().and_then(|prefix| label.strip_prefix(prefix));
    let rest =
        after_prefix.and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)));
    rest.is_some_and(|rest| rest.ends_with(suffix))
}

/// Whether the DNS name constraints of a CA permit a host. Path validation does not apply them to the common name.
fn permits(issuer: &X509Certificate<'_>, host: &str) -> bool {
    let Ok(Some(constraints)) = issuer.name_constraints() else { return true };
    let includes_host = |subtrees: &Option<Vec<GeneralSubtree<'_>>>| {
        let domains = subtrees.iter().flatten().filter_map(|subtree| match subtree.base {
            GeneralName::DNSName(domain) => Some(domain.to_ascii_lowercase()),
            _ => None,
        });
        let is_within = |domain: String| {
            domain.is_empty()
                || host == domain
                || host.ends_with(&format!(".{}", domain.trim_start_matches('.')))
        };
        domains.map(is_within).reduce(|one, other| one || other)
    };
    includes_host(&constraints.value.permitted_subtrees) != Some(false)
        && includes_host(&constraints.value.excluded_subtrees) != Some(true)
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn wildcards_apply_only_within_the_first_label() {
        for (pattern, host, expected) in [
            ("*.kafka-headless", "kafka-0.kafka-headless", true),
            ("kafka-*.svc", "kafka-0.svc", true),
            ("k*-*0.svc", "kafka-10.svc", true),
            ("kafka_1", "kafka_1", true),
            ("kafka-*.svc", "zk-0.svc", false),
            ("a*a.svc", "a.svc", false),
            ("*.example.com", "a.b.example.com", false),
            ("*.example.com", "example.com", false),
            ("*.*.com", "a.example.com", false),
            ("*", "kafka", false),
            ("kafka*", "kafka1", false),
            ("*.", "kafka", false),
        ] {
            assert_eq!(matches(pattern, host), expected, "{pattern} {host}");
        }
    }
}
