//! Tests of operations against current, released and inactive controllers.

use std::sync::Arc;
use std::time::Duration;

use locks::watch;
use net::ConnectOptions;
use net::pipe::PipeNetwork;
use private_rpc::call::Incoming;
use private_rpc::diagnosis::TrashQuery;
use private_rpc::operations::{AnyResponse, CommitPurge, Done, OperationError, OperationResult};
use wire::messages::{ListPartitionReassignmentsResponse, RequestKind};

use self::Controller::{Current, Inactive, Released, WithoutResult};
use crate::{ControllerLink, ControllerLocation, NotController, controller_queue};

#[derive(Clone, Copy)]
enum Controller {
    Current,
    Inactive,
    /// Version 0.4.
    Released,
    /// Version 0.3, or version 0.4 if it is deposed before the fallback.
    WithoutResult,
}

/// Sends a purge. Each controller handles one request, and the last one all others. Returns the number of purges too.
async fn purge(controllers: &'static [Controller]) -> (OperationResult<Done>, usize) {
    let (handle, mut queue) = controller_queue();
    let serving = tokio::spawn(async move {
        let (mut requests, mut purges) = (0, 0);
        while let Some(queued) = queue.recv().await {
            let response = match (controllers[requests.min(controllers.len() - 1)], &queued.request) {
                (Inactive, _) => Err(NotController),
                (Current, _) | (Released, RequestKind::DeleteTopics(_)) => {
                    purges += 1;
                    let incoming = Incoming::of(&queued.request).expect("an operation");
                    Ok(incoming.encoding.respond(Ok(AnyResponse::CommitPurge(Done {})).into()))
                }
                (_, RequestKind::DeleteTopics(_)) => {
                    Ok(wire::messages::DeleteTopicsResponse::default().into())
                }
                _ => Ok(ListPartitionReassignmentsResponse::default().into()),
            };
            requests += 1;
            drop(queued.responder.send(response));
        }
        purges
    });
    let (_sender, location) = watch::channel(ControllerLocation::Local);
    let network = Arc::new(PipeNetwork::new().host("n1"));
    let link = ControllerLink::new(network, ConnectOptions::default(), location, Some(handle));
    let result = link.call(CommitPurge { query: TrashQuery::default() }, Duration::from_secs(5)).await;
    drop(link);
    (result, serving.await.expect("no panic"))
}

#[tokio::test(start_paused = true)]
async fn an_operation_is_decided_once_across_releases_and_failovers() {
    assert_eq!(purge(&[Current]).await, (Ok(Done {}), 1));
    assert_eq!(purge(&[Released]).await, (Ok(Done {}), 1));
    assert_eq!(purge(&[Inactive, Released, Current]).await, (Ok(Done {}), 1));
    assert_eq!(purge(&[Released, WithoutResult, Inactive, Released]).await, (Ok(Done {}), 1));
}

#[tokio::test(start_paused = true)]
async fn an_inactive_controller_differs_from_one_without_the_operation() {
    assert_eq!(purge(&[Inactive]).await, (Err(OperationError::NotController), 0));
    assert_eq!(purge(&[WithoutResult]).await, (Err(OperationError::Unsupported), 0));
}
