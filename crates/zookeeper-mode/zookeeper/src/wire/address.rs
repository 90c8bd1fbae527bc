//! Connect strings in the format of `zookeeper.connect`: `HOST:DEFAULT_PORT,HOST:DEFAULT_PORT/CHROOT`.

use std::fmt;

const DEFAULT_PORT: u16 = 2181;

/// One of the ensemble's servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ZkServer {
    pub host: String,
    pub port: u16,
}

impl fmt::Display for ZkServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConnectString {
    /// Never empty.
    pub servers: Vec<ZkServer>,
    /// Empty for the server's root; otherwise starts with a slash and does not end with one.
    pub chroot: String,
}

impl ConnectString {
    /// Parses a connect string. The error is the reason why it is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (servers, chroot) = text.split_once('/').unwrap_or((text, ""));
        let servers = servers.split(',').map(str::trim).filter(|server| !server.is_empty());
        let servers = servers.map(parse_server).collect::<Result<Vec<_>, _>>()?;
        if servers.is_empty() {
            return Err("it has no host".to_owned());
        }
        if chroot.contains(',') {
            return Err("the chroot must appear only once, after the last host".to_owned());
        }
        let names = chroot.split('/').map(str::trim).filter(|name| !name.is_empty());
        Ok(Self { servers, chroot: names.map(|name| format!("/{name}")).collect() })
    }

    /// Converts a path relative to the chroot to the server's absolute path.
    pub fn path(&self, path: &str) -> String {
        match (path, self.chroot.as_str()) {
            ("/", "") => "/".to_owned(),
            ("/", chroot) => chroot.to_owned(),
            (path, chroot) => format!("{chroot}{path}"),
        }
    }

    /// Converts one of the server's paths inside the chroot to a path relative to it.
    pub fn relative(&self, path: &str) -> String {
        match path.strip_prefix(self.chroot.as_str()).unwrap_or(path) {
            "" => "/".to_owned(),
            relative => relative.to_owned(),
        }
    }
}

fn parse_server(text: &str) -> Result<ZkServer, String> {
    let (host, port) = match text.strip_prefix('[').map(|rest| rest.split_once(']')) {
        Some(Some((host, rest))) => (host, rest.strip_prefix(':').or(rest.is_empty().then_some(""))),
        Some(None) => return Err(format!("{text} has no closing bracket")),
        None => text.rsplit_once(':').map_or((text, Some("")), |(host, port)| (host, Some(port))),
    };
    let port = match port {
        Some("") => Some(DEFAULT_PORT),
        port => port.and_then(|port| port.parse().ok()).filter(|&port| port > 0),
    };
    match port {
        Some(port) if !host.is_empty() => Ok(ZkServer { host: host.to_owned(), port }),
        Some(_) => Err(format!("{text} has no host")),
        None => Err(format!("{text} has no port between 1 and 65535")),
    }
}

#[cfg(test)]
mod tests {
    use super::ConnectString;

    fn check(text: &str, servers: &str, chroot: &str) {
        let address = ConnectString::parse(text).expect("an address");
        let actual: Vec<String> = address.servers.iter().map(ToString::to_string).collect();
        assert_eq!((actual.join(" ").as_str(), address.chroot.as_str()), (servers, chroot), "{text}");
    }

    #[test]
    fn common_spellings_of_connect_strings_are_parsed() {
        check("zk1", "zk1:2181", "");
        check("zk1:2182,zk2:2183/kafka", "zk1:2182 zk2:2183", "/kafka");
        check(" zk1 , 10.0.0.1:9,/a/b/ ", "zk1:2181 10.0.0.1:9", "/a/b");
        check("[::1]:2182,[fe80::1],zk:/", "[::1]:2182 [fe80::1]:2181 zk:2181", "");
    }

    #[test]
    fn invalid_connect_strings_are_rejected_with_a_reason() {
        for (text, part) in [
            ("", "no host"),
            ("/kafka", "no host"),
            (":2181", "no host"),
            ("zk1:x", "zk1:x has no port"),
            ("zk1:0", "no port"),
            ("zk1:99999", "no port"),
            ("[::1", "bracket"),
            ("[::1]x", "no port"),
            ("zk1/kafka,zk2/kafka", "after the last host"),
        ] {
            let reason = ConnectString::parse(text).expect_err(text);
            assert!(reason.contains(part), "{text}: {reason}");
        }
    }

    #[test]
    fn paths_are_relative_to_the_chroot() {
        let address = |text| ConnectString::parse(text).expect("an address");
        assert_eq!(address("zk/a/b").path("/"), "/a/b");
        assert_eq!(address("zk/a/b").path("/c"), "/a/b/c");
        assert_eq!(address("zk").path("/"), "/");
        assert_eq!(address("zk").path("/c"), "/c");
    }
}
