//! `kastle container health`: checks that the local node responds and, where possible, that it knows a controller.
//!
//! The check connects to the node's own port, so it does not verify the host name in the certificate.

use client::{ClusterClient, Destination};
use config::{ClientSecurity, Listener, NodeConfig, TlsConfig};
use tools::connection::run_with_existing_client;
use tools::failure::{CommandResult, Failure, print_line};

pub fn run(config: &NodeConfig) -> CommandResult {
    let Some(listener) = choose_listener(config) else {
        return Err(Failure::rejected("cannot check the node: it has no listener; set KAFKA_LISTENERS"));
    };
    let server_tls = config.security.listeners.get(&listener.name).and_then(|it| it.tls.clone());
    let is_inter_broker = config.roles.is_broker() && listener.name == config.inter_broker_listener;
    let login = config.security.to_brokers.login.clone().filter(|_| is_inter_broker);
    let check_with = |tls: Option<TlsConfig>| {
        let tls = tls.map(|tls| TlsConfig { checks_host: false, ..tls });
        check(config, listener, &ClientSecurity { tls, login: login.clone() })
    };
    check_with(server_tls.clone()).or_else(|failure| match server_tls {
        // The truststore may be missing, or contain only the clients' CA. Trust the node's own certificate then.
        Some(tls) => {
            check_with(Some(TlsConfig { truststore: tls.keystore.clone(), ..tls })).map_err(|_| failure)
        }
        None => Err(failure),
    })
}

/// Prefers a listener that needs no credentials, then the one that the node has credentials for.
fn choose_listener(config: &NodeConfig) -> Option<&Listener> {
    let rank = |listener: &&Listener| {
        let is_secured = listener.protocol.has_tls() || listener.protocol.has_sasl();
        (is_secured, listener.name != config.inter_broker_listener)
    };
    config.broker_listeners().min_by_key(rank).or_else(|| config.controller_listeners().next())
}

fn check(config: &NodeConfig, listener: &Listener, security: &ClientSecurity) -> CommandResult {
    let host = match listener.host.as_str() {
        "" | "0.0.0.0" | "::" => "localhost",
        host => host,
    };
    let reads_metadata =
        config.roles.is_broker() && (security.login.is_some() || !listener.protocol.has_sasl());
    let cluster = ClusterClient::new(&format!("{host}:{}", listener.port), security)?;
    run_with_existing_client(cluster, async move |mut cluster| {
        if !reads_metadata {
            // Controllers do not serve Metadata, and SASL listeners serve only ApiVersions before authentication.
            cluster.send(Destination::Any, wire::messages::ApiVersionsRequest::default()).await?;
        } else if cluster.metadata(Some(&[]), false).await?.controller_id.0 < 0 {
            return Err(Failure::rejected(
                "not ready: no controller is known; is a majority of the controllers running?",
            ));
        }
        print_line("serving")
    })
}
