//! Tests of renewal, with real TLS verifiers on both sides of it.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Secret;
use operator_resources::Certificates;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;

use super::{Authority, DAY, Duration, KeyPair, Purpose, certificates};

const START: i64 = 1_800_000_000;

fn create(previous: Option<&Authority>, day: i64) -> Authority {
    let policy = Certificates::default();
    let created = Authority::create("main", Purpose::Cluster, previous, &policy, START + day * DAY).unwrap();
    let stored = Secret { data: Some(created.to_data()), ..Secret::default() };
    let loaded = Authority::from_secret(&stored, &policy).unwrap();
    assert!(loaded == created && loaded.clone().pruned(START + day * DAY) == loaded);
    loaded
}

fn issue(authority: &Authority, day: i64) -> KeyPair {
    authority.issue_client("alice", START + day * DAY).unwrap()
}

fn trusts(authority: &Authority, pair: &KeyPair, day: i64) -> bool {
    let parse =
        |pem: &str| CertificateDer::pem_slice_iter(pem.as_bytes()).map(Result::unwrap).collect::<Vec<_>>();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(parse(authority.bundle()));
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
    let chain = parse(&pair.certificate_pem);
    let now = UnixTime::since_unix_epoch(Duration::from_secs((START + day * DAY).cast_unsigned()));
    verifier.verify_client_cert(&chain[0], &chain[1..], now).is_ok()
}

#[test]
fn old_and_new_bundles_accept_old_and_new_certificates() {
    let mut generations = vec![create(None, 0)];
    for day in 1..=3 {
        generations.push(create(generations.last(), day));
    }
    for (signer, verifier) in
        generations.iter().flat_map(|one| generations.iter().map(move |other| (one, other)))
    {
        assert!(trusts(verifier, &issue(signer, 3), 3));
    }
    assert!(!trusts(&create(None, 0), &issue(&generations[3], 3), 3), "an unrelated CA");
    let fifth = create(generations.last(), 4);
    assert!(!trusts(&fifth, &issue(&generations[0], 4), 4), "only three predecessors stay trusted");
}

#[test]
fn a_certificate_is_renewed_when_it_is_due_or_its_ca_was_renewed() {
    let authority = create(None, 0);
    let pem = issue(&authority, 0).certificate_pem;
    assert!(!authority.needs_renewal(&pem, START + 334 * DAY));
    assert!(authority.needs_renewal(&pem, START + 335 * DAY));
    assert!(create(Some(&authority), 1).needs_renewal(&pem, START + DAY));
    assert!(authority.needs_renewal("not a certificate", START));
    let shorter = Authority {
        policy: Certificates { validity_days: 7, renew_before_days: 1, ..Certificates::default() },
        ..authority
    };
    assert!(shorter.needs_renewal(&pem, START));
}

#[test]
fn a_new_certificate_is_never_due_at_once() {
    for (validity_days, renew_before_days, day) in
        [(2, 1, 0), (30, 365, 0), (3650, 3649, 2900), (365, 30, 3649)]
    {
        let authority = Authority {
            policy: Certificates { validity_days, renew_before_days, ..Certificates::default() },
            ..create(None, 0)
        };
        assert!(!authority.needs_renewal(&issue(&authority, day).certificate_pem, START + day * DAY + 60));
    }
}

#[test]
fn an_expired_ca_is_replaced_and_dropped() {
    let old = create(None, 0);
    assert!(!old.is_due(START + 2900 * DAY) && old.is_due(START + 2920 * DAY));
    let renewed = create(Some(&old), 2920);
    assert_eq!(certificates(renewed.bundle()).len(), 2);
    for authority in [renewed.pruned(START + 3651 * DAY), create(Some(&old), 3651)] {
        let pair = issue(&authority, 3651);
        assert_eq!(
            (certificates(authority.bundle()).len(), certificates(&pair.certificate_pem).len()),
            (1, 1)
        );
        assert!(trusts(&authority, &pair, 3651));
    }
}

#[test]
fn the_names_of_a_node_are_read_back_from_a_file_with_its_key() {
    let names = ["main-0.ns.svc", "10.0.0.1", "fd00:0::1"].map(str::to_owned);
    let pair = create(None, 0).issue("main-0", &names, START).unwrap();
    let file = (pair.key_pem + &pair.certificate_pem).replace('\n', "\r\n");
    assert_eq!(certificates(&file)[0].names, names.iter().map(|name| super::canonical_name(name)).collect());
}
