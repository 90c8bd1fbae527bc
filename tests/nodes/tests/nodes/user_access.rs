//! The access of the web console's users: the login policy, logins, and connections that act as a user.

mod impersonation;
mod login;
mod policy;
mod recent_log;

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::time::Duration;

use server::{Credentials, Identity, UserAccess};

use crate::support::{Client, Cluster, formatted};

/// The address of the user's browser.
const BROWSER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7));

/// Clients use SASL on port 9092, and brokers are anonymous super users on port 9094.
const OPEN_INTER_BROKER: &str = "\
listeners=PLAINTEXT://n{id}:9092,INTERNAL://n{id}:9094,CONTROLLER://n{id}:9093
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT
inter.broker.listener.name=INTERNAL
sasl.enabled.mechanisms=PLAIN
listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
 user_admin=adm1n user_alice=al1ce;
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:admin
";

/// Starts node 1 as a dedicated controller, and node 2 as a broker.
pub async fn start_separate(controller: &str, broker: &str) -> Cluster {
    let mut cluster = Cluster::start_with(1, 0).await;
    let controller = format!("{controller}process.roles=controller\nlisteners=CONTROLLER://n1:9093\n");
    for (id, extra) in [(1, controller), (2, broker.to_owned())] {
        cluster.extra = extra.leak();
        cluster.replace_disk(id, formatted(id));
        cluster.boot(id).await;
        cluster.ready(id).await;
    }
    settle().await;
    cluster
}

pub async fn stop_separate(mut cluster: Cluster) {
    cluster.stop(2).await;
    cluster.stop(1).await;
}

/// Lets every node replay the committed metadata, in virtual time.
async fn settle() {
    tokio::time::sleep(Duration::from_secs(3)).await;
}

async fn log_in(access: &UserAccess, user: &str, password: &str) -> Result<Identity, String> {
    let credentials = Credentials::Password { user: user.to_owned(), password: password.to_owned() };
    access.log_in(credentials, BROWSER).await.map_err(|error| error.to_string())
}

async fn connect(
    access: &UserAccess,
    user: Option<&Identity>,
    address: (&str, u16),
) -> Result<Client, String> {
    access.connect(user, BROWSER, address).await.map(Client::new).map_err(|error| error.to_string())
}

/// Returns these fields of each line of an audit log, with `-` for a missing one.
fn audit_lines(file: &Path, fields: &[&str]) -> Vec<String> {
    let text = std::fs::read_to_string(file).expect("the audit log exists");
    let lines = text.lines().map(|line| {
        let line: serde_json::Value = serde_json::from_str(line).expect("each line is an object");
        fields.iter().map(|name| line[name].as_str().unwrap_or("-")).collect::<Vec<_>>().join(" ")
    });
    lines.collect()
}
