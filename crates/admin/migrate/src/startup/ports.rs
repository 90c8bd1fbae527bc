//! Binds the addresses that the nodes on this machine will listen on, and holds them until all nodes are checked.

use std::io::ErrorKind;

use config::NodeConfig;
use net::{Listener, Network, TcpNetwork};
use node_setup::resources::{ListenError, bind_error};

use super::{KafkaState, refusal};
use crate::{Finding, KafkaNode};

/// The file that Kastle keeps in the log directories that it has used.
const KASTLE_MARKER: &str = ".kastle_running";

pub(super) struct PortCheck {
    state: KafkaState,
    bound: Vec<Box<dyn Listener>>,
}

impl PortCheck {
    pub(super) fn new(state: KafkaState) -> Self {
        Self { state, bound: Vec::new() }
    }

    /// Reports the addresses of `config` that cannot be bound, except those that the node itself may hold now.
    pub(super) async fn check(&mut self, old: &KafkaNode, config: &NodeConfig) -> Vec<Finding> {
        let (id, may_run) = (config.node_id, self.state == KafkaState::MayRun);
        if may_run && old.all_dirs().iter().any(|dir| dir.join(KASTLE_MARKER).exists()) {
            return Vec::new();
        }
        let mut findings = Vec::new();
        for listener in &config.listeners {
            let is_new = old.is_zookeeper_mode() && config.controller_listener_names.contains(&listener.name);
            match TcpNetwork.bind(&listener.address()).await {
                Ok(bound) => self.bound.push(bound),
                Err(error) if error.kind() == ErrorKind::AddrInUse && may_run && !is_new => {}
                // A service can have a privilege that this command lacks.
                Err(error) if error.kind() == ErrorKind::PermissionDenied => findings.push(Finding::warning(
                    format!("node {id}"),
                    format!("this user may not listen on {}", listener.address()),
                    "give Kastle the privilege that Kafka has, such as CAP_NET_BIND_SERVICE",
                )),
                Err(error) => {
                    let error = bind_error(&TcpNetwork, listener, listener.address(), error).await;
                    findings.push(refusal(id, error, ""));
                }
            }
        }
        // A node takes another port if the default one is in use.
        for http in config.http.iter().chain(&config.schema_registry.listener).filter(|http| http.is_explicit)
        {
            match TcpNetwork.bind(&http.address).await {
                Ok(bound) => self.bound.push(bound),
                Err(cause) => findings.push(refusal(
                    id,
                    ListenError::Address { key: http.key, address: http.address.clone(), cause },
                    "",
                )),
            }
        }
        findings
    }
}
