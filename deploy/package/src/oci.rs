//! The multi-architecture image: an archive in the OCI image layout, whose only entry is an image index.

use anyhow::Result;
use serde_json::{Value, json};

use crate::VERSION;
use crate::archive::{Entry, sha256, tar};
use crate::image::Image;

const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar";

/// Builds `NAME-VERSION.oci.tar`. It has no tag `latest`, because Podman cannot load an archive with two tags.
pub fn package(name: &str, images: Vec<Image>, time: u64) -> Result<(String, Vec<u8>)> {
    let mut files = vec![Entry::file("oci-layout", json!({"imageLayoutVersion": "1.0.0"}).to_string())];
    let mut manifests = Vec::new();
    for image in images {
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": add_blob(&mut files, CONFIG, image.config),
            "layers": [add_blob(&mut files, LAYER, image.layer)],
        });
        let mut descriptor = add_blob(&mut files, MANIFEST, manifest.to_string().into());
        descriptor["platform"] = json!({"architecture": image.arch.debian(), "os": "linux"});
        manifests.push(descriptor);
    }
    let mut descriptor = add_blob(&mut files, INDEX, index(&manifests));
    descriptor["annotations"] = json!({
        "io.containerd.image.name": format!("docker.io/library/{name}:{VERSION}"),
        "org.opencontainers.image.ref.name": format!("{name}:{VERSION}"),
    });
    files.push(Entry::file("index.json", index(&[descriptor])));
    Ok((format!("{name}-{VERSION}.oci.tar"), tar(&files, time)?))
}

/// Stores `content` under its digest, and returns its descriptor.
fn add_blob(files: &mut Vec<Entry>, media_type: &str, content: Vec<u8>) -> Value {
    let (digest, size) = (sha256(&content), content.len());
    files.push(Entry::file(format!("blobs/sha256/{digest}"), content));
    json!({"mediaType": media_type, "digest": format!("sha256:{digest}"), "size": size})
}

fn index(manifests: &[Value]) -> Vec<u8> {
    json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests}).to_string().into()
}
