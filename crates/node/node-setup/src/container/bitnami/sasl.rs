//! Bitnami's user and password variables, which become JAAS entries and initial SCRAM users.
//!
//! | listener | PLAIN users | the node authenticates as |
//! |---|---|---|
//! | controller | `KAFKA_CONTROLLER_USER` | the same |
//! | inter-broker | `KAFKA_CLIENT_USERS`, `KAFKA_INTER_BROKER_USER` | `KAFKA_INTER_BROKER_USER` |
//! | others | `KAFKA_CLIENT_USERS` | |
//!
//! A listener's own `sasl.jaas.config` and a mounted `kafka_jaas.conf` take precedence.

use model::Mechanism;

use crate::container::listeners::Listener;
use crate::container::setup::Setup;
use crate::container::storage::{Bootstrap, User};
use crate::container::variables::Variables;
use crate::container::{invalid, no_listener_uses};
use crate::error::Result;

const ENABLED: &str = "sasl.enabled.mechanisms";
const DEFAULT_MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";
const INTER_BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";
const CLIENT_PASSWORDS: &str = "KAFKA_CLIENT_PASSWORDS";
const INTER_BROKER_PASSWORD: &str = "KAFKA_INTER_BROKER_PASSWORD";
const CONTROLLER_PASSWORD: &str = "KAFKA_CONTROLLER_PASSWORD";

/// The users that the variables define.
pub struct Inputs {
    clients: Vec<User>,
    inter_broker: Option<User>,
    controller: Option<User>,
}

impl Inputs {
    pub fn take(variables: &mut Variables) -> Result<Self> {
        if let Some(mechanisms) = variables.take_or_read("KAFKA_CFG_SASL_ENABLED_MECHANISMS")? {
            variables.insert("KAFKA_CFG_SASL_ENABLED_MECHANISMS", mechanisms.value);
        }
        let mut pair = |user: &str, password: &'static str, default_name: &str| match (
            variables.take_or_read(user)?,
            variables.take_or_read(password)?,
        ) {
            (None, None) => Ok(None),
            (Some(_), None) => {
                Err(invalid(format!("{user} is set without {password}; there is no default password")))
            }
            (name, Some(secret)) => {
                let name = name.map_or_else(|| default_name.to_owned(), |name| name.value);
                Ok(Some(User { name, password: secret.value, source: password }))
            }
        };
        let lists = pair("KAFKA_CLIENT_USERS", CLIENT_PASSWORDS, "user")?;
        Ok(Self {
            clients: lists.as_ref().map(split_users).transpose()?.unwrap_or_default(),
            inter_broker: pair("KAFKA_INTER_BROKER_USER", INTER_BROKER_PASSWORD, "user")?,
            controller: pair("KAFKA_CONTROLLER_USER", CONTROLLER_PASSWORD, "controller_user")?,
        })
    }

    pub fn apply(
        &self,
        setup: &mut Setup,
        listeners: &[Listener],
        has_jaas_file: bool,
        bootstrap: &mut Bootstrap,
    ) -> Result {
        let has_users = !self.clients.is_empty() || self.inter_broker.is_some() || self.controller.is_some();
        if !has_users && !has_jaas_file {
            return Ok(());
        }
        self.check_listeners(setup, listeners)?;
        setup.set_default(ENABLED, DEFAULT_MECHANISMS, "the default of KAFKA_CFG_SASL_ENABLED_MECHANISMS");
        let mut used = Vec::new();
        for listener in listeners.iter().filter(|listener| listener.has_sasl) {
            if listener.is_controller
                && let Some(mechanism) = setup.get(CONTROLLER_MECHANISM).map(str::to_owned)
            {
                setup.set_default(
                    &listener.key(ENABLED),
                    &mechanism,
                    "KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL",
                );
            }
            if !has_jaas_file {
                used.extend(self.set_jaas_entries(setup, listener)?);
            }
        }
        for (user, mechanisms) in self.scram_users(setup, listeners) {
            for mechanism in mechanisms.into_iter().filter(|mechanism| is_scram(*mechanism)) {
                bootstrap.add_user(user, mechanism)?;
                used.push(user.source);
            }
        }
        // A controller only needs the brokers' users for SCRAM.
        let brokers = self.clients.iter().chain(&self.inter_broker).filter(|_| setup.has_role("broker"));
        match brokers.chain(&self.controller).find(|user| !used.contains(&user.source)) {
            Some(user) => Err(invalid(format!(
                "{} has no effect, because a JAAS file or sasl.jaas.config defines the users, or the SASL mechanism \
                 is neither PLAIN nor SCRAM; remove the variable and its user name",
                user.source
            ))),
            None => Ok(()),
        }
    }

    /// Refuses credentials for a listener that does not authenticate.
    fn check_listeners(&self, setup: &Setup, listeners: &[Listener]) -> Result {
        let has_sasl = |matches: fn(&Listener) -> bool| listeners.iter().any(|it| it.has_sasl && matches(it));
        let is_broker = setup.has_role("broker");
        let checks = [
            (self.clients.first().filter(|_| is_broker), has_sasl(|it| !it.is_controller)),
            (self.inter_broker.as_ref().filter(|_| is_broker), has_sasl(|it| it.is_inter_broker)),
            (self.controller.as_ref(), has_sasl(|it| it.is_controller)),
        ];
        match checks.into_iter().find_map(|(user, has_sasl)| user.filter(|_| !has_sasl)) {
            Some(user) => Err(no_listener_uses(user.source, "SASL")),
            None => Ok(()),
        }
    }

    /// Returns the variables that it used.
    fn set_jaas_entries(&self, setup: &mut Setup, listener: &Listener) -> Result<Vec<&'static str>> {
        let (own, variable, own_mechanism) = match listener {
            Listener { is_controller: true, .. } => {
                (self.controller.as_ref(), CONTROLLER_PASSWORD, mechanisms(setup, CONTROLLER_MECHANISM))
            }
            Listener { is_inter_broker: true, .. } => {
                (self.inter_broker.as_ref(), INTER_BROKER_PASSWORD, mechanisms(setup, INTER_BROKER_MECHANISM))
            }
            _ => (None, CLIENT_PASSWORDS, Vec::new()),
        };
        let clients = if listener.is_controller { &[] } else { self.clients.as_slice() };
        let mut used = Vec::new();
        for mechanism in enabled(setup, listener) {
            let key = listener.key(&format!("{}.sasl.jaas.config", mechanism.name().to_lowercase()));
            let is_plain = mechanism == Mechanism::Plain;
            if setup.get(&key).is_some() || !(is_plain || is_scram(mechanism)) {
                continue;
            }
            if own.is_none() && own_mechanism.contains(&mechanism) {
                return Err(invalid(format!(
                    "nodes authenticate on listener {} with {mechanism}; set {variable}, which has no default",
                    listener.name
                )));
            }
            let accepted: Vec<&User> = clients.iter().chain(own).filter(|_| is_plain).collect();
            used.extend(accepted.iter().copied().chain(own).map(|user| user.source));
            setup.set(&key, &jaas_entry(is_plain, own, &accepted)?, variable);
        }
        Ok(used)
    }

    /// Each user with the mechanisms that it authenticates with.
    fn scram_users(&self, setup: &Setup, listeners: &[Listener]) -> Vec<(&User, Vec<Mechanism>)> {
        let mut for_clients = mechanisms(setup, ENABLED);
        let client_listeners = listeners.iter().filter(|it| it.has_sasl && !it.is_controller);
        for_clients.extend(client_listeners.flat_map(|listener| enabled(setup, listener)));
        let clients = self.clients.iter().map(|user| (user, for_clients.clone()));
        let inter_broker = self.inter_broker.iter().map(|it| (it, mechanisms(setup, INTER_BROKER_MECHANISM)));
        let controller = self.controller.iter().map(|user| (user, mechanisms(setup, CONTROLLER_MECHANISM)));
        clients.chain(inter_broker).chain(controller).collect()
    }
}

/// Splits the lists of names and passwords at the same separators as the image. If their lengths differ, which the
/// image refuses, only commas separate the passwords.
fn split_users(lists: &User) -> Result<Vec<User>> {
    const SEPARATORS: [char; 6] = [',', ';', ' ', '\t', '\n', '\r'];
    let split = |list: &str, separators: &[char]| -> Vec<String> {
        list.split(separators).map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
    };
    let (names, mut passwords) = (split(&lists.name, &SEPARATORS), split(&lists.password, &SEPARATORS));
    if names.len() != passwords.len() {
        passwords = split(&lists.password, &[',']);
    }
    if names.len() != passwords.len() {
        return Err(invalid(format!(
            "KAFKA_CLIENT_USERS has {} names, but {CLIENT_PASSWORDS} has {} passwords; a password cannot contain \
             a comma",
            names.len(),
            passwords.len()
        )));
    }
    let user = |(name, password)| User { name, password, source: lists.source };
    Ok(names.into_iter().zip(passwords).map(user).collect())
}

fn jaas_entry(is_plain: bool, own: Option<&User>, accepted: &[&User]) -> Result<String> {
    let quote = |text: &str| {
        let escaped = text.replace('\\', "\\\\").replace('"', "\\\"");
        format!("\"{}\"", escaped.replace('\n', "\\n").replace('\r', "\\r"))
    };
    let module = if is_plain { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
    let mut entry = format!("org.apache.kafka.common.security.{module} required");
    if let Some(user) = own {
        entry += &format!(" username={} password={}", quote(&user.name), quote(&user.password));
    }
    for user in accepted {
        accepted.iter().try_for_each(|other| user.check_same_password(other))?;
        entry += &format!(" {}={}", quote(&format!("user_{}", user.name)), quote(&user.password));
    }
    Ok(entry + ";")
}

fn enabled(setup: &Setup, listener: &Listener) -> Vec<Mechanism> {
    let own = listener.key(ENABLED);
    mechanisms(setup, if setup.get(&own).is_some() { &own } else { ENABLED })
}

fn mechanisms(setup: &Setup, key: &str) -> Vec<Mechanism> {
    setup
        .get(key)
        .unwrap_or_default()
        .split(',')
        .filter_map(|name| Mechanism::from_name(name.trim()))
        .collect()
}

fn is_scram(mechanism: Mechanism) -> bool {
    matches!(mechanism, Mechanism::ScramSha256 | Mechanism::ScramSha512)
}
