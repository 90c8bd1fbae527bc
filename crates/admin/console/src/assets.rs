//! The files of the pages, which are embedded in the binary. They are the same for every user and hold no data.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::{LazyLock, OnceLock};

use axum::body::Body;
use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, ETAG, IF_NONE_MATCH, VARY,
};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use flate2::Compression;
use flate2::write::GzEncoder;
use include_dir::{Dir, include_dir};
use sha2::{Digest, Sha256};

static FILES: Dir<'static> = include_dir!("$CARGO_MANIFEST_DIR/assets");

/// The served file types. The README, type declarations and tool settings are not among them.
const CONTENT_TYPES: [(&str, &str); 8] = [
    ("html", "text/html; charset=utf-8"),
    ("js", "text/javascript; charset=utf-8"),
    ("css", "text/css; charset=utf-8"),
    ("txt", "text/plain; charset=utf-8"),
    ("svg", "image/svg+xml"),
    ("png", "image/png"),
    ("ico", "image/x-icon"),
    ("woff2", "font/woff2"),
];

static ASSETS: LazyLock<BTreeMap<&str, Asset>> = LazyLock::new(|| {
    let (mut assets, mut dirs) = (BTreeMap::new(), vec![&FILES]);
    while let Some(dir) = dirs.pop() {
        dirs.extend(dir.dirs());
        for file in dir.files() {
            let known = CONTENT_TYPES.iter().find(|(name, _)| file.path().extension() == Some(name.as_ref()));
            if let (Some(path), Some(&(_, content_type))) = (file.path().to_str(), known) {
                let (etag, gzip) = (OnceLock::new(), OnceLock::new());
                assets.insert(path, Asset { content_type, contents: file.contents(), etag, gzip });
            }
        }
    }
    assets
});

/// One file. Its hash and compressed form are computed at the first request.
pub(crate) struct Asset {
    content_type: &'static str,
    contents: &'static [u8],
    etag: OnceLock<String>,
    gzip: OnceLock<Vec<u8>>,
}

/// Returns the file with this URL path.
pub(crate) fn find(path: &str) -> Option<&'static Asset> {
    ASSETS.get(if path == "/" { "index.html" } else { path.strip_prefix('/')? })
}

impl Asset {
    pub(crate) fn respond(&'static self, request: &HeaderMap) -> Response {
        let header = |name| request.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        // Weak, because both encodings have it.
        let etag =
            self.etag.get_or_init(|| format!("W/\"{}\"", hex::encode(&Sha256::digest(self.contents)[..12])));
        // Browsers revalidate every file, so that an upgrade cannot mix old and new modules.
        let response = Response::builder()
            .header(CONTENT_TYPE, self.content_type)
            .header(ETAG, etag)
            .header(CACHE_CONTROL, "no-cache")
            .header(VARY, "Accept-Encoding");
        let response = if header(IF_NONE_MATCH).contains(etag.as_str()) {
            response.status(StatusCode::NOT_MODIFIED).body(Body::empty())
        } else if header(ACCEPT_ENCODING).split(',').any(|encoding| encoding.trim() == "gzip") {
            let compressed = self.gzip.get_or_init(|| compress(self.contents));
            response.header(CONTENT_ENCODING, "gzip").body(Body::from(compressed.as_slice()))
        } else {
            response.body(Body::from(self.contents))
        };
        response.expect("the headers are valid")
    }
}

fn compress(contents: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(contents).and_then(|()| encoder.finish()).expect("writing to memory succeeds")
}
