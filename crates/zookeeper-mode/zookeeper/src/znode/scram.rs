//! SCRAM credentials in a user's config znode: `salt=..,stored_key=..,server_key=..,iterations=..`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// The config key of each mechanism, with its code in the metadata records.
pub(crate) const MECHANISMS: &[(&str, i8)] = &[("SCRAM-SHA-256", 1), ("SCRAM-SHA-512", 2)];

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ZkScramCredential {
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
    pub iterations: i32,
}

impl ZkScramCredential {
    /// Parses exactly these four fields, in any order.
    pub fn read(text: &str) -> Option<Self> {
        let fields: Vec<(&str, &str)> =
            text.split(',').map(|field| field.trim().split_once('=')).collect::<Option<_>>()?;
        let field = |name: &str| fields.iter().find(|(key, _)| *key == name).map(|&(_, value)| value);
        let bytes = |name: &str| STANDARD.decode(field(name)?).ok();
        let credential = Self {
            salt: bytes("salt")?,
            stored_key: bytes("stored_key")?,
            server_key: bytes("server_key")?,
            iterations: field("iterations")?.parse().ok()?,
        };
        (fields.len() == 4).then_some(credential)
    }

    pub fn write(&self) -> String {
        let [salt, stored_key, server_key] =
            [&self.salt, &self.stored_key, &self.server_key].map(|bytes| STANDARD.encode(bytes));
        let iterations = self.iterations;
        format!("salt={salt},stored_key={stored_key},server_key={server_key},iterations={iterations}")
    }
}

#[cfg(test)]
mod tests {
    use super::ZkScramCredential;

    #[test]
    fn a_credential_needs_exactly_its_four_fields_in_any_order() {
        let credential = ZkScramCredential::read("iterations=4096,salt=AQ==,server_key=Aw==,stored_key=Ag==");
        let expected =
            ZkScramCredential { salt: vec![1], stored_key: vec![2], server_key: vec![3], iterations: 4096 };
        assert_eq!(credential.as_ref(), Some(&expected));
        assert_eq!(ZkScramCredential::read(&expected.write()), credential);
        for invalid in [
            "",
            "salt=AQ==,stored_key=Ag==,server_key=Aw==",
            "salt=AQ==,stored_key=Ag==,server_key=Aw==,iterations=many",
            "salt=AQ==,stored_key=Ag==,server_key=Aw==,iterations=4096,more=1",
            "salt=?,stored_key=Ag==,server_key=Aw==,iterations=4096",
        ] {
            assert_eq!(ZkScramCredential::read(invalid), None, "{invalid}");
        }
    }
}
