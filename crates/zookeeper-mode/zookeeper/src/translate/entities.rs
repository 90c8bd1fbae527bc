//! Translates SCRAM credentials, and the quotas of users, client IDs, user and client ID pairs, and IP
//! addresses.

use record_schemas::Float64;
use record_schemas::metadata::{ClientQuotaRecord, EntityData, UserScramCredentialRecord};

use super::Translator;
use crate::names;
use crate::znode::config::ConfigZnode;
use crate::znode::scram::{MECHANISMS, ZkScramCredential};

impl Translator<'_> {
    pub(super) fn entities(&mut self) {
        self.entities_of("/config/users", "user");
        self.entities_of("/config/clients", "client-id");
        for (user, _) in self.tree.children("/config/users") {
            let clients = format!("/config/users/{user}/clients");
            for (client, _) in self.tree.children(&clients) {
                self.entity(&format!("{clients}/{client}"), &[("user", user), ("client-id", client)]);
            }
        }
        self.entities_of("/config/ips", "ip");
    }

    fn entities_of(&mut self, root: &str, entity_type: &str) {
        for (name, _) in self.tree.children(root) {
            self.entity(&format!("{root}/{name}"), &[(entity_type, name)]);
        }
    }

    fn entity(&mut self, path: &str, parts: &[(&str, &str)]) {
        let Some(ConfigZnode { mut config }) = self.read(path) else { return };
        let part = |&(kind, name): &(&str, &str)| {
            let entity_name = names::entity(name)?;
            Some(EntityData { entity_type: kind.to_owned(), entity_name })
        };
        let Some(entity) = parts.iter().map(part).collect::<Option<Vec<_>>>() else {
            return self.report_invalid(path, "its name is not URL-encoded UTF-8");
        };
        if let [EntityData { entity_type, entity_name: Some(user) }] = entity.as_slice()
            && entity_type == "user"
        {
            for &(key, mechanism) in MECHANISMS {
                if let Some(text) = config.remove(key) {
                    self.credential(path, user, key, mechanism, &text);
                }
            }
        }
        for (key, value) in config {
            match value.trim().parse::<f64>() {
                Ok(number) => {
                    let entity = entity.clone();
                    let value = Float64::new(number);
                    self.records.push(ClientQuotaRecord { entity, key, value, remove: false }.into());
                }
                Err(_) => self.report_invalid(path, format!("{key} is '{value}', which is not a number")),
            }
        }
    }

    fn credential(&mut self, path: &str, user: &str, key: &str, mechanism: i8, text: &str) {
        let Some(ZkScramCredential { salt, stored_key, server_key, iterations }) =
            ZkScramCredential::read(text)
        else {
            return self.report_invalid(path, format!("{key} is not a SCRAM credential"));
        };
        let name = user.to_owned();
        self.records.push(
            UserScramCredentialRecord { name, mechanism, salt, stored_key, server_key, iterations }.into(),
        );
    }
}
