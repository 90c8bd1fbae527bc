//! Runs a real Prometheus against a cluster, with the shipped rules and dashboard queries.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use kastle_cluster::get;
use needs::wait::{eventually, require};
use serde_json::Value;

use super::WAIT;

pub(super) const INSTALL_HINT: &str = "apt-get install prometheus";
/// All alerts except the disk alert, which other writes on this machine can trigger.
pub(super) const MOST_ALERTS: &str = r#"ALERTS{alertname!="KastleDiskFillsUp"}"#;

/// A Prometheus process that is killed on drop.
pub(super) struct Prometheus {
    process: Child,
    address: String,
}

impl Prometheus {
    /// Scrapes `targets` with the shipped configuration.
    pub(super) fn start(dir: &Path, targets: &[String]) -> Result<Self> {
        Self::start_with(dir, &deployed("prometheus.yml")?, targets)
    }

    /// Scrapes `targets` with `config` and the shipped rules, without their `for` delays.
    pub(super) fn start_with(dir: &Path, config: &str, targets: &[String]) -> Result<Self> {
        let rules = deployed("kastle.rules.yml")?;
        let without_delays = rules.lines().filter(|line| !line.trim_start().starts_with("for: "));
        fs::write(dir.join("kastle.rules.yml"), without_delays.collect::<Vec<_>>().join("\n"))?;
        let adapted = config.lines().map(|line| match line.split_once("targets: ") {
            Some((before, _)) => format!("{before}targets: {targets:?}"),
            None => line.replace("scrape_interval: 15s", "scrape_interval: 1s\n  evaluation_interval: 1s"),
        });
        fs::write(dir.join("prometheus.yml"), adapted.collect::<Vec<_>>().join("\n"))?;
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
        let process = Command::new("prometheus")
            .current_dir(dir)
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
            .arg(format!("--web.listen-address={address}"))
            .stdout(Stdio::null())
            .stderr(fs::File::create(dir.join("log"))?)
            .spawn()?;
        Ok(Self { process, address })
    }

    /// Whether a query has a result, or `None` while Prometheus is not responding.
    pub(super) fn has_result(&self, query: &str) -> Option<bool> {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        match get(&self.address, &format!("/api/v1/query?query={encoded}")) {
            Ok((200, response)) => Some(!response.contains("\"result\":[]")),
            _ => None,
        }
    }

    /// Waits until a query has a result, or has none.
    pub(super) fn until(&self, query: &str, expected: bool) -> Result<()> {
        eventually(WAIT, || {
            let actual = self.has_result(query);
            require(actual == Some(expected), format!("{query} is {expected}, not {actual:?}"))
        })
    }

    pub(super) fn until_alert(&self, name: &str, fires: bool) -> Result<()> {
        self.until(&alert(name), fires)
    }
}

/// Reads a file from `deploy/prometheus`.
pub(super) fn deployed(name: &str) -> Result<String> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/prometheus");
    fs::read_to_string(dir.join(name)).with_context(|| name.to_owned())
}

fn alert(name: &str) -> String {
    format!("ALERTS{{alertname=\"{name}\"}}")
}

/// Returns the queries of all panels in `deploy/grafana`, with variables substituted as Grafana would.
pub(super) fn queries() -> Result<Vec<String>> {
    let mut queries = Vec::new();
    for file in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/grafana"))? {
        let dashboard: Value = serde_json::from_slice(&fs::read(file?.path())?)?;
        let panels = dashboard["panels"].as_array().context("a dashboard has no panels")?;
        for target in panels.iter().flat_map(|panel| panel["targets"].as_array()).flatten() {
            let mut query =
                target["expr"].as_str().context("a target has no query")?.replace("$__rate_interval", "5s");
            for variable in ["$topic", "$group", "$node"] {
                query = query.replace(variable, ".*");
            }
            queries.push(query);
        }
    }
    ensure!(queries.len() > 30, "only {} panels", queries.len());
    Ok(queries)
}

/// Returns the queries of common dashboards for Kafka with the JMX exporter, except for JVM metrics.
pub(super) fn jmx_dashboard_queries() -> Vec<String> {
    const GAUGES: &str = "
        kafka_cluster_partition_atminisr
        kafka_cluster_partition_underminisr
        kafka_controller_kafkacontroller_activecontrollercount
        kafka_controller_kafkacontroller_globaltopiccount
        kafka_controller_kafkacontroller_offlinepartitionscount
        kafka_controller_kafkacontroller_preferredreplicaimbalancecount
        kafka_coordinator_group_groupmetadatamanager_numgroupsempty
        kafka_log_log_size
        kafka_log_logmanager_offlinelogdirectorycount
        kafka_network_requestmetrics_totaltimems{request=\"Produce\",quantile=\"0.999\"}
        kafka_network_socketserver_networkprocessoravgidle_percent
        kafka_network_socketserver_networkprocessoravgidlepercent
        kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent
        kafka_server_kafkaserver_brokerstate
        kafka_server_replicamanager_leadercount
        kafka_server_replicamanager_partitioncount
        kafka_server_replicamanager_underreplicatedpartitions
        kafka_server_socket_server_metrics_connection_count
        process_open_fds";
    const COUNTERS: &str = "
        kafka_controller_controllerstats_uncleanleaderelections_total
        kafka_network_requestmetrics_requests_total
        kafka_server_brokertopicmetrics_bytesin_total{topic!=\"\"}
        kafka_server_brokertopicmetrics_bytesout_total{topic!=\"\"}
        kafka_server_brokertopicmetrics_failedfetchrequests_total{topic!=\"\"}
        kafka_server_brokertopicmetrics_failedproducerequests_total{topic!=\"\"}
        kafka_server_brokertopicmetrics_messagesin_total{topic!=\"\"}
        kafka_server_brokertopicmetrics_totalfetchrequests_total{topic!=\"\"}
        kafka_server_brokertopicmetrics_totalproducerequests_total{topic!=\"\"}
        kafka_server_kafkaserver_linux_disk_read_bytes
        kafka_server_kafkaserver_linux_disk_write_bytes
        kafka_server_replicamanager_isrexpands_total
        kafka_server_replicamanager_isrshrinks_total";
    let gauges = GAUGES.split_whitespace().map(|series| format!("sum({series})"));
    gauges.chain(COUNTERS.split_whitespace().map(|series| format!("sum(irate({series}[5m]))"))).collect()
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
