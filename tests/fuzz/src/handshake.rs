//! The messages that a node or a client decodes before the other side has proved anything.

use std::sync::LazyLock;

use bytes::Bytes;
use palisade_wire::{
    Acceptor, AccessRole, ClientHello, ClusterSecret, ClusterVersion, Initiator, KeyId, Keyring,
    NodeId, Nonce, Offer, PeerAddress, PeerHello, Proof, Refusal, ShardId, TokenHello, Welcome,
    decode_exact,
};

use crate::round_trip::message;

static SECRET: LazyLock<ClusterSecret> = LazyLock::new(|| ClusterSecret::from_bytes([61; _]));

/// Checks `data` as a message of each type, and that it proves no key. Returns true if it decodes.
pub fn check(data: &[u8]) -> bool {
    let bytes = Bytes::copy_from_slice(data);
    let key = SECRET.key(AccessRole::Admin);
    if let Ok(hello) = decode_exact::<ClientHello>(bytes.clone()) {
        check_nonce_is_no_proof(bytes.clone(), key.id(), hello.nonce);
    }
    if let Ok(welcome) = decode_exact::<Welcome>(bytes) {
        let hello = ClientHello { cluster_id: None, key: Some(key.id()), nonce: [1; _] };
        assert!(Initiator::new(Some(key), &hello).check(&welcome).is_err());
    }
    let decoded = [
        message::<ClientHello>(data),
        message::<TokenHello>(data),
        message::<PeerHello>(data),
        message::<Welcome>(data),
        message::<Proof>(data),
        message::<Refusal>(data),
    ];
    decoded.contains(&true)
}

fn check_nonce_is_no_proof(hello: Bytes, key: KeyId, nonce: Nonce) {
    if let Ok(version) = Offer::of(&nonce).accept(ClusterVersion::OLDEST) {
        assert!((ClusterVersion::OLDEST..=ClusterVersion::NEWEST).contains(&version));
    }
    let keyring = Keyring::new(std::slice::from_ref(&SECRET), &[AccessRole::Admin]);
    let at = PeerAddress { node: NodeId(0), shard: ShardId(0) };
    let welcome = Welcome { cluster_id: 1, at, nonce, proof: None };
    let (_, acceptor) = Acceptor::answer(&keyring, (hello, Some(key)), welcome, None).unwrap();
    let proof = decode_exact(Bytes::copy_from_slice(&nonce)).unwrap();
    assert_eq!(acceptor.check(proof), Err(Refusal::WrongProof));
}
