//! Translates delegation tokens.

use record_schemas::metadata::DelegationTokenRecord;

use super::Translator;
use crate::names::desanitize;
use crate::znode::token::TokenZnode;

impl Translator<'_> {
    pub(super) fn tokens(&mut self) {
        const TOKENS: &str = "/delegation_token/tokens";
        for (id, _) in self.tree.children(TOKENS) {
            let path = format!("{TOKENS}/{id}");
            let Some(token) = self.read::<TokenZnode>(&path) else { continue };
            match record(&token) {
                Some(record) => self.records.push(record.into()),
                None => self.report_invalid(&path, "a principal in it is not URL-encoded UTF-8"),
            }
        }
    }
}

fn record(token: &TokenZnode) -> Option<DelegationTokenRecord> {
    let owner = desanitize(&token.owner)?;
    let requester = token.token_requester.as_deref().map_or(Some(owner.clone()), desanitize)?;
    Some(DelegationTokenRecord {
        owner,
        requester,
        renewers: token.renewers.iter().map(|renewer| desanitize(renewer)).collect::<Option<_>>()?,
        issue_timestamp: token.issue_timestamp,
        max_timestamp: token.max_timestamp,
        expiration_timestamp: token.expiry_timestamp,
        token_id: token.token_id.clone(),
    })
}
