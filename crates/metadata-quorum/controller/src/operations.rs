//! Routes each private operation of the active controller to its decision.

use private_rpc::diagnosis::BalancerStatus;
use private_rpc::operations::{
    AnyResponse, Authorized, CommitMirrorChange, CommitPurge, CommitRestore, DescribeBalancer, Dispatch,
    Done, OperationResult, PrivateOperation, ReportMirror, ReserveSchemaIds, SyncMirror,
};

use crate::balancer::{Balancer, BrokerPresence};
use crate::decision::{ApiError, Decision};
use crate::requests::{mirrors, schema_ids, trash};
use crate::view::ControllerView;

/// The inputs of an operation's decision.
pub struct ControllerState<'a> {
    /// The metadata, the settings and the time.
    pub view: &'a ControllerView<'a>,
    /// The balancer of this term.
    pub balancer: &'a Balancer,
    /// The recent availability of the brokers.
    pub presence: &'a BrokerPresence,
}

/// The handler of an operation of `Site::Controller`.
trait ControllerHandler: PrivateOperation {
    fn decide(self, state: &ControllerState<'_>) -> Result<Decision<Self::Response>, ApiError>;
}

/// Decides an operation. Changes nothing.
pub fn decide(state: &ControllerState<'_>, request: Authorized) -> OperationResult<Decision<AnyResponse>> {
    request.dispatch_on_controller(state)?
}

impl<O: ControllerHandler> Dispatch<O, OperationResult<Decision<AnyResponse>>> for &ControllerState<'_> {
    fn dispatch(self, request: O) -> OperationResult<Decision<AnyResponse>> {
        Ok(request.decide(self)?.map(O::wrap_response))
    }
}

impl ControllerHandler for DescribeBalancer {
    fn decide(self, state: &ControllerState<'_>) -> Result<Decision<BalancerStatus>, ApiError> {
        Ok(Decision::without_records(state.balancer.status(state.view, state.presence, true)))
    }
}

impl ControllerHandler for CommitRestore {
    fn decide(self, state: &ControllerState<'_>) -> Result<Decision<Done>, ApiError> {
        trash::decide_restore(state.view, &self.plan)
    }
}

impl ControllerHandler for CommitPurge {
    fn decide(self, state: &ControllerState<'_>) -> Result<Decision<Done>, ApiError> {
        Ok(trash::decide_purge(state.view, &self.query))
    }
}

impl ControllerHandler for CommitMirrorChange {
    fn decide(self, state: &ControllerState<'_>) -> Result<Decision<Done>, ApiError> {
        mirrors::decide_change(state.view, &self)
    }
}

impl ControllerHandler for SyncMirror {
    fn decide(self, state: &ControllerState<'_>) -> Result<Decision<Vec<String>>, ApiError> {
        mirrors::decide_sync(state.view, &self)
    }
}

impl ControllerHandler for ReportMirror {
    fn decide(self, state: &ControllerState<'_>) -> Result<Decision<Done>, ApiError> {
        mirrors::decide_reports(state.view, &self)
    }
}

impl ControllerHandler for ReserveSchemaIds {
    fn decide(self, state: &ControllerState<'_>) -> Result<Decision<Done>, ApiError> {
        schema_ids::decide(state.view, self.reservation)
    }
}
