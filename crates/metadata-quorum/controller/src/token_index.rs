//! Looks up delegation tokens by HMAC, which is how requests identify them.
//!
//! The HMAC is derived from the token id and cannot be reversed, and the metadata stores only ids. So each
//! HMAC is computed once, when its token appears. The first bytes locate the token, and the full HMAC is then
//! compared in constant time. A timing attack could reveal only that prefix.

use std::collections::BTreeSet;

use auth::delegation::TokenSecret;
use metadata::{Image, MetadataDelta};

/// The first 8 of the 64 bytes of an HMAC.
type HmacPrefix = [u8; 8];

/// Token ids, indexed by HMAC prefix.
#[derive(Clone, Debug, Default)]
pub struct TokenHmacIndex {
    /// `None` if delegation tokens are disabled.
    secret: Option<TokenSecret>,
    ids: BTreeSet<(HmacPrefix, String)>,
}

impl TokenHmacIndex {
    /// Indexes all tokens in `image`.
    pub fn new(secret: Option<&TokenSecret>, image: &Image) -> Self {
        let ids = image.delegation_tokens().map(|token| &token.token_id);
        let ids = ids.filter_map(|id| Some((hmac_prefix(secret?, id), id.clone())));
        Self { secret: secret.cloned(), ids: ids.collect() }
    }

    /// Applies the token changes in a metadata delta.
    pub fn apply_delta(&mut self, image: &Image, changes: &MetadataDelta) {
        let Some(secret) = &self.secret else { return };
        for id in &changes.delegation_tokens {
            let entry = (hmac_prefix(secret, id), id.clone());
            match image.delegation_token(id) {
                Some(_) => self.ids.insert(entry),
                None => self.ids.remove(&entry),
            };
        }
    }

    /// Returns the id of the token with this HMAC.
    pub fn token_id(&self, hmac: &[u8]) -> Option<&str> {
        let (secret, prefix) = (self.secret.as_ref()?, *hmac.first_chunk()?);
        let candidates = self.ids.range((prefix, String::new())..).take_while(|(it, _)| *it == prefix);
        candidates.map(|(_, id)| id.as_str()).find(|id| secret.is_password(hmac, id))
    }
}

fn hmac_prefix(secret: &TokenSecret, id: &str) -> HmacPrefix {
    *secret.password(id).first_chunk().expect("an HMAC-SHA-512 has 64 bytes")
}

#[cfg(test)]
mod tests {
    use auth::delegation::TokenSecret;
    use metadata::MetadataDelta;
    use record_schemas::metadata::{DelegationTokenRecord, RemoveDelegationTokenRecord};

    use super::TokenHmacIndex;
    use crate::testing::cluster;

    #[test]
    fn token_is_found_by_its_hmac_until_it_is_removed() {
        let secret = TokenSecret::new("secret");
        let mut image = cluster("").image;
        let mut tokens = TokenHmacIndex::new(Some(&secret), &image);
        let token = |id: &str| DelegationTokenRecord { token_id: id.to_owned(), ..Default::default() }.into();
        let removal = RemoveDelegationTokenRecord { token_id: "a".to_owned() }.into();
        for (record, expected) in [
            (token("a"), [Some("a"), None]),
            (token("b"), [Some("a"), Some("b")]),
            (token("a"), [Some("a"), Some("b")]),
            (removal, [None, Some("b")]),
        ] {
            let mut changes = MetadataDelta::default();
            image.replay(model::Offset::ZERO, &record, &mut changes).expect("a valid record");
            tokens.apply_delta(&image, &changes);
            for index in [&tokens, &TokenHmacIndex::new(Some(&secret), &image)] {
                assert_eq!(["a", "b"].map(|id| index.token_id(&secret.password(id))), expected);
            }
        }
        assert_eq!(TokenHmacIndex::new(None, &image).token_id(&secret.password("b")), None);
        let mut forged = secret.password("b");
        forged[63] ^= 1;
        assert_eq!(["", "b"].map(|text| tokens.token_id(text.as_bytes())), [None; 2]);
        assert_eq!(tokens.token_id(&forged), None);
    }
}
