//! Clients of the schema registry that register, delete and look up schemas on random brokers.
//!
//! New schemas come in bursts, each of which ends with deleted ones. Compaction then removes the highest IDs from the
//! log before the next burst, while config changes roll its segments.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use checker::schemas::SchemaHistory;
use private_rpc::call::{Outgoing, decode_reply};
use private_rpc::diagnosis::RegistryRequest;
use private_rpc::operations::CallRegistry;
use serde_json::{Value, json};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, sleep};
use world::trace;

use crate::workload::client::{SimClient, await_response, start_request};
use crate::workload::queue::{StopSignal, Workload};

const WRITERS: u64 = 4;
const READERS: u64 = 3;
/// The length of a cycle, the time in it until which schemas are kept, and the end of its burst.
const CYCLE_MS: [u128; 3] = [13_000, 5_000, 6_500];

/// The history that all clients share.
pub type SharedSchemas = Rc<RefCell<SchemaHistory>>;

struct RegistryClient {
    client: SimClient,
    history: SharedSchemas,
    stop: StopSignal,
}

/// Starts the clients, which run until `stop` is set.
pub fn start(workload: &Workload, history: &SharedSchemas, stop: &StopSignal) -> Vec<JoinHandle<()>> {
    let spawn = |number| {
        let client = workload.client(&format!("schemas{number}")).0;
        let client = RegistryClient { client, history: history.clone(), stop: stop.clone() };
        if number < WRITERS { spawn_local(client.write(number)) } else { spawn_local(client.read()) }
    };
    (0..WRITERS + READERS).map(spawn).collect()
}

/// Looks up every ID on each of `brokers`. Returns the first lookup that fails in the healthy cluster.
pub async fn final_read(
    workload: &Workload,
    history: &SharedSchemas,
    brokers: Vec<String>,
) -> Result<(), String> {
    let mut client = workload.client("schemas-final").0;
    client.request_timeout = Duration::from_secs(30);
    let mut client = RegistryClient { client, history: history.clone(), stop: StopSignal::new() };
    let ids = history.borrow().ids();
    for broker in brokers {
        for &id in &ids {
            let failed = || format!("schemas: {broker} cannot look up ID {id} in the healthy cluster");
            client.look_up((broker.clone(), 9092), id).await.ok_or_else(failed)?;
        }
    }
    Ok(())
}

impl RegistryClient {
    async fn write(mut self, writer: u64) {
        let (start, mut schema, mut kept) = (Instant::now(), writer, Vec::new());
        while !self.stop.is_set() {
            let time = start.elapsed().as_millis() % CYCLE_MS[0];
            schema += WRITERS;
            if time >= CYCLE_MS[2] {
                let level = ["BACKWARD", "FULL"][self.client.rng.usize(..2)];
                self.call_any("PUT", "/config", json!({ "compatibility": level })).await;
                sleep(Duration::from_millis(self.client.rng.u64(..1_500))).await;
            } else if time >= CYCLE_MS[1] || self.client.rng.u8(..5) == 0 {
                self.register(schema, false).await;
                for query in ["", "?permanent=true"] {
                    self.call_any("DELETE", &format!("/subjects/deleted-{schema}{query}"), Value::Null).await;
                }
            } else {
                kept.push(schema);
                let again = kept[self.client.rng.usize(..kept.len())];
                let schema = if self.client.rng.u8(..5) == 0 { again } else { schema };
                self.register(schema, true).await;
            }
            sleep(Duration::from_millis(self.client.rng.u64(..400))).await;
        }
    }

    /// Registers a schema, and looks up its ID at once. A failed request may still take effect.
    async fn register(&mut self, schema: u64, is_kept: bool) {
        let subject = if is_kept { format!("kept-{}", schema % 3) } else { format!("deleted-{schema}") };
        let field = json!({ "name": format!("f{schema}"), "type": "int", "default": 0 });
        let text = json!({ "type": "record", "name": "R", "fields": [field] }).to_string();
        let response =
            self.call_any("POST", &format!("/subjects/{subject}/versions"), json!({ "schema": text })).await;
        let Some((200, body)) = response else { return };
        let [id, version] =
            ["id", "version"].map(|name| body[name].as_i64().expect("the response has the field"));
        self.history.borrow_mut().registered(schema, id, is_kept.then_some((subject, version)));
        let broker = self.client.any_address();
        self.look_up(broker, id).await;
    }

    async fn read(mut self) {
        while !self.stop.is_set() {
            sleep(Duration::from_millis(self.client.rng.u64(50..500))).await;
            let (ids, broker) = (self.history.borrow().ids(), self.client.any_address());
            let among = if self.client.rng.bool() { 5 } else { usize::MAX };
            if let Some(&id) = self.client.rng.choice(&ids[ids.len().saturating_sub(among)..]) {
                self.look_up(broker, id).await;
            }
        }
    }

    /// Returns `None` if the broker gives no definite response.
    async fn look_up(&mut self, broker: (String, u16), id: i64) -> Option<()> {
        let found = match self.call(&broker, "GET", &format!("/schemas/ids/{id}"), Value::Null).await? {
            (200, body) => {
                let schema: Value =
                    serde_json::from_str(body["schema"].as_str().expect("a text")).expect("JSON");
                Some(schema["fields"][0]["name"].as_str().expect("a name")[1..].parse().expect("a number"))
            }
            (404, _) => None,
            _ => return None,
        };
        self.history.borrow_mut().looked_up(&broker.0, id, found);
        Some(())
    }

    async fn call_any(&mut self, method: &str, target: &str, body: Value) -> Option<(i16, Value)> {
        let broker = self.client.any_address();
        self.call(&broker, method, target, body).await
    }

    async fn call(
        &mut self,
        broker: &(String, u16),
        method: &str,
        target: &str,
        body: Value,
    ) -> Option<(i16, Value)> {
        let (method, body) = (method.to_owned(), body.to_string().into());
        let request = RegistryRequest { method, target: target.into(), body, ..RegistryRequest::default() };
        let request = Outgoing::new(CallRegistry { request }).message;
        let link = self.client.link(broker).await.ok()?;
        let response = await_response(start_request(&link, 0, request, self.client.request_timeout)).await;
        let response =
            decode_reply::<CallRegistry>(&response.ok()?).result.expect("every broker serves the registry");
        let body: Value = serde_json::from_slice(&response.body).expect("the body is JSON");
        trace!("{} sends {target} to {}: {} {body}", self.client.name, broker.0, response.status);
        Some((response.status, body))
    }
}
