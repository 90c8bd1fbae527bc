//! Sends requests to the broker that is the controller, on its inter-broker listener.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use cluster_link::RequestVersions;
use metadata::Endpoint;
use net::{ConnectOptions, Dialer, Network};
use wire::messages::{RequestKind, ResponseKind};

/// The connection to the current controller.
pub(crate) struct ControllerClient {
    network: Arc<dyn Network>,
    options: ConnectOptions,
    dialer: Option<Arc<Dialer>>,
}

impl ControllerClient {
    pub(crate) fn new(network: Arc<dyn Network>, options: ConnectOptions) -> Self {
        Self { network, options, dialer: None }
    }

    /// Sends a request once, in the highest of `versions` that the controller supports.
    pub(crate) fn send(
        &mut self,
        to: &Endpoint,
        versions: RangeInclusive<i16>,
        request: RequestKind,
        timeout: Duration,
    ) -> impl Future<Output = Result<ResponseKind, String>> + Send + use<> {
        self.dialer.take_if(|dialer| !dialer.is_for(&to.host, to.port));
        let connect = || Arc::new(Dialer::new(self.network.clone(), &to.host, to.port, self.options.clone()));
        let dialer = self.dialer.get_or_insert_with(connect).clone();
        Box::pin(async move {
            let connection = dialer.connection_within(timeout).await.map_err(|error| error.to_string())?;
            let versions = RequestVersions::new(request.api(), versions);
            let version = versions.choose(&connection, timeout).await.map_err(|error| error.to_string())?;
            connection.send(version, request, timeout).await.map_err(|error| error.to_string())
        })
    }
}
