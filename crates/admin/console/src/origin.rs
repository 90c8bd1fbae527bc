//! Checks of the origin of a request: DNS rebinding, cross-site request forgery (CSRF) and reverse proxies.
//!
//! The API sends no CORS headers. So a page of another origin can read no response, and can send neither JSON nor a
//! custom header. With DNS rebinding the page has the console's origin, but under its own host name.

use std::collections::BTreeSet;
use std::net::IpAddr;

use axum::http::request::Parts;
use axum::http::{StatusCode, Version};

use crate::error::{ApiError, ApiResult};

/// Headers that reverse proxies add.
const PROXY_HEADERS: [&str; 6] =
    ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

/// The host names under which browsers may use the API, in addition to IP addresses and `localhost`.
pub(crate) struct AllowedHosts {
    /// Without ports, which port forwards and proxies change.
    names: BTreeSet<String>,
    /// `console.allowed.hosts`, each as `HOST` or `HOST:PORT`. These are also accepted as origins.
    configured: BTreeSet<String>,
}

impl AllowedHosts {
    pub(crate) fn new<'a>(own: impl Iterator<Item = &'a str>, configured: &[String]) -> Self {
        let names = own.map(host_name).chain(configured.iter().map(|host| host_name(host)));
        let names = names.filter(|name| !name.is_empty()).collect();
        Self { names, configured: configured.iter().map(|host| host.to_ascii_lowercase()).collect() }
    }

    /// Rejects a request that a page of another site may have sent.
    pub(crate) fn check(&self, request: &Parts) -> ApiResult<()> {
        self.check_host(header(request, "host").unwrap_or_default())?;
        if !self.is_same_origin(request) {
            return Err(cross_origin(
                "the request comes from a page of another origin; behind a reverse proxy, pass the Host header \
                 unchanged, or add the proxy's HOST:PORT to console.allowed.hosts",
            ));
        }
        let media_type = header(request, "content-type").and_then(|it| it.split(';').next());
        let is_json = media_type.is_some_and(|it| it.trim().eq_ignore_ascii_case("application/json"));
        if !request.method.is_safe() && !is_json && !request.headers.contains_key("x-requested-with") {
            return Err(cross_origin(
                "the request could come from a form of another site; send `Content-Type: application/json`, or an \
                 X-Requested-With header",
            ));
        }
        Ok(())
    }

    fn check_host(&self, authority: &str) -> ApiResult<()> {
        let name = host_name(authority);
        if is_loopback(&name) || name.parse::<IpAddr>().is_ok() || self.names.contains(&name) {
            return Ok(());
        }
        let message = format!(
            "the console is not served under the host name `{name}`; use the node's IP address, or add the name to \
             console.allowed.hosts in the node's configuration and restart it"
        );
        Err(ApiError::new(StatusCode::FORBIDDEN, "HOST_NOT_ALLOWED", message))
    }

    fn is_same_origin(&self, request: &Parts) -> bool {
        // `same-site` includes the other ports of this host. `none` is an address that the user typed.
        if let Some(site) = header(request, "sec-fetch-site") {
            return matches!(site, "same-origin" | "none");
        }
        // Browsers omit Sec-Fetch-Site over plain HTTP to other machines, and programs send neither header.
        let Some(origin) = header(request, "origin") else { return true };
        let Some((_, authority)) = origin.split_once("://") else { return false };
        let is_named_by =
            |name| header(request, name).is_some_and(|host| host.eq_ignore_ascii_case(authority));
        is_named_by("host") || is_named_by("x-forwarded-host") || self.configured.contains(authority)
    }
}

/// Whether the client addressed the loopback interface, and no proxy is apparent. The headers can only take
/// capabilities away, so they need not be trusted.
pub(crate) fn seems_local(request: &Parts) -> bool {
    // By default nginx adds no header and rewrites Host, but it sends `Connection: close` with HTTP/1.0.
    let is_nginx = request.version == Version::HTTP_10 && header(request, "connection") == Some("close");
    !is_nginx
        && !PROXY_HEADERS.iter().any(|name| request.headers.contains_key(*name))
        && header(request, "host").is_some_and(|host| is_loopback(&host_name(host)))
}

/// Whether a proxy in front of the node has terminated TLS.
pub(crate) fn is_forwarded_https(request: &Parts) -> bool {
    header(request, "x-forwarded-proto").is_some_and(|scheme| scheme.starts_with("https"))
        || header(request, "forwarded").is_some_and(|fields| fields.contains("proto=https"))
        || header(request, "origin").is_some_and(|origin| origin.starts_with("https://"))
}

/// A header that is not ASCII is returned as empty, so that it does not count as absent.
fn header<'a>(request: &'a Parts, name: &str) -> Option<&'a str> {
    request.headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Returns the host of `HOST[:PORT]` in lower case, without brackets or a final dot.
fn host_name(authority: &str) -> String {
    let host = match authority.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => authority.split(':').next(),
    };
    host.unwrap_or_default().trim_end_matches('.').to_ascii_lowercase()
}

fn is_loopback(name: &str) -> bool {
    name == "localhost" || name.parse::<IpAddr>().is_ok_and(|address| address.to_canonical().is_loopback())
}

fn cross_origin(message: &str) -> ApiError {
    ApiError::new(StatusCode::FORBIDDEN, "CROSS_ORIGIN_REQUEST", message)
}

#[cfg(test)]
mod tests {
    use axum::http::request::Parts;
    use axum::http::{Request, Version};

    use super::{AllowedHosts, seems_local};

    /// Parses `METHOD name=value ...`.
    fn request(text: &str) -> Parts {
        let mut words = text.split(' ');
        let builder = Request::builder().method(words.next().expect("a method"));
        let headers = words.map(|word| word.split_once('=').expect("a header"));
        let builder = headers.fold(builder, |builder, (name, value)| builder.header(name, value.as_bytes()));
        builder.body(()).expect("a valid request").into_parts().0
    }

    fn check(text: &str, expected: Result<(), &str>) {
        let configured = ["console.example".to_owned(), "proxy.example:8443".to_owned()];
        let hosts = AllowedHosts::new(["Kafka1.example", "", "::1"].into_iter(), &configured);
        assert_eq!(hosts.check(&request(text)).map_err(|error| error.code), expected, "{text}");
    }

    #[test]
    fn only_addresses_and_known_names_are_served_on_any_port() {
        let known = "localhost:1 LOCALHOST. 127.0.0.1 10.1.2.3:80 [::1]:9644 [fe80::1] kafka1.example:19644 \
                     console.example:81 proxy.example";
        for host in known.split(' ') {
            check(&format!("GET host={host}"), Ok(()));
        }
        let foreign = "other.example localhost.other.example 127.0.0.1.other.example:9644 kafka1.example.org \
                       :9644 ünknown";
        for host in foreign.split(' ') {
            check(&format!("GET host={host}"), Err("HOST_NOT_ALLOWED"));
        }
        check("GET", Err("HOST_NOT_ALLOWED"));
        check("GET host=other.example x-forwarded-host=localhost", Err("HOST_NOT_ALLOWED"));
    }

    #[test]
    fn requests_of_other_origins_are_rejected() {
        let denied = Err("CROSS_ORIGIN_REQUEST");
        let post =
            |headers: &str| format!("POST host=localhost:9644 content-type=application/json {headers}");
        check(&post("origin=http://localhost:9644"), Ok(()));
        check(&post("origin=https://proxy.example:8443"), Ok(()));
        check(&post("origin=http://front:81 x-forwarded-host=front:81"), Ok(()));
        check(&post("origin=https://front sec-fetch-site=same-origin"), Ok(()));
        for origin in ["http://localhost:8080", "http://localhost", "null", "http://console.example:8080"] {
            check(&post(&format!("origin={origin}")), denied);
        }
        check(&post("sec-fetch-site=same-site"), denied);
        check("GET host=localhost sec-fetch-site=cross-site", denied);
        check("GET host=localhost sec-fetch-site=none", Ok(()));
    }

    #[test]
    fn a_change_needs_a_header_that_a_form_cannot_send() {
        check("POST host=localhost content-type=Application/JSON;charset=utf-8", Ok(()));
        check("DELETE host=localhost x-requested-with=curl", Ok(()));
        check("POST host=localhost content-type=text/plain;application/json", Err("CROSS_ORIGIN_REQUEST"));
        check("DELETE host=localhost", Err("CROSS_ORIGIN_REQUEST"));
    }

    #[test]
    fn a_request_through_a_proxy_is_not_local() {
        assert!(seems_local(&request("GET host=localhost:1")) && seems_local(&request("GET host=[::1]")));
        assert!(!seems_local(&request("GET host=console.example")));
        assert!(!seems_local(&request("GET host=localhost x-forwarded-for=127.0.0.1")));
        let mut old = request("GET host=127.0.0.1:9644 connection=close");
        assert!(seems_local(&old));
        old.version = Version::HTTP_10;
        assert!(!seems_local(&old));
    }
}
