//! Mutation tests of key stores, keys and certificates.
//!
//! The encrypted samples derive their keys in one iteration, so that thousands of mutants can be decrypted.

use hmac::{KeyInit, Mac, SimpleHmac};
use needs::mutation::{CountingAllocator, check, with_bounded_memory};
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use sha1::{Digest, Sha1};

use super::{key_store, sample};
use crate::der::{EXPLICIT, INTEGER, Reader, SEQUENCE, SET};
use crate::identity::Identity;
use crate::stores::pbe::{self, DecryptError};
use crate::stores::pkcs12::{open_safe, split_file};
use crate::stores::{classify, parse};
use crate::{algorithms, chain, names, signatures};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

const PASSWORD: &str = "changeit";

#[test]
fn mutated_jks_and_jceks_stores_are_read_or_rejected() {
    for file in ["java.jks", "trust.jks", "java.jceks"] {
        let (mut bytes, load) = (read(file), loader());
        if file == "java.jceks" {
            // Java uses at least 10,000 iterations for each of the two keys. One yields the wrong key, but quickly.
            bytes = (0..2).fold(bytes, |it, _| replace(&it, &[INTEGER, 2, 0x27, 0x10], &[INTEGER, 2, 0, 1]));
        }
        check(file, &bytes[..bytes.len() - 20], 1_000, move |body| {
            let checksum = Sha1::digest([&pbe::utf16(PASSWORD), &b"Mighty Aphrodite"[..], body].concat());
            load(&[body, &checksum[..]].concat())
        });
    }
}

#[test]
fn mutated_pkcs12_and_pem_files_are_read_or_rejected() {
    for file in ["unencrypted.p12", "sec1.pem"] {
        check(file, &read(file), 1_000, loader());
    }
    for file in ["one-iteration.p12", "one-iteration-legacy.p12"] {
        let (safes, load) = (split_file(&read(file)).expect("PKCS#12").0, loader());
        // These mutants test the MAC's own fields, and nearly all have an invalid MAC.
        check(file, &read(file), 500, |bytes| {
            parse(bytes, Some(PASSWORD)).is_ok() || split_file(bytes).is_some()
        });
        check(&format!("the safes of {file}"), &safes, 500, move |safes| load(&with_mac(safes)));
    }
    check("nss-ber.p12", &read("nss-ber.p12"), 2_000, |bytes| split_file(bytes).is_some());
}

#[test]
fn mutated_pkcs12_bags_are_read_or_rejected() {
    // The second safe of NSS takes 600,000 iterations to decrypt.
    for (file, count) in [("java.p12", 2), ("trust.p12", 1), ("openssl.p12", 2), ("nss-ber.p12", 1)] {
        let safes = split_file(&read(file)).expect("PKCS#12").0;
        let mut safes = Reader(&safes).sequence().expect("safes");
        for number in 0..count {
            let bags = open_safe(&mut safes, PASSWORD).expect("a safe").expect("its password");
            check(&format!("safe {number} of {file}"), &bags, 500, |bags| {
                parse(&with_mac(&element(SEQUENCE, &[&data(bags)])), Some(PASSWORD)).is_ok()
            });
        }
    }
}

#[test]
fn mutated_der_is_read_or_rejected() {
    let certificates = parse(&read("plain.pem"), None).expect("PEM").trusted;
    check("a certificate", &certificates[0], 2_000, |bytes| {
        read_as_every_type(Reader(bytes));
        drop((names::subject(bytes), names::legacy_subject(bytes), names::subject_alt_names(bytes)));
        drop(
            chain::parse(bytes).map(|it| (algorithms::key_problem(&it), algorithms::signature_problem(&it))),
        );
        signatures::signed_parts(bytes).is_some()
    });
    let encrypted = read("scrypt.der");
    check("scrypt.der", &encrypted, 5_000, |bytes| pbe::decrypt_key(bytes, PASSWORD).is_ok());
    check("a key", &pbe::decrypt_key(&encrypted, PASSWORD).expect("a key"), 2_000, move |bytes| {
        classify(bytes.to_vec()).is_some_and(|key| Identity::new(key, &certificates).is_ok())
    });
}

#[test]
fn extreme_costs_and_nesting_are_rejected() {
    // The first count is the key's, the second a safe's, and the third the MAC's.
    let raise = |bytes: Vec<u8>| replace(&bytes, &[INTEGER, 3, 0x09, 0x27, 0xc0], &[INTEGER, 3, 0x7f, 0, 0]);
    let expensive = raise(raise(raise(read("nss-ber.p12"))));
    for password in [None, Some(PASSWORD)] {
        let error = parse(&expensive, password).err().expect("an error");
        assert!(error.contains("iterations"), "{error}");
    }
    let free = replace(&read("scrypt.der"), &[INTEGER, 1, 2], &[INTEGER, 1, 0]);
    assert!(matches!(pbe::decrypt_key(&free, PASSWORD), Err(DecryptError::Malformed)));
    assert!(parse(&[[SEQUENCE, 0x80].repeat(100_000), vec![0; 200_000]].concat(), None).is_err());
    let object = [0xac, 0xed, 0, 5, 0x73];
    let arrays = replace(&read("java.jceks"), &object, &[object.to_vec(), vec![0x75; 100_000]].concat());
    assert!(parse(&arrays, None).is_err());
}

#[test]
fn memory_is_linear_in_the_number_of_keys() {
    let safes = split_file(&read("unencrypted.p12")).expect("PKCS#12").0;
    let safes = Reader(&safes).read(SEQUENCE).expect("safes").repeat(600);
    for bytes in [read("plain.pem").repeat(600), with_mac(&element(SEQUENCE, &[&safes]))] {
        assert_eq!(with_bounded_memory(&bytes, |bytes| parse(bytes, None)).expect("a store").keys.len(), 600);
    }
}

fn read(file: &str) -> Vec<u8> {
    std::fs::read(sample(file)).expect("a sample")
}

/// Replaces the first occurrence of `old`.
fn replace(bytes: &[u8], old: &[u8], new: &[u8]) -> Vec<u8> {
    let at = bytes.windows(old.len()).position(|window| window == old).expect("an occurrence");
    [&bytes[..at], new, &bytes[at + old.len()..]].concat()
}

/// Returns a function that tries to use the keys of a store, and returns whether the store could be parsed.
fn loader() -> impl Fn(&[u8]) -> bool + Send {
    let store = key_store("java.jks", PASSWORD, "keypass").keystore.expect("a store");
    move |bytes| {
        let Ok(contents) = parse(bytes, Some(PASSWORD)) else { return false };
        contents.keys.iter().for_each(|entry| drop(entry.identity(&store)));
        true
    }
}

fn read_as_every_type(mut reader: Reader<'_>) {
    while let Some(&tag) = reader.0.first() {
        drop(({ reader }.oid(), { reader }.number(), { reader }.bits(), { reader }.octets()));
        let Some(content) = reader.enter(tag) else { return };
        if matches!(tag, SEQUENCE | SET | EXPLICIT..) {
            read_as_every_type(content);
        }
    }
}

/// Encodes a PKCS#12 file with a valid MAC.
fn with_mac(safes: &[u8]) -> Vec<u8> {
    let password = pbe::utf16(&format!("{PASSWORD}\0"));
    let key = derive_key::<Sha1>(&password, b"salt", Pkcs12KeyType::Mac, 1, 20).expect("a key");
    let mac = SimpleHmac::<Sha1>::new_from_slice(&key).expect("a key").chain_update(safes).finalize();
    let sha1 = element(SEQUENCE, &[b"\x06\x05\x2b\x0e\x03\x02\x1a"]);
    let digest = element(SEQUENCE, &[&sha1, &octets(&mac.into_bytes())]);
    element(SEQUENCE, &[&[INTEGER, 1, 3], &data(safes), &element(SEQUENCE, &[&digest, &octets(b"salt")])])
}

/// Encodes an unencrypted `ContentInfo`.
fn data(content: &[u8]) -> Vec<u8> {
    element(
        SEQUENCE,
        &[b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01", &element(EXPLICIT, &[&octets(content)])],
    )
}

fn octets(content: &[u8]) -> Vec<u8> {
    element(0x04, &[content])
}

fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    [&[tag, 0x84][..], &(content.len() as u32).to_be_bytes(), &content].concat()
}
