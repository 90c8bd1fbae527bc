//! Writes the Secrets of a cluster: its CAs, and the keys and certificates of each node.
//!
//! Nodes reload these files, so no renewal restarts a pod. A user's Secret is copied only while it is valid, so a
//! mistake in it never reaches a node.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use operator_resources::names;
use operator_resources::render::{self, TlsSource};

use super::apply::Applier;
use super::status;
use crate::ca::{self, Authority, BUNDLE, CERTIFICATE, KEY, Purpose};
use crate::connector::Credentials;
use crate::error::Error;
use crate::objects::{Objects, SECRET, annotation, typed, untyped};

/// The annotations of a cluster that request a renewal with each new value. A Secret has the value that it satisfies.
const RENEW_CA: &str = "kastle.io/renew-ca";
const RENEW_CERTIFICATES: &str = "kastle.io/renew-certificates";

/// Creates or renews the CAs, and updates the Secrets of `nodes`.
pub(super) async fn apply(
    applier: &mut Applier<'_>,
    cluster: &render::Cluster<'_>,
    nodes: &[render::Node<'_>],
) -> Result<(), Error> {
    let name = applier.cluster_name();
    let authority = authority(applier, Purpose::Cluster).await?;
    let clients = self::authority(applier, Purpose::Clients).await?;
    let public = BTreeMap::from([(BUNDLE.to_owned(), authority.bundle().to_owned())]);
    let mut metadata = render::metadata(applier.kastle, names::ca_secret(name));
    metadata.annotations =
        Some(applier.kastle.spec.certificates.annotations.clone()).filter(|it| !it.is_empty());
    applier.ensure(SECRET, untyped(&secret(metadata, public))).await?;
    monitoring_password(applier).await?;

    // `None` keeps the file that a node has.
    let mut shared: Vec<(render::TlsFile, Option<String>)> = Vec::new();
    for file in render::tls_files(&applier.kastle.spec) {
        let own = match file.source {
            TlsSource::ClusterCa => authority.bundle(),
            TlsSource::ClientsCa { .. } => clients.bundle(),
            TlsSource::Node | TlsSource::Certificate { .. } | TlsSource::Ca { .. } => "",
        };
        let contents =
            provided(applier.objects, &file.source).await.map(|provided| format!("{own}{provided}"));
        let warning =
            |error| applier.warnings.push(format!("{error}; the nodes keep its last valid contents"));
        shared.push((file, contents.map_err(warning).ok()));
    }
    for node in nodes {
        let wanted = node_secret(applier, (cluster, node), nodes, &authority, &shared)?;
        applier.ensure(SECRET, untyped(&wanted)).await?;
    }
    Ok(())
}

/// Issues a certificate for the operator. It is never stored.
pub(super) fn credentials(authority: &Authority) -> Result<Credentials, Error> {
    let pair = authority.issue_client(names::MANAGER, crate::now())?;
    Ok(Credentials {
        ca_pem: authority.bundle().to_owned(),
        certificate_pem: pair.certificate_pem,
        key_pem: pair.key_pem,
    })
}

/// Reads and validates the part of a file that comes from a user's Secret.
pub(super) async fn provided(objects: &Objects, source: &TlsSource) -> Result<String, Error> {
    let (name, has_key) = match source {
        TlsSource::Certificate { secret } => (secret, true),
        TlsSource::Ca { secret } | TlsSource::ClientsCa { extra_secret: Some(secret) } => (secret, false),
        TlsSource::Node | TlsSource::ClusterCa | TlsSource::ClientsCa { extra_secret: None } => {
            return Ok(String::new());
        }
    };
    let unusable = |cause: String| Error::object(SECRET.name, name, cause);
    let found = objects.get(SECRET, name).await?.ok_or_else(|| unusable("it does not exist".to_owned()))?;
    let found: Secret = typed(SECRET, &found)?;
    let key = if has_key { CERTIFICATE } else { BUNDLE };
    let chain = ca::text(&found, key).unwrap_or_default();
    let Some(expiry) = ca::certificates(chain).first().map(|certificate| certificate.not_after) else {
        return Err(unusable(format!("its {key} has no PEM certificate")));
    };
    if !has_key {
        return Ok(format!("{}\n", chain.trim_end()));
    }
    if expiry <= crate::now() {
        return Err(unusable("its certificate has expired; renew it".to_owned()));
    }
    let private_key = ca::text(&found, KEY).unwrap_or_default();
    check_key(chain, private_key)
        .map_err(|cause| unusable(format!("its {KEY} does not fit its {key}: {cause}")))?;
    Ok(format!("{}\n{}\n", private_key.trim_end(), chain.trim_end()))
}

async fn authority(applier: &mut Applier<'_>, purpose: Purpose) -> Result<Authority, Error> {
    let (kastle, cluster, now) = (applier.kastle, applier.cluster_name(), crate::now());
    let (name, policy) = (purpose.secret_name(cluster), &kastle.spec.certificates);
    let stored = applier.inventory.secret(&name);
    let previous = stored.map(|secret| Authority::from_secret(secret, policy)).transpose()?;
    let (is_requested, annotations) = request(&kastle.metadata, stored, RENEW_CA);
    let is_renewed = previous.as_ref().is_some_and(|previous| is_requested || previous.is_due(now));
    let authority = match previous.clone().filter(|_| !is_renewed) {
        Some(previous) => previous.pruned(now),
        None => Authority::create(cluster, purpose, previous.as_ref(), policy, now)?,
    };
    // Like the volumes, a CA outlives the resource, so that clients still trust an adopted cluster.
    let mut metadata =
        stored.map_or_else(|| render::metadata(kastle, &name), |stored| stored.metadata.clone());
    metadata.annotations.get_or_insert_default().extend(annotations);
    metadata.owner_references = applier.volume_owners();
    render::update_retained(&mut metadata, &policy.annotations);
    if previous.as_ref() != Some(&authority) || stored.is_none_or(|stored| stored.metadata != metadata) {
        let updated = Secret { metadata, data: Some(authority.to_data()), ..Secret::default() };
        applier.objects.store(SECRET, &untyped(&updated)).await?;
    }
    if is_renewed {
        let message =
            format!("renewed the CA in the Secret {name}; the previous one stays trusted until it expires");
        status::event(applier.objects, &kastle.metadata, false, "CaRenewed", &message).await;
    }
    Ok(authority)
}

fn node_secret(
    applier: &Applier<'_>,
    (cluster, node): (&render::Cluster<'_>, &render::Node<'_>),
    all: &[render::Node<'_>],
    authority: &Authority,
    shared: &[(render::TlsFile, Option<String>)],
) -> Result<Secret, Error> {
    let (cluster_name, now) = (applier.cluster_name(), crate::now());
    let stored_of = |id| applier.inventory.secret(&names::tls_secret(cluster_name, id));
    let stored = stored_of(node.id);
    let (is_requested, annotations) = request(&applier.kastle.metadata, stored, RENEW_CERTIFICATES);
    let mut files = BTreeMap::new();
    // An outdated pod reads the files of removed listeners again if its container restarts.
    let pod = applier.inventory.pods.get(&node.id);
    if let Some(stored) = stored.filter(|_| pod.is_some_and(|pod| !render::is_up_to_date(cluster, node, pod)))
    {
        let keys = stored.data.iter().flat_map(BTreeMap::keys);
        files.extend(keys.filter_map(|key| Some((key.clone(), ca::text(stored, key)?.to_owned()))));
    }
    for (file, contents) in shared {
        let kept = |secret: Option<&Secret>| Some(ca::text(secret?, &file.name)?.to_owned());
        let contents = if file.source == TlsSource::Node {
            let names = render::certificate_names(cluster, node);
            let has_names = |pem: &String| {
                let certificate = ca::certificates(pem).into_iter().next();
                certificate
                    .is_some_and(|it| names.iter().all(|name| it.names.contains(&ca::canonical_name(name))))
            };
            match kept(stored)
                .filter(|pem| !is_requested && has_names(pem) && !authority.needs_renewal(pem, now))
            {
                Some(pem) => Some(pem),
                None => {
                    tracing::info!(node = node.id.get(), "issuing a certificate");
                    let pair = authority.issue(&names::node(cluster_name, node.id), &names, now)?;
                    Some(pair.key_pem + &pair.certificate_pem)
                }
            }
        } else {
            contents
                .clone()
                .or_else(|| kept(stored))
                .or_else(|| all.iter().find_map(|it| kept(stored_of(it.id))))
        };
        files.extend(contents.map(|contents| (file.name.clone(), contents)));
    }
    let name = names::tls_secret(cluster_name, node.id);
    let mut metadata = render::node_metadata(applier.kastle, name, node.id, node.pool);
    metadata.annotations.get_or_insert_default().extend(annotations);
    Ok(secret(metadata, files))
}

/// Creates the password for the metrics once.
async fn monitoring_password(applier: &mut Applier<'_>) -> Result<(), Error> {
    let name = names::monitoring_secret(applier.cluster_name());
    if !applier.kastle.spec.monitoring.authentication || applier.inventory.secret(&name).is_some() {
        return Ok(());
    }
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("the system provides random bytes");
    let data = [("username", names::MONITORING_USER.to_owned()), ("password", model::hex(bytes))];
    let data = data.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    applier.ensure(SECRET, untyped(&secret(render::metadata(applier.kastle, name), data))).await.map(drop)
}

/// Returns whether the cluster has a request that the Secret does not satisfy, and the Secret's next annotation.
fn request(cluster: &ObjectMeta, secret: Option<&Secret>, key: &str) -> (bool, Option<(String, String)>) {
    let (requested, satisfied) =
        (annotation(cluster, key), secret.and_then(|it| annotation(&it.metadata, key)));
    let next = requested.or(satisfied).map(|value| (key.to_owned(), value.to_owned()));
    (requested.is_some() && requested != satisfied, next)
}

fn secret(metadata: ObjectMeta, files: BTreeMap<String, String>) -> Secret {
    let data = files.into_iter().map(|(name, contents)| (name, ByteString(contents.into_bytes())));
    Secret { metadata, data: Some(data.collect()), ..Secret::default() }
}

/// Loads a key and its chain with the code that the nodes use.
fn check_key(chain: &str, key: &str) -> Result<(), String> {
    let values = [
        ("security.protocol", "SSL"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.certificate.chain", chain),
        ("ssl.keystore.key", key),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", chain),
    ];
    let values = values.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let security = config::client_security(&config::Properties::from_overrides("the Secret", &values))?;
    tls::secure_network(Arc::new(net::TcpNetwork), &security).map(drop).map_err(|error| error.to_string())
}
