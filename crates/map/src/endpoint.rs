//! Hosts and ports, by IP address or by name.
//!
//! In a binary format, a [`Host`] without a name is encoded like an [`IpAddr`], and an [`Endpoint`]
//! like a [`SocketAddr`]. Version 19 knows only those.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    str::FromStr,
};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use thiserror::Error;

/// Maximum length of a host name, with a final dot, in bytes.
const MAX_NAME_BYTES: usize = 254;

/// A machine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    /// An IP address.
    Ip(IpAddr),
    /// A name for the system's resolver, of at most 254 bytes.
    Name(String),
}

/// A port of a host.
///
/// # Examples
///
/// ```
/// let endpoint: palisade_map::Endpoint = "db-1.example.org:7000".parse()?;
/// assert_eq!((endpoint.host.ip(), endpoint.port), (None, 7000));
/// # Ok::<(), palisade_map::InvalidAddress>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    /// The host.
    pub host: Host,
    /// The TCP port.
    pub port: u16,
}

/// A text is no host, or no host with a port. Not retryable.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{text:?} is not {expected}")]
pub struct InvalidAddress {
    text: String,
    expected: &'static str,
}

impl Host {
    /// The address `127.0.0.1`.
    pub const LOOPBACK: Self = Self::Ip(IpAddr::V4(Ipv4Addr::LOCALHOST));

    /// Returns the IP address, or `None` for a name.
    pub fn ip(&self) -> Option<IpAddr> {
        match self {
            Self::Ip(ip) => Some(*ip),
            Self::Name(_) => None,
        }
    }

    /// Returns the IP address, or `0.0.0.0` for a name.
    pub fn ip_or_unspecified(&self) -> IpAddr {
        self.ip().unwrap_or(Ipv4Addr::UNSPECIFIED.into())
    }

    /// Returns true for `localhost` and for loopback addresses. The address of any other name may
    /// change.
    pub fn is_loopback(&self) -> bool {
        match self {
            Self::Ip(ip) => ip.is_loopback(),
            Self::Name(name) => name == "localhost",
        }
    }

    /// Returns true for `0.0.0.0` and `::`, with which a listener takes all interfaces.
    pub fn is_unspecified(&self) -> bool {
        self.ip().is_some_and(|ip| ip.is_unspecified())
    }

    /// Returns a port of this host.
    pub fn with_port(&self, port: u16) -> Endpoint {
        Endpoint { host: self.clone(), port }
    }
}

impl Endpoint {
    /// Returns the socket address, in which `0.0.0.0` stands for a name.
    pub fn socket_address(&self) -> SocketAddr {
        SocketAddr::new(self.host.ip_or_unspecified(), self.port)
    }
}

impl<T: Into<IpAddr>> From<T> for Host {
    fn from(ip: T) -> Self {
        Self::Ip(ip.into())
    }
}

impl<T: Into<SocketAddr>> From<T> for Endpoint {
    fn from(address: T) -> Self {
        let address = address.into();
        let host = match address {
            SocketAddr::V6(scoped) if scoped.scope_id() != 0 => {
                Host::Name(format!("{}%{}", scoped.ip(), scoped.scope_id()))
            }
            _ => Host::Ip(address.ip()),
        };
        Self { host, port: address.port() }
    }
}

impl FromStr for Host {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, InvalidAddress> {
        let host = text.trim();
        let host = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
        if let Ok(ip) = host.parse() {
            return Ok(Self::Ip(ip));
        }
        // An IPv6 address with an interface, such as `fe80::1%eth0`, needs the resolver too.
        let scoped = host.split_once('%').filter(|(ip, _)| ip.parse::<Ipv6Addr>().is_ok());
        let name = scoped.map_or(host, |(_, interface)| interface);
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        if name.is_empty() || host.len() > MAX_NAME_BYTES || !name.bytes().all(is_allowed) {
            let expected = "a host name or an IP address, without a port";
            return Err(InvalidAddress { text: text.to_owned(), expected });
        }
        Ok(Self::Name(if scoped.is_some() { host.to_owned() } else { host.to_ascii_lowercase() }))
    }
}

impl FromStr for Endpoint {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, InvalidAddress> {
        let parse = |(host, port): (&str, &str)| {
            Some(Self { host: host.parse().ok()?, port: port.parse().ok()? })
        };
        text.trim().rsplit_once(':').and_then(parse).ok_or_else(|| InvalidAddress {
            text: text.to_owned(),
            expected: "HOST:PORT, such as \"localhost:7000\"",
        })
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(ip) => ip.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (host, port) = (self.host.to_string(), self.port);
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// The binary form of a [`Host`]. The first two variants are those of [`IpAddr`].
#[derive(Serialize, Deserialize)]
enum EncodedHost {
    V4(Ipv4Addr),
    V6(Ipv6Addr),
    Name(String),
}

impl Serialize for Host {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self {
            _ if out.is_human_readable() => out.collect_str(self),
            Self::Ip(IpAddr::V4(ip)) => EncodedHost::V4(*ip).serialize(out),
            Self::Ip(IpAddr::V6(ip)) => EncodedHost::V6(*ip).serialize(out),
            Self::Name(name) => EncodedHost::Name(name.clone()).serialize(out),
        }
    }
}

impl<'de> Deserialize<'de> for Host {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        if input.is_human_readable() {
            return String::deserialize(input)?.parse().map_err(D::Error::custom);
        }
        match EncodedHost::deserialize(input)? {
            EncodedHost::V4(ip) => Ok(ip.into()),
            EncodedHost::V6(ip) => Ok(ip.into()),
            EncodedHost::Name(name) => name.parse().map_err(D::Error::custom),
        }
    }
}

impl Serialize for Endpoint {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        if out.is_human_readable() {
            return out.collect_str(self);
        }
        (&self.host, self.port).serialize(out)
    }
}

impl<'de> Deserialize<'de> for Endpoint {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        if input.is_human_readable() {
            return String::deserialize(input)?.parse().map_err(D::Error::custom);
        }
        Deserialize::deserialize(input).map(|(host, port)| Self { host, port })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_reads_back_from_text_and_from_bytes() {
        for text in ["10.0.0.1:7000", "[::1]:1", "[fe80::1%eth0]:2", "db_1.example.org.:65535"] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!(endpoint.to_string(), text);
            assert_eq!(postcard::from_bytes(&postcard::to_vec(&endpoint).unwrap()), Ok(endpoint));
        }
        assert!(" LocalHost ".parse::<Host>().unwrap().is_loopback());
    }

    #[test]
    fn ip_address_is_encoded_as_in_version_19() {
        for text in ["10.0.0.1:7000", "[2001:db8::1]:7000"] {
            let address: SocketAddr = text.parse().unwrap();
            assert_eq!(postcard::to_vec(&Endpoint::from(address)), postcard::to_vec(&address));
        }
    }

    #[test]
    fn text_that_is_no_name_is_refused_also_from_bytes() {
        for text in ["", "a b", "a:1", "http://a", "a\nb", "a%b", "<b>", &"a".repeat(255)] {
            assert!(text.parse::<Host>().is_err(), "{text}");
            let bytes = postcard::to_vec(&Host::Name(text.to_owned())).unwrap();
            assert!(postcard::from_bytes::<Host>(&bytes).is_err(), "{text}");
        }
        for text in ["a", "a:", ":1", "a:65536", "::1"] {
            assert!(text.parse::<Endpoint>().is_err(), "{text}");
        }
    }
}
