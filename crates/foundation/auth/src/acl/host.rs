//! The host of an ACL: the wildcard, one IP address, or a network in CIDR notation (`10.0.0.0/8`).

use std::fmt;
use std::str::FromStr;

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::ANY;

/// The client addresses that an ACL applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Host {
    /// Every address.
    Any,
    /// One address.
    Address(IpAddr),
    /// All addresses in a network.
    Network(Network),
    /// Any other text. Kafka stores it, and it matches no client.
    Invalid(String),
}

impl Host {
    /// Parses the host of an ACL record.
    pub fn parse(text: &str) -> Self {
        if text == ANY {
            return Self::Any;
        }
        let address = text.parse().map(Self::Address);
        address
            .or_else(|_| text.parse().map(Self::Network))
            .unwrap_or_else(|_| Self::Invalid(text.to_owned()))
    }

    /// Whether the client address matches.
    pub fn includes(&self, client: IpAddr) -> bool {
        match self {
            Self::Any => true,
            Self::Address(address) => *address == client,
            Self::Network(network) => network.includes(client),
            Self::Invalid(_) => false,
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => f.write_str(ANY),
            Self::Address(address) => address.fmt(f),
            Self::Network(Network { address, length }) => write!(f, "{address}/{length}"),
            Self::Invalid(text) => f.write_str(text),
        }
    }
}

/// A CIDR range: an address and a prefix length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    address: IpAddr,
    length: u8,
}

/// Invalid CIDR notation, with Kafka's error messages.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCidr {
    /// The text is malformed.
    #[error("Could not parse [{0}]")]
    Malformed(String),
    /// The prefix length is too large for IPv4.
    #[error("Value [{0}] not in range [0,32]")]
    TooLong(u8),
    /// The prefix length is too large for IPv6.
    #[error("Could not parse [{0}] - prefix length must be between 0 and 128")]
    TooLongForIpv6(String),
}

impl FromStr for Network {
    type Err = InvalidCidr;

    fn from_str(text: &str) -> Result<Self, InvalidCidr> {
        let malformed = || InvalidCidr::Malformed(text.to_owned());
        let (address, length) = text.split_once('/').ok_or_else(malformed)?;
        let length: u8 = number(length, 3).ok_or_else(malformed)?;
        if let Some(address) = ipv4(address) {
            return match length {
                ..=32 => Ok(Self { address: address.into(), length }),
                33..100 => Err(InvalidCidr::TooLong(length)),
                _ => Err(malformed()),
            };
        }
        let address = ipv6(address).ok_or_else(malformed)?;
        match length {
            ..=128 => Ok(Self { address: address.into(), length }),
            _ => Err(InvalidCidr::TooLongForIpv6(text.to_owned())),
        }
    }
}

impl Network {
    fn includes(&self, client: IpAddr) -> bool {
        let common_bits = match (self.address, client) {
            (IpAddr::V4(own), IpAddr::V4(client)) => (own.to_bits() ^ client.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(client)) => (own.to_bits() ^ client.to_bits()).leading_zeros(),
            _ => return false,
        };
        common_bits >= u32::from(self.length)
    }
}

/// Parses four decimal numbers, which may have leading zeros.
fn ipv4(text: &str) -> Option<Ipv4Addr> {
    let parts: Vec<u8> = text.split('.').map(|part| number(part, 3)).collect::<Option<_>>()?;
    <[u8; 4]>::try_from(parts).ok().map(Ipv4Addr::from)
}

/// Parses an address with optional brackets and an optional zone id.
fn ipv6(text: &str) -> Option<Ipv6Addr> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let address = bare.split('%').next().unwrap_or_default();
    // An IPv4-mapped address could never match, because client addresses are converted to IPv4.
    address.parse::<Ipv6Addr>().ok().filter(|address| address.to_ipv4_mapped().is_none())
}

/// Parses a decimal number of at most `digits_max` digits, without a sign or spaces.
fn number(text: &str, digits_max: usize) -> Option<u8> {
    let is_number = text.len() <= digits_max && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_number)
}

#[cfg(test)]
mod tests {
    use super::{Host, Network};

    /// The errors are those that Kafka 4.4.0 appends to `Invalid CIDR notation`.
    #[test]
    fn networks_are_parsed_as_in_kafka() {
        let check = |text: &str, expected: &str| {
            let actual = text.parse::<Network>().map_or_else(|error| error.to_string(), |_| String::new());
            assert_eq!(actual, expected, "{text}");
        };
        let good = "10.0.0.0/8 10.1.2.3/8 10.0.0.0/0 ::/0 fe80::/10 fe80::1/128 10.0.0.0/08 010.0.0.0/8 10.0.0.1/32 \
                    [fe80::]/10 fe80::%eth0/10";
        good.split_whitespace().for_each(|text| check(text, ""));
        for text in [
            "10.0.0.0/-1",
            "10.0.0.0/",
            "10.0.0/8",
            "host/8",
            "/8",
            "10.0.0.0/8/9",
            " 10.0.0.0/8",
            "10.0.0.0/ 8",
            "*/8",
            "10.0.0.0/+8",
        ] {
            check(text, &format!("Could not parse [{text}]"));
        }
        check("10.0.0.0/33", "Value [33] not in range [0,32]");
        check("fe80::/129", "Could not parse [fe80::/129] - prefix length must be between 0 and 128");
    }

    #[test]
    fn a_network_includes_all_addresses_with_its_prefix() {
        let check = |host: &str, client: &str, expected: bool| {
            assert_eq!(
                Host::parse(host).includes(client.parse().expect("an address")),
                expected,
                "{host} {client}"
            );
        };
        check("10.1.2.3/8", "10.9.9.9", true);
        check("10.1.2.3/8", "11.1.2.3", false);
        check("10.0.0.128/25", "10.0.0.127", false);
        check("10.0.0.128/25", "10.0.0.128", true);
        check("0.0.0.0/0", "1.2.3.4", true);
        check("0.0.0.0/0", "::1", false);
        check("fe80::/10", "febf::1", true);
        check("fe80::/10", "fec0::1", false);
        check("::1/128", "::1", true);
        check("*", "::1", true);
        check("10.0.0.1", "10.0.0.1", true);
        check("bad host", "10.0.0.1", false);
    }
}
