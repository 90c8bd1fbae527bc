//! A reader for the ASN.1 structures in key stores, keys and signatures.
//!
//! It accepts BER as well as DER, because Windows, NSS and Bouncy Castle write PKCS#12 with indefinite lengths.
//! Failures carry no detail, so no part of the input can reach an error message.

use x509_parser::der_parser::asn1_rs::{Any, FromBer, Oid};

pub(crate) const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const OID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
/// The tag `[0]` of a constructed element; add `n` for `[n]`.
pub(crate) const EXPLICIT: u8 = 0xa0;
/// The bit of a tag that marks an element made of other elements.
const CONSTRUCTED: u8 = 0x20;

/// A cursor over consecutive elements. A failed read consumes nothing.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads an element with the given tag and returns its content.
    pub(crate) fn read(&mut self, tag: u8) -> Option<&'a [u8]> {
        let (rest, element) = Any::from_ber(self.0).ok().filter(|_| self.0[0] == tag)?;
        self.0 = rest;
        Some(element.data)
    }

    /// Reads an element with the given tag and returns it with its header.
    pub(crate) fn read_whole(&mut self, tag: u8) -> Option<&'a [u8]> {
        let start = self.0;
        self.read(tag)?;
        Some(&start[..start.len() - self.0.len()])
    }

    /// Reads a constructed element and returns a cursor over its content.
    pub(crate) fn enter(&mut self, tag: u8) -> Option<Self> {
        self.read(tag).map(Reader)
    }

    pub(crate) fn sequence(&mut self) -> Option<Self> {
        self.enter(SEQUENCE)
    }

    /// Reads an object identifier in dotted form.
    pub(crate) fn oid(&mut self) -> Option<String> {
        self.read(OID).filter(|it| !it.is_empty()).map(|it| Oid::new(it.into()).to_id_string())
    }

    /// Reads an `AlgorithmIdentifier`: its OID and a cursor over its parameters.
    pub(crate) fn algorithm(&mut self) -> Option<(String, Self)> {
        let mut algorithm = self.sequence()?;
        Some((algorithm.oid()?, algorithm))
    }

    /// Reads a small non-negative integer.
    pub(crate) fn number(&mut self) -> Option<u32> {
        let add = |number: u32, digit: &u8| number.checked_mul(256)?.checked_add(u32::from(*digit));
        self.read(INTEGER)?.iter().try_fold(0, add)
    }

    /// Reads a bit string of whole bytes.
    pub(crate) fn bits(&mut self) -> Option<&'a [u8]> {
        self.read(BIT_STRING)?.strip_prefix(&[0])
    }

    pub(crate) fn octets(&mut self) -> Option<Vec<u8>> {
        self.tagged_octets(OCTET_STRING)
    }

    /// Reads an octet string with the given tag. BER may split it into chunks.
    pub(crate) fn tagged_octets(&mut self, tag: u8) -> Option<Vec<u8>> {
        if let Some(octets) = self.read(tag) {
            return Some(octets.to_vec());
        }
        let mut chunks = self.enter(tag | CONSTRUCTED)?;
        let mut octets = Vec::new();
        while !chunks.is_empty() {
            octets.extend(chunks.read(OCTET_STRING)?);
        }
        Some(octets)
    }
}
