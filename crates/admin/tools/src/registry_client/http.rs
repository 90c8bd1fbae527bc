//! Reads another schema registry over HTTP or HTTPS.
//!
//! Invariant: the credentials go only to the given URL, and appear in no message.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use client::schemas::RegistryReply;
use registry::ClientFields;
use reqwest::{RequestBuilder, Url};

use crate::client_config::{ClientConfig, read_bounded};
use crate::failure::{CommandResult, Failure};

const USER_INFO_VARIABLE: &str = "KASTLE_IMPORT_USER_INFO";
const TOKEN_VARIABLE: &str = "KASTLE_IMPORT_TOKEN";
/// The longest wait for a connection, and for more of a response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The largest response, which may have 1,000 schemas.
const BODY_BYTES_MAX: usize = 256 << 20;
/// The attempts for a request that the registry throttles or cannot serve yet. The backoff doubles, to a minute in all.
const ATTEMPTS_MAX: u32 = 9;
const FIRST_BACKOFF: Duration = Duration::from_millis(250);

/// The address and credentials of another registry.
#[derive(Args)]
pub struct HttpArguments {
    /// HTTP or HTTPS URL of the registry to copy, or a directory with the segments of its topic, such as _schemas-0 in a backup.
    #[arg(long, value_name = "URL")]
    pub from: String,
    /// File with USER:PASSWORD for that registry. Defaults to the value of KASTLE_IMPORT_USER_INFO.
    #[arg(long, value_name = "FILE", conflicts_with = "token_file")]
    user_info_file: Option<PathBuf>,
    /// File with a bearer token for that registry. Defaults to the value of KASTLE_IMPORT_TOKEN.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// PEM file with the CA of that registry's certificate. Defaults to the system's CAs.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
}

pub struct HttpRegistry {
    client: reqwest::Client,
    /// Without a trailing slash.
    url: String,
    credentials: Option<Credentials>,
}

enum Credentials {
    Basic { user: String, password: String },
    Bearer(String),
}

impl HttpRegistry {
    pub fn new(arguments: &HttpArguments) -> CommandResult<Self> {
        let invalid = |cause: &str| Failure::usage(format!("invalid --from: {cause}"));
        if arguments.from.contains('@') {
            return Err(invalid(&format!(
                "the URL contains credentials; use --user-info-file or {USER_INFO_VARIABLE}"
            )));
        }
        let is_plain =
            |url: &Url| ["http", "https"].contains(&url.scheme()) && url.query().or(url.fragment()).is_none();
        let url = Url::parse(&arguments.from).ok().filter(is_plain);
        let url = url.ok_or_else(|| {
            invalid("expected a directory, or a URL without a query, such as https://registry.example.com")
        })?;

        let mut settings = BTreeMap::from([("security.protocol".to_owned(), "SSL".to_owned())]);
        settings.extend(
            arguments
                .ca_file
                .as_ref()
                .map(|it| ("ssl.truststore.location".to_owned(), it.display().to_string())),
        );
        let tls =
            ClientConfig::from_values("--ca-file", &settings).security()?.tls.expect("the protocol is SSL");
        let unusable = |error: &dyn Error| {
            Failure::usage(format!("cannot load the trusted CAs: {error}; check --ca-file"))
        };
        let client = reqwest::Client::builder()
            .tls_backend_preconfigured(tls::client_config(&tls).map_err(|error| unusable(&error))?)
            .user_agent("kastle")
            .redirect(reqwest::redirect::Policy::none())
            .no_proxy()
            .connect_timeout(IDLE_TIMEOUT)
            .read_timeout(IDLE_TIMEOUT)
            .build()
            .map_err(|error| unusable(&error))?;
        Ok(Self {
            client,
            url: url.as_str().trim_end_matches('/').to_owned(),
            credentials: credentials(arguments)?,
        })
    }

    pub async fn get(&self, target: &str) -> CommandResult<RegistryReply> {
        let mut attempts = 0;
        let mut response = loop {
            let response = self.request(target).send().await.map_err(|error| self.unreachable(&error))?;
            attempts += 1;
            if attempts == ATTEMPTS_MAX || ![429, 502, 503, 504].contains(&response.status().as_u16()) {
                break response;
            }
            tokio::time::sleep(FIRST_BACKOFF * (1 << (attempts - 1))).await;
        };
        let rejected = |cause: &str| Failure::rejected(format!("cannot read {}: {cause}", self.url));
        let (status, mut body) = (response.status().as_u16(), Vec::new());
        match status {
            300..=399 => return Err(rejected("it responds with a redirect; use the final URL")),
            401 => return Err(rejected("authentication failed; check --user-info-file or --token-file")),
            _ => {}
        }
        while let Some(chunk) = response.chunk().await.map_err(|error| self.unreachable(&error))? {
            if body.len() + chunk.len() > BODY_BYTES_MAX {
                return Err(rejected(&format!("a response is larger than {} MiB", BODY_BYTES_MAX >> 20)));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(RegistryReply { status, body })
    }

    fn request(&self, target: &str) -> RequestBuilder {
        let request = self.client.get(format!("{}{target}", self.url)).header("accept", "application/json");
        // Without this header, a hosted registry omits GUIDs, metadata and rules.
        let request = request.header(ClientFields::HEADER, "true");
        match &self.credentials {
            Some(Credentials::Basic { user, password }) => request.basic_auth(user, Some(password)),
            Some(Credentials::Bearer(token)) => request.bearer_auth(token),
            None => request,
        }
    }

    /// Describes the innermost cause, because the outer ones only repeat the URL.
    fn unreachable(&self, mut error: &dyn Error) -> Failure {
        while let Some(source) = error.source() {
            error = source;
        }
        Failure::unreachable(format!(
            "cannot reach {}: {error}; check --from, and for TLS --ca-file",
            self.url
        ))
    }
}

/// An option overrides both variables.
fn credentials(arguments: &HttpArguments) -> CommandResult<Option<Credentials>> {
    let read = |path: &Path| {
        let bytes = read_bounded(path).map_err(|error| {
            Failure::usage(format!("cannot read {}: {error}; specify a readable file", path.display()))
        })?;
        CommandResult::Ok(String::from_utf8_lossy(&bytes).into_owned())
    };
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let secrets = match [&arguments.user_info_file, &arguments.token_file].map(Option::as_deref) {
        [None, None] => [variable(USER_INFO_VARIABLE), variable(TOKEN_VARIABLE)],
        [user_info, token] => [user_info.map(read).transpose()?, token.map(read).transpose()?],
    };
    match secrets.each_ref().map(|it| it.as_ref().map(|text| text.trim_start_matches('\u{feff}').trim())) {
        [None, None] => Ok(None),
        [Some(_), Some(_)] => {
            Err(Failure::usage(format!("both {USER_INFO_VARIABLE} and {TOKEN_VARIABLE} are set; unset one")))
        }
        [Some(text), None] if let Some((user, password)) = text.split_once(':') => {
            Ok(Some(Credentials::Basic { user: user.to_owned(), password: password.to_owned() }))
        }
        [Some(_), None] => Err(Failure::usage("invalid credentials for --from: expected USER:PASSWORD")),
        [None, Some(token)] if !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic()) => {
            Ok(Some(Credentials::Bearer(token.to_owned())))
        }
        [None, Some(_)] => Err(Failure::usage("invalid token for --from: expected one line without spaces")),
    }
}
