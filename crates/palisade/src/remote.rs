//! Clusters.

use std::{
    io::ErrorKind,
    net::{SocketAddr, ToSocketAddrs},
};

use palisade_client::{Client, ClientBuilder};

use crate::Error;

/// Connects to the nodes of an address, comma-separated.
pub(crate) async fn connect(
    nodes: &str,
    address: &str,
    builder: &ClientBuilder,
) -> Result<Client, Error> {
    Ok(builder.connect(&resolve(nodes, address)?).await?)
}

/// Returns the addresses of the nodes. One is enough, so names that can't be resolved are skipped:
/// the name of a node that is down may have been removed.
fn resolve(nodes: &str, address: &str) -> Result<Vec<SocketAddr>, Error> {
    let invalid = || Error::Address { address: address.to_owned() };
    let (mut found, mut unresolved) = (Vec::new(), None);
    for name in nodes.split(',').filter(|name| !name.is_empty()) {
        match name.to_socket_addrs() {
            Ok(resolved) => found.extend(resolved),
            Err(error) if error.kind() == ErrorKind::InvalidInput => return Err(invalid()),
            Err(source) => unresolved = Some(Error::Name { name: name.to_owned(), source }),
        }
    }
    if found.is_empty() {
        return Err(unresolved.unwrap_or_else(invalid));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_resolved_name_is_enough() {
        // A name with an empty label fails without a query.
        assert_eq!(resolve("a..invalid:1,127.0.0.1:2", "").unwrap(), [([127, 0, 0, 1], 2).into()]);
        assert!(matches!(resolve("a..invalid:1", ""), Err(Error::Name { .. })));
        assert!(matches!(resolve("no-port,127.0.0.1:2", ""), Err(Error::Address { .. })));
    }
}
