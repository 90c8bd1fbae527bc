//! The arguments and results that need more than a schema can express.
//!
//! Released nodes exchange those with `Serialize` as JSON, so the names of their fields must not change.

use std::fmt;

use auth::Principal;
use model::{Mechanism, Uuid};
use record_schemas::codec::{DecodeError, EncodeError, Form, NullableStruct, Reader, Wire};
use serde::{Deserialize, Serialize};

wire_struct! {
    /// The response of an operation without a result.
    Done {}
}

wire_struct! {
    /// The result of copying one partition from the trash, or of its dry run.
    TrashCopyReport {
        /// An upper bound on the size of the copied batches.
        bytes: i64,
        warnings: Vec<String>,
    }
}

wire_struct! {
    /// The median of the nodes' clocks.
    ClusterTime {
        /// The responder's monotonic clock, in milliseconds.
        received_at: i64,
        /// The earlier and the later candidate, which are equal unless there is a tie. A single time lacks a majority.
        /// Empty for a delayed request, or if the responder is not the active controller.
        times: Vec<i64>,
        /// The total time for which at least one node of the cluster has run, by monotonic clocks.
        uptime_ms: i64,
    }
}

wire_struct! {
    /// The node that sends a request for a user. Version 0.3 names none.
    ///
    /// A principal does not identify a node: tools may have ClusterAction, and each node may have its own principal. The
    /// handler therefore confirms the sender at that node's registered address.
    #[derive(Serialize, Deserialize)]
    Sender {
        node_id: i32,
        /// Random, and valid until the node stops. Only registered nodes receive it.
        secret: SecretText,
    }
}

wire_struct! {
    /// A principal that another node has authenticated.
    #[derive(Serialize, Deserialize)]
    ImpersonatedUser {
        name: String,
        #[serde(default)]
        by_token: bool,
        #[serde(default)]
        aliases: Vec<String>,
    }
}

wire_struct! {
    /// The authentication that a broker listener requires.
    #[derive(Serialize, Deserialize)]
    ListenerAuthentication {
        name: String,
        requires_certificate: bool,
        /// The enabled SASL mechanisms; empty without SASL.
        mechanisms: Vec<String>,
    }
}

wire_struct! {
    /// The user of valid credentials.
    Authenticated {
        user: String,
        /// The expiry of a token in milliseconds since the Unix epoch, or -1 for a password.
        expires_at: i64,
    }
}

wire_struct! {
    /// The ID and the leader epoch of `_schemas`. Both are zero if the topic is unknown.
    RegistryEpoch { topic_id: Uuid, leader_epoch: i32 }
}

/// A password or a token. `Debug` hides it, and it may be longer than other strings.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretText(pub String);

/// An operator's change of a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorAction {
    /// Checks a source, and creates a mirror of it.
    Create = 0,
    /// Changes a mirror's options or its source's settings.
    Alter = 1,
    /// Stops copying topics.
    Pause = 2,
    /// Continues copying topics, also after a failure.
    Resume = 3,
    /// Makes topics writable if they have all of their source, and otherwise returns what is missing.
    Promote = 4,
    /// Makes topics writable as they are.
    FailOver = 5,
    /// Deletes a mirror that has no read-only topics.
    Delete = 6,
}

impl MirrorAction {
    pub const ALL: [Self; 7] =
        [Self::Create, Self::Alter, Self::Pause, Self::Resume, Self::Promote, Self::FailOver, Self::Delete];
}

impl ListenerAuthentication {
    /// Whether the listener rejects anonymous clients.
    pub fn is_required(&self) -> bool {
        self.requires_certificate || !self.mechanisms.is_empty()
    }

    /// Whether the credentials of `mechanism` are all that a client needs.
    pub fn accepts(&self, mechanism: Mechanism) -> bool {
        !self.requires_certificate && self.mechanisms.iter().any(|name| name == mechanism.name())
    }
}

impl From<&Principal> for ImpersonatedUser {
    fn from(principal: &Principal) -> Self {
        let Principal { name, by_token, aliases, .. } = principal.clone();
        Self { name, by_token, aliases }
    }
}

impl From<ImpersonatedUser> for Principal {
    fn from(ImpersonatedUser { name, by_token, aliases }: ImpersonatedUser) -> Self {
        Self { by_token, aliases, ..Self::user(&name) }
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl NullableStruct for Sender {
    const IS_TAGGED: bool = false;
}

impl NullableStruct for ImpersonatedUser {
    const IS_TAGGED: bool = false;
}

impl Wire for SecretText {
    const SIZE_MIN: usize = 1;

    fn put(&self, form: Form, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        self.0.as_bytes().to_vec().put(form, out)
    }

    fn get(form: Form, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let at = reader.at();
        String::from_utf8(Wire::get(form, reader)?).map(Self).map_err(|_| DecodeError::Utf8 { at })
    }
}

impl Wire for MirrorAction {
    const SIZE_MIN: usize = 1;

    fn put(&self, form: Form, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        (*self as i8).put(form, out)
    }

    fn get(form: Form, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let code = i8::get(form, reader)?;
        Self::ALL.into_iter().find(|it| *it as i8 == code).ok_or(DecodeError::Type { key: code.into() })
    }
}
