//! The secrets with which nodes prove to each other that they are the [`Sender`] of a request for a user.

use std::collections::BTreeMap;
use std::sync::{OnceLock, PoisonError};

use locks::Mutex;
use model::NodeId;
use private_rpc::operations::{SecretText, Sender};
use subtle::ConstantTimeEq;

/// This node's secret, and the last confirmed one of each other node.
#[derive(Default)]
pub struct SenderSecrets {
    own: OnceLock<SecretText>,
    confirmed: Mutex<BTreeMap<i32, SecretText>>,
}

impl SenderSecrets {
    /// Returns the sender for the requests of `node`, which is this node.
    pub fn sender(&self, node: NodeId) -> Sender {
        let secret = self.own.get_or_init(|| {
            let mut bytes = [0; 32];
            getrandom::fill(&mut bytes).expect("the random source worked at startup");
            SecretText(model::hex(bytes))
        });
        Sender { node_id: node.get(), secret: secret.clone() }
    }

    pub fn is_own(&self, secret: &SecretText) -> bool {
        is_same(self.own.get(), secret)
    }

    pub fn is_confirmed(&self, sender: &Sender) -> bool {
        let confirmed = self.confirmed.lock().unwrap_or_else(PoisonError::into_inner);
        is_same(confirmed.get(&sender.node_id), &sender.secret)
    }

    pub fn set_confirmed(&self, Sender { node_id, secret }: Sender) {
        self.confirmed.lock().unwrap_or_else(PoisonError::into_inner).insert(node_id, secret);
    }
}

fn is_same(known: Option<&SecretText>, secret: &SecretText) -> bool {
    known.is_some_and(|known| known.0.as_bytes().ct_eq(secret.0.as_bytes()).into())
}
