//! Loads the parts of a configuration that are outside its file: config providers' values and the JAAS file.

use std::path::Path;

use config_types::{Host, JAAS_FILE, JaasFile, KAFKA_OPTS, Properties, SystemProperties};

use crate::problem::Problem;
use crate::providers;

/// Replaces config provider placeholders and loads the JAAS file. A value with a problem stays as it was written.
#[must_use]
pub fn resolve(properties: &mut Properties, host: &dyn Host) -> Vec<Problem> {
    let mut problems = providers::resolve(properties, host);
    problems.extend(load_jaas_file(properties, host).err());
    problems
}

/// Attaches the file that [`JAAS_FILE`] names in `properties`, or else in `KAFKA_OPTS`.
fn load_jaas_file(properties: &mut Properties, host: &dyn Host) -> Result<(), Problem> {
    let system = SystemProperties::from_environment(|name| host.variable(name));
    let open = |location: &str, name: String| match host.read(path_of(location)) {
        Ok(bytes) => JaasFile::parse(&name, &bytes, &system),
        Err(cause) => JaasFile::unreadable(name, cause),
    };
    let Some(entry) = properties.get(JAAS_FILE).filter(|entry| !entry.value.trim().is_empty()) else {
        let location = system.get(JAAS_FILE).filter(|location| !location.is_empty());
        properties.set_jaas_file(location.map(|path| open(path, format!("{path} (from {KAFKA_OPTS})"))));
        return Ok(());
    };
    let file = open(entry.value.trim(), entry.written().trim().to_owned());
    if let Some(cause) = file.error() {
        return Err(Problem::at(entry, cause, "name a readable JAAS file, or correct the file"));
    }
    properties.set_jaas_file(Some(file));
    Ok(())
}

/// Java also accepts a `file:` URL, and a leading `=` that turns its other JAAS files off.
fn path_of(location: &str) -> &Path {
    let location = location.strip_prefix('=').unwrap_or(location);
    Path::new(location.strip_prefix("file://").or(location.strip_prefix("file:")).unwrap_or(location))
}
