//! The HTTP clients of a bucket: connection pools, trusted CAs and the proxy.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use config_types::BucketConfig;
use net::{Network, TcpNetwork};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{NoProxy, Proxy, Request, Response, Url};
use rustls::ClientConfig;

use crate::bucket::failure::OpenError;

/// Looks up an environment variable.
pub type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Covers TCP, the proxy and TLS across continents.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Below the 20 s after which S3 closes an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// Sends one request. Tests replace it to keep every request on loopback.
#[async_trait]
pub trait Http: Debug + Send + Sync {
    async fn send(&self, request: Request) -> reqwest::Result<Response>;
}

/// A client that prefers the next address of a host name after a request without a response. reqwest moves on only if
/// connecting fails, so every retry would go to an address that accepts connections and then closes them or hangs.
#[derive(Debug)]
struct RotatingClient<N> {
    client: reqwest::Client,
    resolver: Arc<RotatingResolver<N>>,
}

#[derive(Debug)]
struct RotatingResolver<N> {
    network: N,
    /// The number of positions by which the addresses are rotated.
    rotation: AtomicUsize,
}

impl<N: Network + Clone + Debug> RotatingClient<N> {
    fn open(builder: reqwest::ClientBuilder, network: N) -> reqwest::Result<Arc<dyn Http>> {
        let resolver = Arc::new(RotatingResolver { network, rotation: AtomicUsize::new(0) });
        Ok(Arc::new(Self { client: builder.dns_resolver(resolver.clone()).build()?, resolver }))
    }
}

#[async_trait]
impl<N: Network + Debug> Http for RotatingClient<N> {
    async fn send(&self, request: Request) -> reqwest::Result<Response> {
        let rotation = &self.resolver.rotation;
        let mut guard = RotateOnDrop { rotation, from: Some(rotation.load(Ordering::Relaxed)) };
        let response = self.client.execute(request).await?;
        // A proxy without a backend, or a server that is starting or stopping.
        if !matches!(response.status().as_u16(), 502..=504) {
            guard.from.take();
        }
        Ok(response)
    }
}

/// Rotates the addresses if a request fails or is canceled. Requests that fail together rotate them once.
struct RotateOnDrop<'a> {
    rotation: &'a AtomicUsize,
    from: Option<usize>,
}

impl Drop for RotateOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(from) = self.from {
            let _ = self.rotation.compare_exchange(from, from + 1, Ordering::Relaxed, Ordering::Relaxed);
        }
    }
}

impl<N: Network + Clone> Resolve for RotatingResolver<N> {
    fn resolve(&self, name: Name) -> Resolving {
        let (network, rotation) = (self.network.clone(), self.rotation.load(Ordering::Relaxed));
        Box::pin(async move {
            let mut addresses = network.resolve(name.as_str(), 0).await?;
            let first = rotation.checked_rem(addresses.len()).unwrap_or(0);
            addresses.rotate_left(first);
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}

/// The two routes that requests take.
#[derive(Clone, Debug)]
pub struct Clients {
    /// Uses the proxy, if there is one.
    pub proxied: Arc<dyn Http>,
    /// For metadata services, which only this machine can reach.
    pub direct: Arc<dyn Http>,
}

impl Clients {
    pub fn new(config: &BucketConfig, environment: Environment<'_>) -> Result<Self, OpenError> {
        let tls = tls_config(config)?;
        let builder = || {
            reqwest::Client::builder()
                .tls_backend_preconfigured(tls.clone())
                .user_agent(concat!("kastle/", env!("CARGO_PKG_VERSION")))
                // A redirect would send the session token to a host that is not configured.
                .redirect(reqwest::redirect::Policy::none())
                .connect_timeout(CONNECT_TIMEOUT)
                .pool_idle_timeout(IDLE_TIMEOUT)
                // Parallel transfers need connections of their own.
                .http1_only()
                .no_proxy()
        };
        let proxied =
            proxies(config, environment)?.into_iter().fold(builder(), reqwest::ClientBuilder::proxy);
        Ok(Self {
            proxied: RotatingClient::open(proxied, TcpNetwork)?,
            direct: RotatingClient::open(builder(), TcpNetwork)?,
        })
    }
}

/// Returns the first of the variables `names` that is set and not empty.
pub fn variable(environment: Environment<'_>, names: &[&str]) -> Option<String> {
    let values = names.iter().filter_map(|name| environment(name));
    values.map(|value| value.trim().to_owned()).find(|value| !value.is_empty())
}

/// Validates a URL from the setting `name`, since the library panics on an invalid one.
pub fn parse_url(name: &'static str, text: &str) -> Result<Url, OpenError> {
    let is_plain = |url: &Url| url.username().is_empty() && url.password().is_none();
    let url = Url::parse(text).ok().filter(|url| ["http", "https"].contains(&url.scheme()) && is_plain(url));
    url.filter(|_| text.bytes().all(|byte| byte.is_ascii_graphic())).ok_or(OpenError::Url(name))
}

fn proxies(config: &BucketConfig, environment: Environment<'_>) -> Result<Vec<Proxy>, OpenError> {
    let mut proxies = Vec::new();
    if let Some(url) = &config.proxy {
        proxies.push(Proxy::all(url.reveal()).map_err(|_| OpenError::Url("remote.log.storage.proxy.url"))?);
    } else {
        if let Some(url) = variable(environment, &["HTTPS_PROXY", "https_proxy"]) {
            proxies.push(Proxy::https(url).map_err(|_| OpenError::Url("HTTPS_PROXY"))?);
        }
        if let Some(url) = variable(environment, &["HTTP_PROXY", "http_proxy"]) {
            proxies.push(Proxy::http(url).map_err(|_| OpenError::Url("HTTP_PROXY"))?);
        }
    }
    let excluded =
        variable(environment, &["NO_PROXY", "no_proxy"]).and_then(|list| NoProxy::from_string(&list));
    Ok(proxies.into_iter().map(|proxy| proxy.no_proxy(excluded.clone())).collect())
}

/// Trusts the system's CAs too: a store with a private CA may get its credentials from a public service.
fn tls_config(config: &BucketConfig) -> Result<ClientConfig, OpenError> {
    let mut trusted = rustls_native_certs::load_native_certs().certs;
    if let Some(path) = &config.ca {
        let pem = std::fs::read(path).map_err(|error| error.to_string());
        let certificates = pem.and_then(|pem| tls::certificates(&pem));
        trusted.extend(certificates.map_err(|reason| OpenError::Ca { path: path.clone(), reason })?);
    }
    let provider = Arc::new(tls::provider());
    let verifier = tls::Trust::new(trusted, &provider).server_verifier(true);
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.expect("aws-lc supports the default TLS versions");
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::SocketAddr;

    use async_trait::async_trait;
    use net::{Listener, Network, Stream, TcpNetwork};
    use reqwest::{Method, Request};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::RotatingClient;

    /// Resolves every name to the same addresses.
    #[derive(Clone, Debug)]
    struct FixedAddresses(Vec<SocketAddr>);

    #[async_trait]
    impl Network for FixedAddresses {
        async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
            TcpNetwork.bind(address).await
        }

        async fn connect(&self, _: &str, _: u16) -> io::Result<Box<dyn Stream>> {
            Err(io::ErrorKind::Unsupported.into())
        }

        async fn resolve(&self, _: &str, _: u16) -> io::Result<Vec<SocketAddr>> {
            Ok(self.0.clone())
        }
    }

    #[tokio::test]
    async fn requests_move_past_addresses_that_close_or_hang_and_stay_with_one_that_responds() {
        let bind = async || TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let [closes, hangs, unavailable, responds] = [bind().await, bind().await, bind().await, bind().await];
        let addresses =
            [&closes, &hangs, &unavailable, &responds].map(|listener| listener.local_addr().expect("bound"));
        let tls = rustls::ClientConfig::builder_with_provider(tls::provider().into())
            .with_safe_default_protocol_versions()
            .map(|it| it.with_root_certificates(rustls::RootCertStore::empty()).with_no_client_auth());
        let builder = reqwest::Client::builder().tls_backend_preconfigured(tls.expect("a TLS config"));
        let http =
            RotatingClient::open(builder.no_proxy(), FixedAddresses(addresses.to_vec())).expect("a client");
        let get = || http.send(Request::new(Method::GET, "http://store.test/".parse().expect("a URL")));
        let (failed, ()) = tokio::join!(get(), async { drop(closes.accept().await) });
        assert!(failed.is_err());
        let _open = tokio::select! {
            response = get() => panic!("{response:?}"),
            accepted = hangs.accept() => accepted,
        };
        for (listener, status) in [(&unavailable, 503), (&responds, 204), (&responds, 204)] {
            let respond = async {
                let (mut stream, _) = listener.accept().await.expect("the client connects");
                assert!(stream.read(&mut [0; 1_024]).await.expect("a request") > 0);
                let response = format!("HTTP/1.1 {status} Status\r\nConnection: close\r\n\r\n");
                stream.write_all(response.as_bytes()).await.expect("the client reads");
            };
            assert_eq!(tokio::join!(get(), respond).0.expect("a response").status(), status);
        }
    }
}
