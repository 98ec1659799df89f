//! Clusters.

use palisade_client::{
    Client, ClientBuilder,
    resolver::{Endpoint, look_up},
};

use crate::Error;

/// Connects to the nodes of an address, comma-separated.
pub(crate) async fn connect(
    nodes: &str,
    address: &str,
    builder: &ClientBuilder,
) -> Result<Client, Error> {
    Ok(builder.connect_to(seeds(nodes, address)?).await?)
}

/// Returns the endpoints of the nodes, if one of them can be resolved. The name of a node that is
/// down may have been removed.
fn seeds(nodes: &str, address: &str) -> Result<Vec<Endpoint>, Error> {
    let invalid = || Error::Address { address: address.to_owned() };
    let seeds = nodes.split(',').filter(|node| !node.is_empty()).map(str::parse);
    let seeds: Vec<Endpoint> = seeds.collect::<Result<_, _>>().map_err(|_| invalid())?;
    let mut error = invalid();
    for seed in &seeds {
        match look_up(seed) {
            Ok(_) => return Ok(seeds),
            Err(source) => error = Error::Name { name: seed.to_string(), source },
        }
    }
    Err(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_resolved_name_is_enough() {
        // A name with an empty label fails without a query.
        assert_eq!(seeds("a..invalid:1,127.0.0.1:2", "").unwrap().len(), 2);
        assert!(matches!(seeds("a..invalid:1", ""), Err(Error::Name { .. })));
        assert!(matches!(seeds("no-port,127.0.0.1:2", ""), Err(Error::Address { .. })));
    }
}
