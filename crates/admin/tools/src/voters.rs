//! `kastle quorum add`, `remove` and `replace`: change the voters of the metadata quorum.
//!
//! Unlike Kafka's tool, these commands need no directory id or listeners as arguments. A future voter is
//! already an observer, so DescribeQuorum returns both.

pub mod add;
pub mod remove;
pub mod replace;

use std::collections::BTreeSet;

use client::quorum::voters::{Candidate, NotCandidate, Voters};
use model::{DirectoryId, NodeId};
use serde_json::json;

use crate::change::ChangeArguments;
use crate::failure::{CommandResult, Failure};
use crate::output;

fn candidate(quorum: &Voters, node: NodeId) -> CommandResult<Candidate> {
    quorum.candidate(node).map_err(|reason| {
        let cause = match reason {
            NotCandidate::NotObserver => {
                "it is not an observer of the metadata log; start it first, on a directory formatted with \
                 --no-initial-controllers"
            }
            NotCandidate::NoListeners => {
                "it is not a controller, or has only just started; add controller to its process.roles, or retry in \
                 a moment"
            }
        };
        Failure::rejected(format!("cannot add controller {node}: {cause}"))
    })
}

/// Prints the result and the new set of voters. The node follows `verb`.
fn print_result(
    verb: &str,
    (node, directory): (NodeId, DirectoryId),
    voters: impl Iterator<Item = NodeId>,
    as_json: bool,
    change: ChangeArguments,
) -> CommandResult {
    let voters: BTreeSet<i32> = voters.map(NodeId::get).collect();
    let json = json!({ "node": node.get(), "directory": directory.to_string(), "voters": voters });
    change.print_result(
        &format!("{verb} controller {node}; voters: {}", output::list(voters)),
        as_json.then_some(json),
    )
}
