//! Writes the Secrets of users, and issues their passwords and certificates.
//!
//! The store tells whether a Secret is current. Before a write, the Secret is read again, and the write applies only to
//! that version, so a stale store cannot replace a credential.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions};
use operator_resources::entity::{Entity, Problem};
use operator_resources::user::{
    ClientListener, Credential, KastleUser, SecretContent, StoredSecret, UserAuthentication, client_listener,
};
use operator_resources::{Kastle, names};
use tokio::sync::OnceCell;

use super::context::{Context, api_call};
use super::item::Item;
use crate::ca::Authority;

/// 128 bits, written in hexadecimal, which needs no quoting in any client's configuration.
const PASSWORD_BYTES: usize = 16;

/// The inputs of the Secrets that one pass writes. Each is read when the first user needs it.
pub(super) struct SecretWriter {
    authority: OnceCell<Result<Authority, Problem>>,
    /// The `ca.crt` of Secrets in the cluster's namespace.
    trusted: BTreeMap<String, OnceCell<Result<Option<String>, Problem>>>,
}

/// The credential in a user's Secret.
pub(super) struct Issued {
    pub credential: Credential,
    /// The credential's version, and the Secret's resource version, which identified it up to release 0.3.
    pub versions: [String; 2],
}

/// The inputs of one user's Secret.
struct Inputs<'a> {
    user: &'a KastleUser,
    listener: ClientListener,
    ca_pem: Option<String>,
    /// The password from `spec.passwordSecret`.
    provided: Option<Credential>,
    /// Present for a user with a certificate.
    authority: Option<&'a Authority>,
}

impl SecretWriter {
    pub fn new(cluster: &Kastle) -> Self {
        let own = names::ca_secret(cluster.metadata.name.as_deref().unwrap_or_default());
        let secrets =
            cluster.spec.listeners.iter().filter_map(|it| it.certificate_secret.clone()).chain([own]);
        Self { authority: OnceCell::new(), trusted: secrets.map(|name| (name, OnceCell::new())).collect() }
    }

    /// Brings the user's Secret up to date. Returns `None` for a user without a credential.
    pub async fn write(
        &self,
        context: &Context,
        cluster: &Kastle,
        item: &mut Item<KastleUser>,
    ) -> Result<Option<Issued>, Problem> {
        let user = item.entity.clone();
        let (namespace, name) = (user.own_namespace(), user.secret_name());
        let api = Api::<Secret>::namespaced(context.client.clone(), namespace);
        let stored = context.store().get::<Secret>(namespace, name);
        if user.spec.authentication == UserAuthentication::None {
            if let Some(stored) = stored.filter(|it| it.belongs_to(&user)) {
                let preconditions =
                    Preconditions { resource_version: Some(stored.version.clone()), uid: None };
                let parameters = DeleteParams::default().preconditions(preconditions);
                api_call("delete the Secret", api.delete_opt(name, &parameters)).await?;
                item.changes.push(format!("deleted the Secret {name}"));
            }
            return Ok(None);
        }
        let inputs = self.inputs(context, cluster, &user).await?;
        if let Some(issued) = stored.and_then(|stored| inputs.current(&stored)) {
            return Ok(Some(issued));
        }
        let stored = api_call("read the Secret", api.get_opt(name)).await?.as_ref().map(StoredSecret::read);
        if let Some(issued) = stored.as_ref().and_then(|stored| inputs.current(stored)) {
            return Ok(Some(issued));
        }
        let kept = stored.as_ref().map(|stored| inputs.kept(stored)).transpose()?.flatten();
        let credential = kept.or(inputs.provided.as_ref()).cloned().map_or_else(|| inputs.issue(), Ok)?;
        let body = inputs.content(&credential).to_json(&user, stored.as_ref());
        let written = if stored.is_some() {
            api_call("update the Secret", api.patch(name, &PatchParams::default(), &Patch::Merge(body)))
                .await?
        } else {
            let secret = serde_json::from_value(body).expect("the content is a Secret");
            api_call("create the Secret", api.create(&PostParams::default(), &secret)).await?
        };
        item.changes.push(match (kept, &credential) {
            (None, Credential::Password(_)) if inputs.provided.is_none() => {
                format!("wrote a new password to the Secret {name}")
            }
            (None, Credential::Certificate { .. }) => format!("wrote a new certificate to the Secret {name}"),
            _ => format!("updated the Secret {name}"),
        });
        Ok(Some(Issued::new(credential, &StoredSecret::read(&written))))
    }

    async fn inputs<'a>(
        &'a self,
        context: &Context,
        cluster: &Kastle,
        user: &'a KastleUser,
    ) -> Result<Inputs<'a>, Problem> {
        let listener = client_listener(cluster, &user.spec)?;
        let ca_pem = match &listener.ca_secret {
            Some(name) => self.trusted(context, cluster, name).await?,
            None => None,
        };
        let mut authority = None;
        if user.spec.authentication == UserAuthentication::Mtls {
            let load = || async {
                let loaded = async { Ok(Authority::load_clients(&context.client, cluster).await) };
                let loaded = api_call("read the clients CA", loaded).await?;
                loaded.map_err(|error| Problem::transient("ClusterUnavailable", error.to_string()))
            };
            authority = Some(self.authority.get_or_init(load).await.as_ref().map_err(Problem::clone)?);
        }
        let mut provided = None;
        if let Some(source) = &user.spec.password_secret {
            let api = Api::<Secret>::namespaced(context.client.clone(), user.own_namespace());
            let secret = api_call("read the Secret with the password", api.get_opt(&source.name)).await?;
            provided = Some(source.read(secret.as_ref())?);
        }
        Ok(Inputs { user, listener, ca_pem, provided, authority })
    }

    async fn trusted(
        &self,
        context: &Context,
        cluster: &Kastle,
        name: &str,
    ) -> Result<Option<String>, Problem> {
        let read = || async {
            let api = Api::<Secret>::namespaced(
                context.client.clone(),
                cluster.metadata.namespace.as_deref().unwrap_or_default(),
            );
            let secret = api_call(&format!("read the cluster's Secret {name}"), api.get(name)).await?;
            let bytes = secret.data.and_then(|mut data| data.remove("ca.crt")).unwrap_or_default().0;
            Ok(Some(String::from_utf8_lossy(&bytes).into_owned()).filter(|text| !text.trim().is_empty()))
        };
        self.trusted[name].get_or_init(read).await.clone()
    }
}

impl Issued {
    fn new(credential: Credential, stored: &StoredSecret) -> Self {
        Self { credential, versions: [stored.credential_version(), stored.version.clone()] }
    }
}

impl Inputs<'_> {
    /// Returns the credential if the Secret needs no change.
    fn current(&self, stored: &StoredSecret) -> Option<Issued> {
        let credential = self.kept(stored).ok()?.or(self.provided.as_ref())?;
        let is_current = stored.is_current(self.user, &self.content(credential));
        is_current.then(|| Issued::new(credential.clone(), stored))
    }

    /// Returns the stored credential, unless it must be replaced.
    fn kept<'s>(&self, stored: &'s StoredSecret) -> Result<Option<&'s Credential>, Problem> {
        Ok(stored.credential_for(self.user)?.filter(|credential| match (credential, self.authority) {
            (Credential::Certificate { certificate_pem, .. }, Some(authority)) => {
                !authority.needs_renewal(certificate_pem, crate::now())
            }
            _ => true,
        }))
    }

    fn issue(&self) -> Result<Credential, Problem> {
        let failed =
            |cause: String| Problem::error("CannotIssue", format!("cannot issue the credential: {cause}"));
        let Some(authority) = self.authority else {
            let mut bytes = [0; PASSWORD_BYTES];
            getrandom::fill(&mut bytes).map_err(|error| failed(error.to_string()))?;
            return Ok(Credential::Password(model::hex(bytes)));
        };
        let pair = authority
            .issue_client(self.user.kafka_name(), crate::now())
            .map_err(|error| failed(error.to_string()))?;
        Ok(Credential::Certificate { certificate_pem: pair.certificate_pem, key_pem: pair.key_pem })
    }

    fn content(&self, credential: &Credential) -> SecretContent {
        SecretContent::new(self.user, credential, &self.listener, self.ca_pem.as_deref())
    }
}
