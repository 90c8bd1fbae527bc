//! Files of secured nodes and clients, loaded as `kastle start` and the tools load them.

mod dynamic;
mod jaas;
mod mutations;
mod providers;
mod secrets;
mod settings;

use std::path::{Path, PathBuf};

use kastle_config::{ConfigErrors, Host, NodeConfig, Properties, SaslConfig};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// A node with a plaintext listener INSIDE and a SASL_SSL listener CLIENTS. Later lines override earlier ones.
const NODE: &str = "\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@h:9093
controller.listener.names=CONTROLLER
listeners=INSIDE://h:9091,CLIENTS://h:9092,CONTROLLER://h:9093
listener.security.protocol.map=INSIDE:PLAINTEXT,CLIENTS:SASL_SSL,CONTROLLER:PLAINTEXT
inter.broker.listener.name=INSIDE
ssl.keystore.location=/node.pem
sasl.enabled.mechanisms=SCRAM-SHA-512
";

const PROVIDERS: &str = "\
config.providers=env,file,dir
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
";

/// Environment variables and files, each a name and a content. A file whose content is `-> PATH` is a symbolic link.
struct FakeHost<'a>(&'a [(&'a str, &'a str)]);

impl Host for FakeHost<'_> {
    fn variable(&self, name: &str) -> Option<String> {
        self.0.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>, String> {
        let content = self.variable(&self.real_path(path)?.to_string_lossy());
        content.map(String::into_bytes).ok_or_else(|| "No such file".to_owned())
    }

    fn real_path(&self, path: &Path) -> Result<PathBuf, String> {
        let mut real = PathBuf::new();
        for part in path {
            if part == ".." { _ = real.pop() } else { real.push(part) }
        }
        let content = self.variable(&real.to_string_lossy()).unwrap_or_default();
        Ok(content.strip_prefix("-> ").map_or(real, PathBuf::from))
    }
}

fn properties(text: &str, machine: &[(&str, &str)]) -> Result<Properties, String> {
    let mut properties = Properties::parse("f", text.as_bytes()).map_err(|error| error.to_string())?;
    let problems = kastle_config::resolve(&mut properties, &FakeHost(machine));
    if problems.is_empty() { Ok(properties) } else { Err(ConfigErrors(problems).to_string()) }
}

fn load(text: &str, machine: &[(&str, &str)]) -> Result<NodeConfig, String> {
    NodeConfig::from_properties(&properties(text, machine)?).map_err(|errors| errors.to_string())
}

/// Loads [`NODE`] with more lines.
fn node(lines: &str, machine: &[(&str, &str)]) -> Result<NodeConfig, String> {
    load(&format!("{NODE}{lines}"), machine)
}

#[track_caller]
fn assert_error<T>(outcome: Result<T, String>, part: &str) {
    let error = outcome.err().unwrap_or_else(|| panic!("no error, expected: {part}"));
    assert!(error.contains(part), "{error}\nlacks: {part}");
}

fn sasl<'a>(config: &'a NodeConfig, listener: &str) -> &'a SaslConfig {
    config.security.listeners[listener].sasl.as_ref().expect("a SASL listener")
}

/// Returns the PLAIN users of a listener as `NAME:PASSWORD`.
fn users(config: &NodeConfig, listener: &str) -> Vec<String> {
    let users = sasl(config, listener).users.iter();
    users.map(|(name, password)| format!("{name}:{}", password.reveal())).collect()
}
