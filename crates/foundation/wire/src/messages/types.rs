//! The type of every request and response, either re-exported from kafka-protocol or generated.

#![allow(clippy::all, unused_qualifications, reason = "generated code")]

use std::collections::BTreeMap;

use bytes::Bytes;
pub use kafka_protocol::messages::{BrokerId, GroupId, ProducerId, TopicName, TransactionalId};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::codec::{self, Format, Value, impl_body};

include!("../generated/types.rs");
