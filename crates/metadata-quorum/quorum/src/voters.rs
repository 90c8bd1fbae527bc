//! The voter set: node IDs, directory IDs and endpoints.

use std::collections::BTreeMap;
use std::fmt;

use model::{DirectoryId, NodeId};

/// One of a voter's addresses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint {
    /// The listener's name.
    pub listener: String,
    /// The host name or IP address, resolved on each connect.
    pub host: String,
    /// Port.
    pub port: u16,
}

/// A node that votes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Voter {
    /// The ID of its metadata log directory; zero for static voters, whose directories are unknown.
    pub directory: DirectoryId,
    /// Its controller listeners.
    pub endpoints: Vec<Endpoint>,
}

impl Voter {
    /// Whether `directory` can be this voter's. Any directory matches a static voter.
    pub fn is_in(&self, directory: DirectoryId) -> bool {
        self.directory.is_zero() || self.directory == directory
    }

    /// Returns the endpoint for `listener`, or else the first one.
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.listener == listener).or(self.endpoints.first())
    }
}

/// Every voter by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Voters(pub BTreeMap<NodeId, Voter>);

/// An error while parsing a list of voters.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VotersError {
    /// Neither `id@host:port` nor `id@host:port:directory`.
    #[error("'{0}' is not a valid voter; use {1}")]
    Malformed(String, &'static str),
    /// A node ID appears twice.
    #[error("node {0} appears twice among the voters")]
    Duplicate(NodeId),
    /// No voters at all.
    #[error("the list of voters is empty")]
    Empty,
}

const STATIC_SHAPE: &str = "ID@HOST:PORT, for example 1@controller-1:9093";
const INITIAL_SHAPE: &str =
    "ID@HOST:PORT:DIRECTORY-ID, for example 1@controller-1:9093:JEXY6aqzQY-32P5TStzaFg";

impl Voters {
    /// Whether the voters come from `controller.quorum.voters`, in which case their directories are unknown.
    pub fn are_static(&self) -> bool {
        self.0.values().any(|voter| voter.directory.is_zero())
    }

    /// Whether `node` with `directory` is a voter. With another directory it is a different replica with the
    /// same node ID.
    pub fn contains(&self, node: NodeId, directory: DirectoryId) -> bool {
        self.0.get(&node).is_some_and(|voter| voter.is_in(directory))
    }

    /// Reads `controller.quorum.voters`: `1@host:9093,2@host:9093`.
    pub fn parse_static(text: &str, listener: &str) -> Result<Self, VotersError> {
        Self::parse(text, |part| parse_voter(part, listener, false))
    }

    /// Reads `--initial-controllers`: `1@host:9093:directory,...`.
    pub fn parse_initial(text: &str, listener: &str) -> Result<Self, VotersError> {
        Self::parse(text, |part| parse_voter(part, listener, true))
    }

    fn parse(
        text: &str,
        mut read: impl FnMut(&str) -> Result<(NodeId, Voter), VotersError>,
    ) -> Result<Self, VotersError> {
        let mut voters = BTreeMap::new();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let (id, voter) = read(part)?;
            if voters.insert(id, voter).is_some() {
                return Err(VotersError::Duplicate(id));
            }
        }
        if voters.is_empty() { Err(VotersError::Empty) } else { Ok(Self(voters)) }
    }
}

fn parse_voter(text: &str, listener: &str, with_directory: bool) -> Result<(NodeId, Voter), VotersError> {
    let shape = if with_directory { INITIAL_SHAPE } else { STATIC_SHAPE };
    let parsed = || {
        let (id, address) = text.split_once('@')?;
        let id = NodeId::from_wire(id.trim().parse().ok()?)?;
        let (address, directory) = if with_directory {
            let (address, directory) = address.rsplit_once(':')?;
            (address, directory.parse().ok()?)
        } else {
            (address, DirectoryId::ZERO)
        };
        let (host, port) = address.rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let endpoint = Endpoint { listener: listener.to_owned(), host, port: port.trim().parse().ok()? };
        (!endpoint.host.is_empty()).then_some((id, Voter { directory, endpoints: vec![endpoint] }))
    };
    parsed().ok_or_else(|| VotersError::Malformed(text.to_owned(), shape))
}

impl fmt::Display for Voters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, (id, voter)) in self.0.iter().enumerate() {
            if position > 0 {
                f.write_str(",")?;
            }
            write!(f, "{id}")?;
            if let Some(endpoint) = voter.endpoints.first() {
                write!(f, "@{}:{}", endpoint.host, endpoint.port)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Voters, VotersError};

    fn check(parsed: Result<Voters, VotersError>, outcome: &str) {
        let text = parsed.map_or_else(|error| error.to_string(), |voters| voters.to_string());
        assert!(text.contains(outcome), "{text}");
    }

    #[test]
    fn static_voters_are_an_id_and_an_address() {
        check(Voters::parse_static("2@b:1, 1@[::1]:9093", "C"), "1@::1:9093,2@b:1");
        check(Voters::parse_static("1@a", "C"), "'1@a' is not a valid voter; use ID@HOST:PORT");
        check(Voters::parse_static("1@a:1,1@b:1", "C"), "node 1 appears twice");
        check(Voters::parse_static("", "C"), "empty");
        check(Voters::parse_static("-1@a:1", "C"), "not a valid voter");
    }

    #[test]
    fn initial_voters_name_their_directory_too() {
        check(Voters::parse_initial("1@a:9093:JEXY6aqzQY-32P5TStzaFg", "C"), "1@a:9093");
        check(Voters::parse_initial("1@a:9093", "C"), "use ID@HOST:PORT:DIRECTORY-ID");
    }
}
