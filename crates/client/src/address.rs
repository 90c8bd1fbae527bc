//! Parses lists of bootstrap servers, and explains addresses of the wrong kind.
//!
//! As in Kafka, a listener name before an address, such as `PLAINTEXT://`, is accepted and has no effect.

use crate::error::{Error, Result};

/// Host and port.
pub type Address = (String, u16);

const EXPECTED: &str = "expected HOST:PORT, such as localhost:9092";

/// Parses `HOST:PORT,...`. `source` names the option, variable or profile in errors. Also returns a message for
/// each address that is skipped.
pub fn parse_addresses(list: &str, source: &str) -> Result<(Vec<Address>, Vec<String>)> {
    let (mut addresses, mut skipped) = (Vec::new(), Vec::new());
    for text in list.split(',').map(str::trim).filter(|text| !text.is_empty()) {
        match parse(text) {
            Ok(address) => addresses.push(address),
            Err(cause) => {
                // Any part of a list with credentials may be a piece of the password.
                let shown = if list.contains('@') { "[hidden]" } else { text };
                let message = format!("invalid {source} {shown}: {cause}");
                // An unusable host is like an unreachable one: the other servers may work.
                match text.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok()) {
                    true => skipped.push(message),
                    false => return Err(Error::Invalid(message)),
                }
            }
        }
    }
    if addresses.is_empty() {
        let message = skipped.into_iter().next();
        return Err(Error::Invalid(
            message.unwrap_or_else(|| format!("invalid {source}: it is empty; {EXPECTED}")),
        ));
    }
    Ok((addresses, skipped))
}

/// Formats an address so that it can be parsed again.
pub fn format_address((host, port): &Address) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn parse(text: &str) -> Result<Address, String> {
    let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
    if rest.contains('@') {
        return Err("it contains credentials; put them in the client settings".to_owned());
    }
    if ["http", "https"].contains(&scheme) {
        return Err(format!("it is an HTTP URL, but the Kafka protocol does not use HTTP; {EXPECTED}"));
    }
    let rest = rest.trim_end_matches('/');
    if rest.contains('/') {
        return Err(format!("it has a path, like a URL, a file or a ZooKeeper connect string; {EXPECTED}"));
    }
    if rest.contains(|it: char| it.is_whitespace() || it == ';') {
        return Err("separate several addresses with commas".to_owned());
    }
    let Some((host, port)) = rest.rsplit_once(':').filter(|_| !rest.ends_with(']')) else {
        let missing = if rest.parse::<u16>().is_ok() { "host" } else { "port" };
        return Err(format!("the {missing} is missing; {EXPECTED}"));
    };
    let port = port.parse().map_err(|_| format!("the port is not a number up to 65535; {EXPECTED}"))?;
    match host.trim_start_matches('[').trim_end_matches(']') {
        "" => Err(format!("the host is missing; {EXPECTED}")),
        host => Ok((host.to_owned(), port)),
    }
}

#[cfg(test)]
mod tests {
    use super::{format_address, parse_addresses};

    fn check(list: &str, expected: &str) {
        let actual = match parse_addresses(list, "-b") {
            Ok((addresses, _)) => addresses.iter().map(format_address).collect::<Vec<_>>().join(" "),
            Err(failure) => failure.to_string(),
        };
        assert!(actual.starts_with(expected), "{list}: {actual}");
    }

    #[test]
    fn listener_names_are_accepted() {
        check("PLAINTEXT://a:1, SASL_SSL://[::1]:2,my-listener://c:3/,", "a:1 [::1]:2 c:3");
        check("http://a:1,b:2", "b:2");
    }

    #[test]
    fn errors_name_the_kind_of_mistake() {
        check("https://a:8080", "invalid -b https://a:8080: it is an HTTP URL");
        check("a:2181,b:2181/kafka", "invalid -b b:2181/kafka: it has a path");
        check("a:1 b:2", "invalid -b a:1 b:2: separate");
        check("a", "invalid -b a: the port is missing");
        check("[::1]", "invalid -b [::1]: the port is missing");
        check("9092", "invalid -b 9092: the host is missing");
        check("PLAINTEXT://:9092", "invalid -b PLAINTEXT://:9092: the host is missing");
        check("a:90920", "invalid -b a:90920: the port is not");
        check("kafka://alice:sec,ret@a:1", "invalid -b [hidden]:");
        check(" ", "invalid -b: it is empty");
    }
}
