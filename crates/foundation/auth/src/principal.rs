//! Principals, and their serialization in forwarded requests (KIP-590).
//!
//! ```text
//!   version 0 (2 bytes) | type | name | authenticated by delegation token | tagged fields
//! ```
//!
//! Each string is preceded by its length plus one, as a varint.
//!
//! Earlier releases wrote some certificate subjects differently from Kafka. ACLs and `super.users` that use such a
//! legacy name still match: see [`Principal::is_named`].

use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use records::varint;

/// The type of all principals that Kafka's default builder creates.
const USER: &str = "User";
const ANONYMOUS: &str = "ANONYMOUS";
/// The only version of the format.
const VERSION: i16 = 0;
/// The tagged fields for aliases.
const ALIAS_TAGS: Range<u32> = PRINCIPAL_ALIAS_FIRST..PRINCIPAL_ALIAS_LAST + 1;

model::private_tags! {
    /// The first alias of a forwarded request's principal. Further aliases have the next tags.
    PRINCIPAL_ALIAS_FIRST: u32 = 10_000 in ["DefaultPrincipalData"];
    /// The last possible alias.
    PRINCIPAL_ALIAS_LAST: u32 = 10_007 in ["DefaultPrincipalData"];
}

/// The authenticated identity of a client.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    /// `User`, unless a custom principal builder created it.
    pub kind: String,
    /// The name.
    pub name: String,
    /// Whether the client authenticated with a delegation token.
    pub by_token: bool,
    /// Other names of the same client certificate: from earlier releases, or from other Java versions.
    pub aliases: Vec<String>,
}

/// A forwarded principal that cannot be deserialized.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PrincipalError {
    /// Written by a later release.
    #[error("unsupported principal version {0}; expected {VERSION}")]
    Version(i16),
    /// The bytes are not a serialized principal.
    #[error("malformed principal")]
    Malformed,
}

impl Default for Principal {
    fn default() -> Self {
        Self::user(ANONYMOUS)
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

/// A string that is not of the form `TYPE:NAME`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a string in format principalType:principalName but got {0}")]
pub struct InvalidPrincipal(String);

/// `TYPE:NAME`.
impl FromStr for Principal {
    type Err = InvalidPrincipal;

    fn from_str(text: &str) -> Result<Self, InvalidPrincipal> {
        let (kind, name) = text.split_once(':').ok_or_else(|| InvalidPrincipal(text.to_owned()))?;
        Ok(Self { kind: kind.to_owned(), ..Self::user(name) })
    }
}

impl Principal {
    /// The type of users.
    pub const USER: &'static str = USER;

    /// A user.
    pub fn user(name: &str) -> Self {
        Self { kind: USER.to_owned(), name: name.to_owned(), by_token: false, aliases: Vec::new() }
    }

    /// Whether the client is unauthenticated.
    pub fn is_anonymous(&self) -> bool {
        self.kind == USER && self.name == ANONYMOUS
    }

    /// Whether this is the ACL wildcard, which matches principals of every type.
    pub fn is_wildcard(&self) -> bool {
        self.kind == USER && self.name == "*"
    }

    /// Whether a principal in an ACL, in `super.users` or in a delegation token refers to this one.
    pub fn is_named(&self, written: &Self) -> bool {
        self.kind == written.kind
            && (self.name == written.name
                || self.aliases.contains(&written.name)
                || lacks_only_escapes(written.name.as_bytes(), self.name.as_bytes()))
    }

    /// Serializes the principal for an envelope.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = VERSION.to_be_bytes().to_vec();
        for text in [&self.kind, &self.name] {
            let length = u32::try_from(text.len()).expect("names are short");
            varint::write_u32(length + 1, &mut bytes);
            bytes.extend_from_slice(text.as_bytes());
        }
        bytes.extend([u8::from(self.by_token), self.aliases.len().min(ALIAS_TAGS.len()) as u8]);
        for (tag, name) in ALIAS_TAGS.zip(&self.aliases) {
            varint::write_u32(tag, &mut bytes);
            varint::write_u32(u32::try_from(name.len()).expect("names are short"), &mut bytes);
            bytes.extend_from_slice(name.as_bytes());
        }
        bytes
    }

    /// Deserializes the principal of an envelope. Unknown tagged fields are ignored.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, PrincipalError> {
        let (version, mut rest) = bytes.split_first_chunk().ok_or(PrincipalError::Malformed)?;
        let version = i16::from_be_bytes(*version);
        if version != VERSION {
            return Err(PrincipalError::Version(version));
        }
        let (kind, name) = (text(&mut rest)?, text(&mut rest)?);
        let (by_token, tagged) = rest.split_first().ok_or(PrincipalError::Malformed)?;
        Ok(Self { kind, name, by_token: *by_token != 0, aliases: aliases(tagged).unwrap_or_default() })
    }
}

/// Whether `written` equals `name` except for backslashes before `=` and `#`, which earlier releases omitted.
///
/// This covers principals without a certificate at hand, such as the owner of a delegation token.
fn lacks_only_escapes(mut written: &[u8], mut name: &[u8]) -> bool {
    loop {
        (written, name) = match (written, name) {
            ([], []) => return true,
            ([b'\\', a, written @ ..], [b'\\', b, name @ ..]) if a == b => (written, name),
            ([a @ (b'=' | b'#'), written @ ..], [b'\\', b, name @ ..]) if a == b => (written, name),
            ([a, written @ ..], [b, name @ ..]) if a == b && *a != b'\\' => (written, name),
            _ => return false,
        };
    }
}

fn aliases(mut tagged: &[u8]) -> Option<Vec<String>> {
    let mut aliases = Vec::new();
    for _ in 0..varint::read_u32(&mut tagged).ok()? {
        let (tag, length) = (varint::read_u32(&mut tagged).ok()?, varint::read_u32(&mut tagged).ok()?);
        let (value, rest) = tagged.split_at_checked(length as usize)?;
        if ALIAS_TAGS.contains(&tag) && aliases.len() < ALIAS_TAGS.len() {
            aliases.push(String::from_utf8(value.to_vec()).ok()?);
        }
        tagged = rest;
    }
    Some(aliases)
}

fn text(bytes: &mut &[u8]) -> Result<String, PrincipalError> {
    let malformed = |_| PrincipalError::Malformed;
    let length = varint::read_u32(bytes).map_err(malformed)?;
    let length = length.checked_sub(1).ok_or(PrincipalError::Malformed)?;
    let (text, rest) = bytes.split_at_checked(length as usize).ok_or(PrincipalError::Malformed)?;
    *bytes = rest;
    Ok(std::str::from_utf8(text).map_err(|_| PrincipalError::Malformed)?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::{Principal, PrincipalError};

    #[test]
    fn the_anonymous_principal_is_serialized_as_in_kafka() {
        let bytes = Principal::default().to_bytes();
        assert_eq!(bytes, b"\0\0\x05User\x0aANONYMOUS\0\0");
        assert_eq!(Principal::from_bytes(&bytes), Ok(Principal::default()));
    }

    #[test]
    fn a_legacy_name_matches_and_is_forwarded() {
        let legacy = "2.5.4.3=#14056170705f31";
        let principal =
            Principal { aliases: vec!["other".to_owned(), legacy.to_owned()], ..Principal::user("CN=app_1") };
        let forwarded = Principal::from_bytes(&principal.to_bytes()).expect("a principal");
        assert!(
            forwarded.is_named(&Principal::user(legacy)) && forwarded.is_named(&Principal::user("CN=app_1"))
        );
        assert!(!forwarded.is_named(&Principal { kind: "Group".to_owned(), ..Principal::user(legacy) }));
    }

    #[test]
    fn only_escapes_of_equals_and_number_signs_may_be_omitted() {
        let is_named = |name: &str, written: &str| Principal::user(name).is_named(&Principal::user(written));
        assert!(is_named(r"CN=app\#1,OU=team\=pay\, x", r"CN=app#1,OU=team=pay\, x"));
        assert!(!is_named(r"CN=a\,OU\=b", "CN=a,OU=b"));
        assert!(!is_named(r"CN=a\\\=b", r"CN=a\=b"));
        assert!(!is_named(r"DOMAIN\user", "DOMAINuser"));
        assert!(!is_named("a=b", r"a\=b"));
    }

    #[test]
    fn a_truncated_principal_is_malformed() {
        let principal = Principal { by_token: true, ..Principal::user("Zoë") };
        let bytes = principal.to_bytes();
        assert_eq!(Principal::from_bytes(&bytes), Ok(principal));
        for end in 0..bytes.len() - 1 {
            assert_eq!(Principal::from_bytes(&bytes[..end]), Err(PrincipalError::Malformed), "{end}");
        }
        assert_eq!(Principal::from_bytes(&[0, 1, 0]), Err(PrincipalError::Version(1)));
        assert_eq!(
            Principal::from_bytes(&[0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f]),
            Err(PrincipalError::Malformed)
        );
    }
}
