//! A node with an authority of its own, which has signed nothing in the corpus.

use std::sync::LazyLock;

use palisade_tls::{Authority, Identity, Pem, Validity};

pub(crate) const HOST: &str = "node.example";

pub(crate) static IDENTITY: LazyLock<Identity> = LazyLock::new(|| {
    let authority = Authority::create("example", Validity::days(9)).unwrap();
    let node = authority.issue_node(&[HOST], Validity::days(9)).unwrap();
    let [ca, chain, key] =
        [authority.certificate_pem(), node.certificate_pem, node.key_pem].map(Pem::bytes);
    Identity::load(&ca, (&chain, &key), HOST).unwrap().0
});
