//! Broker registrations, the controller and producer ID blocks.

use std::collections::BTreeMap;

use metadata::Endpoint;
use model::{NodeId, Timestamp};
use serde::{Deserialize, Serialize};

use super::{InvalidZnode, json_znode};

/// The names of the security protocols, in the order of their IDs.
const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
/// Identifies a fence as Kastle's.
const FENCE_OWNER: &str = "kastle";
/// The number of IDs in a block, as in Kafka.
const PRODUCER_ID_BLOCK_SIZE: i64 = 1000;

/// `/brokers/ids/N`, in version 5.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Registration {
    version: i32,
    /// The first plaintext endpoint, which old tools read.
    host: Option<String>,
    port: i32,
    jmx_port: i32,
    timestamp: String,
    /// Each is `LISTENER://HOST:PORT`.
    endpoints: Vec<String>,
    listener_security_protocol_map: BTreeMap<String, String>,
    /// Kafka's feature ranges, of which ZooKeeper mode finalizes none.
    #[serde(skip_deserializing)]
    features: BTreeMap<String, i16>,
    /// `broker.rack`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// Present if the broker is a Kastle node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kastle: Option<KastleProcess>,
}

/// The parts of a registration with the quorum that ZooKeeper mode lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KastleProcess {
    /// The incarnation ID.
    pub incarnation: String,
    /// The IDs of the log directories.
    pub directories: Vec<String>,
    /// The lowest and highest supported level of each feature.
    pub features: BTreeMap<String, (i16, i16)>,
    /// The version of `/kastle/plan` when the process started, or -1 if its file has other voters. Missing in Kastle 0.3.
    pub plan_version: Option<i32>,
}

/// `/controller`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControllerZnode {
    #[serde(default)]
    version: i32,
    brokerid: i32,
    #[serde(default)]
    timestamp: String,
    #[serde(rename = "kraftControllerEpoch", default)]
    kraft_epoch: Option<i32>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    kastle: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    by: Option<String>,
    /// The epoch of an interim controller. `/controller_epoch` cannot be read atomically with this znode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<i32>,
}

/// The holder of `/controller`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControllerKind {
    /// A Kafka broker.
    Kafka(i32),
    /// A Kastle node.
    Interim(i32),
    /// A persistent znode that prevents elections: Kastle's, or that of Kafka's own migration (KIP-866).
    Fence,
}

/// `/latest_producer_id_block`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerIdBlock {
    version: i32,
    broker: i32,
    block_start: String,
    /// The last ID in the block, inclusive.
    block_end: String,
}

json_znode!(Registration, ControllerZnode, ProducerIdBlock);

impl Registration {
    /// Builds the registration of a Kastle node.
    pub fn new(listeners: &[Endpoint], rack: Option<String>, kastle: KastleProcess, now: Timestamp) -> Self {
        let address = |it: &Endpoint| match it.host.contains(':') {
            true => format!("{}://[{}]:{}", it.name, it.host, it.port),
            false => format!("{}://{}:{}", it.name, it.host, it.port),
        };
        let protocol = |it: &Endpoint| (it.name.clone(), PROTOCOLS[it.security_protocol as usize].to_owned());
        let plaintext = listeners.iter().find(|it| it.security_protocol == 0);
        Self {
            version: 5,
            host: plaintext.map(|it| it.host.clone()),
            port: plaintext.map_or(-1, |it| i32::from(it.port)),
            jmx_port: -1,
            timestamp: now.get().to_string(),
            endpoints: listeners.iter().map(address).collect(),
            listener_security_protocol_map: listeners.iter().map(protocol).collect(),
            features: BTreeMap::new(),
            rack,
            kastle: Some(kastle),
        }
    }

    /// Returns the advertised listeners, without malformed ones.
    pub fn listeners(&self) -> Vec<Endpoint> {
        let parse = |text: &String| {
            let (name, address) = text.split_once("://")?;
            let (host, port) = address.rsplit_once(':')?;
            let protocol = self.listener_security_protocol_map.get(name).map_or(name, String::as_str);
            Some(Endpoint {
                name: name.to_owned(),
                host: host.trim_start_matches('[').trim_end_matches(']').to_owned(),
                port: port.parse().ok()?,
                security_protocol: PROTOCOLS.iter().position(|it| *it == protocol)? as i16,
            })
        };
        self.endpoints.iter().filter_map(parse).collect()
    }
}

impl ControllerZnode {
    /// Builds the ephemeral znode of an interim controller.
    pub fn interim(node: NodeId, epoch: i32, now: Timestamp) -> Self {
        Self {
            version: 2,
            brokerid: node.get(),
            timestamp: now.get().to_string(),
            kraft_epoch: Some(-1),
            kastle: true,
            by: None,
            epoch: Some(epoch),
        }
    }

    /// Builds the fence, which a rollback removes. It names a KRaft controller with an ID that no broker has.
    pub fn fence(now: Timestamp) -> Self {
        Self {
            version: 2,
            brokerid: i32::MAX,
            timestamp: now.get().to_string(),
            kraft_epoch: Some(1),
            kastle: false,
            by: Some(FENCE_OWNER.to_owned()),
            epoch: None,
        }
    }

    /// Returns the holder of the znode.
    pub fn kind(&self) -> ControllerKind {
        match self.kastle {
            _ if self.by.is_some() || self.kraft_epoch.is_some_and(|epoch| epoch > 0) => {
                ControllerKind::Fence
            }
            true => ControllerKind::Interim(self.brokerid),
            false => ControllerKind::Kafka(self.brokerid),
        }
    }
}

impl ControllerKind {
    /// Returns the broker that is the controller.
    pub fn node(self) -> Option<NodeId> {
        match self {
            Self::Kafka(id) | Self::Interim(id) => NodeId::from_wire(id),
            Self::Fence => None,
        }
    }
}

impl ProducerIdBlock {
    /// Returns the first ID that is not allocated, given the znode's data, which is empty before the first block.
    pub fn next_id(data: &[u8]) -> Result<i64, InvalidZnode> {
        if data.is_empty() {
            return Ok(0);
        }
        let end = Self::parse(data)?.block_end;
        let next = end.parse::<i64>().ok().and_then(|end| end.checked_add(1));
        next.filter(|next| (0..i64::MAX - PRODUCER_ID_BLOCK_SIZE).contains(next))
            .ok_or_else(|| InvalidZnode(format!("'{end}' is not a producer ID")))
    }

    /// Returns the block of `node` that starts at `start`, and its length.
    pub fn starting_at(start: i64, node: NodeId) -> (Self, i32) {
        let (block_start, block_end) = (start.to_string(), (start + PRODUCER_ID_BLOCK_SIZE - 1).to_string());
        (Self { version: 1, broker: node.get(), block_start, block_end }, PRODUCER_ID_BLOCK_SIZE as i32)
    }
}
