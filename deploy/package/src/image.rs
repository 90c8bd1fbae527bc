//! The container images of the node and the operator: each a single layer, in the archive format of `docker load` and `podman load`.

use anyhow::Result;
use serde_json::{Value, json};

use crate::arch::Arch;
use crate::archive::{Entry, sha256, tar};
use crate::{Release, VERSION, certificates};

/// An unprivileged user and group ID that hosts are unlikely to use.
const USER: u64 = 65532;
const DATA: &str = "/var/lib/kastle";

/// The image of one program for one architecture.
pub struct Image {
    pub arch: Arch,
    /// The image configuration, as JSON.
    pub config: Vec<u8>,
    /// An uncompressed tar archive of all files.
    pub layer: Vec<u8>,
}

impl Image {
    /// Builds `NAME-VERSION-ARCH.image.tar`.
    pub fn package(&self, name: &str, time: u64) -> Result<(String, Vec<u8>)> {
        let config_name = format!("{}.json", sha256(&self.config));
        let layer_name = format!("{}.tar", sha256(&self.layer));
        let manifest = json!([{
            "Config": config_name,
            "RepoTags": [format!("{name}:{VERSION}"), format!("{name}:latest")],
            "Layers": [layer_name],
        }]);
        let archive = [
            Entry::file("manifest.json", serde_json::to_vec(&manifest)?),
            Entry::file(config_name, self.config.clone()),
            Entry::file(layer_name, self.layer.clone()),
        ];
        Ok((format!("{name}-{VERSION}-{}.image.tar", self.arch.debian()), tar(&archive, time)?))
    }
}

/// Builds the node's image. `ca_license` is the license text of its CA bundle.
pub fn node(release: &Release, ca_license: Vec<u8>) -> Result<Image> {
    image(release, &files(release, ca_license), node_config())
}

/// Builds the operator's image. It needs no public CAs, because it connects only to the API server and to nodes.
pub fn operator(release: &Release, libraries: Vec<Entry>) -> Result<Image> {
    let files = [
        Entry::program("usr/bin/kastle-operator", release.binary.clone()),
        Entry::file("usr/share/doc/kastle-operator/THIRD-PARTY-LICENSES", release.licenses.clone()),
        Entry::file("etc/nsswitch.conf", "hosts: files dns\n"),
    ];
    let config = json!({
        "User": format!("{USER}:{USER}"),
        "Entrypoint": ["/usr/bin/kastle-operator"],
        "Env": ["PATH=/usr/bin"],
        "StopSignal": "SIGTERM",
        "Labels": labels("Kastle operator"),
    });
    image(release, &[files.into(), libraries].concat(), config)
}

fn image(release: &Release, files: &[Entry], config: Value) -> Result<Image> {
    let layer = tar(files, release.time)?;
    let config = serde_json::to_vec(&json!({
        "architecture": release.arch.debian(),
        "os": "linux",
        "config": config,
        "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{}", sha256(&layer))]},
        "history": [{"created_by": "cargo run -p kastle-package"}],
    }))?;
    Ok(Image { arch: release.arch, config, layer })
}

/// The binary, the CA bundle, glibc's files for host and user lookups, and the data directories.
fn files(release: &Release, ca_license: Vec<u8>) -> Vec<Entry> {
    vec![
        Entry::program("usr/bin/kastle", release.binary.clone()),
        Entry::file("usr/share/doc/kastle/THIRD-PARTY-LICENSES", release.licenses.clone()),
        Entry::file("usr/share/doc/ca-certificates/LICENSE", ca_license),
        Entry::file("etc/ssl/certs/ca-certificates.crt", certificates::bundle()),
        Entry::file("etc/nsswitch.conf", "hosts: files dns\n"),
        Entry::file("etc/passwd", format!("kastle:x:{USER}:{USER}::{DATA}:/usr/bin/kastle\n")),
        Entry::file("etc/group", format!("kastle:x:{USER}:\n")),
        Entry::directory("etc/kastle/", 0o755, 0),
        Entry::directory("tmp/", 0o1777, 0),
        // Writable for the group root, which a container gets when it runs under another user ID.
        Entry::directory("var/lib/kastle/", 0o770, USER),
        // The mount points of Kafka's and Bitnami's images. A new named volume inherits their owner.
        Entry::directory("var/lib/kafka/", 0o775, USER),
        Entry::directory("var/lib/kafka/data/", 0o770, USER),
        Entry::directory("bitnami/", 0o775, USER),
        Entry::directory("bitnami/kafka/", 0o775, USER),
        Entry::directory("bitnami/kafka/data/", 0o770, USER),
    ]
}

fn node_config() -> Value {
    // The format specifies durations in nanoseconds.
    let seconds = |count: u64| count * 1_000_000_000;
    json!({
        "User": format!("{USER}:{USER}"),
        "Entrypoint": ["/usr/bin/kastle"],
        "Cmd": ["container", "start"],
        "Env": ["PATH=/usr/bin"],
        "ExposedPorts": {"9092/tcp": {}},
        "Volumes": {DATA: {}},
        "WorkingDir": DATA,
        "StopSignal": "SIGTERM",
        "Healthcheck": {
            "Test": ["CMD", "/usr/bin/kastle", "container", "health"],
            "Interval": seconds(10),
            "Timeout": seconds(5),
            "StartPeriod": seconds(30),
            "Retries": 3,
        },
        "Labels": labels("Kastle"),
    })
}

fn labels(title: &str) -> Value {
    json!({
        "org.opencontainers.image.title": title,
        "org.opencontainers.image.version": VERSION,
        "org.opencontainers.image.licenses": "Apache-2.0",
    })
}
