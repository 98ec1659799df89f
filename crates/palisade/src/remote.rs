//! Clusters.

use palisade_client::{
    Client, ClientBuilder,
    resolver::{Endpoint, look_up_any},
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

/// Returns the endpoints of the nodes, if one of them can be resolved.
fn seeds(nodes: &str, address: &str) -> Result<Vec<Endpoint>, Error> {
    let invalid = || Error::Address { address: address.to_owned() };
    let seeds = nodes.split(',').filter(|node| !node.is_empty()).map(str::parse);
    let seeds: Vec<Endpoint> = seeds.collect::<Result<_, _>>().map_err(|_| invalid())?;
    if seeds.is_empty() {
        return Err(invalid());
    }
    look_up_any(&seeds).map_err(|(name, source)| Error::Name { name, source })?;
    Ok(seeds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_resolved_name_is_enough() {
        // A name with an empty label fails without a query.
        let both: [Endpoint; 2] = ["a..invalid:1", "127.0.0.1:2"].map(|it| it.parse().unwrap());
        assert_eq!(seeds("a..invalid:1,127.0.0.1:2", "").unwrap(), both);
        let unresolved = seeds("a..invalid:1,b..invalid:2", "");
        assert!(matches!(unresolved, Err(Error::Name { name, .. }) if name == "a..invalid:1"));
        assert!(matches!(seeds(",", ""), Err(Error::Address { .. })));
        assert!(matches!(seeds("no-port,127.0.0.1:2", ""), Err(Error::Address { .. })));
    }
}
