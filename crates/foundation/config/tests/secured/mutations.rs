//! Mutation tests of properties files, from their encoding to the validated config.

use kastle_config::{NodeConfig, Properties};
use needs::mutation::{CountingAllocator, check};

use super::{FakeHost, NODE, PLAIN};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

const LOCAL: &str = include_str!("../../../../../deploy/local/node1.properties");

#[test]
fn mutated_files_are_parsed_or_rejected_in_each_encoding() {
    let text = format!("{LOCAL}a\\ b : é\\u20ac\\ud83d\\ude00 \\\r\n  c\\t\n");
    let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin1: Vec<u8> = text.chars().map(|character| character as u8).collect();
    for (name, sample) in [("UTF-8", text.as_bytes()), ("UTF-16", &utf16), ("Latin-1", &latin1)] {
        check(name, sample, 2_000, |bytes| Properties::parse("f", bytes).is_ok());
    }
}

#[test]
fn mutated_configs_are_loaded_or_rejected() {
    let jaas = format!(
        "{NODE}sasl.enabled.mechanisms=PLAIN\n\
         listener.name.clients.plain.sasl.jaas.config={PLAIN} required user_a=\"b\" /* c */ user_d=e;\n"
    );
    let machine = &[
        ("CERTS_STORE_PASSWORD", "store-secret"),
        ("/opt/kafka/init/rack.id", "zone-a"),
        ("/opt/kafka/init/external.address", "NODEPORT_DEFAULT_ADDRESS=192.0.2.7\n"),
    ];
    for (name, sample) in [("local", LOCAL), ("Strimzi", include_str!("strimzi.properties")), ("JAAS", &jaas)]
    {
        let host = FakeHost(machine);
        check(name, sample.as_bytes(), 60, move |bytes| {
            let Ok(mut properties) = Properties::parse("f", bytes) else { return false };
            kastle_config::resolve(&mut properties, &host).is_empty()
                && NodeConfig::from_properties(&properties).is_ok()
        });
    }
}
