//! Compares the brokers' compression while any of them may apply its own: until a majority has settled it, and beside Kafka
//! or an earlier release.
//!
//! One broker's file can then enlarge batches, which displace older records under `retention.bytes`. So a difference counts
//! as a change of that limit, and the older records go to the trash, also after the file is corrected. They also go there
//! while a live broker, or every other one, could not be compared.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use config::uniform::compression_settings;
use config::{Layers, Overrides};
use futures_util::future::join_all;
use metadata::{Image, ResourceKind};
use model::{BrokerEpoch, ErrorCode, NodeId};
use tokio::time::{Instant, sleep, timeout};
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::{DescribeConfigsRequest, ResponseKind, text};

use crate::partitions::plane::PlaneState;
use crate::settings::{
    is_compression_settled, layers, may_compress_differently, own_layers, registers_compression,
};
use crate::trash::PeerComparison;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between requests to a broker that does not register its settings.
const QUERY_INTERVAL: Duration = Duration::from_secs(30);
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// Every supported release has this version.
const DESCRIBE_CONFIGS_VERSION: i16 = 1;

/// The settings of the brokers that do not register them: Kafka, release 0.4, and all under their controllers.
#[derive(Default)]
struct DescribedBrokers {
    configs: BTreeMap<NodeId, Overrides>,
    /// The brokers whose denial of a request has been logged.
    denying: BTreeSet<NodeId>,
    last_queries: BTreeMap<NodeId, (BrokerEpoch, Instant)>,
}

/// Runs until the data plane stops.
pub async fn run(plane: Arc<PlaneState>) {
    let checks = async {
        let (mut described, history) = (DescribedBrokers::default(), &plane.trash.history);
        loop {
            sleep(CHECK_INTERVAL).await;
            let image = &plane.options.published.get().image;
            let mut peers = PeerComparison::Unknown;
            if may_compress_differently(image) && history.has_size_limit() {
                described.refresh(&plane, image).await;
                peers = described.compare(image, plane.options.node, &plane.options.config.file);
            }
            if history.replace_peer_compression(peers) != peers
                && let PeerComparison::Differs(broker) = peers
            {
                tracing::warn!(%broker, "another broker has other compression settings, and no agreement overrides them; size retention moves records to the trash");
            }
        }
    };
    plane.stop.run_until_cancelled(checks).await;
}

impl DescribedBrokers {
    async fn refresh(&mut self, plane: &PlaneState, image: &Image) {
        let mut due = Vec::new();
        let live_peers = image.brokers().filter(|it| it.id != plane.options.node && !it.fenced);
        for broker in live_peers.filter(|it| !registers_compression(it)) {
            let last = self.last_queries.get(&broker.id);
            if last.is_none_or(|(epoch, time)| *epoch != broker.epoch || time.elapsed() >= QUERY_INTERVAL) {
                self.last_queries.insert(broker.id, (broker.epoch, Instant::now()));
                due.push(broker.id);
            }
        }
        let mut queries = Vec::new();
        for node in &due {
            queries.push(Box::pin(timeout(QUERY_TIMEOUT, describe(plane, image, *node))));
        }
        for (node, result) in due.into_iter().zip(join_all(queries).await) {
            match result {
                Ok(Some(Ok(configs))) => drop(self.configs.insert(node, configs)),
                Ok(Some(Err(ErrorCode::ClusterAuthorizationFailed))) if self.denying.insert(node) => {
                    tracing::warn!(broker = %node, "cannot compare the settings of another broker; grant the brokers' principal DescribeConfigs on the cluster");
                }
                _ => {}
            }
        }
    }

    fn compare(&self, image: &Image, node: NodeId, file: &Overrides) -> PeerComparison {
        // Which compression keeps the most depends on the producers, so a tentative choice may be the wrong one.
        let of_kastle = if is_compression_settled(image) { layers } else { own_layers };
        let values =
            |layers: &Layers<'_>| compression_settings().map(|it| it.value(layers)).collect::<Vec<_>>();
        let own = values(&of_kastle(image, node, file));
        let (mut has_equal, mut has_unknown) = (false, false);
        for broker in image.brokers().filter(|it| it.id != node) {
            let other = match registers_compression(broker) {
                true => Some(of_kastle(image, broker.id, &broker.settings)),
                false => self.configs.get(&broker.id).map(|file| own_layers(image, broker.id, file)),
            };
            match other {
                Some(other) if values(&other) != own => return PeerComparison::Differs(broker.id),
                Some(_) => has_equal = true,
                None => has_unknown |= !broker.fenced,
            }
        }
        if has_equal && !has_unknown { PeerComparison::Equal } else { PeerComparison::Unavailable }
    }
}

/// Returns `None` if the broker is unreachable.
async fn describe(plane: &PlaneState, image: &Image, node: NodeId) -> Option<Result<Overrides, ErrorCode>> {
    let connection = plane.options.broker_connections("settings").connection(image, node).await.ok()?;
    let keys = compression_settings().map(|it| text(it.key));
    let resource = DescribeConfigsResource::default()
        .with_resource_type(ResourceKind::BROKER.0)
        .with_resource_name(text(&node.get().to_string()))
        .with_configuration_keys(Some(keys.collect()));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = Box::pin(connection.send(DESCRIBE_CONFIGS_VERSION, request, QUERY_TIMEOUT)).await.ok()?;
    let ResponseKind::DescribeConfigs(response) = response else { return None };
    let result = response.results.into_iter().next()?;
    let configs =
        result.configs.into_iter().filter_map(|it| Some((it.name.to_string(), it.value?.to_string())));
    Some(match ErrorCode::from_code(result.error_code) {
        ErrorCode::None => Ok(configs.collect()),
        error => Err(error),
    })
}

#[cfg(test)]
mod tests {
    use config::{Overrides, uniform};
    use metadata::{Image, MetadataDelta};
    use model::{AgreedValue, AgreedValues, NodeId, Offset};
    use record_schemas::metadata::{MetadataRecord, RegisterBrokerRecord, SettingValue};

    use super::DescribedBrokers;
    use crate::settings::may_compress_differently;
    use crate::trash::PeerComparison::{Differs, Equal, Unavailable};

    fn file(codec: &str) -> Overrides {
        [("compression.type".to_owned(), codec.to_owned())].into()
    }

    /// Returns a cluster in which brokers 1 and 2 have gzip, and broker 3 registers no settings.
    fn mixed_cluster(is_settled: bool, is_third_fenced: bool) -> Image {
        let values = uniform::registered_values(&file("gzip"));
        let register = |broker_id| {
            let settings = if broker_id < 3 { SettingValue::list(&values) } else { Vec::new() };
            let fenced = broker_id == 3 && is_third_fenced;
            RegisterBrokerRecord { broker_id, settings, fenced, ..Default::default() }.into()
        };
        let mut records: Vec<MetadataRecord> = (1..=3).map(register).collect();
        let agree = |(key, value)| (key, AgreedValue { value, ..AgreedValue::default() });
        let agreed: AgreedValues = values.into_iter().map(agree).collect();
        records.extend(is_settled.then(|| (&agreed).into()));
        let mut image = Image::default();
        for record in &records {
            image.replay(Offset::ZERO, record, &mut MetadataDelta::default()).expect("a valid record");
        }
        image
    }

    #[test]
    fn a_broker_that_registers_no_settings_is_compared_with_or_without_an_agreement() {
        let third = NodeId::new(3);
        for is_settled in [false, true] {
            for (codec, is_fenced, expected) in [
                (Some("gzip"), false, Equal),
                (Some("producer"), false, Differs(third)),
                (None, false, Unavailable),
                (None, true, Equal),
            ] {
                let image = mixed_cluster(is_settled, is_fenced);
                assert!(may_compress_differently(&image));
                let configs = codec.map(|it| (third, file(it))).into_iter().collect();
                let described = DescribedBrokers { configs, ..Default::default() };
                // The agreement overrides this broker's file.
                let own = file(if is_settled { "lz4" } else { "gzip" });
                let actual = described.compare(&image, NodeId::new(1), &own);
                assert_eq!(actual, expected, "{is_settled} {codec:?} {is_fenced}");
            }
        }
    }
}
